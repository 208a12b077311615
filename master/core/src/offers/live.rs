//! Outstanding offers: how they are made, returned and rescinded.
//!
//! Invariant: an outstanding offer is listed with its framework and its agent, and counted in the
//! offered resources of both.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::{FrameworkId, MasterId, OfferId};
use meros_proto::time::{Mono, Now};

use crate::allocator::{AllocatorInput, NewOffer, ReturnReason};
use crate::arena::{AgentIx, FrameworkIx};
use crate::frameworks::summable;
use crate::input::Filters;
use crate::model::Offer;
use crate::output::SchedulerEvent;
use crate::{Master, Out};

/// An outstanding offer.
#[derive(Debug, Clone)]
pub(crate) struct LiveOffer {
    pub(crate) offer: Arc<Offer>,
    pub(crate) framework: FrameworkIx,
    pub(crate) agent: AgentIx,
    pub(crate) made: Mono,
}

/// All outstanding offers by number, which is also the order in which they were made.
#[derive(Debug)]
pub(crate) struct Offers {
    live: BTreeMap<u64, LiveOffer>,
    minted: u64,
    /// The prefix of all offer ids: `<master>-O`.
    prefix: String,
}

impl Offers {
    pub(crate) fn new(master: &MasterId) -> Self {
        Self { live: BTreeMap::new(), minted: 0, prefix: format!("{master}-O") }
    }

    pub(crate) fn get(&self, number: u64) -> Option<&LiveOffer> {
        self.live.get(&number)
    }

    /// Finds an outstanding offer by its id.
    pub(crate) fn find(&self, id: &OfferId) -> Option<(u64, &LiveOffer)> {
        let number = self.number_of(id)?;
        let live = self.live.get(&number)?;
        // `O01` and `O+1` would be parsed as 1 too.
        (live.offer.id == *id).then_some((number, live))
    }

    /// The number and time of the oldest offer.
    pub(crate) fn oldest(&self) -> Option<(u64, Mono)> {
        self.live.first_key_value().map(|(number, live)| (*number, live.made))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &LiveOffer)> {
        self.live.iter().map(|(number, live)| (*number, live))
    }

    /// The number in an offer id of this master, outstanding or not.
    pub(crate) fn number_of(&self, id: &OfferId) -> Option<u64> {
        id.as_str().strip_prefix(&self.prefix)?.parse().ok()
    }

    /// The number that the next offer gets.
    pub(crate) fn next_number(&self) -> u64 {
        self.minted
    }

    /// A new number and id for an offer or inverse offer.
    pub(crate) fn mint(&mut self) -> (u64, OfferId) {
        let number = self.minted;
        self.minted += 1;
        let id = format!("{}{number}", self.prefix);
        (number, OfferId::parse(&id).expect("a master's id with a number is an id"))
    }
}

impl Master {
    /// Runs an allocation round and sends the offers, in one event per framework.
    pub(crate) fn allocate(&mut self, now: Now, out: &mut Out) {
        let held = self.serve_demand(now, out).into_iter().map(|(offer, id)| (offer, Some(id)));
        let mut new = Vec::new();
        if self.allocator.round(now, &mut new) {
            self.counters.allocation_runs += 1;
        }
        let mut events: BTreeMap<FrameworkIx, Vec<Arc<Offer>>> = BTreeMap::new();
        for (offer, held_for) in held.chain(new.into_iter().map(|offer| (offer, None))) {
            if let Some((framework, offer)) = self.make_offer(now, offer, held_for) {
                events.entry(framework).or_default().push(offer);
            }
        }
        for (framework, offers) in events {
            self.counters.offers_made += offers.len() as u64;
            self.await_answer(now, framework);
            if let Some(framework) = self.frameworks.all.get(framework) {
                framework.send(SchedulerEvent::Offers(offers), out);
            }
        }
    }

    fn make_offer(
        &mut self,
        now: Now,
        new: NewOffer,
        held_for: Option<Arc<str>>,
    ) -> Option<(FrameworkIx, Arc<Offer>)> {
        let NewOffer { framework: index, agent: agent_index, role, resources } = new;
        let resources = resources.allocated_to(&role);
        let framework = self.frameworks.all.get_mut(index)?;
        let agent = self.agents.get_mut(agent_index)?;
        let (number, id) = self.offers.mint();
        framework.offers.insert(number);
        framework.offered += summable(&resources);
        agent.offers.insert(number);
        agent.offered += &resources;
        let here = agent.executors.iter().filter(|(framework, _)| *framework == index);
        let executors = here.map(|(_, executor)| executor.clone()).collect();
        let offer = Arc::new(Offer {
            executors,
            held_for,
            id,
            framework: framework.id.clone(),
            agent: agent.id.clone(),
            agent_spec: Arc::clone(&agent.spec),
            role,
            resources,
            refined: framework.spec.capabilities.reservation_refinement,
            multi_role: framework.spec.capabilities.multi_role,
            unavailability: agent.unavailability,
            made: now.wall,
        });
        if agent.unavailability.is_some() {
            self.inverse_offers.due.insert(agent_index);
        }
        let live = LiveOffer {
            offer: Arc::clone(&offer),
            framework: index,
            agent: agent_index,
            made: now.mono,
        };
        self.offers.live.insert(number, live);
        Some((index, offer))
    }

    /// Removes an offer. The caller must return or use its resources.
    pub(crate) fn take_offer(&mut self, now: Now, number: u64) -> Option<LiveOffer> {
        let live = self.offers.live.remove(&number)?;
        if live.offer.held_for.is_some() {
            self.demands.offer_ended(now.mono, number);
        }
        if let Some(framework) = self.frameworks.all.get_mut(live.framework) {
            framework.offers.remove(&number);
            framework.offered -= &summable(&live.offer.resources);
        }
        if let Some(agent) = self.agents.get_mut(live.agent) {
            agent.offers.remove(&number);
            agent.offered -= &live.offer.resources;
        }
        Some(live)
    }

    /// Removes an offer, and returns its resources to the allocator.
    pub(crate) fn return_offer(
        &mut self,
        now: Now,
        number: u64,
        reason: ReturnReason,
    ) -> Option<LiveOffer> {
        let live = self.take_offer(now, number)?;
        let returned = AllocatorInput::Returned {
            framework: live.framework,
            role: live.offer.role.clone(),
            agent: live.agent,
            resources: live.offer.resources.clone(),
            reason,
        };
        self.allocator.handle(now, returned);
        Some(live)
    }

    /// Removes an offer, and sends RESCIND.
    pub(crate) fn rescind(&mut self, now: Now, number: u64, out: &mut Out) {
        let Some(live) = self.return_offer(now, number, ReturnReason::Rescinded) else { return };
        self.counters.offers_rescinded += 1;
        if let Some(framework) = self.frameworks.all.get(live.framework) {
            framework.send(SchedulerEvent::Rescind(live.offer.id.clone()), out);
        }
    }

    /// Rescinds all offers of an agent.
    pub(crate) fn rescind_offers_of(&mut self, now: Now, agent: AgentIx, out: &mut Out) {
        let offers = self.agents.get(agent).map(|agent| agent.offers.clone());
        for number in offers.into_iter().flatten() {
            self.rescind(now, number, out);
        }
    }

    /// Removes all offers to a framework, without sending RESCIND.
    pub(crate) fn discard_offers_to(&mut self, now: Now, framework: FrameworkIx) {
        let offers = self.frameworks.all.get(framework).map(|framework| framework.offers.clone());
        for number in offers.into_iter().flatten() {
            self.return_offer(now, number, ReturnReason::Rescinded);
        }
    }

    pub(crate) fn rescind_all_offers(&mut self, now: Now, out: &mut Out) {
        let offers: Vec<_> = self.offers.live.keys().copied().collect();
        for number in offers {
            self.rescind(now, number, out);
        }
    }

    /// Rescinds offers older than `--offer_timeout`.
    pub(crate) fn expire_offers(&mut self, now: Now, out: &mut Out) {
        let Some(timeout) = self.config.offer_timeout else { return };
        while let Some((number, made)) = self.offers.oldest()
            && made + timeout <= now.mono
        {
            self.rescind(now, number, out);
        }
    }

    pub(crate) fn next_offer_expiry(&self) -> Option<Mono> {
        let timeout: Duration = self.config.offer_timeout?;
        self.offers.oldest().map(|(_, made)| made + timeout)
    }

    /// DECLINE: returns the framework's offers with the given filter.
    pub(crate) fn decline(
        &mut self,
        now: Now,
        from: &FrameworkId,
        ids: &[OfferId],
        filters: Filters,
    ) {
        let reason = ReturnReason::Declined { refuse_for: filters.refuse_for() };
        for id in ids {
            // Usually the offer was rescinded while the DECLINE was on its way.
            if let Some((number, live)) = self.offers.find(id)
                && live.offer.framework == *from
            {
                self.demands.offer_declined(now.mono, number);
                self.return_offer(now, number, reason);
            }
        }
    }
}
