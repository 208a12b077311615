//! The commands before and after a snapshot.
//!
//! Invariant: once the command before may have started, the command after runs, at the latest at the agent's next start.
//!
//! A command runs in its task as a health check does. One that takes too long is interrupted as by
//! Ctrl-C, and then killed.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use meros_agent_containers::containerizer::Freezable;
use meros_agent_containers::task_commands::exec::{answer_of_session, not_started, within};
use meros_agent_core::checks::Answer;
use meros_plugin_api::container_runtime::{ExecCommand, Session};
use meros_proto::ids::ContainerId;
use meros_runtime::private;
use meros_runtime::sync::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedMutexGuard;
use tracing::warn;

use crate::volumes::folder::Name;
use crate::volumes::state::{Slot, Volumes};

/// Starts a command in one task.
pub type Exec =
    Box<dyn Fn(ExecCommand) -> BoxFuture<'static, Result<Session, String>> + Send + Sync>;

/// What only the agent's API knows.
pub trait Tasks: Sync {
    /// The ways into those of these containers that still exist.
    fn enter(
        &self,
        all: &BTreeSet<String>,
    ) -> impl Future<Output = Result<Vec<Exec>, String>> + Send;

    /// Finds the cgroups of these containers. The error says why one of them can't be frozen.
    fn freezable(
        &self,
        all: &BTreeSet<String>,
    ) -> impl Future<Output = Result<Freezable, String>> + Send;
}

/// A command for the tasks of a volume.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Command {
    pub(super) volume: Name,
    pub(super) containers: BTreeSet<String>,
    /// Empty if there is nothing to do.
    pub(super) argv: Vec<String>,
    pub(super) timeout_seconds: u32,
}

impl Command {
    /// Runs it in all tasks, whatever happens in one.
    pub(super) async fn run(&self, tasks: &[Exec]) -> Result<(), String> {
        if self.argv.is_empty() {
            return Ok(());
        }
        join_all(tasks.iter().map(|it| self.run_in(it))).await.into_iter().collect()
    }

    async fn run_in(&self, exec: &Exec) -> Result<(), String> {
        let env = vec![("MEROS_BACKUP_VOLUME".to_owned(), self.volume.1.clone())];
        let running = async {
            match exec(ExecCommand { argv: self.argv.clone(), env, user: None, terminal: None })
                .await
            {
                Ok(session) => answer_of_session(session).await.unwrap_or(Answer::Unknown),
                Err(why) => not_started(&why),
            }
        };
        match within(Some(Duration::from_secs(self.timeout_seconds.into())), running).await {
            Answer::Exited(0) => Ok(()),
            Answer::Exited(code) => Err(format!("it exited with status {code}")),
            Answer::Complained(code, output) => {
                Err(format!("it exited with status {code}: {output}"))
            }
            Answer::Failed(why) => Err(why),
            _ => Err("its result is unknown".to_owned()),
        }
    }
}

impl Volumes {
    /// Keeps two backups from mixing their commands. Tasks don't wait for this lock.
    pub(in crate::volumes) async fn backup_turn(
        &self,
        (namespace, name): &Name,
    ) -> OwnedMutexGuard<Slot> {
        self.slot(&(format!("backup of {namespace}"), name.clone())).await
    }

    /// The containers that can write to a volume.
    pub(super) async fn writers_of(&self, name: &Name) -> Result<BTreeSet<String>, String> {
        let all = self.folder.run(|it| Ok(it.containers())).await?;
        let writes = |id: &&ContainerId| {
            all.get(*id).is_some_and(|it| it.iter().any(|it| it.volume == *name && !it.read_only))
        };
        Ok(lock(&self.uses).containers_of(name).filter(writes).map(ToString::to_string).collect())
    }

    /// Not synced: no container outlives the kernel's cache.
    pub(super) async fn owe(&self, after: &Command) -> Result<(), String> {
        let (path, record) = (self.record_of(after), serde_json::json!(after).to_string());
        let written = self.folder.run(move |_| {
            private::make_folder(&path.with_file_name(""))?;
            private::write(&path, record)
        });
        written.await.map_err(|why| format!("record the command after it: {why}"))
    }

    pub(super) async fn run_owed(&self, after: &Command, tasks: &[Exec]) -> Result<(), String> {
        let ended = after.run(tasks).await;
        // Otherwise the next agent repeats the command.
        let _ = tokio::fs::remove_file(self.record_of(after)).await;
        ended.map_err(|why| format!("the command after it has failed: {why}"))
    }

    pub(super) async fn run_owed_commands(&self, tasks: &impl Tasks) {
        let folder = self.of_backups("after");
        let all = self.folder.run(|_| {
            let files = fs::read_dir(folder)?.flatten().flat_map(|it| fs::read(it.path()));
            Ok(Vec::from_iter(files.flat_map(|it| serde_json::from_slice::<Command>(&it))))
        });
        let resume = |after: Command| async move {
            let _turn = self.backup_turn(&after.volume).await;
            let running =
                async { self.run_owed(&after, &tasks.enter(&after.containers).await?).await };
            if let Err(reason) = running.await {
                warn!(volume = ?after.volume, reason, "tasks may still be quiesced for a backup");
            }
        };
        join_all(all.await.unwrap_or_default().into_iter().map(resume)).await;
    }

    fn record_of(&self, Command { volume: (namespace, name), .. }: &Command) -> PathBuf {
        self.of_backups("after").join(format!("{namespace}.{name}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../../../../tests/formats/0.3.0/backup-command.json");
        let command: Command = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&command).expect("it is JSON"), sample.trim());
    }
}
