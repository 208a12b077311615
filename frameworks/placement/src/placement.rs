//! How an app chooses among the agents that meet its constraints, as frameworks store it.

use serde::{Deserialize, Serialize};

use crate::Agent;

/// The affinities and anti-affinities of one app or pod together: each is checked for each offer.
pub const AFFINITIES_MAX: usize = 16;

/// The placement options of an app.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Placement {
    /// Which of the suitable agents is taken.
    pub strategy: Strategy,
    /// Its rules about other apps.
    pub affinities: Vec<Affinity>,
    /// Whether running instances move by themselves to stay evenly spread.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rebalance: bool,
}

impl Placement {
    /// Whether the app has no options.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Which of the suitable agents is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Strategy {
    /// The one with the fewest instances of the app, and among those the least loaded.
    #[default]
    Spread,
    /// The most loaded one.
    Pack,
}

/// Places instances near those of another app, or away from them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Affinity {
    /// The absolute id of the other app.
    pub app: String,
    /// Agents are near each other if they have the same value of this field. `None`: an agent is
    /// near only itself.
    pub field: Option<String>,
    /// Whether instances keep away from the other app.
    pub is_anti: bool,
    /// Whether an instance waits if no agent meets the rule. Otherwise the rule is a preference.
    pub is_required: bool,
}

impl Affinity {
    /// The value that agents near `agent` have too. `None`: it lacks the field, and is near none.
    pub fn domain<'a>(&self, agent: &'a Agent) -> Option<&'a str> {
        self.field.as_ref().map_or(Some(agent.id.as_str()), |field| agent.value(field))
    }
}
