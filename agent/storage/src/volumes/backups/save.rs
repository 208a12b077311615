//! Claims a volume for a backup, and makes a snapshot of it between two commands.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use meros_agent_containers::containerizer::follow_no_links;
use meros_images::owner;
use meros_restic::{Backup, Contents, History, Outcome, Policy, Restic, Saved, Snapshot};
use meros_runtime::spawn::spawn;
use meros_volumes::Reference;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;

use super::commands::{Command, Exec, Tasks};
use super::survey::Survey;
use crate::volumes::folder::Name;
use crate::volumes::granted_namespace;
use crate::volumes::own_use::{Purpose, User};
use crate::volumes::state::{Slot, Volumes};

/// A volume that is mounted for a backup.
pub(super) struct Claimed {
    pub(super) name: Name,
    pub(super) directory: PathBuf,
    /// For reading that directory.
    pub(super) reader: Restic,
    pub(super) history: History,
    pub(super) turn: OwnedMutexGuard<Slot>,
    user: User,
}

/// A snapshot for which everything is ready.
struct Attempt {
    restic: Restic,
    directory: PathBuf,
    before: Command,
    after: Command,
    tasks: Vec<Exec>,
    history: History,
    policy: Policy,
}

/// A snapshot that may be restored.
struct Made {
    snapshot: Snapshot,
    saved: Saved,
    /// That of the command after it.
    error: Option<String>,
}

impl Volumes {
    pub(super) async fn claim_for_backup(
        self: &Arc<Self>,
        restic: &Restic,
        reference: Reference,
        is_confined: bool,
        policy: &Policy,
    ) -> Result<Claimed, String> {
        let namespace = granted_namespace(&reference).ok_or("its grant is none")?;
        let name = (namespace.to_owned(), reference.name.clone());
        let turn = self.backup_turn(&name).await;
        // No program is quiesced for a destination that doesn't work.
        let history = restic.prepare(&name.1).await?;
        let (user, opened) = self.open_for_agent(&name.0, reference, Purpose::Backup).await?;
        if opened.is_new && !policy.may_shrink {
            return Err("it has no data yet".to_owned());
        }
        // Only the start of a container checks which of them this agent allows.
        if opened.is_host_path {
            return Err("it is a path of the host: back that up with the host".to_owned());
        }
        let directory = tokio::fs::canonicalize(opened.path).await.map_err(|it| it.to_string())?;
        let mut reader = restic.clone();
        if is_confined {
            // restic opens files by their paths. A task could replace a folder by a link meanwhile, and so get the
            // host's files into its snapshot.
            let folder = directory.clone();
            reader = reader.prepared_by(move |command| follow_no_links(command, &folder));
        }
        Ok(Claimed { name, directory, reader, history, turn, user })
    }

    pub(super) async fn save(
        self: &Arc<Self>,
        restic: Restic,
        reference: Reference,
        is_confined: bool,
        backup: Backup,
        policy: Policy,
        tasks: &impl Tasks,
    ) -> Result<Outcome, String> {
        let Claimed { name, directory, reader, history, turn, user } =
            self.claim_for_backup(&restic, reference, is_confined, &policy).await?;
        let containers = match backup.before.is_empty() && backup.after.is_empty() {
            true => BTreeSet::new(),
            false => self.writers_of(&name).await?,
        };
        let tasks = tasks.enter(&containers).await?;
        let (argv, timeout_seconds) = (backup.before.clone(), backup.command_timeout_seconds);
        let before = Command { volume: name.clone(), containers, argv, timeout_seconds };
        let after = Command { argv: backup.after.clone(), ..before.clone() };
        let attempt = Attempt { restic: reader, directory, before, after, tasks, history, policy };

        // A task of its own, so that the command after it also runs if the leader leaves.
        let (own, stop) = (Arc::clone(self), CancellationToken::new());
        let _stops = stop.clone().drop_guard();
        let saving = spawn(async move {
            let _claim = user;
            (own.save_quiesced(&attempt, &stop).await, attempt, turn)
        });
        let (made, attempt, _turn) = saving.await.map_err(|panic| panic.to_string())?;
        let Made { snapshot, saved, error } = made?;
        let outcome = restic.conclude(attempt.history, &attempt.policy, snapshot, saved).await;
        Ok(Outcome { error: error.or(outcome.error), ..outcome })
    }

    async fn save_quiesced(
        &self,
        attempt: &Attempt,
        stop: &CancellationToken,
    ) -> Result<Made, String> {
        let Attempt { restic, directory, before, after, tasks, history, policy } = attempt;
        self.owe(after).await?;
        let saving = async {
            before
                .run(tasks)
                .await
                .map_err(|why| format!("the command before it has failed: {why}"))?;
            // restic 0.14 stores no size, and a snapshot's tags have to be known before it.
            let top = directory.clone();
            let bytes = self.folder.run(move |_| owner::act(|| Survey::of(&top))).await?.bytes;
            let is_unprepared = !before.argv.is_empty() && tasks.is_empty();
            let snapshot = history.next(policy, Contents { bytes, is_unprepared, torn: None });
            restic.save(&snapshot, directory).await.map(|saved| (snapshot, saved))
        };
        let saved = tokio::select! {
            saved = saving => saved,
            () = stop.cancelled() => Err("it was cancelled".to_owned()),
            () = self.until_claim_must_end(&before.volume) => Err("it is being moved".to_owned()),
        };
        let was_quiet = before.argv.is_empty()
            || self.writers_of(&before.volume).await.is_ok_and(|it| it == before.containers);
        let error = self.run_owed(after, tasks).await.err();
        let why = match saved {
            Ok((snapshot, saved)) if was_quiet => return Ok(Made { snapshot, saved, error }),
            Ok((_, saved)) => {
                restic.discard(&saved, "a task has started or ended meanwhile".into()).await
            }
            Err(why) => why,
        };
        Err(error.into_iter().fold(why, |why, error| format!("{why}; {error}")))
    }

    /// The tasks of a moving volume would stay stopped until the end of the snapshot.
    pub(super) async fn until_claim_must_end(&self, name: &Name) {
        let mut duties = self.leader.duties.subscribe();
        while !self.leader.stopped().contains(name) && duties.changed().await.is_ok() {}
    }
}
