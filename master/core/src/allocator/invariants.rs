//! Invariants of the allocator. They check the whole state: for tests, after every step.

use std::collections::BTreeMap;

use crate::allocator::Allocator;
use crate::allocator::amounts::Amounts;
use crate::allocator::node::NodeIx;
use crate::arena::Dense;

impl Allocator {
    /// Returns the first violated invariant.
    pub fn broken_invariant(&self) -> Option<String> {
        let mut holds: BTreeMap<NodeIx, Amounts> = BTreeMap::new();
        let mut cluster = Amounts::default();
        for (index, agent) in self.agents.iter() {
            if let Some(broken) = agent.broken() {
                return Some(format!("{index:?}: {broken}"));
            }
            if agent.is_open() != self.open.contains(index) {
                return Some(format!("{index:?} is open: {}, or not", agent.is_open()));
            }
            cluster += &self.kinds.sum(agent.total());
            for (client, resources) in agent.allocations() {
                if self.client(*client).is_none() {
                    return Some(format!("{index:?}: nobody holds {:?}", **resources));
                }
                *holds.entry(*client).or_default() += resources.amounts();
            }
        }
        let clients = (0..).zip(&self.clients).filter(|(_, client)| client.is_some());
        let clients = clients.map(|(number, _)| NodeIx::of(number));
        let clients = clients.map(|at| (at, holds.get(&at).cloned().unwrap_or_default()));
        self.shares
            .broken(clients, &cluster)
            .or_else(|| self.quotas.broken(&self.recounted_quotas()))
            .or_else(|| self.refusals.broken())
            .or_else(|| self.broken_hold())
    }
}
