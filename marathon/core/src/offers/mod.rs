//! Offers, and how launches find theirs.
//!
//! An offer is never kept: in the round in which it comes it is used or declined. `matching`
//! decides, `candidate` orders the offers for an app, `spread` waits for better agents, `resources`
//! says what fits, `demand` has the master make room,
//! and [`explain`] and [`blockers`] say why an instance waits.

mod affinity;
pub mod blockers;
mod candidate;
pub(crate) mod demand;
pub mod explain;
pub(crate) mod global;
pub(crate) mod launch;
pub(crate) mod matching;
mod moves;
pub(crate) mod placer;
mod presence;
pub mod relocation;
pub(crate) mod resources;
mod rooms;
mod spread;
mod survey;
pub(crate) mod vacancies;

pub use meros_placement::{Maintenance, Offer};

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use meros_placement::Agent;
    use meros_proto::attributes::Attributes;
    use meros_proto::ids::{AgentId, OfferId};
    use meros_proto::resources::{Resources, Role};

    use super::*;

    /// An offer of `resources` of the agent `agent`, to the role `*`.
    pub(crate) fn offer(agent: &str, resources: &str) -> Offer {
        Offer {
            id: OfferId::parse(&format!("offer-of-{agent}")).unwrap(),
            agent: Agent {
                id: AgentId::parse(agent).unwrap(),
                hostname: format!("{agent}.local"),
                region: None,
                zone: None,
                attributes: BTreeMap::new(),
                runtimes: None,
            },
            attributes: Attributes::new(),
            resources: Resources::parse(resources, &Role::star()).unwrap(),
            role: "*".into(),
            maintenance: None,
            held_for: None,
        }
    }
}
