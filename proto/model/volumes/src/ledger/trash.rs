//! The entries of the trash, and how copies get there.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{DiskCopy, Found, Home, Mode, Move, Status, Storage, Volume};

/// How long the trash keeps a copy after its agent has learned of that.
pub const TRASH_SECONDS: u32 = 24 * 3_600;

/// A name's volume and trash.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ledger {
    /// Absent if the name is free.
    pub volume: Option<Named>,
    /// By id. A change needs only the entries that its report or order names.
    pub trash: BTreeMap<String, Discarded>,
    /// The time of the change.
    pub now: Timestamp,
}

/// A volume that has its name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Named {
    /// What its author asked for.
    pub spec: Volume,
    /// What the masters know of it.
    pub status: Status,
}

/// A copy that is to be deleted, at once or later.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Discarded {
    /// The volume's spec.
    pub spec: Volume,
    /// Who has the data. Empty for CSI.
    pub agent: Home,
    /// It is kept until then.
    pub after: Option<Timestamp>,
    /// What reinstating it needs, and its [`Removal`]. Entries of release 0.3.0 have only a CSI state.
    pub status: Status,
}

/// Why and for how long a copy is in the trash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Removal {
    /// Why it isn't the volume.
    pub cause: Cause,
    /// How long it is kept once its agent has learned of the entry. 0 from then on.
    pub keep_seconds: u32,
}

/// Why a copy is in the trash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    /// A user has removed the volume.
    #[default]
    Removed,
    /// The volume has moved away.
    Moved,
    /// Another copy was restored, reinstated or chosen.
    Replaced,
    /// A move or a restore was writing it, and hasn't ended as far as the masters know.
    Unfinished,
    /// Its agent had it in the trash, and the masters had no entry: they had lost it, or it was no named volume.
    Found,
}

impl Discarded {
    /// The entry for a copy on an agent.
    pub fn of(Found { agent, copy }: Found, cause: Cause, keep_seconds: u32) -> Self {
        let removal = Some(Removal { cause, keep_seconds });
        let (id, movable, csi) = (copy.id, copy.is_movable, copy.csi);
        let mut status = Status { id, movable, csi, removal, ..Status::default() };
        status.set_history(copy.history);
        Self { spec: copy.spec, agent, after: None, status }
    }

    /// Whether its time in the trash has yet to begin, because its agent doesn't know of the entry.
    pub fn awaits_agent(&self) -> bool {
        self.status.removal.is_some_and(|removal| removal.keep_seconds > 0)
    }

    /// Whether its data must stay for now.
    pub fn is_kept(&self, now: Timestamp) -> bool {
        self.awaits_agent() || self.after.is_some_and(|after| now < after)
    }

    /// Whether the masters take it for the remains of a move or a restore.
    pub fn is_unfinished(&self) -> bool {
        self.status.removal.is_some_and(|removal| removal.cause == Cause::Unfinished)
    }

    /// Begins its time in the trash, unless that has begun.
    pub fn start_clock(&mut self, now: Timestamp) {
        if let Some(removal) = self.status.removal.as_mut().filter(|it| it.keep_seconds > 0) {
            let seconds = std::mem::take(&mut removal.keep_seconds);
            self.after = Some(now + Duration::from_secs(seconds.into()));
        }
    }
}

impl Named {
    /// The copy that the masters take for the volume, as they know it.
    pub fn own_copy(&self) -> Found {
        let (status, spec) = (&self.status, self.spec.clone());
        let (id, history, csi) = (status.id.clone(), status.history(), status.csi.clone());
        let copy =
            DiskCopy { id, spec, history, csi, is_movable: status.movable, ..DiskCopy::default() };
        Found { agent: status.agent.clone().unwrap_or_default(), copy }
    }

    /// The entry for the copy `id`, which was to replace the volume's.
    pub fn unfinished(&self, id: &str, agent: Home) -> Discarded {
        let (id, spec) = (id.to_owned(), self.spec.clone());
        let history = self.status.history_of_successor();
        let copy = DiskCopy { id, spec, history, ..DiskCopy::default() };
        Discarded::of(Found { agent, copy }, Cause::Unfinished, 0)
    }

    /// The entry for what the target of a move has got, if it has begun to copy.
    pub fn remains_of(&self, ended: Move) -> Option<Discarded> {
        (ended.round > 0).then(|| self.unfinished(&ended.id, ended.to))
    }
}

impl Ledger {
    /// Puts a copy into the trash. Storage that is known only by the volume's name can't be kept apart from the next
    /// volume of that name, so it gets no entry here.
    pub(super) fn discard(&mut self, found: Found, cause: Cause, keep_seconds: u32) {
        let DiskCopy { spec, csi, .. } = &found.copy;
        let owns_storage = csi.as_ref().is_some_and(|state| state.owns_storage(spec));
        let has_nodes = csi.as_ref().is_some_and(|state| !state.nodes.is_empty());
        match spec.storage() {
            Ok(Storage::Directory) if !found.agent.disk.is_empty() => {
                self.add(Discarded::of(found, cause, keep_seconds));
            }
            Ok(Storage::Csi) if owns_storage || has_nodes => {
                let has_data = owns_storage && csi.as_ref().is_some_and(|it| it.volume.is_some());
                let keep_seconds = if has_data { keep_seconds } else { 0 };
                let found = Found { agent: Home::default(), ..found };
                let mut entry = Discarded::of(found, cause, keep_seconds);
                entry.start_clock(self.now);
                self.add(entry);
            }
            _ => {}
        }
    }

    /// Puts all copies of a volume that loses its name into the trash, except `kept`.
    pub(super) fn discard_all(
        &mut self,
        old: &Named,
        kept: Option<&Found>,
        cause: Cause,
        keep_seconds: u32,
    ) {
        let is_kept = |id: &str, agent: &Home| {
            kept.is_some_and(|found| {
                let is_same_place = found.agent.disk == agent.disk || !old.spec.is_directory();
                found.copy.id == id && is_same_place
            })
        };
        // A report of a copy comes last, and so replaces what the masters have assumed.
        let remains = old.status.moving.clone().and_then(|ended| old.remains_of(ended));
        if let Some(entry) = remains.filter(|entry| !is_kept(&entry.status.id, &entry.agent)) {
            self.add(entry);
        }
        let reported = old.status.conflict.iter().flat_map(|conflict| &conflict.copies).cloned();
        for found in [old.own_copy()].into_iter().chain(reported) {
            if !is_kept(&found.copy.id, &found.agent) {
                self.discard(found, cause, keep_seconds);
            }
        }
    }

    pub(super) fn add(&mut self, entry: Discarded) {
        self.trash.insert(entry.status.id.clone(), entry);
    }

    /// Makes a copy the volume, and puts all others into the trash.
    pub(super) fn adopt(&mut self, winner: Found) -> &mut Status {
        let old = self.volume.take().unwrap_or_default();
        self.discard_all(&old, Some(&winner), Cause::Replaced, TRASH_SECONDS);
        let Found { agent, copy } = winner;
        // The masters have the later word on the size, for example.
        let is_same_storage = old.status.generation > 0 && old.spec.has_storage_of(&copy.spec);
        let spec = if is_same_storage { old.spec } else { copy.spec };
        let (shared, movable) = (spec.is_shared(), copy.is_movable && !spec.is_shared());
        let (id, csi, last_claim) = (copy.id, copy.csi, old.status.last_claim);
        let mut status = Status { id, shared, movable, csi, last_claim, ..Status::default() };
        status.set_history(copy.history);
        if status.writing.mode == Mode::Auto {
            status.writing.mode = old.status.writing.mode;
        }
        // Without a claim its tasks would be ended. The agent releases one that no container needs.
        let is_claimed = old.status.claim_of(&agent.disk).is_some();
        if is_claimed {
            status.add_claim(&agent);
        }
        status.agent = (!shared && (is_claimed || !movable)).then_some(agent);
        &mut self.volume.insert(Named { spec, status }).status
    }
}
