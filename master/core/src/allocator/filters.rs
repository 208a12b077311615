//! Refused resources, by agent and client.
//!
//! There are two kinds. A *filter* is what a framework requests with `refuse_seconds`: it lasts
//! until it expires or the role is revived, and blocks only the refused resources or a part of
//! them, so that more or other resources of the agent pass (Mesos, MESOS-9616). A *cooldown* is our
//! own: resources that a client declined aren't offered to it again within an allocation interval,
//! whatever its filter says, unless other resources become free on the agent. Without it, a
//! framework that refuses for 0 seconds would be offered the same resources in an endless loop.
//!
//! Most agents are offered whole, to many clients in turn. So each agent has a bitmap of the
//! clients that refused all of its free resources, and a round skips those after testing one bit.

use std::time::Duration;

use meros_proto::resources::Resources;
use meros_proto::time::Mono;

use crate::allocator::agent_resources::AgentResources;
use crate::allocator::expiry_queue::{ExpiryQueue, Tick};
use crate::allocator::node::NodeIx;
use crate::arena::{AgentIx, Dense};
use crate::input;

/// `Filters.refuse_seconds` if unset or invalid.
const REFUSE_DEFAULT: Duration = Duration::from_secs(5);

/// The maximum of `Filters.refuse_seconds`: 365 days.
const REFUSE_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Lists with stale entries are cleaned up when they are longer than this and half of the entries
/// are stale.
const CLEAN_FROM: usize = 64;

impl input::Filters {
    /// How long the declined resources are refused: 5 s by default, at most 365 days. Negative
    /// values and NaN mean the default.
    pub fn refuse_for(self) -> Duration {
        match self.refuse_seconds {
            Some(seconds) if seconds >= REFUSE_MAX.as_secs_f64() => REFUSE_MAX,
            Some(seconds) if seconds >= 0.0 => Duration::from_secs_f64(seconds),
            Some(_) | None => REFUSE_DEFAULT,
        }
    }
}

/// Resources that one client refused on an agent.
#[derive(Debug)]
struct Refusal {
    client: NodeIx,
    is_cooldown: bool,
    until: Tick,
    resources: AgentResources,
}

/// All refusals.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    by_agent: Vec<AgentRefusals>,
    by_client: Vec<ClientRefusals>,
    expiry_queue: ExpiryQueue,
    count: usize,
}

/// The refusals of one agent's resources.
#[derive(Debug, Default)]
pub(super) struct AgentRefusals {
    /// Sorted by client.
    refusals: Vec<Refusal>,
    /// The free resources that `refused_all` refers to.
    all: Option<AgentResources>,
    /// A bit per client: set if the client refused at least `all`.
    refused_all: Vec<u64>,
}

/// The agents on which one client refused something.
#[derive(Debug, Default)]
struct ClientRefusals {
    /// May contain duplicates and stale entries.
    agents: Vec<AgentIx>,
    /// The number of these agents.
    count: usize,
    /// The number of filters on them. Cooldowns don't count.
    filters: usize,
}

impl Refusal {
    /// Whether the refusal includes these resources.
    fn covers(&self, resources: &Resources) -> bool {
        self.resources.contains(resources)
    }

    fn covers_lot(&self, resources: &AgentResources) -> bool {
        self.resources.is_same(resources) || self.covers(resources)
    }
}

impl AgentRefusals {
    /// Whether `client` refused all free resources, or more. Requires [`Refusals::prepare`].
    pub(super) fn has_refused_all(&self, client: NodeIx) -> bool {
        let word = self.refused_all.get(client.at() / 64);
        word.is_some_and(|word| word >> (client.at() % 64) & 1 == 1)
    }

    /// Until when `client` refuses these resources.
    pub(super) fn refused_until(&self, client: NodeIx, resources: &Resources) -> Option<Mono> {
        let blocking = self.of_client(client).iter().filter(|refusal| refusal.covers(resources));
        blocking.map(|refusal| refusal.until.time()).max()
    }

    fn of_client(&self, client: NodeIx) -> &[Refusal] {
        &self.refusals[self.range_of(client)]
    }

    fn filters_of(&self, client: NodeIx) -> usize {
        self.of_client(client).iter().filter(|refusal| !refusal.is_cooldown).count()
    }

    fn range_of(&self, client: NodeIx) -> std::ops::Range<usize> {
        let begin = self.refusals.partition_point(|one| one.client < client);
        let count = self.refusals[begin..].iter().take_while(|one| one.client == client).count();
        begin..begin + count
    }

    /// Keeps those of a client's refusals for which `keep` is true. Returns how many were removed.
    fn retain(&mut self, client: NodeIx, keep: impl Fn(&Refusal) -> bool) -> usize {
        let range = self.range_of(client);
        let before = self.refusals.len();
        for at in range.rev() {
            if !keep(&self.refusals[at]) {
                self.refusals.remove(at);
            }
        }
        self.update_bit(client);
        before - self.refusals.len()
    }

    /// Updates the client's bit in `refused_all`.
    fn update_bit(&mut self, client: NodeIx) {
        let all = self.all.as_ref();
        let is_blocked =
            all.is_some_and(|all| self.of_client(client).iter().any(|one| one.covers_lot(all)));
        self.set_bit(client, is_blocked);
    }

    fn set_bit(&mut self, client: NodeIx, is_blocked: bool) {
        let (word, bit) = (client.at() / 64, 1 << (client.at() % 64));
        match self.refused_all.get_mut(word) {
            Some(word) if is_blocked => *word |= bit,
            Some(word) => *word &= !bit,
            None if is_blocked => {
                self.refused_all.resize(word + 1, 0);
                self.refused_all[word] |= bit;
            }
            None => {}
        }
    }
}

impl Refusals {
    /// Records that `client` declined `resources` of `agent`.
    ///
    /// A `refuse_for` of zero makes a cooldown, any other value a filter. Both last at least
    /// `interval`.
    pub(super) fn add(
        &mut self,
        now: Mono,
        agent: AgentIx,
        client: NodeIx,
        resources: AgentResources,
        refuse_for: Duration,
        interval: Duration,
    ) {
        let until = Tick::not_before(now + refuse_for.max(interval));
        if self.by_agent.len() <= agent.at() {
            self.by_agent.resize_with(agent.at() + 1, AgentRefusals::default);
        }
        let of_agent = &mut self.by_agent[agent.at()];
        let is_cooldown = refuse_for.is_zero();
        let refusal = Refusal { client, is_cooldown, until, resources };
        // Drop older refusals that the new one includes, if they don't last longer.
        let is_covered = |old: &Refusal| {
            old.until <= until
                && (!is_cooldown || old.is_cooldown)
                && refusal.covers_lot(&old.resources)
        };
        let range = of_agent.range_of(client);
        let is_first = range.is_empty();
        let mut at = range.end;
        let mut filters_replaced = 0;
        for old in range.rev() {
            if is_covered(&of_agent.refusals[old]) {
                let old = of_agent.refusals.remove(old);
                filters_replaced += usize::from(!old.is_cooldown);
                self.count -= 1;
                at -= 1;
            }
        }
        if of_agent.all.as_ref().is_some_and(|all| refusal.covers_lot(all)) {
            of_agent.set_bit(client, true);
        }
        of_agent.refusals.insert(at, refusal);
        self.count += 1;
        self.expiry_queue.add(until, agent, client);
        if is_first {
            self.add_to_client(agent, client);
        }
        let of_client = &mut self.by_client[client.at()];
        of_client.filters += usize::from(!is_cooldown);
        of_client.filters -= filters_replaced;
        if self.expiry_queue.len() > CLEAN_FROM + self.by_agent.len() + 2 * self.count {
            self.rebuild_expiry_queue();
        }
    }

    /// The number of filters of each client, without cooldowns.
    pub(super) fn filters(&self) -> impl Iterator<Item = (NodeIx, usize)> {
        let clients = self.by_client.iter().zip(0..);
        clients.map(|(refused, client)| (NodeIx::of(client), refused.filters))
    }

    /// The number of agents on which a client refuses something.
    pub(super) fn agents_of(&self, client: NodeIx) -> usize {
        self.by_client.get(client.at()).map_or(0, |refused| refused.count)
    }

    /// Updates the bitmap of clients that refused all of `free`, the agent's free resources.
    pub(super) fn prepare(&mut self, agent: AgentIx, free: &AgentResources) {
        let Some(of_agent) = self.by_agent.get_mut(agent.at()) else { return };
        if of_agent.refusals.is_empty()
            || of_agent.all.as_ref().is_some_and(|all| all.is_same(free))
        {
            return;
        }
        of_agent.all = Some(free.clone());
        of_agent.refused_all.fill(0);
        for at in 0..of_agent.refusals.len() {
            let refusal = &of_agent.refusals[at];
            if refusal.covers_lot(free) {
                of_agent.set_bit(refusal.client, true);
            }
        }
    }

    /// The refusals on an agent, if there are any.
    pub(super) fn of(&self, agent: AgentIx) -> Option<&AgentRefusals> {
        self.by_agent.get(agent.at()).filter(|of_agent| !of_agent.refusals.is_empty())
    }

    /// Removes expired refusals, and adds to `again` the agents and clients to reconsider.
    pub(super) fn expire(&mut self, now: Mono, again: &mut Vec<(AgentIx, NodeIx)>) {
        while let Some(due) = self.expiry_queue.pop_due(now) {
            for (agent, client) in due {
                if self.retain(agent, client, |refusal| refusal.until.time() > now) > 0 {
                    again.push((agent, client));
                }
            }
        }
    }

    /// When the next refusal may expire.
    pub(super) fn next_due(&self) -> Option<Mono> {
        self.expiry_queue.next_due().filter(|_| self.count > 0)
    }

    /// Ends the cooldowns on an agent, because other resources became free there.
    pub(super) fn end_cooldowns(&mut self, agent: AgentIx) {
        let Some(of_agent) = self.by_agent.get(agent.at()) else { return };
        let cooldowns = of_agent.refusals.iter().filter(|refusal| refusal.is_cooldown);
        for client in cooldowns.map(|refusal| refusal.client).collect::<Vec<_>>() {
            self.retain(agent, client, |refusal| !refusal.is_cooldown);
        }
    }

    /// Clears all refusals of a client.
    pub(super) fn clear_client(&mut self, client: NodeIx) {
        let Some(refused) = self.by_client.get_mut(client.at()) else { return };
        for agent in std::mem::take(&mut refused.agents) {
            self.retain(agent, client, |_| false);
        }
    }

    /// Clears all refusals on an agent.
    pub(super) fn clear_agent(&mut self, agent: AgentIx) {
        let Some(of_agent) = self.by_agent.get_mut(agent.at()) else { return };
        let forgotten = std::mem::take(of_agent).refusals;
        self.count -= forgotten.len();
        for one in forgotten.chunk_by(|a, b| a.client == b.client) {
            let of_client = &mut self.by_client[one[0].client.at()];
            of_client.count -= 1;
            of_client.filters -= one.iter().filter(|refusal| !refusal.is_cooldown).count();
        }
    }

    fn retain(&mut self, agent: AgentIx, client: NodeIx, keep: impl Fn(&Refusal) -> bool) -> usize {
        let Some(of_agent) = self.by_agent.get_mut(agent.at()) else { return 0 };
        let filters_before = of_agent.filters_of(client);
        let gone = of_agent.retain(client, keep);
        if gone > 0 {
            self.count -= gone;
            let of_client = &mut self.by_client[client.at()];
            of_client.filters -= filters_before - of_agent.filters_of(client);
            of_client.count -= usize::from(of_agent.of_client(client).is_empty());
        }
        gone
    }

    /// Adds the agent to the client's list.
    fn add_to_client(&mut self, agent: AgentIx, client: NodeIx) {
        if self.by_client.len() <= client.at() {
            self.by_client.resize_with(client.at() + 1, ClientRefusals::default);
        }
        let refused = &mut self.by_client[client.at()];
        refused.agents.push(agent);
        refused.count += 1;
        if refused.agents.len() > CLEAN_FROM && refused.agents.len() > 2 * refused.count {
            refused.agents.sort_unstable();
            refused.agents.dedup();
            let by_agent = &self.by_agent;
            refused.agents.retain(|agent| !by_agent[agent.at()].of_client(client).is_empty());
        }
    }

    fn rebuild_expiry_queue(&mut self) {
        self.expiry_queue = ExpiryQueue::default();
        for (of_agent, agent) in self.by_agent.iter().zip(0..) {
            for refusal in &of_agent.refusals {
                self.expiry_queue.add(refusal.until, AgentIx::of(agent), refusal.client);
            }
        }
    }

    /// Returns the first violated invariant. For tests.
    pub(super) fn broken(&self) -> Option<String> {
        let mut counts = vec![(0, 0); self.by_client.len()];
        for of_agent in &self.by_agent {
            for one in of_agent.refusals.chunk_by(|a, b| a.client == b.client) {
                let (agents, filters) = &mut counts[one[0].client.at()];
                *agents += 1;
                *filters += of_agent.filters_of(one[0].client);
            }
        }
        let known = self.by_client.iter().map(|refused| (refused.count, refused.filters));
        let wrong = known.zip(counts).find(|(known, counted)| known != counted);
        let all: usize = self.by_agent.iter().map(|of_agent| of_agent.refusals.len()).sum();
        (wrong.is_some() || all != self.count)
            .then(|| format!("refusals are counted wrong: {wrong:?}, {all} and {}", self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::resources::Role;

    use crate::allocator::amounts::ScalarKinds;

    const SECOND: Duration = Duration::from_secs(1);

    fn resources(text: &str) -> AgentResources {
        let resources = Resources::parse(text, &Role::star()).expect("resources of a test");
        AgentResources::new(resources, &ScalarKinds::default())
    }

    fn blocks(refusals: &Refusals, agent: AgentIx, client: NodeIx, offer: &str) -> bool {
        let offer = resources(offer);
        let blocks = |refusals: &AgentRefusals| refusals.refused_until(client, &offer).is_some();
        refusals.of(agent).is_some_and(blocks)
    }

    fn expired(refusals: &mut Refusals, now: Mono) -> Vec<(AgentIx, NodeIx)> {
        let mut again = Vec::new();
        refusals.expire(now, &mut again);
        again
    }

    fn at(seconds: u64) -> Mono {
        Mono::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn refuse_seconds_have_a_default_and_a_maximum() {
        let year = Duration::from_secs(31_536_000);
        for (seconds, duration) in [
            (None, Duration::from_secs(5)),
            (Some(0.0), Duration::ZERO),
            (Some(0.5), Duration::from_millis(500)),
            (Some(-1.0), Duration::from_secs(5)),
            (Some(f64::NAN), Duration::from_secs(5)),
            (Some(f64::NEG_INFINITY), Duration::from_secs(5)),
            (Some(f64::INFINITY), year),
            (Some(1e30), year),
            (Some(31_536_000.0), year),
        ] {
            assert_eq!(input::Filters { refuse_seconds: seconds }.refuse_for(), duration);
        }
    }

    #[test]
    fn a_refusal_blocks_what_was_refused_or_less_until_it_expires() {
        let (agent, client, other) = (AgentIx::of(3), NodeIx::of(1), NodeIx::of(2));
        for (refuse_s, end_s) in [(0, 1), (1, 1), (5, 5)] {
            let mut refusals = Refusals::default();
            let refuse_for = Duration::from_secs(refuse_s);
            refusals.add(at(0), agent, client, resources("cpus:2;mem:64"), refuse_for, SECOND);
            for (offer, blocked) in [
                ("cpus:2;mem:64", true),
                ("cpus:1", true),
                ("cpus:3;mem:64", false),
                ("cpus:2;mem:64;disk:1", false),
            ] {
                assert_eq!(blocks(&refusals, agent, client, offer), blocked, "{offer}");
                assert!(!blocks(&refusals, agent, other, offer));
                assert!(!blocks(&refusals, AgentIx::of(0), client, offer));
            }
            assert_eq!(refusals.next_due(), Some(at(end_s)));
            assert!(expired(&mut refusals, at(end_s) - Duration::from_nanos(1)).is_empty());
            assert!(blocks(&refusals, agent, client, "cpus:1"));
            assert_eq!(expired(&mut refusals, at(end_s)), [(agent, client)]);
            assert!(!blocks(&refusals, agent, client, "cpus:1"));
            assert_eq!(refusals.next_due(), None);
        }
    }

    #[test]
    fn freed_resources_end_a_cooldown_but_not_a_filter() {
        let (agent, holding, filtering) = (AgentIx::of(0), NodeIx::of(0), NodeIx::of(1));
        let mut refusals = Refusals::default();
        refusals.add(at(0), agent, holding, resources("cpus:2"), Duration::ZERO, SECOND);
        refusals.add(at(0), agent, filtering, resources("cpus:2"), SECOND, SECOND);
        refusals.end_cooldowns(agent);
        assert!(!blocks(&refusals, agent, holding, "cpus:1"));
        assert!(blocks(&refusals, agent, filtering, "cpus:1"));
        refusals.clear_client(filtering);
        assert!(!blocks(&refusals, agent, filtering, "cpus:1"));
        assert_eq!(refusals.next_due(), None);
    }

    #[test]
    fn filters_are_counted_without_cooldowns() {
        let (agent, client) = (AgentIx::of(0), NodeIx::of(0));
        let mut refusals = Refusals::default();
        for (offer, refuse_for, count) in [
            ("cpus:1", Duration::ZERO, 0),
            ("cpus:1", 5 * SECOND, 1),
            ("mem:64", 9 * SECOND, 2),
            ("mem:32", Duration::ZERO, 2),
            // This includes the first two.
            ("cpus:2;mem:16", 5 * SECOND, 2),
        ] {
            refusals.add(at(0), agent, client, resources(offer), refuse_for, SECOND);
            assert_eq!(refusals.filters().next(), Some((client, count)), "{offer}");
            assert_eq!(refusals.broken(), None);
        }
        for (second, count) in [(1, 2), (5, 1), (9, 0)] {
            expired(&mut refusals, at(second));
            assert_eq!(refusals.filters().next(), Some((client, count)), "after {second} s");
            assert_eq!(refusals.broken(), None);
        }
    }

    #[test]
    fn repeated_refusals_are_stored_once() {
        let (agent, client) = (AgentIx::of(0), NodeIx::of(0));
        let mut refusals = Refusals::default();
        for second in 0..1_000 {
            let cpus = format!("cpus:{}", second % 3 + 1);
            refusals.add(at(second), agent, client, resources(&cpus), 5 * SECOND, SECOND);
            assert!(refusals.count <= 3 && refusals.expiry_queue.len() <= 100);
            assert_eq!(refusals.broken(), None);
        }
        refusals.clear_agent(agent);
        assert_eq!((refusals.count, refusals.broken()), (0, None));
    }
}
