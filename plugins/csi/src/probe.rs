//! Asks a socket whether it works, and what it can do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use meros_plugin_host::protocol::{SOCKET_VARIABLE, text_of, unary};
use meros_plugin_host::supervision::{Description, Protocol, Socket, printable};
use meros_proto::versions::RUNTIME_FEATURE_CHARS_MAX;
use meros_volumes::csi::Node;
use tonic::{Code, Request};

use crate::v1::{
    Capabilities, Empty, Expansion, GetPluginInfoResponse, NodeGetInfoResponse, PluginService,
    ProbeResponse,
};

/// Ends the name of a plugin that has only the controller service of a driver.
pub(crate) const CONTROLLER: &str = ".controller";
const NODE_ID_BYTES_MAX: usize = 256;
/// Between the probes of a driver that isn't ready. Supervision limits their time.
const READY_PAUSE: Duration = Duration::from_millis(500);

/// What a socket has said at its last start.
#[derive(Debug)]
pub(crate) struct Abilities {
    pub(crate) plugin: Capabilities,
    /// `None`: this socket lacks the service.
    pub(crate) controller: Option<Capabilities>,
    pub(crate) node_calls: Capabilities,
    pub(crate) node_id: String,
    pub(crate) node: Node,
}

/// The abilities, by the plugins' names.
#[derive(Debug, Default)]
pub(crate) struct Prober(Mutex<BTreeMap<String, Arc<Abilities>>>);

impl Prober {
    pub(crate) fn abilities(&self, name: &str) -> Option<Arc<Abilities>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }
}

impl Protocol for Prober {
    fn socket_variable(&self) -> &str {
        SOCKET_VARIABLE
    }

    fn check<'a>(
        &'a self,
        name: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<Description, String>> {
        Box::pin(async move {
            self.check_again(name, socket).await?;
            let info: GetPluginInfoResponse = ask(socket, "/csi.v1.Identity/GetPluginInfo").await?;
            let abilities = Arc::new(abilities_of(name, socket).await?);
            self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(name.into(), abilities);
            let version = printable(&format!("{:.64} {:.64}", info.name, info.vendor_version));
            Ok(Description { version, timeout: None })
        })
    }

    fn check_again<'a>(
        &'a self,
        _: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            loop {
                let probe: ProbeResponse = ask(socket, "/csi.v1.Identity/Probe").await?;
                if probe.ready.is_none_or(|it| it.value) {
                    return Ok(());
                }
                tokio::time::sleep(READY_PAUSE).await;
            }
        })
    }
}

impl Capabilities {
    pub(crate) fn has(&self, kind: impl Into<i32>) -> bool {
        let kind = kind.into();
        self.capabilities.iter().filter_map(|it| it.kind).any(|it| it.r#type == kind)
    }

    pub(crate) fn expands(&self, when: Expansion) -> bool {
        let mut all = self.capabilities.iter().filter_map(|it| it.volume_expansion);
        all.any(|it| it.r#type == when as i32)
    }
}

async fn abilities_of(name: &str, socket: &Socket) -> Result<Abilities, String> {
    let plugin: Capabilities = ask(socket, "/csi.v1.Identity/GetPluginCapabilities").await?;
    let controller = match plugin.has(PluginService::Controller) {
        true => ask_if_served(socket, "/csi.v1.Controller/ControllerGetCapabilities").await?,
        false => None,
    };
    let mut node = Node { driver: name.to_owned(), topology: BTreeMap::new() };
    if name.ends_with(CONTROLLER) {
        let controller = Some(controller.ok_or("it has no controller service")?);
        let (node_calls, node_id) = Default::default();
        return Ok(Abilities { plugin, controller, node_calls, node_id, node });
    }
    let node_calls = ask(socket, "/csi.v1.Node/NodeGetCapabilities").await?;
    // Only a driver that publishes at its controller must have this call.
    let info = ask_if_served(socket, "/csi.v1.Node/NodeGetInfo").await?;
    let NodeGetInfoResponse { node_id, accessible_topology } = info.unwrap_or_default();
    node.topology = accessible_topology.unwrap_or_default().segments;
    let entry = node.entry();
    if entry.len() > RUNTIME_FEATURE_CHARS_MAX || Node::parse(&entry).as_ref() != Some(&node) {
        return Err(format!("its topology is too long or invalid: {}", printable(&entry)));
    }
    if node_id.len() > NODE_ID_BYTES_MAX {
        return Err(format!("its node's id has more than {NODE_ID_BYTES_MAX} bytes"));
    }
    Ok(Abilities { plugin, controller, node_calls, node_id, node })
}

async fn ask<A: prost::Message + Default + 'static>(
    socket: &Socket,
    path: &'static str,
) -> Result<A, String> {
    ask_if_served(socket, path).await?.ok_or_else(|| format!("it doesn't serve {path}"))
}

async fn ask_if_served<A: prost::Message + Default + 'static>(
    socket: &Socket,
    path: &'static str,
) -> Result<Option<A>, String> {
    match unary(socket, path, Request::new(Empty {})).await {
        Ok(answer) => Ok(Some(answer)),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(format!("{path} has failed: {}", text_of(&status))),
    }
}
