//! Compares an agent's copies with what the masters know.
//!
//! An unexpected copy blocks the name, and the agent that the masters name is asked for its own. The name is free
//! again once one copy is known to have all that the others have.

use super::{Cause, Discarded, Ledger, Named, TRASH_SECONDS};
use crate::{Conflict, DiskCopy, Found, Home, Status};

/// The most copies in a conflict. Further ones stay on their disks, and are reported again.
const COPIES_MAX: usize = 32;

/// All that one agent has under one name.
#[derive(Debug, Clone, Copy)]
pub struct Report<'a> {
    /// The reporting agent.
    pub agent: &'a Home,
    /// It may have none.
    pub copies: &'a [DiskCopy],
    /// The masters were restored or recovered, and haven't heard from all agents since.
    pub is_after_loss: bool,
    /// An id for a volume that has to be created.
    pub new_id: &'a str,
}

impl Ledger {
    /// Returns the ids of the notes on drivers' volumes that the agent may forget.
    pub fn report(&mut self, report: Report<'_>) -> Vec<String> {
        let (mut own, mut unexpected, mut outdated) = (None, Vec::new(), Vec::new());
        for copy in report.copies {
            let found = Found { agent: report.agent.clone(), copy: copy.clone() };
            let is_named = self.volume.as_ref().is_some_and(|it| it.status.names(&found));
            match (copy.spec.is_directory(), is_named) {
                (true, true) => own = Some(found),
                (true, false) => {
                    unexpected.extend(self.unless_discarded(found, report.is_after_loss));
                }
                (false, true) if report.is_after_loss => {
                    self.volume.iter_mut().for_each(|it| add_nodes(&mut it.status, copy));
                }
                (false, true) => {}
                (false, false) if report.is_after_loss && !self.has_storage_of(copy) => {
                    unexpected.push(found);
                }
                (false, false) if self.is_in_question(&copy.id) => {}
                (false, false) => outdated.push(copy.id.clone()),
            }
        }
        if self.volume.is_none() && !unexpected.is_empty() {
            let status = Status { id: report.new_id.to_owned(), ..Status::default() };
            self.volume = Some(Named { status, ..Named::default() });
        }
        if let Some(volume) = &mut self.volume {
            volume.record(report, own, unexpected);
        }
        self.resolve(report.is_after_loss);
        outdated
    }

    /// `None` if the directory belongs into the trash, where it has an entry then.
    fn unless_discarded(&mut self, found: Found, is_after_loss: bool) -> Option<Found> {
        let Found { agent, copy } = &found;
        let Some(entry) = self.trash.get(&copy.id) else {
            // Its successor may be on an agent that the masters don't know, so the name must not look free.
            let has_data = self.volume.as_ref().is_some_and(|it| it.status.generation > 0);
            let keeps_name = is_after_loss && !has_data && copy.may_have_successor();
            if !copy.is_retired || keeps_name || self.is_in_question(&copy.id) {
                return Some(found);
            }
            self.add(Discarded::of(found, Cause::Found, TRASH_SECONDS));
            return None;
        };
        if entry.agent.disk != agent.disk {
            return (!copy.is_retired).then_some(found);
        }
        let was_reinstated =
            entry.status.removal.is_some() && copy.history.generation > entry.status.generation;
        let is_in_use = is_after_loss && copy.is_mounted;
        if !entry.is_unfinished() && !was_reinstated && !is_in_use {
            return None;
        }
        let lineage = self.volume.as_ref().map(|volume| volume.status.history().lineage);
        // The masters order the deletion of a restore's copy only after that has failed.
        let is_of_move = copy.is_moved_copy() && lineage.as_ref() == Some(&entry.status.lineage);
        if copy.is_retired || copy.is_unused && !is_of_move {
            self.add(Discarded::of(found, Cause::Found, TRASH_SECONDS));
            return None;
        }
        self.trash.remove(&copy.id);
        Some(found)
    }

    /// Whether the masters know the storage of an agent's note. Except for CSI, the name and the spec identify it.
    fn has_storage_of(&self, note: &DiskCopy) -> bool {
        let is_same = |volume: &Named| {
            let owns_storage = note.csi.as_ref().is_some_and(|it| it.owns_storage(&note.spec));
            let is_everywhere = volume.status.shared || volume.status.movable;
            is_everywhere && !owns_storage && volume.spec.has_storage_of(&note.spec)
        };
        self.trash.contains_key(&note.id) || self.volume.as_ref().is_some_and(is_same)
    }

    /// Whether the volume is being created under this id, or has such a copy in its conflict.
    fn is_in_question(&self, id: &str) -> bool {
        self.volume.as_ref().is_some_and(|Named { status, .. }| {
            let mut copies = status.conflict.iter().flat_map(|conflict| &conflict.copies);
            status.id == id || copies.any(|found| found.copy.id == id)
        })
    }

    /// Ends the conflict if the reports suffice.
    fn resolve(&mut self, is_after_loss: bool) {
        let Some(volume) = &mut self.volume else { return };
        let Some(conflict) = volume.status.conflict.clone().filter(|it| !it.awaits_home) else {
            return;
        };
        if conflict.copies.is_empty() {
            volume.status.conflict = None;
        } else if let Some(winner) = volume.winner(&conflict.copies, is_after_loss).cloned() {
            match volume.status.names(&winner) {
                true => self.keep_own_copy(),
                false => _ = self.adopt(winner),
            }
        }
    }

    /// Ends the conflict in favour of the copy that the masters name. An unfinished move goes on.
    pub(super) fn keep_own_copy(&mut self) {
        let Some(Named { status, .. }) = &mut self.volume else { return };
        let mut others = status.conflict.take().unwrap_or_default().copies;
        others.retain(|found| !status.names(found));
        if let Some(moving) = &status.moving {
            others.retain(|found| found.copy.id != moving.id || !found.copy.is_unused);
            if others.iter().any(|found| found.copy.id == moving.id) {
                status.moving = None;
            }
        }
        for found in others {
            self.discard(found, Cause::Replaced, TRASH_SECONDS);
        }
    }
}

impl Named {
    /// Begins or updates the conflict. `own` is the copy that the masters name, if the agent has it.
    fn record(&mut self, report: Report<'_>, own: Option<Found>, unexpected: Vec<Found>) {
        let (status, disk) = (&mut self.status, &report.agent.disk);
        let has_home = self.spec.is_directory() && status.generation > 0;
        let is_home = has_home && status.is_at(disk);
        let copy = own.as_ref().map(|found| &found.copy);
        let is_retired = copy.is_some_and(|copy| copy.is_retired);
        let is_sealed = copy.is_some_and(|copy| copy.sealed_for.is_some());
        if is_home && status.reinstating {
            let is_behind = copy.is_some_and(|copy| copy.history.generation < status.generation);
            // A restored order to reinstate it may have been overtaken by later ones.
            status.reinstating = match is_retired || is_sealed {
                true => !report.is_after_loss,
                false => is_behind,
            };
        }
        // The masters have lost the claim of a running task. With it, no copy is taken from under that task.
        let is_mounted = report.is_after_loss && copy.is_some_and(|copy| copy.is_mounted)
            || unexpected.iter().any(|found| found.copy.is_mounted);
        if is_mounted && status.claim_of(disk).is_none() {
            status.add_claim(report.agent);
        }
        let is_doubtful = !status.reinstating && (is_retired || is_sealed && report.is_after_loss);
        if status.conflict.is_none() && unexpected.is_empty() && !is_doubtful {
            return;
        }
        // A claim that is on its way to the agent will clear the seal.
        let may_change = status.reinstating || is_sealed && status.claim_of(disk).is_some();
        let fresh = Conflict { copies: Vec::new(), awaits_home: has_home };
        let conflict = status.conflict.get_or_insert(fresh);
        conflict.copies.retain(|found| found.agent.disk != *disk);
        for found in unexpected {
            // Several agents have notes of one driver's volume. That of a mount has the latest state.
            let is_same =
                |other: &Found| other.copy.id == found.copy.id && !other.copy.spec.is_directory();
            match conflict.copies.iter().position(is_same) {
                Some(index) if found.copy.is_mounted => conflict.copies[index] = found,
                None if conflict.copies.len() < COPIES_MAX => conflict.copies.push(found),
                _ => {}
            }
        }
        conflict.copies.extend(own);
        conflict.copies.sort_by_cached_key(|it| (it.copy.id.clone(), it.agent.disk.clone()));
        if is_home {
            conflict.awaits_home = may_change;
        }
    }

    /// The copy that has all that the others have.
    fn winner<'a>(&self, copies: &'a [Found], is_after_loss: bool) -> Option<&'a Found> {
        let status = &self.status;
        let mut live = Vec::from_iter(copies.iter().filter(|found| !found.copy.is_retired));
        // What a move has written and no task has had, its source and that one's successors have too.
        let is_spare = |found: &Found| found.copy.is_moved_copy() && !status.names(found);
        let others = Vec::from_iter(live.iter().copied().filter(|found| !is_spare(found)));
        live.retain(|found| {
            let source = found.copy.history.ancestors.last();
            let mut lines = others.iter().flat_map(|other| other.copy.line());
            !is_spare(found) || lines.all(|id| Some(id) != source)
        });
        let is_superseded = |old: &Found| live.iter().any(|new| new.copy.supersedes(&old.copy));
        let mut latest = live.iter().copied().filter(|found| !is_superseded(found));
        let (Some(winner), None) = (latest.next(), latest.next()) else { return None };
        let has_unheard_successor = (winner.copy.sealed_for.iter()).any(|successor| {
            copies.iter().all(|it| it.copy.id != *successor || it.copy.is_retired)
        });
        let wins = match status.names(winner) {
            _ if is_after_loss && winner.copy.sealed_for.is_some() => false,
            // Once all agents have reported, its move must have been cancelled.
            true => !has_unheard_successor || copies.len() == 1,
            false if has_unheard_successor => false,
            // It may be the remains of a cancelled move.
            false if winner.copy.is_unused => {
                !is_after_loss && copies.iter().any(|old| winner.copy.supersedes(&old.copy))
            }
            false => status.generation == 0 || winner.copy.history.ancestors.contains(&status.id),
        };
        wins.then_some(winner)
    }
}

/// Adds a publication that the masters have lost, so that the next claimant detaches the volume from that node.
fn add_nodes(status: &mut Status, note: &DiskCopy) {
    let (Some(state), Some(noted)) = (&mut status.csi, &note.csi) else { return };
    for node in &noted.nodes {
        if state.nodes.iter().all(|known| known.id != node.id) {
            state.nodes.push(node.clone());
        }
    }
}
