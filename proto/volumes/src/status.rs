//! What the masters know of a volume.

use serde::{Deserialize, Serialize};

/// The status of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// Random, so that it differs if the volume was removed and created again.
    pub id: String,
    /// Where its data is. Absent until its first use, and if it is `shared`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<Home>,
    /// Every agent can use it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// 0 until an agent has created its storage. From then on, missing data is an error.
    pub generation: u64,
    /// The agents that may have it mounted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
    /// The number of the last claim.
    pub last_claim: u64,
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
    /// Whether a task on the agent with this id can use the volume.
    pub fn is_usable_on(&self, agent: &str) -> bool {
        self.agent.as_ref().is_none_or(|it| it.id == agent)
    }

    /// Whether its next use may bind it to an agent. Until then, its tasks should go to one agent.
    pub fn is_unbound(&self) -> bool {
        self.agent.is_none() && !self.shared
    }
}
