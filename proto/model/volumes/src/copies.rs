//! What an agent knows of each copy on its disk, and which copy supersedes which.
//!
//! Restored masters may hand out a generation twice, so a higher number proves nothing. A copy supersedes another only
//! if it descends from it, and the other one has had no claim since it was copied.

use serde::{Deserialize, Serialize};

use crate::{Home, Mode, Status, Volume, csi};

/// The most ancestors that a copy remembers. An older one is never superseded: an operator has to choose.
const ANCESTORS_MAX: usize = 16;

/// Where a copy comes from. The masters send it with each claim and move, and the agent keeps it beside the data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// As in [`Status`].
    pub lineage: String,
    /// As in [`Status`].
    pub generation: u64,
    /// As in [`Status`].
    pub ancestors: Vec<String>,
    /// As in [`Status`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// The mode that a user has set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
}

/// A copy of a volume on an agent's disk. For a volume with a driver, the agent's note that it has mounted it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DiskCopy {
    /// The id that the volume has while this is its copy.
    pub id: String,
    /// The volume's spec at the last claim.
    pub spec: Volume,
    /// Empty if the copy is of release 0.3.0, and hasn't been claimed since.
    pub history: History,
    /// A move or a restore has written it, and no task has had it yet.
    pub is_unused: bool,
    /// The id of the copy that a move has made of its final contents. The next claim clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sealed_for: Option<String>,
    /// The masters have ordered it into the trash.
    pub is_retired: bool,
    /// A container has it now.
    pub is_mounted: bool,
    /// As in [`Status::movable`].
    pub is_movable: bool,
    /// What the masters knew of its CSI storage at the last mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub csi: Option<csi::State>,
}

/// A copy and its agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Found {
    /// The agent that has reported it.
    pub agent: Home,
    /// As it was reported.
    pub copy: DiskCopy,
}

/// The disks contradict the masters. No task gets the volume until further reports or an operator resolve that.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Conflict {
    /// The reported copies.
    pub copies: Vec<Found>,
    /// The agent that the masters name has yet to say what became of its copy.
    pub awaits_home: bool,
}

impl DiskCopy {
    /// Whether this copy has all that `other` has, and replaced it.
    pub fn supersedes(&self, other: &Self) -> bool {
        let successor = self.line().skip_while(|id| **id != other.id).nth(1);
        successor.is_some() && successor == other.sealed_for.as_ref()
    }

    /// The ids of its ancestors, and its own.
    pub(crate) fn line(&self) -> impl Iterator<Item = &String> {
        self.history.ancestors.iter().chain([&self.id])
    }

    /// Whether the masters may have given its name to a later copy.
    pub(crate) fn may_have_successor(&self) -> bool {
        self.history != History::of_no_volume(&self.id)
    }

    /// Whether it is unused, and comes from a move. A restore's copy has no history before its first claim.
    pub(crate) fn is_moved_copy(&self) -> bool {
        self.is_unused && !self.history.ancestors.is_empty()
    }

    /// Whether an agent obeys an order to delete this complete copy as the remains of a move or a restore. Masters that
    /// compare copies get a report instead, since it may be the only one.
    pub fn is_disposable(&self, masters_compare: bool) -> bool {
        self.is_unused && !masters_compare
    }

    /// Records that the masters have made it the volume again.
    pub fn reinstate(&mut self, history: History) {
        (self.history, self.sealed_for, self.is_unused) = (history, None, false);
    }
}

impl Status {
    /// The history of the volume's copy.
    pub fn history(&self) -> History {
        History {
            lineage: self.identity().to_owned(),
            generation: self.generation.max(1),
            ancestors: self.ancestors.clone(),
            replaces: self.replaces.clone(),
            mode: Some(self.writing.mode).filter(|mode| *mode != Mode::Auto),
        }
    }

    /// The history of a copy that replaces the volume's.
    pub fn history_of_successor(&self) -> History {
        let mut history = History { generation: self.generation + 1, ..self.history() };
        history.add_ancestor(&self.id);
        history
    }

    /// Makes the copy `id`, which a move or a restore has written, the volume's. The caller sets its agent.
    pub fn switch_copy(&mut self, id: &str) {
        if let Some(conflict) = &mut self.conflict {
            conflict.copies.retain(|found| found.copy.id != self.id);
            conflict.awaits_home = true;
        }
        self.set_history(self.history_of_successor());
        (self.id, self.reinstating, self.awaits_restore) = (id.to_owned(), false, false);
    }

    pub(crate) fn set_history(&mut self, history: History) {
        let History { lineage, generation, ancestors, replaces, mode } = history;
        (self.lineage, self.generation, self.ancestors) = (lineage, generation.max(1), ancestors);
        (self.replaces, self.writing.mode) = (replaces, mode.unwrap_or_default());
    }

    /// Whether the agent with this work directory has to report its copies of the volume.
    pub fn asks(&self, disk: &str) -> bool {
        (self.conflict.is_some() || self.reinstating) && self.is_at(disk)
    }

    /// Whether the volume has data, and that is in this work directory.
    pub fn is_at(&self, disk: &str) -> bool {
        self.generation > 0 && self.agent.as_ref().is_some_and(|home| home.disk == disk)
    }

    /// Why no agent can claim the volume, as the end of a sentence about it.
    pub fn obstacle(&self) -> Option<String> {
        let moving = self.moving.as_ref().filter(|moving| moving.stops_tasks);
        self.trouble().or(moving.map(|moving| format!("is being moved to {}", moving.target())))
    }

    /// The same, if an operator may have to act.
    pub fn trouble(&self) -> Option<String> {
        let home = self.agent.as_ref().map_or("", |home| &home.hostname);
        let Some(conflict) = &self.conflict else {
            if self.awaits_restore {
                return Some(self.lack_of_restore());
            }
            let waiting = || format!("waits for its agent {home} to take it out of the trash");
            return self.reinstating.then(waiting);
        };
        let mut copies = Vec::from_iter(conflict.copies.iter().map(Found::describe));
        if self.generation > 0 && conflict.copies.iter().all(|found| !self.names(found)) {
            let state = if conflict.awaits_home { "not reported yet" } else { "not reported" };
            let place = if home.is_empty() { "its driver's storage" } else { home };
            copies.push(format!("{:.12} on {place} ({state})", self.id));
        }
        Some(format!(
            "is blocked until `meros volume choose` names its current copy: {}",
            copies.join(", ")
        ))
    }

    /// Whether this is the copy that the masters take for the volume.
    pub fn names(&self, Found { agent, copy }: &Found) -> bool {
        let is_on_no_host = self.generation > 0 && (self.shared || self.movable);
        copy.id == self.id && (self.is_at(&agent.disk) || is_on_no_host)
    }
}

impl History {
    /// For data that goes into the trash under `id` without having been a named volume. Those begin with generation 1.
    pub fn of_no_volume(id: &str) -> Self {
        Self { lineage: id.to_owned(), ..Self::default() }
    }

    pub(crate) fn add_ancestor(&mut self, id: &str) {
        self.ancestors.retain(|ancestor| ancestor != id);
        self.ancestors.push(id.to_owned());
        self.ancestors.drain(..self.ancestors.len().saturating_sub(ANCESTORS_MAX));
    }
}

impl Found {
    fn describe(&self) -> String {
        let state = match &self.copy {
            DiskCopy { is_retired: true, .. } => "removed or replaced",
            DiskCopy { sealed_for: Some(_), .. } => "copied elsewhere, unchanged since",
            DiskCopy { is_unused: true, .. } => "never used",
            DiskCopy { is_mounted: true, .. } => "was in use",
            _ => "used",
        };
        format!("{:.12} on {} ({state})", self.copy.id, self.agent.hostname)
    }
}
