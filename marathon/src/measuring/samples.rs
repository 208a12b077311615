//! Follows `meros.usage.v1` at the master that Marathon is subscribed to.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::stream;
use meros_link::usage::usage_client::UsageClient;
use meros_link::usage::{AppKey, AppUsage, RequestLoad, WatchRequest};
use meros_marathon_core::autoscaler::{Answers, Measurement, Requests, TaskUsage, Usage};
use meros_marathon_core::input::Input;
use meros_marathon_core::path_id::PathId;
use meros_runtime::backoff::Backoff;
use meros_runtime::follow::{MasterStream, keep_open};
use meros_runtime::inbox::Inbox;
use meros_sdk::driver::Calls;
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Code, Request, Status};
use tracing::debug;

use super::Interests;
use crate::Config;

/// The pause after the stream has ended.
const RETRY: Duration = Duration::from_millis(500);
/// The same if the master lacks the service, or refuses the credential.
const RETRY_REFUSED: Duration = Duration::from_secs(15);
/// Each request is answered with all apps, so changes are gathered for this long.
const GATHER: Duration = Duration::from_millis(50);
const UPDATE_BYTES_MAX: usize = 256 << 20;

pub(super) async fn follow(
    config: &Config,
    calls: &Calls,
    mut wanted: watch::Receiver<Interests>,
    inbox: &Inbox<Input>,
) {
    let is_needed = |all: &Interests| all.values().any(|it| it.needs_usage);
    while wanted.wait_for(is_needed).await.is_ok() {
        let mut samples = Samples { config, wanted: wanted.clone(), inbox };
        tokio::select! {
            never = keep_open(calls, &mut samples) => match never {},
            ended = wanted.wait_for(|all| !is_needed(all)) => if ended.is_err() {
                return;
            },
        }
    }
}

struct Samples<'a> {
    config: &'a Config,
    wanted: watch::Receiver<Interests>,
    inbox: &'a Inbox<Input>,
}

impl MasterStream<Calls> for Samples<'_> {
    const PAUSES: Backoff = Backoff::new(RETRY, RETRY);

    async fn carry(&mut self, calls: &Calls, pauses: &mut Backoff) -> Result<Infallible, Status> {
        let Err(status) = watch_master(self.config, calls, self.wanted.clone(), self.inbox).await;
        if refusal(&status).is_some() {
            pauses.postpone(RETRY_REFUSED);
        }
        Err(status)
    }

    async fn close(&mut self, failure: Option<Status>) {
        debug!(?failure, "the stream of usage samples has ended");
        let why =
            failure.as_ref().and_then(refusal).unwrap_or("the master's samples are interrupted");
        let apps = Vec::from_iter(
            self.wanted
                .borrow_and_update()
                .iter()
                .filter(|it| it.1.needs_usage)
                .map(|it| it.0.clone()),
        );
        for app in apps {
            _ = self
                .inbox
                .send(Input::Measured(app, Measurement::Usage(Err(why.to_owned()))))
                .await;
        }
    }

    async fn hurry(&mut self) {
        _ = self.wanted.changed().await;
    }
}

fn refusal(status: &Status) -> Option<&'static str> {
    match status.code() {
        Code::Unimplemented => Some("the master has no samples of usage"),
        Code::Unauthenticated | Code::PermissionDenied => {
            Some("the master shows Marathon no samples of usage")
        }
        _ => None,
    }
}

async fn watch_master(
    config: &Config,
    calls: &Calls,
    mut wanted: watch::Receiver<Interests>,
    inbox: &Inbox<Input>,
) -> Result<Infallible, Status> {
    let master = calls.link().ok_or_else(|| Status::unavailable("not subscribed"))?.master;
    let channel =
        meros_sdk::state::channel(&master).map_err(|it| Status::unavailable(it.to_string()))?;
    wanted.mark_changed();
    let mut request =
        Request::new(stream::unfold((wanted, config.core.framework_name.clone()), next_request));
    if let Some(value) = config.service.credential.as_ref().and_then(|it| it.basic().parse().ok()) {
        request.metadata_mut().insert("authorization", value);
    }
    let mut client = UsageClient::new(channel).max_decoding_message_size(UPDATE_BYTES_MAX);
    let mut updates = client.watch(request).await?.into_inner();
    while let Some(update) = updates.message().await? {
        // A master that was replaced without knowing it would report that all is quiet.
        if calls.link().is_none_or(|it| it.master != master) {
            break;
        }
        for input in update.apps.into_iter().filter_map(input_of) {
            _ = inbox.send(input).await;
        }
    }
    Err(Status::unavailable("the master no longer leads"))
}

/// The interests, and the framework's name.
type Requester = (watch::Receiver<Interests>, String);

async fn next_request((mut wanted, framework): Requester) -> Option<(WatchRequest, Requester)> {
    wanted.changed().await.ok()?;
    sleep(GATHER).await;
    let apps = Vec::from_iter(wanted.borrow_and_update().iter().filter(|it| it.1.needs_usage).map(
        |(app, it)| AppKey {
            namespace: it.namespace.clone(),
            framework: framework.clone(),
            app: app.to_string(),
        },
    ));
    Some((WatchRequest { apps }, (wanted, framework)))
}

fn input_of(app: AppUsage) -> Option<Input> {
    let tasks = app.tasks.into_iter().map(|it| {
        let mem = it.memory_bytes as f64 / f64::from(1 << 20);
        (it.task_id, TaskUsage { cpus: it.cpus.map(f64::from), mem })
    });
    let usage = Usage {
        tasks: tasks.collect(),
        requests: app.requests.map(|RequestLoad { per_second, in_flight, waiting }| Requests {
            per_second,
            in_flight,
            waiting,
        }),
        canary: app
            .canary
            .map(|it| (it.revision, Answers { requests: it.requests, errors: it.errors })),
    };
    Some(Input::Measured(PathId::parse(&app.key?.app).ok()?, Measurement::Usage(Ok(usage))))
}
