//! The clock, the network and faults.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meros_master_raft::{MemberId, PersistedState};
use meros_proto::raft::change::Kind;
use meros_proto::raft::{Change, Member as Name, Message};
use meros_proto::time::Mono;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::clients::Clients;
use crate::invariants::InvariantChecker;
use crate::member::{Member, Process, SETTINGS};

/// The number of ticks with faults.
const HOSTILE: u64 = 3_000;
const MEMBERS_MAX: usize = 6;

/// Statistics of a run.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Summary {
    pub(crate) acknowledged: u64,
    pub(crate) terms: u64,
    pub(crate) deaths: u64,
    pub(crate) snapshots: u64,
    pub(crate) changes: u64,
    pub(crate) reads: u64,
    pub(crate) messages: u64,
    /// Ticks in which a member acted as the leader.
    pub(crate) acted: u64,
}

impl Summary {
    pub(crate) fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.terms += other.terms;
        self.deaths += other.deaths;
        self.snapshots += other.snapshots;
        self.changes += other.changes;
        self.reads += other.reads;
        self.messages += other.messages;
        self.acted += other.acted;
    }
}

pub(crate) struct World {
    rng: StdRng,
    now: u64,
    members: BTreeMap<MemberId, Member>,
    /// Messages by arrival time, then in the order in which they were sent.
    on_the_way: BTreeMap<(u64, u64), Box<Message>>,
    /// Pairs of members between which messages are lost in this direction.
    cut: BTreeSet<(MemberId, MemberId)>,
    /// One message in this many is lost, and one duplicated; 0: none.
    loss: u32,
    delay_max: u64,
    write_max: u64,
    has_databases: bool,
    clients: Clients,
    checker: InvariantChecker,
    summary: Summary,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        // Half of the seeds use state machines with a database.
        let has_databases = seed.is_multiple_of(2);
        let first = Member::new(PersistedState::founding(name(1), Bytes::new()), has_databases);
        Self {
            now: 0,
            members: BTreeMap::from([(1, first)]),
            on_the_way: BTreeMap::new(),
            cut: BTreeSet::new(),
            loss: [0, 5, 20, 100][rng.random_range(0..4)],
            delay_max: rng.random_range(1..8),
            write_max: rng.random_range(1..4),
            has_databases,
            clients: Clients::default(),
            checker: InvariantChecker::default(),
            summary: Summary::default(),
            rng,
        }
    }

    pub(crate) fn run(mut self) -> Summary {
        while self.now < HOSTILE {
            self.go_wrong();
            self.wish();
            self.step();
        }
        self.heal();
        self.settle();
        self.checker.is_whole();
        self.clients.check(&self.checker);
        self.summary.terms = self.checker.terms();
        self.summary.reads = self.checker.reads;
        self.summary.acknowledged = self.checker.acknowledged();
        self.summary
    }

    fn chance(&mut self, one_in: u32) -> bool {
        one_in > 0 && self.rng.random_range(0..one_in) == 0
    }

    fn any(&mut self) -> MemberId {
        let at = self.rng.random_range(0..self.members.len());
        *self.members.keys().nth(at).expect("it is one of them")
    }

    fn step(&mut self) {
        self.now += 1;
        let time = Mono::from_nanos(self.now * 1_000);
        while let Some(first) = self.on_the_way.first_entry()
            && first.key().0 <= self.now
        {
            let message = first.remove();
            let to = self.members.get_mut(&message.to).and_then(|member| member.process.as_mut());
            if let Some(process) = to {
                process.inbox.push_back(*message);
            }
        }
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            // Clocks run at different rates.
            let ticks = !self.chance(15);
            let write_takes = self.rng.random_range(0..=self.write_max);
            let member = self.members.get_mut(&id).expect("nobody leaves the map");
            if let Some(process) =
                member.process.as_mut().filter(|process| ticks && process.is_idle())
            {
                process.group.tick(time);
            }
            let sent = member.work(self.now, write_takes, &mut self.checker);
            let wants = |process: &Process| process.group.wants_snapshot();
            if member.process.as_ref().is_some_and(wants) {
                self.summary.snapshots += u64::from(member.compact(50, false));
            }
            for (call, summary) in
                member.process.iter_mut().flat_map(|process| process.answers.drain(..))
            {
                self.clients.answered(self.now, call, summary);
            }
            sent.into_iter().for_each(|message| self.send(message));
        }
        let acting = self.members.values().filter(|member| member.acts(time)).count();
        assert!(acting <= 1, "{acting} members act as leaders at {}", self.now);
        self.summary.acted += u64::from(acting == 1);
    }

    fn send(&mut self, message: Message) {
        self.summary.messages += 1;
        if self.cut.contains(&(message.from, message.to)) || self.chance(self.loss) {
            let from =
                self.members.get_mut(&message.from).and_then(|member| member.process.as_mut());
            // Sometimes the driver notices the broken connection.
            if self.rng.random_range(0..4) == 0
                && let Some(process) = from.filter(|process| process.is_idle())
            {
                match message.snapshot {
                    Some(_) => process.group.snapshot_lost(message.to),
                    None => process.group.unreachable(message.to),
                }
            }
            return;
        }
        let copies = 1 + usize::from(self.chance(self.loss));
        for (copy, message) in (0..).zip(std::iter::repeat_n(Box::new(message), copies)) {
            let at = self.now + self.rng.random_range(1..=self.delay_max);
            self.on_the_way.insert((at, self.summary.messages * 2 + copy), message);
        }
    }

    fn go_wrong(&mut self) {
        let id = self.any();
        if self.chance(120) {
            let luck = self.chance(2);
            let member = self.members.get_mut(&id).expect("it is one of them");
            self.summary.deaths += u64::from(member.process.is_some());
            member.die(luck);
        }
        if self.chance(40) {
            let seed = self.rng.random();
            let member = self.members.get_mut(&id).expect("it is one of them");
            if member.process.is_none() {
                member.start(seed, &self.checker);
            }
        }
        if self.chance(30) {
            self.members.get_mut(&id).expect("it is one of them").sync();
        }
        if self.chance(100) {
            let other = self.any();
            self.cut.insert((id, other));
            if self.chance(2) {
                self.cut.insert((other, id));
            }
        }
        if self.chance(80) {
            self.cut.pop_first();
        }
        if self.chance(60) {
            let (keep, dies) = (self.rng.random_range(0..20), self.chance(5));
            let member = self.members.get_mut(&id).expect("it is one of them");
            self.summary.snapshots += u64::from(member.compact(keep, dies));
        }
    }

    /// Requests of clients and operators.
    fn wish(&mut self) {
        self.clients.act(self.now, &mut self.rng, &mut self.members, &mut self.checker);
        let leader = self.members.values().filter_map(Member::leads).next_back();
        let Some(leader) = leader.filter(|_| self.chance(60)) else { return };
        let (fresh, other) = (self.members.len() as u64 + 1, self.any());
        let kind = match self.rng.random_range(0..7) {
            0..3 if self.members.len() < MEMBERS_MAX => Kind::Learner,
            0..5 => Kind::Voter,
            5 => Kind::Removed,
            _ => Kind::Unknown,
        };
        let process = self.members.get_mut(&leader).and_then(|member| member.process.as_mut());
        let Some(process) = process.filter(|process| process.is_idle()) else { return };
        if kind == Kind::Unknown {
            process.group.transfer(other);
            return;
        }
        let is_new = kind == Kind::Learner;
        let member = Some(name(if is_new { fresh } else { other }));
        if process.group.change(&Change { kind: kind.into(), member }).is_ok() {
            self.summary.changes += 1;
            if is_new {
                let mut member = Member::new(PersistedState::joining(fresh), self.has_databases);
                member.start(fresh, &self.checker);
                self.members.insert(fresh, member);
            }
        }
    }

    fn heal(&mut self) {
        (self.loss, self.delay_max, self.write_max) = (0, 1, 0);
        self.cut.clear();
        for (id, member) in &mut self.members {
            if member.process.is_none() {
                member.start(*id, &self.checker);
            }
        }
    }

    /// Without further faults, there must be one leader, and all members must have the same state.
    fn settle(&mut self) {
        let elections = 30 * SETTINGS.election_ticks as u64;
        for _ in 0..elections {
            self.step();
        }
        let leader = self.members.values().filter_map(Member::leads).next_back();
        let leader = leader.expect("somebody leads once nothing goes wrong");
        let process = self.members.get_mut(&leader).and_then(|member| member.process.as_mut());
        let process = process.expect("it leads");
        process.propose(Bytes::from_static(b"the last"));
        let asked = process.group.last();
        for _ in 0..2 * SETTINGS.election_ticks {
            self.step();
            let members = self.members[&leader].process.as_ref().expect("it leads").group.members();
            assert!(members.iter().all(|it| it.is_active), "one seems silent: {members:?}");
        }
        let applied =
            |id: MemberId| self.members[&id].process.as_ref().expect("all live").applied();
        let group = &self.members[&leader].process.as_ref().expect("it leads").group;
        for progress in group.members() {
            let id = progress.member.id;
            assert!(applied(id) >= asked, "member {id} is at {}, not {asked}", applied(id));
        }
    }
}

fn name(id: MemberId) -> Name {
    Name { id, address: format!("host-{id}:5050") }
}
