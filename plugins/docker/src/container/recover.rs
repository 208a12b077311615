//! Takes up a container that an earlier life of the agent launched.

use std::path::PathBuf;

use meros_plugin_api::container_runtime::NOT_FOUND;
use meros_proto::containers::{ContainerEvent, Recovered};
use tokio::sync::oneshot;
use tracing::warn;

use super::{Container, stop_signal};
use crate::labels;
use crate::observed::Observed;
use crate::removals::remove;

impl Container {
    /// Finds out what became of the container and follows it.
    ///
    /// `answer` gets what was found, or `None` if there is no such container. When nobody waits for it any more, it is
    /// reported by events.
    pub(crate) async fn recover(self, answer: oneshot::Sender<Option<Recovered>>) {
        let found = self.inspect().await.ok();
        let is_missing = found.is_none();
        let labels = found
            .as_ref()
            .and_then(|found| found.config.as_ref()?.labels.clone())
            .unwrap_or_default();
        let is_own =
            labels::container_of(&labels, &self.context.instance).as_ref() == Some(&self.id);
        let Some(found) = found.filter(|_| is_own) else {
            if is_missing {
                // The earlier life may have asked for it in its last moment.
                self.context.removals.remove_late(self.context.settings.daemon_timeout, &self.name);
            }
            return self.answer(answer, None);
        };
        self.context.gpus.restore(&self.id, &labels::gpus_of(&labels));
        // Without a label there is no sandbox to write to, which is noted there.
        let sandbox = labels::sandbox_of(&labels).unwrap_or_else(|| PathBuf::from("/nonexistent"));
        match Observed::of(&found) {
            Observed::Created => {
                self.discard().await;
                self.answer(answer, None);
            }
            Observed::StartFailed { message } => {
                self.discard().await;
                let message = format!("Failed to start the container: {message}");
                self.answer(answer, Some(Recovered::LaunchFailed { message }));
            }
            Observed::Running { pid, addresses } => {
                // The earlier life may have left it at the gate. If it has just ended, its status is kept.
                let addresses = match self.connect(pid, addresses).await {
                    Ok(addresses) => addresses,
                    Err(why) => {
                        if self.context.daemon.kill(&self.name, "KILL").await.is_ok() {
                            warn!(name = self.name, why, "ended a container without a network");
                        }
                        Vec::new()
                    }
                };
                self.note_check(&found);
                self.answer(answer, Some(Recovered::Running { pid, addresses }));
                self.follow(&sandbox, None, stop_signal(found)).await;
            }
            Observed::Exited { exit, .. } => {
                self.resume(&sandbox, false).await;
                self.context.gpus.release(&self.id);
                self.answer(answer, Some(Recovered::Exited(exit)));
                self.remove_when_forgotten().await;
            }
        }
    }

    /// Its start may be under way: then it is killed.
    async fn discard(&self) {
        self.context.gpus.release(&self.id);
        remove(self.context.daemon.clone(), self.name.clone()).await;
    }

    fn answer(&self, answer: oneshot::Sender<Option<Recovered>>, found: Option<Recovered>) {
        let Err(found) = answer.send(found) else { return };
        let container = self.id.clone();
        self.context.report(match found {
            Some(Recovered::Running { pid, addresses }) => {
                ContainerEvent::Started { container, pid, addresses }
            }
            Some(Recovered::Exited(exit)) => ContainerEvent::Exited { container, exit },
            Some(Recovered::LaunchFailed { message }) => {
                ContainerEvent::LaunchFailed { container, message }
            }
            Some(Recovered::Unknown) | None => {
                ContainerEvent::LaunchFailed { container, message: NOT_FOUND.to_owned() }
            }
        });
    }
}
