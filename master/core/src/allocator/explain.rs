//! Explains the offers that a framework gets or doesn't get.

use std::collections::BTreeMap;

use meros_proto::resources::Role;
use meros_proto::time::{Mono, Now};

use crate::allocator::{Allocator, Obstacle};
use crate::arena::{AgentIx, FrameworkIx};

/// A framework's offers under one role, and what prevents more.
#[derive(Debug, Clone, PartialEq)]
pub struct RoleExplanation {
    pub role: Role,
    pub state: SubscriptionState,
    /// The framework's dominant share of the cluster under this role: those with a lower one,
    /// divided by weight, come first.
    pub share: f64,
    /// The dominant share of the role and its subroles, not divided by its weight.
    pub role_share: f64,
    /// The number of agents that can't be offered, by obstacle. Refused agents are one entry, with
    /// the time at which the first of them is offered again.
    pub obstacles: BTreeMap<Obstacle, usize>,
    /// The number of agents that may be offered next; 0 unless the framework wants offers.
    pub offerable: usize,
    /// The first agents of each obstacle.
    pub examples: Vec<(Obstacle, AgentIx)>,
}

/// Whether a framework wants offers for a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriptionState {
    Wants,
    /// The framework sent SUPPRESS, and no REVIVE since.
    Suppressed,
    /// The framework left the role, but still has resources there.
    Left,
    Disconnected,
}

const EXAMPLES_MAX: usize = 20;

impl Allocator {
    /// Explains each role that the framework has or still has resources under. Checks every agent,
    /// so it is meant for people, not for frequent requests.
    pub fn explain(&self, now: Now, framework: FrameworkIx) -> Vec<RoleExplanation> {
        let Some(known) = self.frameworks.get(framework) else { return Vec::new() };
        let why = |(role, at): (&Role, &_)| {
            let client = self.client(*at)?;
            let state = match client {
                _ if !known.is_active => SubscriptionState::Disconnected,
                client if !client.is_subscribed => SubscriptionState::Left,
                client if client.is_suppressed => SubscriptionState::Suppressed,
                _ => SubscriptionState::Wants,
            };
            let (mut obstacles, mut offerable) = (BTreeMap::new(), 0);
            let mut examples = Vec::new();
            let mut first_again: Option<(Mono, usize)> = None;
            for (agent, _) in self.agents.iter() {
                match self.obstacle(*at, agent) {
                    None | Some(Obstacle::Refused { .. } | Obstacle::Delayed)
                        if state != SubscriptionState::Wants =>
                    {
                        *obstacles.entry(Obstacle::Unwanted).or_default() += 1;
                    }
                    Some(Obstacle::Refused { until }) if until > now.mono => {
                        let (first, count) = first_again.unwrap_or((until, 0));
                        first_again = Some((first.min(until), count + 1));
                    }
                    Some(Obstacle::Refused { .. }) | None => offerable += 1,
                    Some(obstacle) => {
                        let count = obstacles.entry(obstacle).or_default();
                        *count += 1;
                        examples.extend((*count <= EXAMPLES_MAX).then_some((obstacle, agent)));
                    }
                }
            }
            let refused = first_again.map(|(until, count)| (Obstacle::Refused { until }, count));
            obstacles.extend(refused);
            let (share, role_share) = (self.shares.share_of(*at), self.dominant_share(role));
            Some(RoleExplanation {
                role: role.clone(),
                state,
                share,
                role_share,
                obstacles,
                offerable,
                examples,
            })
        };
        known.clients.iter().filter_map(why).collect()
    }
}
