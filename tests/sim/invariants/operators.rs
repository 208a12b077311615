//! Invariants of operators' orders: a deactivated agent gets no tasks, and a drained one runs none.

use std::collections::{BTreeMap, BTreeSet};

use meros_master_core::AgentOrder;
use meros_master_core::registry::State;
use meros_proto::ids::AgentId;

use super::Breach;
use super::tasks::TaskWatch;

/// Confirmed orders, and the agent on each host.
#[derive(Debug, Default)]
pub(crate) struct OperatorWatch {
    hosts: BTreeMap<AgentId, usize>,
    /// Agents that were deactivated or drained and get no tasks.
    idle: BTreeSet<AgentId>,
}

impl OperatorWatch {
    /// An agent recorded the id that the master gave it.
    pub(crate) fn record_agent(&mut self, host: usize, agent: &AgentId) {
        self.hosts.insert(agent.clone(), host);
    }

    /// The master confirms an operator's order.
    pub(crate) fn record_order(
        &mut self,
        registry: &State,
        agent: &AgentId,
        order: &AgentOrder,
    ) -> Option<Breach> {
        match order {
            AgentOrder::Label(_) => {}
            AgentOrder::Reactivate | AgentOrder::CancelDrain => {
                self.idle.remove(agent);
            }
            AgentOrder::Deactivate | AgentOrder::Drain(_) | AgentOrder::MarkGone => {
                self.idle.insert(agent.clone());
            }
        }
        let is_lost = *order == AgentOrder::MarkGone && !registry.is_gone(agent);
        is_lost.then(|| {
            let how = format!("{agent} was marked gone, which is not stored");
            ("what was answered as stored is stored", how)
        })
    }

    /// A task is sent to an agent.
    pub(crate) fn check_launch(&self, registry: &State, agent: &AgentId) -> Option<Breach> {
        // The answer to a later order may have been lost with the master.
        let is_active = registry.activity(agent).is_some_and(|activity| activity.is_active());
        (self.idle.contains(agent) && !is_active)
            .then(|| ("an agent that is to get no work gets none", format!("{agent} gets a task")))
    }

    /// The registry records that an agent is drained.
    pub(crate) fn check_drained(&self, tasks: &TaskWatch, agent: &AgentId) -> Option<Breach> {
        let key = tasks.running_on(*self.hosts.get(agent)?)?;
        Some(("a drained agent runs nothing", format!("{key} runs on {agent}")))
    }
}
