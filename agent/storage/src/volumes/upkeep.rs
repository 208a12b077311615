//! Compares the leader's duties with the containers: releases what none has, and deletes what was removed.
//! It also stops the tasks of a volume that moves, or whose claim has ended.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::registration::Leader;
use meros_agent_core::Input;
use meros_link::volumes::confirmation::Step;
use meros_link::volumes::{Agent, Duties, Volume};
use meros_runtime::client::role::RoleClient;
use meros_runtime::follow::follow;
use meros_runtime::sync::lock;
use meros_volumes::Storage;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use super::folder::{Name, Record};
use super::leader::name_of;
use super::state::Volumes;
use super::stream::DutyStream;

/// A task that restarts within this time needs no new claim. It also spaces out repeated jobs.
const LINGER: Duration = Duration::from_secs(2);
const LINGER_IN_MOVE: Duration = Duration::from_millis(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Job {
    Release(Name),
    /// With the volume's id.
    Delete(String),
}

impl Volumes {
    /// Works until it is dropped.
    pub async fn run(self: Arc<Self>, way: Leader, hostname: String, core: Mailbox) {
        tokio::join!(self.collect_destroyed(), self.serve(way, hostname, core));
    }

    /// Begins once this agent has had a volume.
    async fn serve(self: &Arc<Self>, way: Leader, hostname: String, core: Mailbox) {
        let key = self.key.wait().await.clone();
        let agent = Agent { id: String::new(), hostname, key, confirms_trash: true };
        let sending = self.send_moving(RoleClient::new(way.identities));
        tokio::join!(
            follow(way.registration, Option::clone, DutyStream::new(self, agent)),
            self.tend_trash(),
            self.watch_mounts(&core),
            self.start_jobs(),
            self.report_writers(),
            self.follow_moves(&core),
            self.evict_unclaimed(&core),
            sending
        );
    }

    /// An agent that was removed while it was away returns with tasks whose claims have ended. Another
    /// agent may have their volumes by now, and nothing keeps a user from moving or removing them.
    async fn evict_unclaimed(&self, core: &Mailbox) {
        let mut duties = self.leader.duties.subscribe();
        while duties.changed().await.is_ok() {
            let claimed = claimed(&duties.borrow()).collect();
            let doubtful = lock(&self.uses).served_beyond(&claimed);
            for (name, containers) in doubtful {
                // Duties lag behind claims, and masters that have lost a volume must not end its tasks.
                if self.leader.is_unclaimed(&name).await == Ok(true) {
                    info!(?name, "ending the tasks of a volume whose claim has ended");
                    // It fails when the agent stops.
                    let _ = core.send(Input::Evict(containers)).await;
                }
            }
        }
    }

    async fn follow_moves(&self, core: &Mailbox) {
        let mut duties = self.leader.duties.subscribe();
        loop {
            // A container that comes later asks the leader, which refuses it.
            for name in self.leader.stopped() {
                let containers = lock(&self.uses).containers_of(&name).cloned().collect();
                // It fails when the agent stops.
                let _ = core.send(Input::EvictForMove(containers)).await;
            }
            if duties.changed().await.is_err() {
                return;
            }
        }
    }

    async fn start_jobs(self: &Arc<Self>) {
        let (mut duties, mut jobs, mut busy) =
            (self.leader.duties.subscribe(), JoinSet::new(), HashSet::new());
        loop {
            for job in self.jobs().into_iter().filter(|it| busy.insert(it.clone())) {
                jobs.spawn(Arc::clone(self).persist_in(job));
            }
            tokio::select! {
                _ = duties.changed() => {}
                () = self.unused.notified() => {}
                Some(Ok(job)) = jobs.join_next() => drop(busy.remove(&job)),
            }
        }
    }

    fn jobs(&self) -> Vec<Job> {
        let (duties, uses) = (self.leader.duties.borrow(), lock(&self.uses));
        let unused =
            claimed(&duties).chain(uses.mounted.iter().cloned()).filter(|it| !uses.has_volume(it));
        let deletions = duties.deletions.iter().map(|it| Job::Delete(it.id.clone()));
        unused.map(Job::Release).chain(deletions).collect()
    }

    async fn persist_in(self: Arc<Self>, job: Job) -> Job {
        let is_awaited = matches!(&job, Job::Release(name) if self.leader.is_moving(name));
        let mut pause = if is_awaited { LINGER_IN_MOVE } else { LINGER };
        let mut has_failed = false;
        loop {
            sleep(pause).await;
            let done = match &job {
                Job::Release(name) => self.release(name).await,
                Job::Delete(id) => self.carry_out_deletion(id).await,
            };
            match done {
                Ok(()) => return job,
                // An agent that leaves is refused by the leader shortly before it ends.
                Err(reason) if !has_failed => {
                    info!(?job, reason, "will repeat a volume's clean-up");
                }
                Err(reason) => warn!(?job, reason, "could not clean up after a volume"),
            }
            has_failed = true;
            pause = (pause * 2).clamp(LINGER, RETRY_MAX);
        }
    }

    async fn release(&self, name: &Name) -> Result<(), String> {
        let mut slot = self.slot(name).await;
        if lock(&self.uses).has_volume(name) {
            return Ok(());
        }
        slot.claimed = None;
        self.unmount(&mut slot).await?;
        lock(&self.uses).mounted.remove(name);
        let claims = self.leader.duties.borrow().claims.clone();
        for volume in claims.iter().flat_map(|it| &it.volume).filter(|it| name_of(it) == *name) {
            // One that this release can't read was never mounted.
            let Ok(record) = Record::of(volume) else { continue };
            let Ok(driver) = self.drivers.of(self, &record) else { continue };
            driver.detach().await?;
        }
        // A later claim has another number, so the lock isn't needed for the release.
        self.drop_slot(name, slot);
        for claim in claims {
            if let Some(volume) = claim.volume.filter(|it| name_of(it) == *name) {
                self.leader.confirm(&volume, Step::Released(claim.number)).await?;
            }
        }
        Ok(())
    }

    async fn carry_out_deletion(&self, id: &str) -> Result<(), String> {
        let order = {
            let duties = self.leader.duties.borrow();
            let volume = duties.deletions.iter().find(|it| it.id == id).cloned();
            volume.map(|volume| (volume, duties.unfinished.iter().any(|it| it == id)))
        };
        let Some((volume, is_unfinished)) = order else { return Ok(()) };
        // Others have storage of their own id, so a new volume of the name need not wait.
        let _slot = match Record::of(&volume)?.spec.storage()? {
            Storage::Plugin(_) => Some(self.slot(&name_of(&volume)).await),
            _ => None,
        };
        // A cancelled move may still write to its copy.
        let deletion = async {
            match is_unfinished && self.withholds(&volume).await? {
                true => Ok(()),
                false => self.delete(&volume).await,
            }
        };
        self.alone_in(id, deletion).await
    }

    /// A plugin's volume must be locked.
    pub(super) async fn delete(&self, volume: &Volume) -> Result<(), String> {
        let record = Record::of(volume)?;
        if !lock(&self.uses).deleted.contains(&record.id) {
            self.drivers.of(self, &record)?.delete().await?;
            info!(namespace = record.namespace, name = record.name, "deleted a volume");
        }
        if let Storage::Plugin(_) = record.spec.storage()? {
            lock(&self.uses).deleted.insert(record.id.clone());
        }
        self.folder.run(move |it| it.forget_note(&record.id)).await?;
        // A report that still has the copy would bring it back if it came after the confirmation.
        drop(self.reporting.lock().await);
        self.leader.confirm(volume, Step::Deleted(true)).await
    }
}

fn claimed(duties: &Duties) -> impl Iterator<Item = Name> {
    duties.claims.iter().flat_map(|it| &it.volume).map(name_of)
}
