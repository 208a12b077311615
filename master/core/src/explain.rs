//! Explains to users why a framework gets offers or doesn't.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::time::Now;

use crate::Master;
use crate::allocator::RoleExplanation;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::{DemandExplanation, HoldExplanation, Preemption};
use crate::frameworks::refusals::RefusedCall;
use crate::output::{Answer, Refusal};

/// A framework isn't named for a younger offer.
const ANSWER_TIME: Duration = Duration::from_secs(1);
const HOLDERS_MAX: usize = 5;

#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    pub framework: FrameworkId,
    pub name: Arc<str>,
    /// Offers without an answer yet.
    pub offers: usize,
    /// It has stopped answering offers.
    pub is_silent: bool,
    /// The other frameworks that have kept an offer for longest.
    pub holders: Vec<OfferHolder>,
    pub roles: Vec<RoleExplanation>,
    /// What the framework waits for, in the order in which it is served.
    pub demands: Vec<DemandExplanation>,
    pub holds: Vec<HoldExplanation>,
    /// The latest ones for its demand or of its tasks, newest first.
    pub preemptions: Vec<Preemption>,
    /// Newest first.
    pub refusals: Vec<RefusedCall>,
    /// Ids and host names of the roles' examples.
    pub agents: BTreeMap<AgentIx, (AgentId, Arc<str>)>,
    /// The time of the explanation, for comparison with `Obstacle::Refused`.
    pub at: Now,
}

#[derive(Debug, Clone, PartialEq)]
pub struct OfferHolder {
    pub framework: FrameworkId,
    pub name: Arc<str>,
    pub offers: usize,
    /// The age of its oldest offer.
    pub waited: Duration,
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
            is_silent: framework.stream().is_some() && self.has_stopped_answering(now, index),
            holders: self.offer_holders(now, index),
            agents: named.collect(),
            roles,
            demands: Vec::new(),
            holds: Vec::new(),
            preemptions: Vec::new(),
            refusals: framework.refusals.0.iter().cloned().collect(),
            at: now,
        };
        self.explain_demand(index, &mut explanation);
        Answer::Explanation(Arc::new(explanation))
    }

    fn offer_holders(&self, now: Now, except: FrameworkIx) -> Vec<OfferHolder> {
        let others = self.frameworks.by_stream.values().filter(|index| **index != except);
        let holders = others.filter_map(|index| {
            let framework = self.frameworks.all.get(*index)?;
            let waited = now.mono.since(self.offers.get(*framework.offers.first()?)?.made);
            (waited >= ANSWER_TIME).then(|| OfferHolder {
                framework: framework.id.clone(),
                name: Arc::clone(&framework.spec.name),
                offers: framework.offers.len(),
                waited,
            })
        });
        let mut holders = Vec::from_iter(holders);
        holders.sort_by_key(|holder| Reverse(holder.waited));
        holders.truncate(HOLDERS_MAX);
        holders
    }
}
