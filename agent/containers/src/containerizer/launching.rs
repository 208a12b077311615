//! Launches on their way to the launcher.
//!
//! At most [`WINDOW`] starts are at the launcher unanswered, so that a kill never waits behind a
//! thousand of them, and the launcher stays small. Plain commands are prepared in batches. Other
//! containers are prepared one by one, so that none waits for another's image.

use std::sync::Arc;

use meros_launcher::wire::{Order, Start};
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;
use tokio::task::JoinHandle;
use tracing::error;

use super::{
    actor::Actor,
    container::Stage,
    event::ContainerEvent,
    live::LiveContainer,
    process_user::{ROOT, Users},
    provisioner::Launch,
    request::Request,
    spec::LaunchSpec,
};

/// So many starts may be at the launcher unanswered.
const WINDOW: usize = 128;
/// So many launches are prepared at a time.
const BATCH: usize = 64;

/// A launch that is ready for the launcher, or has failed.
#[derive(Debug)]
pub(super) struct Prepared {
    container: ContainerId,
    /// The error is for the user.
    start: Result<Start, String>,
}

impl Actor {
    pub(super) fn launch(&mut self, mut spec: LaunchSpec, live: Arc<LiveContainer>) {
        if self.is_stopping() {
            self.fail(spec.container, "the agent is stopping".to_owned());
            return;
        }
        if self.containers.contains_key(&spec.container)
            || self.unconfirmed.contains(&spec.container)
        {
            // Answered already, or about to be: a second answer would be taken for the first's.
            error!(container = %spec.container, "launched twice");
            return;
        }
        let container = spec.container.clone();
        let is_top_level =
            container.as_str().matches('.').count() == usize::from(spec.exec().is_some());
        if spec.info.is_none() && is_top_level {
            spec.info = self.base.config.flags.default_container_info.clone().map(Box::new);
        }
        let launch = match Request::of(&spec) {
            Ok(request) => Launch { spec, request, live },
            Err(message) => return self.fail(container, message),
        };
        if launch.spec.info.is_none() {
            self.containers.insert(container, Stage::Waiting);
            return self.waiting.push_back(launch);
        }
        self.containers.insert(container.clone(), Stage::Preparing { killed: false });
        let start = Box::pin(Arc::clone(&self.base.provisioner).pull_and_prepare(launch));
        self.provisioning.spawn(async { Prepared { container, start: start.await } });
    }

    /// Has the next launches prepared, if none are.
    pub(super) fn prepare_next(&mut self) {
        if self.preparing.is_some() || self.waiting.is_empty() || self.ready.len() >= WINDOW {
            return;
        }
        let batch: Vec<_> = self.waiting.drain(..self.waiting.len().min(BATCH)).collect();
        for Launch { spec, .. } in &batch {
            self.containers.insert(spec.container.clone(), Stage::Preparing { killed: false });
        }
        let provisioner = Arc::clone(&self.base.provisioner);
        // The name service may take as long as a directory server far away.
        let has_no_user = |it: &Launch| {
            it.spec.user.as_deref().is_none_or(|name| name == ROOT)
                && it.spec.exec().is_none_or(|it| it.user.is_none())
        };
        // The disk is the agent's own: who can't write to it has other worries. For one sandbox that is
        // quicker than to wake a thread.
        let is_quick = matches!(batch.as_slice(), [lone] if has_no_user(lone) && lone.request.volumes.is_empty());
        let prepare = move || {
            let mut users = Users::default();
            let one = |launch: Launch| Prepared {
                start: provisioner.prepare(&launch, Vec::new(), &mut users),
                container: launch.spec.container,
            };
            batch.into_iter().map(one).collect()
        };
        if is_quick {
            self.prepared(prepare());
        } else {
            self.preparing = Some(spawn_blocking(prepare));
        }
    }

    pub(super) fn prepared(&mut self, batch: Vec<Prepared>) {
        for Prepared { container, start } in batch {
            let stage = self.containers.get(&container);
            let killed = matches!(stage, Some(Stage::Preparing { killed: true }));
            match start {
                _ if killed => self.fail_killed(container),
                _ if self.is_stopping() => self.fail(container, "the agent is stopping".to_owned()),
                Err(message) => self.fail(container, message),
                Ok(start) => {
                    self.containers.insert(container.clone(), Stage::Ready);
                    self.ready.push_back((container, start));
                }
            }
        }
    }

    pub(super) fn send_ready(&mut self) {
        // The program that is being replaced may not know the setup.
        while self.unanswered < WINDOW
            && !(self.is_upgrading
                && self.ready.front().is_some_and(|(_, start)| start.setup.is_some()))
            && let Some((container, start)) = self.ready.pop_front()
        {
            self.order(&Order::Start(Box::new(start)));
            self.containers.insert(container, Stage::Sent { kill_at: None });
            self.unanswered += 1;
        }
    }

    pub(super) fn fail(&mut self, container: ContainerId, message: String) {
        self.containers.remove(&container);
        self.report(ContainerEvent::LaunchFailed { container, message });
    }

    pub(super) fn fail_killed(&mut self, container: ContainerId) {
        self.fail(container, "killed before it was started".to_owned());
    }
}

/// The result of a batch; waits for ever while there is none.
pub(super) async fn finished(preparing: &mut Option<JoinHandle<Vec<Prepared>>>) -> Vec<Prepared> {
    match preparing {
        Some(handle) => handle.await.unwrap_or_else(|error| {
            // The containers of the batch stay unanswered: as good a state as a panic leaves.
            error!(error = &error as &dyn std::error::Error, "could not prepare containers");
            Vec::new()
        }),
        None => std::future::pending().await,
    }
}
