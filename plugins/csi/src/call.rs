//! Calls to a driver. All are idempotent, so one without a clear result is repeated.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use meros_plugin_host::protocol::unary;
use meros_plugin_host::supervision::{Supervised, printable};
use meros_volumes::csi::Node;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Request, Status};

use crate::probe::Abilities;
use crate::v1::{self, ControllerCall, Expansion, NodeCall, PluginService};

/// The deadline of one attempt.
const ATTEMPT_SECS_MAX: u64 = 60;
/// No attempt begins later than this after the first.
const CALL_SECS_MAX: u64 = 180;
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// A driver that worked a moment ago.
#[derive(Debug, Clone)]
pub struct Driver {
    pub(crate) node: Service,
    pub(crate) controller: Service,
}

#[derive(Debug, Clone)]
pub(crate) struct Service {
    pub(crate) plugin: Arc<Supervised>,
    pub(crate) abilities: Arc<Abilities>,
}

/// A request about a volume.
pub trait Call: prost::Message + Clone + 'static {
    /// Of its method.
    const PATH: &'static str;
    /// The response.
    type Answer: prost::Message + Default + 'static;

    /// What no message may show.
    fn secrets(&self) -> Option<&BTreeMap<String, String>> {
        None
    }
}

macro_rules! calls {
    ($($path:literal: $request:ident $(with $secrets:ident)? -> $answer:ident;)*) => {$(
        impl Call for v1::$request {
            const PATH: &'static str = concat!("/csi.v1.", $path);
            type Answer = v1::$answer;

            $(fn secrets(&self) -> Option<&BTreeMap<String, String>> {
                Some(&self.$secrets)
            })?
        }
    )*};
}

calls! {
    "Controller/CreateVolume": CreateVolumeRequest with secrets -> CreateVolumeResponse;
    "Controller/DeleteVolume": DeleteVolumeRequest with secrets -> Empty;
    "Controller/ControllerPublishVolume": ControllerPublishVolumeRequest with secrets -> ControllerPublishVolumeResponse;
    "Controller/ControllerUnpublishVolume": ControllerUnpublishVolumeRequest with secrets -> Empty;
    "Controller/ControllerExpandVolume": ControllerExpandVolumeRequest with secrets -> ControllerExpandVolumeResponse;
    "Node/NodeStageVolume": NodeStageVolumeRequest with secrets -> Empty;
    "Node/NodeUnstageVolume": NodeUnstageVolumeRequest -> Empty;
    "Node/NodePublishVolume": NodePublishVolumeRequest with secrets -> Empty;
    "Node/NodeUnpublishVolume": NodeUnpublishVolumeRequest -> Empty;
    "Node/NodeExpandVolume": NodeExpandVolumeRequest with secrets -> NodeExpandVolumeResponse;
}

/// Why a call has failed.
#[derive(Debug, Clone)]
pub struct CallError {
    /// The driver's final answer. `None`: the call may still take effect.
    pub refusal: Option<Code>,
    /// A line for the user, without the call's secrets.
    pub message: String,
}

impl From<CallError> for String {
    fn from(error: CallError) -> Self {
        error.message
    }
}

impl Driver {
    /// Its name, and this agent's topology.
    pub fn node(&self) -> &Node {
        &self.node.abilities.node
    }

    /// Its id for this agent.
    pub fn node_id(&self) -> Option<&str> {
        Some(&*self.node.abilities.node_id).filter(|it| !it.is_empty())
    }

    /// Whether its volumes may be out of some nodes' reach.
    pub fn has_topology(&self) -> bool {
        self.controller.abilities.plugin.has(PluginService::Topology)
    }

    /// Whether its controller expands only volumes that no node has.
    pub fn expands_only_offline(&self) -> bool {
        let plugin = &self.controller.abilities.plugin;
        plugin.expands(Expansion::Offline) && !plugin.expands(Expansion::Online)
    }

    /// Whether it has this optional call.
    pub fn controller_can(&self, call: ControllerCall) -> bool {
        self.controller.abilities.controller.as_ref().is_some_and(|it| it.has(call))
    }

    /// Likewise.
    pub fn node_can(&self, call: NodeCall) -> bool {
        self.node.abilities.node_calls.has(call)
    }

    /// Repeats a call while the driver is away, silent, or busy with the volume.
    ///
    /// # Errors
    /// Its refusal, or the last attempt's failure.
    pub async fn call<C: Call>(&self, request: C) -> Result<C::Answer, CallError> {
        let (service, method) = C::PATH.rsplit_once('/').unwrap_or_default();
        let plugin = &if service.ends_with("Node") { &self.node } else { &self.controller }.plugin;
        let (began, mut pause) = (Instant::now(), RETRY_MIN);
        loop {
            let status = match attempt(plugin, request.clone()).await {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            let code = status.code();
            let is_open = matches!(
                code,
                Code::Aborted | Code::Cancelled | Code::DeadlineExceeded | Code::Unavailable
            );
            if !is_open || began.elapsed().as_secs() >= CALL_SECS_MAX {
                let (name, why) = (plugin.name(), without_secrets(status.message(), &request));
                let message =
                    format!("the CSI driver '{name}' fails {method} ({code:?}): {why:.500}");
                return Err(CallError { refusal: (!is_open).then_some(code), message });
            }
            sleep(pause).await;
            pause = RETRY_MAX.min(pause * 2);
        }
    }
}

async fn attempt<C: Call>(plugin: &Supervised, request: C) -> Result<C::Answer, Status> {
    let (mut request, deadline) = (Request::new(request), Duration::from_secs(ATTEMPT_SECS_MAX));
    // Later than ours, so that a silent driver always gives the same error.
    request.set_timeout(deadline + Duration::from_secs(1));
    let answer = timeout(deadline, async {
        let _turn = plugin.turn().await;
        unary(&plugin.socket(), C::PATH, request).await
    });
    let silence = match answer.await {
        // Errors of the connection have a source, and the driver's own have none.
        Ok(Err(status)) if status.source().is_some() => "can't be reached".to_owned(),
        Ok(answer) => return answer,
        Err(_) => format!("has not answered within {ATTEMPT_SECS_MAX} s"),
    };
    plugin.suspect(&silence);
    Err(Status::unavailable(format!("it {silence}")))
}

/// Drivers quote the command lines that have failed.
fn without_secrets(text: &str, request: &impl Call) -> String {
    let values = request.secrets().into_iter().flatten().map(|it| it.1.trim());
    let mut values = Vec::from_iter(values.filter(|it| !it.is_empty()));
    // The longest first: a password may contain the user's name.
    values.sort_by_key(|it| std::cmp::Reverse(it.len()));
    printable(&values.iter().fold(text.to_owned(), |text, it| text.replace(it, "***")))
}
