//! `/why` and `/priority-classes`.

use serde::{Deserialize, Serialize};

use crate::reason::Reason;

/// Obstacles that a framework explains better, or that pass at once.
const NOT_SHOWN: [&str; 3] = ["REFUSED", "UNWANTED", "HELD"];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Explanation {
    pub framework_id: String,
    pub name: String,
    pub offers: usize,
    pub silent: bool,
    pub holders: Vec<Holder>,
    pub roles: Vec<Role>,
    pub demands: Vec<Demand>,
    pub holds: Vec<Hold>,
    pub preemptions: Vec<Preemption>,
    pub refusals: Vec<Refusal>,
}

impl Explanation {
    /// Adds what only the master knows to a framework's `reasons` for the demand with this id.
    ///
    /// A quota cuts offers short, so that agents seem full. It takes the place of what the offers have shown.
    pub fn complete(&self, demand: &str, reasons: &mut Vec<Reason>) {
        let is_of_offers = |reason: &Reason| {
            matches!(reason, Reason::NoOffers { .. } | Reason::NoAgentFits { .. })
        };
        let Some(at) = reasons.iter().position(is_of_offers) else { return };
        let Some(demand) = self.demands.iter().find(|one| one.id == demand) else { return };
        if demand.exceeds_quota {
            reasons[at] = Reason::Quota;
        }
        let roles =
            self.roles.iter().filter(|role| role.role == demand.role && role.wants == "OFFERS");
        let obstacles = roles.flat_map(|role| &role.obstacles);
        reasons.extend(obstacles.filter(|it| !NOT_SHOWN.contains(&it.reason.as_str())).map(
            |obstacle| Reason::NotOffered {
                agents: obstacle.agents,
                why: obstacle.message.clone(),
            },
        ));
    }
}

/// A task or an operation that the master has refused.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Refusal {
    pub timestamp: f64,
    pub task_id: Option<String>,
    pub message: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Holder {
    pub name: Option<String>,
    pub offers: usize,
    pub waited_secs: f64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Role {
    pub role: String,
    pub wants: String,
    pub share: f64,
    pub role_share: f64,
    pub agents_coming: usize,
    pub obstacles: Vec<Obstacle>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Obstacle {
    pub agents: usize,
    pub reason: String,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_again_in_secs: Option<f64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Demand {
    pub id: String,
    pub role: String,
    pub count: usize,
    pub resources: String,
    pub priority_class: Option<String>,
    pub priority: i32,
    pub preempts: bool,
    pub exceeds_quota: bool,
    pub waited_secs: f64,
    pub state: String,
    pub message: String,
    /// Of a gang, in the queue of all gangs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starts_in_secs: Option<f64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Hold {
    pub demand: Option<String>,
    pub agent_id: String,
    pub hostname: String,
    pub wanted: String,
    pub held: String,
    pub ends_in_secs: f64,
    pub reason: String,
    pub message: String,
}

/// The optional fields are those of frameworks that the caller may view.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Preemption {
    pub timestamp: f64,
    pub agent_id: String,
    pub hostname: String,
    pub priority: i32,
    pub victim_priority: i32,
    pub outcome: String,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub framework_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demand: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub victim_framework_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub victim_task_ids: Option<Vec<String>>,
}

/// A priority class.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Class {
    pub name: String,
    pub priority: i32,
    pub preempts: bool,
    pub roles: Vec<String>,
}

/// Sets a [`Class`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ClassOrder {
    pub name: String,
    pub priority: i32,
    #[serde(default)]
    pub preempts: bool,
    #[serde(default)]
    pub roles: Vec<String>,
}
