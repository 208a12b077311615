//! Repeats reservations that may have been lost together with their first launch.
//!
//! Such an instance can't be replaced, because its task may have run and written data unseen. Repeating
//! is safe: if the volumes exist, the master refuses to create them twice, and the next launch frees
//! what was reserved twice.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;
use meros_proto::time::Now;

use crate::instances::InstanceId;
use crate::offers::launch::OpenOffer;
use crate::offers::resources::take;
use crate::state::{Marathon, Out};

/// The instances whose unconfirmed reservation wasn't offered in time, by its agent.
#[derive(Debug, Default)]
pub(crate) struct Overdue(BTreeMap<AgentId, BTreeSet<InstanceId>>);

impl Overdue {
    pub(super) fn add(&mut self, agent: &AgentId, id: &InstanceId) {
        self.0.entry(agent.clone()).or_default().insert(id.clone());
    }

    pub(super) fn remove(&mut self, agent: &AgentId, id: &InstanceId) {
        if self.0.get_mut(agent).is_some_and(|ids| ids.remove(id) && ids.is_empty()) {
            self.0.remove(agent);
        }
    }
}

impl Marathon {
    /// Reserves for the overdue instances of which an offer of their agent has nothing.
    pub(super) fn repeat_reservations(
        &mut self,
        now: Now,
        open: &mut OpenOffer,
        offered: &BTreeMap<InstanceId, Resources>,
        out: &mut Out,
    ) {
        let Some(ids) = self.overdue.0.get(&open.offer.agent.id).cloned() else { return };
        for id in ids.iter().filter(|id| !offered.contains_key(id)) {
            let instance = self.instances.get(id).filter(|it| {
                it.is_scheduled() && it.spec.role == open.offer.role && self.may_use(open)
            });
            let Some(instance) = instance.cloned() else { continue };
            let roles = self.config.accepted_roles;
            if let Ok(taken) = take(&open.free, &instance.spec, roles, &mut self.generators.ports)
                && self.reserve(now, &instance, open, &taken.resources, out).is_ok()
            {
                self.overdue.remove(&open.offer.agent.id, id);
            }
        }
    }
}
