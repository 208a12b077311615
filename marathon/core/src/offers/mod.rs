//! Offers, and how launches find theirs.
//!
//! An offer is never kept: in the round in which it comes it is used or declined. `matching`
//! decides, `candidate` orders the offers for an app, `spread` waits for better agents, `resources`
//! says what fits, `demand` has the master make room,
//! and [`explain`] and [`blockers`] say why an instance waits.
//!
//! Agents are ranked by preferences and by the app's instances there. Among equal ones, those with the app's
//! `images` come first.
//!
//! When an instance would join another one, a *survey* lists the agents of the master's feed that could take it.
//! Each offer then gets only its share, and offers that were passed over are requested again if better agents drop
//! out. The sum of all surveys is limited.
//!
//! *Launch tokens* bound the launches under way. While they are out, a few apps are served at a time, on few
//! agents, and the other offers are refused so that they come back at an even pace. So a large deployment's
//! messages, rows and tasks stay close together.
//!
//! Changes of waiting apps are numbered, and the rest of each agent's last offer is remembered with the number at
//! which it was compared. So an app meets an offer again only if one of them has changed.
//!
//! Masters of Mesos send no list of agents. Load is then the number of Marathon's instances, a task
//! may go to an agent whose runtimes can't run it, and an instance without a task doesn't learn
//! that its volume's agent is gone, so a user must wipe it.

mod affinity;
pub mod blockers;
mod candidate;
pub(crate) mod demand;
pub mod explain;
pub(crate) mod global;
mod gpus;
mod images;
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
