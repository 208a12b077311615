//! What the masters know of a volume.

use serde::{Deserialize, Serialize};

use crate::{Conflict, Move, Removal, Restore};

/// The most agents that use a volume at once.
const CLAIMS_MAX: usize = 1_000;

/// The status of a volume.
///
/// Invariant: unless it is `shared` or has a conflict, only its `agent` has a claim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// Random, so that it differs if the volume was removed and created again. A move changes it too.
    pub id: String,
    /// Stays through moves and restores, and differs for a volume that was created again. Empty: the same as `id`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub lineage: String,
    /// The ids of the latest copies that this one has replaced, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<String>,
    /// Where its data is. Absent until its first use, and if it is `shared`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<Home>,
    /// Every agent can use it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Its data is on no host, so it has an `agent` only while that claims it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub movable: bool,
    /// 0 until an agent has created its storage. From then on, missing data is an error. Each move adds 1.
    pub generation: u64,
    /// What its CSI driver has done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub csi: Option<crate::csi::State>,
    /// The agents that may have it mounted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
    /// Who may write to it, and who does.
    #[serde(flatten)]
    pub writing: crate::Writing,
    /// The identities of the volumes in whose place a user has accepted this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
    /// The number of the last claim.
    pub last_claim: u64,
    /// Its unfinished move to another agent.
    #[serde(rename = "move", skip_serializing_if = "Option::is_none")]
    pub moving: Option<Move>,
    /// Why its last move was cancelled, if an agent did that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub move_failure: Option<String>,
    /// Agents have reported copies that contradict this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conflict: Option<Conflict>,
    /// Its agent has yet to take the copy out of the trash.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reinstating: bool,
    /// It was created by a restore that hasn't ended, so it has no data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_restore: bool,
    /// Its latest restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Box<Restore>>,
    /// Only in an entry of the trash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removal: Option<Removal>,
}

/// The agent that has a volume's data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Home {
    /// It changes if a new agent takes over the work directory.
    pub id: String,
    /// For messages.
    pub hostname: String,
    /// Identifies the work directory: the digest of a key in it.
    pub disk: String,
}

/// An agent's use of a volume, for any number of tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Claim {
    /// The agent's id.
    pub agent: String,
    /// For messages.
    pub hostname: String,
    /// As in [`Home`].
    pub disk: String,
    /// A release names it, so that a late one ends no later claim.
    pub number: u64,
}

impl Status {
    /// Whether its data is on this agent or on the way there, so that its tasks can't run elsewhere.
    pub fn stays_on(&self, agent: &str) -> bool {
        let mut homes = self.agent.iter().chain(self.moving.as_ref().map(|it| &it.to));
        !self.movable && homes.any(|it| it.id == agent)
    }

    /// Whether its next use may bind it to an agent. Until then, its tasks should go to one agent.
    pub fn is_unbound(&self) -> bool {
        self.agent.is_none() && !self.shared
    }

    /// Records an agent's use, and binds an unbound volume to it. Returns the claim's number.
    ///
    /// # Errors
    /// Why the agent can't have it, as the end of a sentence about the volume.
    pub fn claim(&mut self, by: &Home) -> Result<u64, String> {
        if let Some(obstacle) = self.obstacle() {
            return Err(obstacle);
        }
        match &self.agent {
            Some(home) if home.id != by.id => {
                return Err(format!("is on the agent {} ({})", home.hostname, home.id));
            }
            Some(home) if home.disk != by.disk => {
                return Err("has no data any more: the agent's work directory has lost it".into());
            }
            _ => {}
        }
        if self.claims.iter().filter(|it| it.disk != by.disk).count() >= CLAIMS_MAX {
            return Err(format!("is used on {CLAIMS_MAX} agents already"));
        }
        self.agent = (!self.shared).then(|| by.clone());
        Ok(self.add_claim(by))
    }

    /// Records a use without any check, for a task that has a copy of the volume already.
    pub(crate) fn add_claim(&mut self, by: &Home) -> u64 {
        self.claims.retain(|it| it.disk != by.disk);
        self.last_claim += 1;
        let Home { id: agent, hostname, disk } = by.clone();
        self.claims.push(Claim { agent, hostname, disk, number: self.last_claim });
        self.last_claim
    }

    /// The claim of the agent with this work directory.
    pub fn claim_of(&self, disk: &str) -> Option<&Claim> {
        self.claims.iter().find(|it| it.disk == disk)
    }

    /// An agent has created its storage. Returns false if that agent has no claim.
    pub fn set_created(&mut self, disk: &str, is_movable: bool) -> bool {
        let has_claim = self.claim_of(disk).is_some();
        if has_claim && self.generation == 0 {
            (self.generation, self.movable) = (1, is_movable && !self.shared);
        }
        has_claim
    }

    /// Ends claims. A volume that no task ever got is unbound again.
    pub fn end_claims(&mut self, has_ended: impl Fn(&Claim) -> bool) {
        self.claims.retain(|it| !has_ended(it));
        if self.claims.is_empty() && (self.movable || self.generation == 0) {
            self.agent = None;
        }
    }

    /// Gives an agent what an earlier one in its work directory had.
    pub fn hand_over(&mut self, to: &Home) {
        if let Some(home) = self.agent.as_mut().filter(|it| it.disk == to.disk) {
            home.clone_from(to);
        }
        for claim in self.claims.iter_mut().filter(|it| it.disk == to.disk) {
            (claim.agent, claim.hostname) = (to.id.clone(), to.hostname.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home(id: &str, disk: &str) -> Home {
        Home { id: id.into(), hostname: id.into(), disk: disk.into() }
    }

    #[test]
    fn another_agent_gets_a_volume_only_if_no_data_stays_behind() {
        let (first, second) = (home("a", "1"), home("b", "2"));
        // Whether it is shared, how it was created, and the second's success before and after the release.
        for (shared, created, expected) in [
            (false, Some(false), [false, false]),
            (false, Some(true), [false, true]),
            (false, None, [false, true]),
            (true, Some(false), [true, true]),
        ] {
            let mut status = Status { shared, ..Status::default() };
            let number = status.claim(&first).unwrap();
            assert!(!status.set_created("2", false));
            assert!(created.is_none_or(|it| status.set_created("1", it)));
            let before = status.clone().claim(&second).is_ok();
            status.end_claims(|it| it.number == number);
            assert_eq!([before, status.claim(&second).is_ok()], expected, "{shared} {created:?}");
        }
    }

    #[test]
    fn a_late_release_ends_no_later_claim() {
        let mut status = Status::default();
        let earlier = status.claim(&home("a", "1")).unwrap();
        status.claim(&home("a", "1")).unwrap();
        status.end_claims(|it| it.number == earlier);
        assert_eq!(status.claims.len(), 1);
    }

    #[test]
    fn a_volume_follows_its_work_directory_and_not_the_agents_id() {
        let mut status = Status::default();
        status.claim(&home("a", "1")).unwrap();
        status.set_created("1", false);
        status.hand_over(&home("b", "2"));
        assert!(status.claim(&home("a", "2")).unwrap_err().contains("lost"));
        status.hand_over(&home("c", "1"));
        assert_eq!(status.claims[0].agent, "c");
        assert!(status.claim(&home("a", "1")).is_err() && status.claim(&home("c", "1")).is_ok());
    }
}
