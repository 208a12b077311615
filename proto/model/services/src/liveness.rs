//! The leader's judgement of which agents' hosts are silent, from their heartbeats.
//!
//! Start at [`Liveness`]. Silence only marks endpoints as suspect; the master's core decides much later that
//! an agent is unreachable.
//!
//! A long silence makes an agent *overdue*: if its host answers no probe either, its stateless instances may be
//! replaced. No agent is overdue while many are silent, because then the network or the masters are at fault.
//!
//! Invariant: an agent is suspected only after it has sent heartbeats since its registration, so agents of
//! releases without them never are.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use meros_proto::services::endpoint::Kind;
use meros_proto::services::{Endpoint, Heartbeat, Update};

use crate::records::{self, LEADER};
use crate::{Applied, Table};

/// How often agents send a heartbeat.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The most frontends that a heartbeat names.
pub const FAILED_MAX: usize = 256;
/// The start of the keys of agents' endpoints.
pub const AGENT_KEY: &str = "agent/";
/// The start of the keys of masters' endpoints.
pub const MASTER_KEY: &str = "master/";

const SILENCE_MAX: Duration = Duration::from_secs(3);
/// For an agent that restarts, or has to find another master.
const GRACE: Duration = Duration::from_secs(15);
/// How long an agent is suspect before it is overdue. By then, all that fell silent with it have used their grace.
const OVERDUE_AFTER: Duration = Duration::from_secs(15);
/// How often an overdue agent is named again.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(5);
/// Standbys report several times a second, also without heartbeats.
const RELAY_SILENCE_MAX: Duration = Duration::from_millis(1_500);
/// A longer step means that this master was held up, and heartbeats may be waiting for it.
const STEP_MAX: Duration = Duration::from_millis(750);

/// A standby's subscription.
pub type RelayId = u64;

#[derive(Debug, Default)]
pub struct Liveness {
    /// The sum of all steps.
    now: Duration,
    agents: BTreeMap<String, Agent>,
    by_address: BTreeSet<(SocketAddr, String)>,
    relays: BTreeMap<RelayId, Relay>,
    /// Agents whose endpoints have to be marked anew.
    changed: BTreeSet<String>,
    has_news: bool,
}

/// The latest heartbeat of a registered agent.
#[derive(Debug, Clone)]
pub struct Report {
    pub agent: String,
    pub address: SocketAddr,
    pub is_suspect: bool,
    /// Whether a standby on another host has passed it on.
    pub is_relayed: bool,
    /// How long ago it came.
    pub age: Duration,
    pub heartbeat: Heartbeat,
}

/// So many of all agents are silent that none is overdue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Brake {
    pub silent: usize,
    pub agents: usize,
}

#[derive(Debug)]
struct Agent {
    address: SocketAddr,
    state: State,
    heartbeat: Option<Heartbeat>,
    /// When it registered, or this master began to lead.
    since: Duration,
    /// Its last heartbeat, or `since`.
    heard: Duration,
    /// When it is next named as overdue, if it stays suspect.
    overdue_at: Duration,
}

impl Agent {
    fn new(address: SocketAddr, state: State, heartbeat: Option<Heartbeat>, now: Duration) -> Self {
        let overdue_at = now + SILENCE_MAX + OVERDUE_AFTER;
        Self { address, state, heartbeat, since: now, heard: now, overdue_at }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// No heartbeat since it registered.
    Unwatched,
    /// `via`: the standby on another host that passed its last heartbeat on.
    Expected {
        until: Duration,
        via: Option<RelayId>,
    },
    Suspect,
}

#[derive(Debug)]
struct Relay {
    host: IpAddr,
    /// `None`: it is of a release that passes no heartbeats on.
    heard: Option<Duration>,
}

impl Liveness {
    /// Takes over what the previous leader's table says.
    pub fn begin_leading(&mut self, table: &Table) {
        *self = Self { now: self.now, relays: std::mem::take(&mut self.relays), ..Self::default() };
        let of = |kind| {
            table.entries().filter(move |it| it.key().starts_with(kind)).map(|it| it.endpoint())
        };
        let previous = of(MASTER_KEY).find(|it| it.name == LEADER).as_ref().and_then(address_of);
        for endpoint in of(AGENT_KEY) {
            let Some(address) = address_of(&endpoint) else { continue };
            // The election may be due to the death of the leader's host.
            let is_beside_leader = previous.is_some_and(|it| it.ip() == address.ip());
            let until = self.now + if is_beside_leader { SILENCE_MAX } else { GRACE };
            let state = match endpoint {
                Endpoint { suspect: true, .. } => State::Suspect,
                Endpoint { sends_heartbeats: true, .. } => State::Expected { until, via: None },
                _ => State::Unwatched,
            };
            self.insert(endpoint.agent_id, Agent::new(address, state, None, self.now));
        }
    }

    /// Applies the leader's own update. Except in a reset, an agent's endpoint means that it has registered.
    pub fn apply(&mut self, mut update: Update, table: &mut Table) -> Applied {
        for endpoint in update.endpoints.iter().filter(|it| it.kind() == Kind::Agent) {
            let Some(address) = address_of(endpoint) else { continue };
            let known = self.remove(&endpoint.agent_id);
            let state =
                known.as_ref().filter(|_| update.reset).map_or(State::Unwatched, |it| it.state);
            if known.as_ref().is_some_and(|it| it.state != state) {
                self.changed.insert(endpoint.agent_id.clone());
            }
            let heartbeat = known.and_then(|it| it.heartbeat);
            self.insert(endpoint.agent_id.clone(), Agent::new(address, state, heartbeat, self.now));
        }
        update.endpoints.iter_mut().for_each(|endpoint| self.mark(endpoint));
        let applied = table.apply(update);
        for change in applied.changes.iter().filter(|it| it.after.is_none()) {
            if let Some(id) = change.before.as_ref().and_then(|it| it.key().strip_prefix(AGENT_KEY))
            {
                self.remove(id);
            }
        }
        applied
    }

    pub fn add_relay(&mut self, id: RelayId, host: IpAddr, passes_heartbeats: bool) {
        self.relays.insert(id, Relay { host, heard: passes_heartbeats.then_some(self.now) });
    }

    /// Any subscription has ended.
    pub fn remove_relay(&mut self, id: RelayId) {
        self.relays.remove(&id);
    }

    /// Takes heartbeats from agents themselves, or `via` a standby.
    pub fn hear(&mut self, heartbeats: Vec<Heartbeat>, via: Option<RelayId>) {
        let relay_host = via.and_then(|id| self.relays.get_mut(&id)).map(|relay| {
            relay.heard = Some(self.now);
            relay.host
        });
        for heartbeat in heartbeats {
            let Ok(address) = heartbeat.address.parse::<SocketAddr>() else { continue };
            let until = self.now + if heartbeat.restarting { GRACE } else { SILENCE_MAX };
            // A standby that falls silent together with an agent of its own host is no excuse.
            let via = via.filter(|_| relay_host != Some(address.ip()));
            let ids =
                self.by_address.range((address, String::new())..).take_while(|it| it.0 == address);
            for (_, id) in ids {
                let Some(agent) = self.agents.get_mut(id) else { continue };
                if !matches!(agent.state, State::Expected { .. }) {
                    self.changed.insert(id.clone());
                }
                let failed = agent.heartbeat.as_ref().map_or(&[][..], |it| &it.failed);
                self.has_news |= *failed != heartbeat.failed;
                agent.state = State::Expected { until, via };
                agent.heartbeat = Some(heartbeat.clone());
                (agent.heard, agent.overdue_at) =
                    (self.now, self.now + SILENCE_MAX + OVERDUE_AFTER);
            }
        }
    }

    /// Lets time pass. Call it before [`Self::hear`], and [`Self::judge`] after that.
    pub fn advance(&mut self, step: Duration) {
        self.now += step.min(STEP_MAX);
    }

    /// Marks the endpoints of agents that fell silent or returned. Compares a number for each agent.
    pub fn judge(&mut self, table: &mut Table) -> Vec<Applied> {
        // Any agent may have moved to a standby that drops its heartbeats.
        let is_deaf = self.relays.values().any(|relay| relay.heard.is_none());
        let is_working = |id| {
            let heard = self.relays.get(&id).and_then(|relay| relay.heard);
            heard.is_some_and(|heard| self.now - heard <= RELAY_SILENCE_MAX)
        };
        let excused = State::Expected { until: self.now + GRACE, via: None };
        for (id, agent) in &mut self.agents {
            let state = match agent.state {
                State::Suspect if is_deaf => State::Unwatched,
                State::Expected { until, .. } if until > self.now => continue,
                State::Expected { .. } if is_deaf => State::Unwatched,
                State::Expected { via: Some(relay), .. } if !is_working(relay) => excused,
                State::Expected { .. } => State::Suspect,
                State::Unwatched | State::Suspect => continue,
            };
            agent.state = state;
            self.changed.insert(id.clone());
        }
        let changed = std::mem::take(&mut self.changed);
        self.has_news |= !changed.is_empty();
        changed.iter().map(|id| table.amend(id, |endpoint| self.mark(endpoint))).collect()
    }

    /// The agents whose hosts may be dead, with their addresses. Those that have announced a restart aren't.
    pub fn take_overdue(&mut self) -> Vec<(String, SocketAddr)> {
        let (now, mut overdue) = (self.now, Vec::new());
        for (id, agent) in &mut self.agents {
            let is_restarting = agent.heartbeat.as_ref().is_some_and(|it| it.restarting);
            if agent.state == State::Suspect && agent.overdue_at <= now && !is_restarting {
                agent.overdue_at = now + OVERDUE_INTERVAL;
                overdue.push((id.clone(), agent.address));
            }
        }
        if !overdue.is_empty() && self.many_silent().is_some() { Vec::new() } else { overdue }
    }

    /// Set while the silence of many agents keeps a suspect one from being replaced.
    pub fn brake(&self) -> Option<Brake> {
        let has_suspect = self.agents.values().any(|it| it.state == State::Suspect);
        // The instances of the only agent have nowhere to go.
        self.many_silent().filter(|it| has_suspect && it.agents > 1)
    }

    /// Set if all agents are silent, or more than one and over a third.
    fn many_silent(&self) -> Option<Brake> {
        let is_silent =
            |it: &&Agent| it.state != State::Unwatched && self.now - it.heard > SILENCE_MAX;
        let (silent, agents) = (self.agents.values().filter(is_silent).count(), self.agents.len());
        (silent == agents || (silent > 1 && silent * 3 > agents))
            .then_some(Brake { silent, agents })
    }

    /// Whether [`Self::reports`] has changed in a way that users care about, since the last call.
    pub fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub fn reports(&self) -> impl Iterator<Item = Report> {
        self.agents.iter().filter(|(_, it)| it.state != State::Unwatched).filter_map(
            |(id, agent)| {
                Some(Report {
                    agent: id.clone(),
                    address: agent.address,
                    is_suspect: agent.state == State::Suspect,
                    is_relayed: matches!(agent.state, State::Expected { via: Some(_), .. }),
                    age: self.now - agent.heard,
                    heartbeat: agent.heartbeat.clone()?,
                })
            },
        )
    }

    /// How many agents have no report yet, although one may still come. One agent reports for its whole host.
    pub fn awaited(&self) -> usize {
        let is_known = |it: &&Agent| match it.state {
            State::Unwatched => false,
            State::Expected { .. } => it.heartbeat.is_some(),
            State::Suspect => true,
        };
        // All loopback addresses are of one host.
        let host = |it: &Agent| Some(it.address.ip()).filter(|ip| !ip.is_loopback());
        let hosts = BTreeSet::from_iter(self.agents.values().filter(is_known).map(host));
        let others = self.agents.values().filter(|it| !hosts.contains(&host(it)));
        others.filter(|it| self.now < it.since + GRACE).count()
    }

    fn mark(&self, endpoint: &mut Endpoint) {
        let state = self.agents.get(&endpoint.agent_id).map_or(State::Unwatched, |it| it.state);
        endpoint.suspect = state == State::Suspect;
        endpoint.sends_heartbeats = endpoint.kind() == Kind::Agent && state != State::Unwatched;
    }

    fn insert(&mut self, id: String, agent: Agent) {
        self.by_address.insert((agent.address, id.clone()));
        self.agents.insert(id, agent);
    }

    fn remove(&mut self, id: &str) -> Option<Agent> {
        let (id, agent) = self.agents.remove_entry(id)?;
        self.by_address.remove(&(agent.address, id));
        Some(agent)
    }
}

fn address_of(endpoint: &Endpoint) -> Option<SocketAddr> {
    let ip = records::parse(&endpoint.host_addresses).next()?;
    Some(SocketAddr::new(ip, u16::try_from(endpoint.host_port).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::task;

    /// A leader on the host 192.0.2.9, and the agents 1 to 3 with a task each.
    struct Cluster {
        liveness: Liveness,
        table: Table,
    }

    fn agent(number: u32) -> Endpoint {
        let key = format!("{AGENT_KEY}c-S{number}");
        Endpoint { key, kind: Kind::Agent.into(), host_port: 5_051, ..task(0, number) }
    }

    fn heartbeat(number: u32) -> Heartbeat {
        Heartbeat { address: format!("192.0.2.{number}:5051"), ..Heartbeat::default() }
    }

    impl Cluster {
        fn new(leader: u32) -> Self {
            let mut cluster = Self { liveness: Liveness::default(), table: Table::default() };
            let leader = Endpoint {
                key: format!("{MASTER_KEY}0"),
                kind: Kind::Master.into(),
                name: LEADER.into(),
                agent_id: String::new(),
                ..agent(leader)
            };
            cluster.put((1..=3).flat_map(|it| [agent(it), task(it, it)]).chain([leader]).collect());
            cluster
        }

        fn put(&mut self, endpoints: Vec<Endpoint>) {
            self.liveness.apply(Update { endpoints, ..Update::default() }, &mut self.table);
        }

        /// Returns the suspect tasks after some seconds with heartbeats of these agents.
        fn run(&mut self, seconds: u32, alive: &[u32], via: Option<RelayId>) -> Vec<String> {
            for _ in 0..seconds * 4 {
                self.liveness.advance(Duration::from_millis(250));
                self.liveness.hear(alive.iter().copied().map(heartbeat).collect(), via);
                self.liveness.judge(&mut self.table);
            }
            let all = self.table.entries().map(|it| it.endpoint());
            let suspects = all.filter(|it| it.suspect && it.kind() == Kind::Task).map(|it| it.key);
            BTreeSet::from_iter(suspects).into_iter().collect()
        }
    }

    const NONE: [&str; 0] = [];

    #[test]
    fn only_an_agent_that_sent_heartbeats_is_suspected_until_it_is_heard_or_registers() {
        let mut cluster = Cluster::new(9);
        cluster.run(1, &[1, 2], None);
        assert_eq!(cluster.run(2, &[], None), NONE);
        assert_eq!(cluster.run(1, &[], None), ["t1", "t2"]);
        cluster.put(vec![task(4, 2)]);
        assert_eq!(cluster.run(1, &[1], None), ["t2", "t4"]);
        // It came back with an earlier release.
        cluster.put(vec![agent(2)]);
        assert_eq!(cluster.run(60, &[1], None), NONE);

        assert_eq!(Vec::from_iter(cluster.liveness.reports().map(|it| it.agent)), ["c-S1"]);
        cluster.run(1, &[2], None);
        let removed = vec![agent(1).key];
        cluster.liveness.apply(Update { removed, ..Update::default() }, &mut cluster.table);
        assert_eq!(Vec::from_iter(cluster.liveness.reports().map(|it| it.agent)), ["c-S2"]);
    }

    #[test]
    fn a_silent_agent_is_overdue_unless_it_restarts_or_many_are_silent() {
        for (alive, restarting, seconds, expected) in [
            (&[2, 3][..], false, 17, &[][..]),
            (&[2, 3], false, 18, &["c-S1"]),
            (&[2, 3], true, 60, &[]),
            (&[3], false, 60, &[]),
            (&[], false, 60, &[]),
        ] {
            let mut cluster = Cluster::new(9);
            cluster.run(1, &[1, 2, 3], None);
            cluster.liveness.hear(vec![Heartbeat { restarting, ..heartbeat(1) }], None);
            cluster.run(seconds, alive, None);
            let overdue =
                Vec::from_iter(cluster.liveness.take_overdue().into_iter().map(|it| it.0));
            assert_eq!(overdue, expected, "{alive:?} {restarting} {seconds}");
            assert!(cluster.liveness.take_overdue().is_empty());
        }
    }

    #[test]
    fn the_brake_counts_agents_that_still_have_their_grace() {
        let mut cluster = Cluster::new(9);
        cluster.run(1, &[1, 2, 3], None);
        cluster.run(10, &[2, 3], None);
        cluster.liveness.hear(vec![Heartbeat { restarting: true, ..heartbeat(2) }], None);
        assert_eq!(cluster.run(10, &[3], None), ["t1"]);
        assert!(cluster.liveness.take_overdue().is_empty());
        assert_eq!(cluster.liveness.brake(), Some(Brake { silent: 2, agents: 3 }));
        cluster.run(5, &[2, 3], None);
        assert_eq!(cluster.liveness.brake(), None);
        assert_eq!(cluster.liveness.take_overdue().len(), 1);
    }

    #[test]
    fn an_agent_is_awaited_until_its_first_heartbeat_or_the_end_of_the_grace_period() {
        let mut cluster = Cluster::new(9);
        let (key, agent_id) = (format!("{AGENT_KEY}c-S4"), "c-S4".to_owned());
        cluster.put(vec![Endpoint { key, agent_id, host_port: 5_052, ..agent(1) }]);
        assert_eq!(cluster.liveness.awaited(), 4);
        cluster.run(14, &[1, 2], None);
        assert_eq!(cluster.liveness.awaited(), 1);
        cluster.run(1, &[1, 2], None);
        assert_eq!(cluster.liveness.awaited(), 0);
        cluster.liveness.begin_leading(&cluster.table);
        assert_eq!(cluster.liveness.awaited(), 4);
    }

    #[test]
    fn an_announced_restart_has_a_grace_period() {
        let mut cluster = Cluster::new(9);
        cluster.liveness.hear(vec![Heartbeat { restarting: true, ..heartbeat(1) }], None);
        assert_eq!(cluster.run(14, &[], None), NONE);
        assert_eq!(cluster.run(1, &[], None), ["t1"]);
    }

    #[test]
    fn a_new_leader_keeps_suspects_and_waits_for_all_but_the_old_leaders_host() {
        let mut cluster = Cluster::new(3);
        cluster.run(1, &[1, 2, 3], None);
        cluster.run(3, &[2, 3], None);
        cluster.liveness = Liveness::default();
        cluster.liveness.begin_leading(&cluster.table);
        let awaited_agents = ["c-S1", "c-S2", "c-S3"].map(String::from).into();
        let reset = Update { reset: true, awaited_agents, ..Update::default() };
        cluster.liveness.apply(reset, &mut cluster.table);
        assert_eq!(cluster.run(2, &[], None), ["t1"]);
        assert_eq!(cluster.run(12, &[], None), ["t1", "t3"]);
        assert_eq!(cluster.run(1, &[], None), ["t1", "t2", "t3"]);
    }

    #[test]
    fn a_silent_standby_excuses_the_agents_of_other_hosts() {
        let mut cluster = Cluster::new(9);
        cluster.liveness.add_relay(7, [192, 0, 2, 3].into(), true);
        cluster.run(1, &[1, 2, 3], Some(7));
        assert_eq!(cluster.run(3, &[2, 3], Some(7)), ["t1"]);
        assert_eq!(cluster.run(17, &[], None), ["t1", "t3"]);
        assert_eq!(cluster.run(1, &[], None), ["t1", "t2", "t3"]);
    }

    #[test]
    fn nobody_is_suspected_while_a_standby_of_an_earlier_release_may_serve_agents() {
        let mut cluster = Cluster::new(9);
        cluster.run(1, &[1, 2], None);
        assert_eq!(cluster.run(3, &[2], None), ["t1"]);
        cluster.liveness.add_relay(7, [192, 0, 2, 8].into(), false);
        assert_eq!(cluster.run(60, &[], None), NONE);
        cluster.liveness.remove_relay(7);
        cluster.run(1, &[1], None);
        assert_eq!(cluster.run(3, &[], None), ["t1"]);
    }

    #[test]
    fn a_leader_that_was_held_up_suspects_nobody() {
        let mut cluster = Cluster::new(9);
        cluster.run(1, &[1], None);
        cluster.liveness.advance(Duration::from_secs(30));
        assert_eq!(cluster.run(2, &[], None), NONE);
    }
}
