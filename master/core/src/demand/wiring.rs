//! Connects [`Demands`] to the master's inputs and rounds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::FrameworkId;
use meros_proto::time::Now;

use crate::allocator::NewOffer;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::holds::RETRY_DELAY;
use crate::demand::places::Ended;
use crate::demand::{Cluster, DemandReport, Demands, UnmetDemand};
use crate::explain::Explanation;
use crate::input::ReplyTo;
use crate::output::{Answer, Effect, Refusal};
use crate::registry::ops::PriorityClassSet;
use crate::{Master, Out};

/// For how long after its start a master that still awaits agents preempts nothing.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

impl Master {
    pub(crate) fn report_demand(
        &mut self,
        now: Now,
        index: FrameworkIx,
        report: DemandReport,
        out: &mut Out,
    ) {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        if let Some(reason) = demands.apply(&mut cluster, index, report) {
            self.drop_call(index, "REQUEST", reason, out);
        }
    }

    /// Call this when a framework's subscription ends.
    pub(crate) fn forget_demand(&mut self, now: Now, index: FrameworkIx) {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        demands.forget(&mut cluster, index);
    }

    /// Call this when a framework without a subscription is removed.
    pub(crate) fn release_places(&mut self, now: Now, index: FrameworkIx) {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        demands.release_places(&mut cluster, index);
    }

    /// Call this after the resources of a task or an executor were returned to the allocator.
    pub(crate) fn keep_place(&mut self, now: Now, ended: &Ended<'_>) {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        demands.note_end(&mut cluster, ended);
    }

    /// Frees what is held on an agent, because an operator needs it.
    pub(crate) fn release_holds_on(&mut self, now: Now, agent: AgentIx) {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        for hold in Vec::from_iter(demands.holds.on(agent).map(|(id, _)| id)) {
            demands.give_up(&mut cluster, hold, RETRY_DELAY);
        }
    }

    /// Plans and fills holds. Returns the offers of those that are complete, each with its demand's
    /// id. They must be the next offers that are made, in this order.
    pub(crate) fn serve_demand(&mut self, now: Now, out: &mut Out) -> Vec<(NewOffer, Arc<str>)> {
        let (demands, mut cluster) = self.demands_and_cluster(now);
        for hold in demands.plan(&mut cluster) {
            let (demands, cluster) = self.demands_and_cluster(now);
            for number in demands.offers_in_the_way(&cluster, hold) {
                self.rescind(now, number, out);
            }
        }
        let numbers = self.offers.next_number()..;
        let (demands, mut cluster) = self.demands_and_cluster(now);
        let mut complete = cluster.allocator.fill_holds(now.mono);
        if demands.call_complete_gangs(&mut cluster) {
            complete.extend(cluster.allocator.fill_holds(now.mono));
        }
        let complete = complete.into_iter().zip(numbers);
        let name = |((hold, offer), number)| {
            (offer, demands.offer(&mut cluster, hold, number).unwrap_or_default())
        };
        complete.map(name).collect()
    }

    pub(crate) fn set_priority_class(
        &mut self,
        now: Now,
        reply: ReplyTo,
        change: PriorityClassSet,
        out: &mut Out,
    ) {
        let answer = match self.registry.propose(change, out) {
            Ok(()) => {
                let (demands, mut cluster) = self.demands_and_cluster(now);
                demands.update_priorities(&mut cluster);
                Answer::Done
            }
            Err(rejected) => Answer::Refused(Refusal::Invalid(rejected.to_string())),
        };
        out.effect(Effect::Reply { to: reply, answer });
    }

    /// Adds a framework's demands, holds and preemptions to its explanation.
    pub(crate) fn explain_demand(&mut self, index: FrameworkIx, explanation: &mut Explanation) {
        let (demands, cluster) = self.demands_and_cluster(explanation.at);
        explanation.demands = demands.explain_demands(&cluster, index);
        explanation.holds = demands.explain_holds(&cluster, index);
        explanation.preemptions = demands.explain_preemptions(&explanation.framework);
    }

    pub(crate) fn unmet_demand(&mut self, now: Now) -> UnmetDemand {
        let (demands, cluster) = self.demands_and_cluster(now);
        demands.unmet(&cluster)
    }

    pub(crate) fn frameworks_with_demand(&self) -> BTreeSet<FrameworkId> {
        let mut indexes = BTreeSet::new();
        indexes.extend(self.demands.queue.iter().map(|(_, entry)| entry.framework));
        let frameworks = indexes.into_iter().filter_map(|index| self.frameworks.all.get(index));
        frameworks.map(|framework| framework.id.clone()).collect()
    }

    fn demands_and_cluster(&mut self, now: Now) -> (&mut Demands, Cluster<'_>) {
        let until = self.demands.started + RECOVERY_MAX;
        let recovers_until = (now.mono < until && self.awaits_agents()).then_some(until);
        let cluster = Cluster {
            now,
            agents: &self.agents,
            frameworks: &self.frameworks,
            offers: &self.offers,
            registry: self.registry.state(),
            allocator: &mut self.allocator,
            evictions: &mut self.evictions,
            recovers_until,
        };
        (&mut self.demands, cluster)
    }
}
