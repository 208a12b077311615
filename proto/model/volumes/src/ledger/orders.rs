//! What users do with a volume's copies. A refused order changes nothing.

use serde::{Deserialize, Serialize};

use super::{Cause, Discarded, Ledger, Named};
use crate::{DiskCopy, Found, Status, Storage};

/// What a user asks of the masters about one copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "camelCase", deny_unknown_fields)]
pub enum CopyOrder {
    /// Ends a conflict. The other copies go to the trash.
    Choose {
        /// The id of the copy.
        id: String,
        /// As in the copy's `agent`. Needed only if two agents have a copy with this id.
        #[serde(default)]
        disk: Option<String>,
    },
    /// Makes a copy in the trash the volume again.
    Reinstate {
        /// The id of the copy.
        id: String,
        /// The name may have a volume with data, which goes to the trash.
        #[serde(default)]
        replace: bool,
    },
    /// Has a copy in the trash deleted now.
    Purge {
        /// The id of the copy.
        id: String,
    },
}

/// Why an order is refused, as the end of a sentence about the volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The id is of no copy in question.
    #[error("has no such copy")]
    NoSuchCopy,
    /// The id alone is not enough.
    #[error("has copies with that id on several agents: name the agent")]
    Ambiguous,
    /// There is nothing to choose.
    #[error("has no conflict between copies")]
    NoConflict,
    /// The time of the copy is over, or it was never complete.
    #[error("has no such copy any more: it is being deleted")]
    NotKept,
    /// The name is taken.
    #[error("exists and has data: give --replace, which puts that data into the trash")]
    HasData,
    /// A task may be writing to a copy that would go to the trash.
    #[error(
        "is in use on {hostname}: stop its tasks, or if that agent is lost, run `meros agent remove {agent}`"
    )]
    InUse {
        /// The agent's id.
        agent: String,
        /// The agent's host name.
        hostname: String,
    },
}

impl CopyOrder {
    /// The id of the copy.
    pub fn id(&self) -> &str {
        let (Self::Choose { id, .. } | Self::Reinstate { id, .. } | Self::Purge { id }) = self;
        id
    }
}

impl Ledger {
    /// Carries out an order.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn carry_out(&mut self, order: &CopyOrder) -> Result<(), Refusal> {
        match order {
            CopyOrder::Choose { id, disk } => self.choose(id, disk.as_deref()),
            CopyOrder::Reinstate { id, replace } => self.reinstate(id, *replace),
            CopyOrder::Purge { id } => {
                let entry = self.trash.get_mut(id).ok_or(Refusal::NoSuchCopy)?;
                entry.start_clock(self.now);
                entry.after = None;
                Ok(())
            }
        }
    }

    /// Frees the name of a volume without claims. Its data is kept for so long, if its storage allows that.
    pub fn remove(&mut self, keep_seconds: u32) {
        let Some(old) = self.volume.take() else { return };
        self.discard_all(&old, None, Cause::Removed, keep_seconds);
        let is_known_by_name = !matches!(old.spec.storage(), Ok(Storage::Directory | Storage::Csi));
        if is_known_by_name && old.status.agent.is_some() {
            self.add(Discarded::of(old.own_copy(), Cause::Removed, 0));
        }
    }

    fn choose(&mut self, id: &str, disk: Option<&str>) -> Result<(), Refusal> {
        let volume = self.volume.as_ref().filter(|volume| volume.status.conflict.is_some());
        let volume = volume.ok_or(Refusal::NoConflict)?;
        let candidates = volume.candidates();
        let mut matching = candidates.iter().filter(|found| {
            found.copy.id == id && disk.is_none_or(|disk| found.agent.disk == disk)
        });
        let chosen = matching.next().ok_or(Refusal::NoSuchCopy)?.clone();
        if matching.next().is_some() {
            return Err(Refusal::Ambiguous);
        }
        // A claim doesn't say which copy of its agent a task has.
        let is_live_rival = |found: &&Found| **found != chosen && !found.copy.is_retired;
        let has_rival = candidates.iter().filter(is_live_rival).any(|it| it.agent == chosen.agent);
        check_unused(&volume.status, (!has_rival).then_some(&*chosen.agent.disk))?;
        let is_marked = chosen.copy.is_retired || chosen.copy.sealed_for.is_some();
        match volume.status.names(&chosen) && !is_marked {
            true => self.keep_own_copy(),
            false => self.revive(chosen),
        }
        Ok(())
    }

    fn reinstate(&mut self, id: &str, replaces: bool) -> Result<(), Refusal> {
        let entry = self.trash.get(id).ok_or(Refusal::NoSuchCopy)?;
        if !entry.is_kept(self.now) {
            return Err(Refusal::NotKept);
        }
        let Discarded { spec, agent, mut status, .. } = entry.clone();
        if let Some(Named { status: current, .. }) = &self.volume {
            if !replaces && (current.generation > 0 || current.conflict.is_some()) {
                return Err(Refusal::HasData);
            }
            check_unused(current, None)?;
            // An entry of release 0.3.0 has no lineage, and is of a move or a restore.
            if status.removal.is_none() {
                status.lineage = current.history().lineage;
            }
        }
        (status.id, status.agent) = (id.to_owned(), Some(agent));
        self.trash.remove(id);
        self.revive(Named { spec, status }.own_copy());
        Ok(())
    }

    /// Adopts a copy against what its agent believes. The higher generation tells later reports from earlier ones.
    fn revive(&mut self, Found { agent, mut copy }: Found) {
        if let Some(Named { status, .. }) = &self.volume {
            copy.history.generation = copy.history.generation.max(status.generation);
            if status.generation > 0 && status.id != copy.id {
                copy.history.add_ancestor(&status.id);
            }
        }
        copy.history.generation += 1;
        let is_directory = copy.spec.is_directory();
        let used = self.volume.as_ref().filter(|volume| volume.status.generation > 0);
        let replaced = used.map(|volume| volume.status.identity().to_owned());
        let status = self.adopt(Found { agent, copy });
        status.reinstating = is_directory;
        // The user has asked for the change, so the apps and jobs that remember the other volume go on.
        if let Some(identity) = replaced.filter(|identity| identity != status.identity()) {
            status.accept_in_place_of(&identity);
        }
    }
}

impl Named {
    /// The copies among which an operator can choose. The one that the masters name may be unreported.
    pub fn candidates(&self) -> Vec<Found> {
        let mut all = self.status.conflict.clone().unwrap_or_default().copies;
        if self.status.generation > 0 && all.iter().all(|found| !self.status.names(found)) {
            all.push(self.own_copy());
        }
        all
    }

    /// Whether removing the volume deletes data, at once or later.
    pub fn owns_data(&self) -> bool {
        let Found { agent, copy: DiskCopy { csi, .. } } = self.own_copy();
        match self.spec.storage() {
            _ if self.status.conflict.is_some() => true,
            Ok(Storage::HostPath(_) | Storage::Nfs { .. }) => false,
            _ => csi.map_or(!agent.disk.is_empty(), |state| state.owns_storage(&self.spec)),
        }
    }
}

fn check_unused(status: &Status, except_disk: Option<&str>) -> Result<(), Refusal> {
    status.claims.iter().find(|claim| Some(&*claim.disk) != except_disk).map_or(Ok(()), |claim| {
        Err(Refusal::InUse { agent: claim.agent.clone(), hostname: claim.hostname.clone() })
    })
}
