//! One container: a task of the async runtime follows it from its launch, or its recovery, to its removal.
//!
//! | step | ended by | then |
//! | --- | --- | --- |
//! | [`start`]: image, create, attach, start | a refusal, a kill, a silent daemon | removed, `LaunchFailed` |
//! | [`watch`]: output, wait | the end of its process, or its removal by hand | `Exited` |
//! | until `forget` | | removed after `--docker-remove-delay` |
//!
//! Once a start was asked for, only the daemon can say what became of it: the container is watched until it does.

mod cluster_network;
mod image_volumes;
mod new_volumes;
mod recover;
mod start;
mod stop;
mod volume_owner;
mod watch;

use std::path::Path;
use std::sync::{Arc, OnceLock};

use bollard::models::ContainerInspectResponse;
use meros_plugin_api::container_runtime::ContainerLaunch;
use meros_proto::containers::{ContainerEvent, ContainerExit};
use meros_proto::ids::ContainerId;
use meros_proto::image_check::ImageCheck;
use tokio::sync::watch::Receiver;
use tokio::time::Instant;

use crate::context::Context;
use crate::daemon::{Conversation, Refusal};
use crate::observed::{self, Observed};
use crate::output;
use crate::request::container_name;

/// What the agent wants of a container.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Orders {
    /// It is to end, and its processes are killed at this time.
    pub(crate) kill_at: Option<Instant>,
    /// Its end is on record.
    pub(crate) is_forgotten: bool,
}

/// A container that is followed.
#[derive(Debug)]
pub(crate) struct Container {
    context: Arc<Context>,
    id: ContainerId,
    name: String,
    orders: Receiver<Orders>,
    /// Set before it is reported as running.
    check: Arc<OnceLock<ImageCheck>>,
}

impl Container {
    pub(crate) fn new(context: Arc<Context>, id: ContainerId, orders: Receiver<Orders>) -> Self {
        let name = container_name(&id);
        Self { context, id, name, orders, check: Arc::default() }
    }

    /// Where its image's check will be.
    pub(crate) fn check(&self) -> Arc<OnceLock<ImageCheck>> {
        Arc::clone(&self.check)
    }

    /// Starts the container and follows it to its end.
    pub(crate) async fn launch(self, launch: ContainerLaunch) {
        output::create(&launch.sandbox).await;
        match self.start(&launch).await {
            Ok(output) => self.run(&launch.sandbox, Some(output)).await,
            Err(message) => self.fail(message),
        }
    }

    fn fail(&self, message: String) {
        self.context.gpus.release(&self.id);
        self.context.report(ContainerEvent::LaunchFailed { container: self.id.clone(), message });
    }

    /// Reports that it runs, and follows it.
    async fn run(&self, sandbox: &Path, output: Option<Conversation>) {
        let mut signal = None;
        if let Ok(found) = self.inspect().await {
            if let Observed::Running { pid, addresses } = Observed::of(&found) {
                let addresses = match self.connect(pid, addresses).await {
                    Ok(addresses) => addresses,
                    Err(message) => {
                        drop(output);
                        self.clean_up(self.context.settings.daemon_timeout).await;
                        return self.fail(message);
                    }
                };
                self.note_check(&found);
                self.context.report(ContainerEvent::Started {
                    container: self.id.clone(),
                    pid,
                    addresses,
                });
            }
            signal = stop_signal(found);
        }
        self.follow(sandbox, output, signal).await;
    }

    fn note_check(&self, found: &ContainerInspectResponse) {
        if let Some(check) = observed::image_check(found) {
            // A container is reported as running once.
            let _ = self.check.set(check);
        }
    }

    /// Follows a running container, reports its end, and has it removed.
    async fn follow(&self, sandbox: &Path, output: Option<Conversation>, signal: Option<String>) {
        let exit = tokio::select! {
            exit = self.watch(sandbox, output) => exit,
            never = self.obey_kills(signal) => match never {},
        };
        self.ended(exit).await;
    }

    async fn ended(&self, exit: ContainerExit) {
        self.context.gpus.release(&self.id);
        self.context.report(ContainerEvent::Exited { container: self.id.clone(), exit });
        self.remove_when_forgotten().await;
    }

    /// Until its end is on record, the next life of the agent may ask for it.
    async fn remove_when_forgotten(&self) {
        let ended = Instant::now();
        // An error says that the runtime shuts down.
        if self.orders.clone().wait_for(|orders| orders.is_forgotten).await.is_ok() {
            let delay = self.context.settings.remove_delay.saturating_sub(ended.elapsed());
            self.context.removals.remove_after(delay, self.name.clone());
        }
    }

    /// Asks until the daemon answers.
    async fn inspect(&self) -> Result<ContainerInspectResponse, Refusal> {
        self.context.daemon.until_answered(|| self.context.daemon.inspect(&self.name)).await
    }
}

fn stop_signal(container: ContainerInspectResponse) -> Option<String> {
    container.config.and_then(|config| config.stop_signal).filter(|signal| !signal.is_empty())
}
