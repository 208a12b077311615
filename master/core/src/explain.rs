//! Explains to users why a framework gets offers or doesn't.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::time::Now;

use crate::Master;
use crate::allocator::RoleExplanation;
use crate::arena::AgentIx;
use crate::demand::{DemandExplanation, HoldExplanation, Preemption};
use crate::output::{Answer, Refusal};

#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    pub framework: FrameworkId,
    pub name: Arc<str>,
    /// Offers without an answer yet.
    pub offers: usize,
    pub roles: Vec<RoleExplanation>,
    /// What the framework waits for, in the order in which it is served.
    pub demands: Vec<DemandExplanation>,
    pub holds: Vec<HoldExplanation>,
    /// The latest ones for its demand or of its tasks, newest first.
    pub preemptions: Vec<Preemption>,
    /// Ids and host names of the roles' examples.
    pub agents: BTreeMap<AgentIx, (AgentId, Arc<str>)>,
    /// The time of the explanation, for comparison with `Obstacle::Refused`.
    pub at: Now,
}

impl Master {
    pub(crate) fn explain(&mut self, now: Now, id: &FrameworkId, has_roles: bool) -> Answer {
        let Some((index, framework)) = self.frameworks.find(id) else {
            return Answer::Refused(Refusal::NoSuchFramework);
        };
        let roles = if has_roles { self.allocator.explain(now, index) } else { Vec::new() };
        let named = roles.iter().flat_map(|role| &role.examples).filter_map(|(_, index)| {
            let agent = self.agents.get(*index)?;
            Some((*index, (agent.id.clone(), Arc::clone(&agent.spec.hostname))))
        });
        let mut explanation = Explanation {
            framework: id.clone(),
            name: Arc::clone(&framework.spec.name),
            offers: framework.offers.len(),
            agents: named.collect(),
            roles,
            demands: Vec::new(),
            holds: Vec::new(),
            preemptions: Vec::new(),
            at: now,
        };
        self.explain_demand(index, &mut explanation);
        Answer::Explanation(Arc::new(explanation))
    }
}
