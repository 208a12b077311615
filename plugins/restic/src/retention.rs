//! The steps before and after a snapshot, which masters and agents share.

use std::time::{SystemTime, UNIX_EPOCH};

use meros_objects::kinds::backup::{DeletedSnapshot, Saved};
use meros_proto::time::Timestamp;

use crate::{History, Outcome, Policy, Restic, Snapshot};

/// Their ids have to fit into a command line. The next run deletes the rest.
const DELETED_AT_ONCE: usize = 1_000;

impl Restic {
    /// Opens the repository, and reads what the next snapshot of a volume is compared with.
    pub async fn prepare(&self, volume: &str) -> Result<History, String> {
        self.open().await?;
        let mut history = History::of(volume, &self.snapshots().await?);
        // A damaged old snapshot must not prevent a new one.
        if let Some(last) = history.last_sound().filter(|it| it.bytes().is_none())
            && let Ok(bytes) = self.size_of(last).await
        {
            last.add_tag("bytes", bytes);
        }
        Ok(history)
    }

    /// Judges the new snapshot. If it is sound, this deletes those that have expired.
    pub async fn conclude(
        &self,
        mut history: History,
        policy: &Policy,
        new: Snapshot,
        saved: Saved,
    ) -> Outcome {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = Timestamp::default() + since_epoch;
        let (is_sound, is_unprepared) = (new.is_sound(), new.is_unprepared());
        let damage = saved.torn.as_ref().filter(|_| new.has_torn_database()).map(|why| {
            format!(
                "the snapshot is not of one instant, so its database may be damaged: {why}. \
                 Let --before write a consistent copy, or stop the tasks for the backup"
            )
        });
        history.push(Snapshot { id: saved.snapshot.clone(), time: now.to_string(), ..new });
        let saved = Saved { warning: history.warning(), local: self.why_local().await, ..saved };
        let mut outcome =
            Outcome { saved, is_stale: !is_sound, error: damage, ..Outcome::default() };
        if is_unprepared {
            let why = "no task runs, so the command before it was skipped, and the snapshot may \
                       have old or inconsistent data";
            outcome.error = Some(why.to_owned());
        }
        let mut expired = history.expired(&policy.keep, now);
        expired.truncate(DELETED_AT_ONCE);
        if is_sound && !expired.is_empty() {
            outcome.error = self.delete(&expired, &mut outcome.deleted).await.err();
        }
        outcome
    }

    async fn delete(
        &self,
        expired: &[&Snapshot],
        deleted: &mut Vec<DeletedSnapshot>,
    ) -> Result<(), String> {
        let mut arguments = vec!["forget", "--"];
        arguments.extend(expired.iter().map(|it| it.id.as_str()));
        let forgotten = self.run_with_lock(&arguments).await;
        forgotten.map_err(|why| format!("it is saved, but old snapshots stay: {why}"))?;
        deleted.extend(expired.iter().map(|snapshot| DeletedSnapshot {
            id: snapshot.short_id().to_owned(),
            time: snapshot.time.clone(),
        }));
        let pruned = self.run_with_lock(&["prune"]).await;
        pruned.map(drop).map_err(|why| format!("it is saved, but unused data stays: {why}"))
    }
}
