//! Pauses the schedules of a restored or recovered cluster.
//!
//! Both happen while no master runs, so they leave a file. The master's next start turns that into the [`Pause`],
//! before it answers any request.
//!
//! Backups, ACME and the batch framework's schedules wait while that exists.

use std::path::Path;
use std::{fs, io};

use meros_objects::Object;
use meros_objects::kinds::backup::CLUSTER;
use meros_objects::kinds::pause::Pause;
use meros_runtime::clock::Clock;
use meros_runtime::whole_file;
use serde_json::json;

use super::{ObjectError, Objects, Transaction};

/// In the work directory. It has the word of a [`PauseCause`].
const FILE: &str = "pause-at-start";

/// Why a master's state may be older than the cluster's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseCause {
    Restore,
    Recovery,
}

impl PauseCause {
    /// Makes the next start of the master in `work_dir` pause the cluster.
    pub fn record(self, work_dir: &Path) -> io::Result<()> {
        let word = if self == Self::Restore { "restore" } else { "recovery" };
        whole_file::replace(&work_dir.join(FILE), word.as_bytes(), 0o600)
    }

    fn parse(word: &[u8]) -> Self {
        if word == b"restore" { Self::Restore } else { Self::Recovery }
    }
}

/// Stores the pause that a restore or recovery has asked for. `objects` must be following the store.
pub async fn pause_if_restored(objects: &Objects, work_dir: &Path) -> Result<(), ObjectError> {
    let path = work_dir.join(FILE);
    let failed = |error| ObjectError::Unavailable(format!("{}: {error}", path.display()));
    let cause = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => PauseCause::parse(&read.map_err(failed)?),
    };
    // With other masters, the recovery has failed, or an earlier release has run since.
    while objects.store().while_alone().is_some() {
        // `Objects::change` would wait for the cluster's version, which only a leading core raises.
        objects.catch_up().await?;
        let changes = objects.read(|contents| {
            let mut transaction = Transaction::new(contents, Clock::start().now().wall);
            pause(&mut transaction, cause);
            transaction.finish()
        });
        let Some(changes) = changes else { break };
        if objects.store().commit(changes).await?.is_some() {
            objects.catch_up().await?;
            break;
        }
    }
    fs::remove_file(&path).and_then(|()| whole_file::sync_folder(&path)).map_err(failed)
}

fn pause(transaction: &mut Transaction<'_>, cause: PauseCause) {
    let reason = match cause {
        PauseCause::Restore => "the masters were restored",
        PauseCause::Recovery => "the cluster was recovered from one master",
    };
    let spec = json!(Pause { reason: reason.to_owned() });
    transaction.put(Object { key: Pause::key(), spec, ..Object::default() });
    let table = transaction.table;
    for backup in table.backups() {
        let mut status = backup.backup_status();
        let is_of_cluster = backup.key.namespace.is_empty();
        if !(is_of_cluster || status.is_by_hand || status.verification.is_by_hand) {
            continue;
        }
        // Nobody has asked this cluster for the runs that were under way.
        (status.is_by_hand, status.verification.is_by_hand) = (false, false);
        if is_of_cluster {
            status.restored.insert(CLUSTER.to_owned(), transaction.now.to_string());
        }
        transaction.put(Object { status: json!(status), ..Object::clone(backup) });
    }
}

/// Waits until the cluster has no [`Pause`].
pub async fn until_resumed(objects: &Objects) {
    loop {
        let (is_paused, mut events) = objects.subscribe(|it| it.table.pause().is_some());
        if !is_paused {
            return;
        }
        // Also missed events mean that it may have ended.
        let _ = events.recv().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read() {
        let sample = include_bytes!("../../../../tests/formats/0.4.0/pause-at-start");
        assert_eq!(PauseCause::parse(sample), PauseCause::Restore);
    }
}
