//! Hosts with their agents, one leader, and the streams between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;

use meros_networks::leader::{Leader, Stream};
use meros_networks::{Ipv4Net, View, net_of};
use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Member, Network, Report, Rule, Selector, Tunnel, Update};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const HOSTS: usize = 4;
const POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 28);

#[derive(Clone, Default)]
pub(super) struct Policy {
    pub(super) networks: BTreeMap<String, Network>,
    pub(super) rules: BTreeMap<String, Rule>,
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) id: String,
    pub(super) tunnel: Tunnel,
    pub(super) view: View,
    pub(super) running: BTreeMap<u32, Member>,
    /// With the sequence of their report.
    waiting: BTreeMap<u32, (u64, Member)>,
    is_down: bool,
    link: Option<Link>,
}

#[derive(Default)]
struct Link {
    stream: Option<Stream>,
    /// The leader's end is gone. What it has sent may still arrive.
    is_dead: bool,
    is_woken: bool,
    sequence: u64,
    reports: VecDeque<Report>,
    updates: VecDeque<Update>,
}

/// When a leader read the report that a container started with.
pub(super) struct Admission {
    pub(super) order: u64,
    /// An index into the history of policies.
    pub(super) policy: usize,
}

pub(super) struct World {
    rng: StdRng,
    numbers: u64,
    leader: Leader,
    pub(super) hosts: Vec<Host>,
    /// The last one is in force.
    pub(super) policies: Vec<Policy>,
    pub(super) subnets: BTreeMap<String, Ipv4Net>,
    /// By task.
    pub(super) admissions: BTreeMap<String, Admission>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = Self {
            rng: StdRng::seed_from_u64(seed),
            numbers: 0,
            leader: Leader::default(),
            hosts: Vec::from_iter((0..HOSTS).map(|_| Host::default())),
            policies: vec![Policy::default()],
            subnets: BTreeMap::new(),
            admissions: BTreeMap::new(),
        };
        world.change_leader();
        (0..HOSTS).for_each(|host| world.replace_host(host));
        (0..6).for_each(|_| world.change_network());
        world
    }

    pub(super) fn step(&mut self) {
        let index = self.rng.random_range(0..HOSTS);
        let host = &mut self.hosts[index];
        match self.rng.random_range(0..1_000) {
            0..3 => self.change_leader(),
            3..6 => self.replace_host(index),
            6..14 => self.change_network(),
            14..30 => self.change_rule(),
            30..45 => self.cut(index),
            45..55 => {
                host.is_down = true;
                self.cut(index);
            }
            55..70 if host.is_down => self.restart(index),
            _ if host.is_down => {}
            70..80 => self.rotate_key(index),
            80..200 => self.start_container(index),
            200..260 => self.change_container(index),
            260..500 => _ = self.read_report(index),
            500..750 => _ = self.take_update(index),
            _ => _ = self.apply_update(index),
        }
    }

    /// Ends all faults, and delivers everything.
    pub(super) fn heal(&mut self) {
        for index in 0..HOSTS {
            if self.hosts[index].is_down {
                self.restart(index);
            }
        }
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for index in 0..HOSTS {
                is_busy |=
                    self.read_report(index) | self.take_update(index) | self.apply_update(index);
            }
        }
        assert!(self.hosts.iter().all(|it| it.waiting.is_empty()), "a report has no answer");
    }

    pub(super) fn policy(&self) -> &Policy {
        self.policies.last().expect("there is a first")
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    fn change_leader(&mut self) {
        self.leader = Leader::default();
        self.leader.set_pools(vec![POOL], false);
        self.subnets.iter().for_each(|(id, net)| self.leader.set_subnets(id, vec![*net]));
        let Policy { networks, rules } = self.policy().clone();
        networks.into_iter().for_each(|(name, it)| self.leader.set_network(&name, Some(it)));
        rules.into_iter().for_each(|(name, it)| self.leader.set_rule(&name, Some(it)));
        self.hosts.iter_mut().flat_map(|it| &mut it.link).for_each(|it| it.is_dead = true);
    }

    /// Removes an agent. The next one gets its subnet, because the pool has no other.
    fn replace_host(&mut self, index: usize) {
        let number = self.number();
        let tunnel = Tunnel { address: number as u32, port: 1, ..Tunnel::default() };
        let new = Host { id: format!("host-{number}"), tunnel, ..Host::default() };
        let old = std::mem::replace(&mut self.hosts[index], new);
        self.subnets.remove(&old.id);
        self.leader.remove_host(&old.id);
    }

    fn pick(&mut self, prefix: &str) -> String {
        format!("{prefix}{}", self.rng.random_range(0..4))
    }

    fn change_network(&mut self) {
        let (name, mut policy) = (self.pick("n/net"), self.policy().clone());
        let network = Network { name: name.clone(), internal: self.rng.random() };
        let network = self.rng.random_bool(0.85).then_some(network);
        policy.networks.remove(&name);
        policy.networks.extend(network.clone().map(|it| (name.clone(), it)));
        self.policies.push(policy);
        self.leader.set_network(&name, network);
    }

    fn change_rule(&mut self) {
        let (name, mut policy) = (self.pick("n/rule"), self.policy().clone());
        let effect = if self.rng.random_bool(0.8) { Effect::Allow } else { Effect::LimitOut };
        let (from, to) = (Some(self.selector()), Some(self.selector()));
        let rule = Rule { name: name.clone(), effect: effect.into(), from, to, ports: Vec::new() };
        let rule = self.rng.random_bool(0.4).then_some(rule);
        policy.rules.remove(&name);
        policy.rules.extend(rule.clone().map(|it| (name.clone(), it)));
        self.policies.push(policy);
        self.leader.set_rule(&name, rule);
    }

    fn selector(&mut self) -> Selector {
        let mut selector = Selector::default();
        for _ in 0..self.rng.random_range(1..3) {
            match self.rng.random() {
                true => selector.networks.push(self.pick("n/net")),
                false => selector.apps.push(self.pick("n:/app")),
            }
        }
        selector
    }

    /// The leader may not notice.
    fn cut(&mut self, index: usize) {
        let link = self.hosts[index].link.take().filter(|it| !it.is_dead);
        if let Some(stream) = link.and_then(|it| it.stream).filter(|_| self.rng.random()) {
            self.leader.leave(&stream);
        }
    }

    /// The agent reads its view from disk.
    fn restart(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let saved = std::mem::take(&mut host.view);
        host.view.apply(saved.to_update(), &mut Vec::new());
        host.running.values().for_each(|it| host.view.put_own(it.clone(), &mut Vec::new()));
        host.view.restore_barriers(saved.barriers().cloned().collect());
        host.waiting.clear();
        host.is_down = false;
    }

    fn rotate_key(&mut self, index: usize) {
        let key = vec![self.number() as u8; 32];
        let host = &mut self.hosts[index];
        host.tunnel.public_key = key.into();
        host.send(Report { tunnel: Some(host.tunnel.clone()), ..Report::default() });
    }

    /// It replaces a running one at the same address.
    fn start_container(&mut self, index: usize) {
        let Some(subnet) = self.hosts[index].view.assignment().subnets.first().and_then(net_of)
        else {
            return;
        };
        let address = u32::from(subnet.network()) + self.rng.random_range(1..4);
        let networks = (0..self.rng.random_range(1..5) / 4 + 1).map(|_| self.pick("n/net"));
        let member = Member {
            address,
            namespace: "n".to_owned(),
            networks: Vec::from_iter(BTreeSet::from_iter(networks)),
            app: self.pick("/app"),
            task: format!("task-{}", self.number()),
            ..Member::default()
        };
        let host = &mut self.hosts[index];
        if !host.waiting.contains_key(&address) {
            host.stop(address);
            host.apply_for(member);
        }
    }

    fn change_container(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(member) = host.running.values_mut().nth(self.rng.random_range(0..3)) else {
            return;
        };
        member.ready = !member.ready;
        let member = member.clone();
        if self.rng.random() {
            return host.stop(member.address);
        }
        host.view.put_own(member.clone(), &mut Vec::new());
        host.send(Report { members: vec![member], ..Report::default() });
    }

    /// Each of these three returns whether something happened.
    fn read_report(&mut self, index: usize) -> bool {
        let order = self.number();
        let host = &mut self.hosts[index];
        let Some(link) = host.link.as_mut().filter(|it| !it.is_dead) else {
            host.connect();
            return true;
        };
        let Some(report) = link.reports.pop_front() else { return self.assign_subnets() };
        for member in report.members.iter().filter(|it| host.waiting.contains_key(&it.address)) {
            let policy = self.policies.len() - 1;
            self.admissions.insert(member.task.clone(), Admission { order, policy });
        }
        match &link.stream {
            Some(stream) => self.leader.report(stream, report).expect("it is valid"),
            None => link.stream = Some(self.leader.join(report).expect("it is valid")),
        }
        true
    }

    fn assign_subnets(&mut self) -> bool {
        let Some(id) = self.leader.subnets_wanted().next().map(|it| it.0.to_string()) else {
            return false;
        };
        let mut all = POOL.subnets(30).expect("it is larger");
        let free = all.find(|it| self.subnets.values().all(|taken| taken != it));
        self.leader.set_subnets(&id, Vec::from_iter(free));
        self.subnets.insert(id, free.expect("there is one for each host"));
        true
    }

    /// Only when the leader says that there is one.
    fn take_update(&mut self, index: usize) -> bool {
        let woken = self.leader.take_woken();
        for host in self.hosts.iter_mut().filter(|it| woken.contains(&*it.id)) {
            host.link.iter_mut().for_each(|it| it.is_woken = true);
        }
        let link = self.hosts[index].link.as_mut().filter(|it| it.is_woken && !it.is_dead);
        let Some(Link { stream: Some(stream), is_woken, updates, .. }) = link else { return false };
        let update = self.leader.take_update(stream).expect("it is open");
        *is_woken = update.is_some();
        updates.extend(update);
        *is_woken
    }

    fn apply_update(&mut self, index: usize) -> bool {
        let host = &mut self.hosts[index];
        let Some(update) = host.link.as_mut().and_then(|it| it.updates.pop_front()) else {
            return false;
        };
        let refused = BTreeSet::from_iter(update.refusals.iter().map(|it| it.address));
        let answered = host.waiting.extract_if(.., |_, it| it.0 <= update.acknowledged);
        let admitted = Vec::from_iter(answered.filter(|it| !refused.contains(&it.0)));
        host.view.apply(update, &mut Vec::new());
        for (address, (_, member)) in admitted {
            host.view.put_own(member.clone(), &mut Vec::new());
            host.running.insert(address, member);
        }
        true
    }
}

impl Host {
    fn connect(&mut self) {
        self.link = Some(Link::default());
        self.send(Report {
            host: self.id.clone(),
            reset: true,
            tunnel: Some(self.tunnel.clone()),
            members: self.running.values().cloned().collect(),
            subnets_wanted: 1,
            known_hosts: self.view.peers().keys().cloned().collect(),
            ..Report::default()
        });
        std::mem::take(&mut self.waiting).into_values().for_each(|it| self.apply_for(it.1));
    }

    fn apply_for(&mut self, member: Member) {
        let sequence = self.send(Report { members: vec![member.clone()], ..Report::default() });
        self.waiting.insert(member.address, (sequence, member));
    }

    fn stop(&mut self, address: u32) {
        if self.running.remove(&address).is_some() {
            self.view.remove_own(address.into(), &mut Vec::new());
            self.send(Report { removed: vec![address], ..Report::default() });
        }
    }

    fn send(&mut self, report: Report) -> u64 {
        let Some(link) = &mut self.link else { return u64::MAX };
        link.sequence += 1;
        link.reports.push_back(Report { sequence: link.sequence, ..report });
        link.sequence
    }
}
