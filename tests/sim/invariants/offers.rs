//! Invariants of offers: how often an agent is offered to a framework.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_master_core::registry::Unavailability;
use meros_master_core::{Input, LinkRef, SchedulerCall, SchedulerEvent};
use meros_proto::ids::{AgentId, FrameworkId, OfferId};
use meros_proto::resources::Resources;
use meros_proto::task_state::holds_resources;
use meros_proto::time::Mono;

/// The least time between two offers of resources that a framework declined or left over.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often declined resources may be offered again within that time.
const AGAIN_MAX: usize = 1;

/// An agent and the framework to which it is offered.
type Pair = (AgentId, FrameworkId);

/// What an offer contains.
#[derive(Debug, Clone)]
struct OfferContents {
    resources: Resources,
    /// The agent's maintenance window. A framework that declined the agent is offered it again when
    /// this changes (Mesos: the inverse offers of a new schedule).
    unavailability: Option<Unavailability>,
    /// The demand for which it was held. The framework has asked for that, whatever else it declined.
    held_for: Option<Arc<str>>,
}

/// What a framework has declined of an agent since its resources last grew.
#[derive(Debug, Default)]
struct Refused {
    refusals: Vec<(Mono, OfferContents)>,
    offered_again: Vec<Mono>,
}

impl OfferContents {
    fn covers(&self, other: &Self) -> bool {
        self.unavailability == other.unavailability
            && (other.held_for.is_none() || self.held_for == other.held_for)
            && self.resources.contains(&other.resources)
    }
}

/// Watches one run of the master.
///
/// An offer counts as a repetition if a single refusal covers it. Several small refusals don't add
/// up: together their resources are more than each framework refused (Mesos, MESOS-9616).
#[derive(Debug, Default)]
pub(crate) struct OfferWatch {
    refused: BTreeMap<Pair, Refused>,
    offers: BTreeMap<OfferId, (Pair, OfferContents)>,
    of_link: BTreeMap<LinkRef, AgentId>,
}

impl OfferWatch {
    /// The master receives an input. Refusals that it outdates are forgotten.
    pub(crate) fn record_input(&mut self, now: Mono, input: &Input) {
        match input {
            Input::Subscribe(subscribe) => {
                if let Some(id) = &subscribe.framework_id {
                    self.refused.retain(|(_, framework), _| framework != id);
                }
            }
            Input::Call(call) => self.record_call(now, &call.framework, &call.call),
            Input::AgentRegister(register) => {
                if let Some(agent) = &register.agent_id {
                    self.of_link.insert(register.link, agent.clone());
                    self.forget_refusals(agent);
                }
            }
            Input::AgentUpdate { link, latest_state, .. } if !holds_resources(*latest_state) => {
                match self.of_link.get(link).cloned() {
                    Some(agent) => self.forget_refusals(&agent),
                    // It is the agent's first connection, before its id was known here.
                    None => self.refused.clear(),
                }
            }
            // A whole framework or agent is removed: any resources may be free now.
            Input::StreamClosed { .. } | Input::OperatorTeardown { .. } => self.refused.clear(),
            _ => {}
        }
    }

    fn forget_refusals(&mut self, agent: &AgentId) {
        self.refused.retain(|(on, _), _| on != agent);
    }

    fn record_call(&mut self, now: Mono, by: &FrameworkId, call: &SchedulerCall) {
        match call {
            SchedulerCall::Decline { offers, .. } => {
                for offer in offers {
                    let Some((pair, told)) = self.offers.remove(offer) else { continue };
                    // For other frameworks the resources are new.
                    self.refused.retain(|(on, to), _| *on != pair.0 || to == by);
                    self.refused.entry(pair).or_default().refusals.push((now, told));
                }
            }
            SchedulerCall::Accept { offers, .. } => {
                for offer in offers {
                    if let Some((pair, _)) = self.offers.remove(offer) {
                        self.refused.retain(|(on, to), _| *on != pair.0 || to == by);
                    }
                }
            }
            SchedulerCall::Revive { .. } => self.refused.retain(|(_, to), _| to != by),
            SchedulerCall::Teardown | SchedulerCall::Suppress { .. } => self.refused.clear(),
            _ => {}
        }
    }

    /// The master sends a framework an event. Returns a description if resources are offered too
    /// often.
    pub(crate) fn check_event(&mut self, now: Mono, event: &SchedulerEvent) -> Option<String> {
        match event {
            SchedulerEvent::Offers(offers) => offers.iter().find_map(|offer| {
                let pair = (offer.agent.clone(), offer.framework.clone());
                let unavailability = offer.unavailability;
                let told = OfferContents {
                    resources: offer.resources.clone(),
                    unavailability,
                    held_for: offer.held_for.clone(),
                };
                self.offers.insert(offer.id.clone(), (pair.clone(), told.clone()));
                let refused = self.refused.get_mut(&pair)?;
                refused.refusals.retain(|(at, _)| now.since(*at) < INTERVAL);
                refused.offered_again.retain(|at| now.since(*at) < INTERVAL);
                if refused.refusals.iter().any(|(_, one)| one.covers(&told)) {
                    refused.offered_again.push(now);
                }
                (refused.offered_again.len() > AGAIN_MAX).then(|| {
                    format!("{} to {} in spite of {refused:?}", offer.agent, offer.framework)
                })
            }),
            SchedulerEvent::Rescind(offer) => {
                if let Some(((agent, _), _)) = self.offers.remove(offer) {
                    self.forget_refusals(&agent);
                }
                None
            }
            // A task that the master itself ends frees its resources.
            SchedulerEvent::Update(_) | SchedulerEvent::Failure { .. } => {
                self.refused.clear();
                None
            }
            _ => None,
        }
    }
}
