//! Oversubscribed resources: revocable resources that agents offer beyond their own, in an amount
//! that they change over time.
//!
//! If an agent reduces them below what is in use, none are free until enough tasks have ended. An
//! agent with a full disk reports that too; it isn't offered until it has free space again.

use std::sync::Arc;

use meros_proto::resources::{Resource, Resources};
use meros_proto::time::Now;

use crate::allocator::AllocatorInput;
use crate::arena::AgentIx;
use crate::input::LinkRef;
use crate::{Master, Out};

impl Master {
    /// Updates an agent's oversubscribed resources and whether its disk is full.
    pub(crate) fn update_oversubscription(
        &mut self,
        now: Now,
        link: LinkRef,
        revocable: &Resources,
        disk_full: bool,
        out: &mut Out,
    ) {
        let Some((index, agent)) = self.agents.on_link(link) else {
            return self.drop_agent_message(link, "Lending", "the link isn't registered", out);
        };
        let was_full = agent.spec.disk_full;
        self.set_revocable(now, index, revocable, out);
        if disk_full != was_full
            && let Some(agent) = self.agents.get_mut(index)
        {
            Arc::make_mut(&mut agent.spec).disk_full = disk_full;
            self.agent_feed.mark(&agent.id);
            match disk_full {
                true => self.stop_offering(now, index, out),
                false => self.offer_if_active(now, index),
            }
        }
    }

    /// Tells frameworks whether an agent's Docker daemon is down, and what it has.
    pub(crate) fn note_docker(&mut self, link: LinkRef, is_down: bool, inventory: Vec<String>) {
        let changed = self.agents.on_link(link).filter(|(_, it)| {
            it.spec.docker_down != is_down || it.spec.docker_inventory != inventory
        });
        if let Some(index) = changed.map(|(index, _)| index)
            && let Some(agent) = self.agents.get_mut(index)
        {
            let spec = Arc::make_mut(&mut agent.spec);
            (spec.docker_down, spec.docker_inventory) = (is_down, inventory);
            self.agent_feed.mark(&agent.id);
        }
    }

    /// Replaces the revocable resources, and rescinds offers that contain any, as Mesos does.
    fn set_revocable(&mut self, now: Now, index: AgentIx, revocable: &Resources, out: &mut Out) {
        let Some(agent) = self.agents.get(index) else { return };
        let total = agent.spec.resources.non_revocable() + &revocable.revocable();
        if total == agent.spec.resources {
            return;
        }
        let holds_lent = |number: &u64| {
            let live = self.offers.get(*number);
            live.is_some_and(|live| live.offer.resources.iter().any(Resource::is_revocable))
        };
        let offers: Vec<u64> = agent.offers.iter().copied().filter(holds_lent).collect();
        for number in offers {
            self.rescind(now, number, out);
        }
        if let Some(agent) = self.agents.get_mut(index) {
            Arc::make_mut(&mut agent.spec).resources = total.clone();
        }
        self.allocator.handle(now, AllocatorInput::AgentResized { agent: index, total });
        self.publish_agent(index, out);
    }
}
