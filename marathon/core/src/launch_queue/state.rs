//! What the launch queue remembers: delays, launch tokens, and what became of offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_placement::Rules;
use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Timestamp};

use super::backoff::Delays;
use super::tokens::LaunchTokens;
use crate::apps::RunSpec;
use crate::offers::explain::OfferStats;
use crate::path_id::PathId;
use crate::version::Version;

/// Longer than the master's default allocation interval, within which it offers all agents.
pub(crate) const ALL_OFFERS_WAIT: Duration = Duration::from_millis(1_500);

#[derive(Debug)]
pub(crate) struct LaunchQueue {
    delays: Delays,
    /// By app, since it last had nothing waiting.
    stats: BTreeMap<PathId, (Timestamp, Arc<OfferStats>)>,
    rules: BTreeMap<PathId, (Version, Arc<Rules>)>,
    avoids_old_until: BTreeMap<PathId, Mono>,
    /// The roles of the namespaces that confine their tasks, each with the networks of hosts that it may use.
    confined_roles: BTreeMap<String, BTreeSet<String>>,
    tokens: LaunchTokens,
}

impl LaunchQueue {
    pub(crate) fn new(tokens: u64) -> Self {
        Self {
            delays: Delays::default(),
            stats: BTreeMap::new(),
            rules: BTreeMap::new(),
            avoids_old_until: BTreeMap::new(),
            confined_roles: BTreeMap::new(),
            tokens: LaunchTokens::new(tokens),
        }
    }

    pub(crate) fn delays(&self) -> &Delays {
        &self.delays
    }

    pub(super) fn delays_mut(&mut self) -> &mut Delays {
        &mut self.delays
    }

    /// The constraints of an app. Read once for each of its versions: patterns are costly.
    pub(crate) fn rules_of(&mut self, spec: &RunSpec) -> Arc<Rules> {
        if self.rules.get(&spec.id).is_none_or(|(version, _)| *version != spec.version) {
            self.rules.insert(spec.id.clone(), (spec.version, self.known_rules_of(spec)));
        }
        self.known_rules_of(spec)
    }

    /// The same, without keeping them.
    pub(crate) fn known_rules_of(&self, spec: &RunSpec) -> Arc<Rules> {
        match self.rules.get(&spec.id) {
            Some((version, rules)) if *version == spec.version => Arc::clone(rules),
            _ => {
                let needs =
                    crate::tasks::runtime_needs(spec).confined(self.confined_roles.get(&spec.role));
                Arc::new(Rules::of(&spec.all_constraints()).needing(needs))
            }
        }
    }

    pub(crate) fn is_confined(&self, role: &str) -> bool {
        self.confined_roles.contains_key(role)
    }

    /// `networks` is `None` for a role that isn't confined.
    pub(crate) fn set_confined(&mut self, role: &str, networks: Option<BTreeSet<String>>) {
        let before = match networks {
            Some(networks) => self.confined_roles.insert(role.to_owned(), networks),
            None => self.confined_roles.remove(role),
        };
        if before.as_ref() != self.confined_roles.get(role) {
            self.rules.retain(|id, _| id.segments().next() != Some(role));
        }
    }

    /// An app begins to wait.
    pub(crate) fn begin(&mut self, app: &PathId, now: Timestamp) {
        self.stats.insert(app.clone(), (now, Arc::default()));
        self.avoids_old_until.remove(app);
    }

    pub(super) fn stats(&self, app: &PathId) -> Option<(Timestamp, Arc<OfferStats>)> {
        self.stats.get(app).cloned()
    }

    pub(crate) fn stats_mut(&mut self, app: &PathId, now: Timestamp) -> &mut OfferStats {
        Arc::make_mut(&mut self.stats.entry(app.clone()).or_insert_with(|| (now, Arc::default())).1)
    }

    /// Drops the last unused offer of an agent from what is shown of an app.
    pub(crate) fn forget_offer(&mut self, app: &PathId, agent: &AgentId) {
        if let Some((_, stats)) = self.stats.get_mut(app)
            && stats.last_unused.contains_key(agent)
        {
            Arc::make_mut(stats).last_unused.remove(agent);
        }
    }

    /// Until when an app waits for agents without its old instances.
    pub(super) fn avoids_old_until(&mut self, app: &PathId, now: Mono) -> Mono {
        *self.avoids_old_until.entry(app.clone()).or_insert(now + ALL_OFFERS_WAIT)
    }

    pub(crate) fn has_token(&self) -> bool {
        self.tokens.left() > 0
    }

    pub(crate) fn tokens_left(&self) -> usize {
        usize::try_from(self.tokens.left()).unwrap_or(usize::MAX)
    }

    /// Whether no offers are requested until tokens have come back.
    pub(crate) fn awaits_tokens(&self) -> bool {
        self.tokens.have_run_out()
    }

    pub(crate) fn launches_under_way(&self) -> u64 {
        self.tokens.in_use()
    }

    pub(crate) fn take_token(&mut self) {
        self.tokens.take();
    }

    /// A launch has ended before it ran. Its token comes back with the next refresh.
    pub(crate) fn lose_token(&mut self) {
        self.tokens.lose();
    }

    pub(super) fn tokens_mut(&mut self) -> &mut LaunchTokens {
        &mut self.tokens
    }

    pub(crate) fn forget(&mut self, app: &PathId) {
        self.stats.remove(app);
        self.rules.remove(app);
        self.avoids_old_until.remove(app);
    }
}
