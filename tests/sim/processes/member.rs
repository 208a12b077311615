//! A member of the replicated log: the real Raft core, with a simulated driver and disk.
//!
//! During a write the core receives no messages and no ticks, as in the shell, whose thread waits.
//! Messages are queued.

use std::collections::VecDeque;
use std::mem;

use bytes::Bytes;
use meros_master::translate::{from_log, to_log};
use meros_master_core::registry::{Op, State};
use meros_master_raft::{
    Committed, Group, MemberId, PersistedState, Progress, RequestError, Role, Settings, Write,
    truncate_and_append,
};
use meros_proto::raft::change::Kind;
use meros_proto::raft::{Change, Member as Name, Message, Snapshot};
use rand::RngExt;

use crate::kernel::{Kernel, LOG_TICK};
use crate::master_messages::MasterMessage;
use crate::network::Node;
use crate::schedule::Timer;

/// Heartbeats are rarer than in the shell, and elections take as long.
const SETTINGS: Settings = Settings {
    tick: LOG_TICK,
    heartbeat_ticks: 1,
    election_ticks: 5,
    message_bytes_max: 1_024,
    uncommitted_bytes_max: 1 << 20,
};
/// The number of entries that triggers a snapshot. The shell waits for more.
const ENTRIES_MAX: usize = 24;
/// The log kept behind a snapshot for members that lag a little.
const KEPT_BYTES: u64 = 256;

/// A member's Raft status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RaftStatus {
    /// It knows no leader.
    Electing,
    /// Another member leads.
    Following(Node),
    /// It leads in this term, and has applied everything that was ever committed.
    Leading(u64),
}

/// A member, whether its process runs or not.
pub(crate) struct Member {
    node: Node,
    disk: PersistedState,
    life: Option<RunningMember>,
}

struct RunningMember {
    group: Group,
    registry: State,
    /// Index and term of the last entry that the registry has applied.
    applied: (u64, u64),
    /// Messages that arrived during a write.
    mail: Vec<Message>,
    writing: Option<Write>,
    wanted: Option<PendingCommit>,
    status: RaftStatus,
    /// The members may have changed since their addresses were last reported.
    roster_is_old: bool,
}

/// Operations that the core wants to commit, and the term in which it leads.
struct PendingCommit {
    term: u64,
    /// Not proposed yet.
    entries: VecDeque<Bytes>,
    /// The index of the last proposed entry.
    last: u64,
}

impl Member {
    /// Creates the first member, which founds the cluster.
    pub(crate) fn founding(node: Node) -> Self {
        let data = encoded(&State::default());
        Self { node, disk: PersistedState::founding(name(number(node, 1)), data), life: None }
    }

    /// Creates a member that waits for admission, the `nth` on its host.
    pub(crate) fn joining(node: Node, nth: u64) -> Self {
        Self { node, disk: PersistedState::joining(number(node, nth)), life: None }
    }

    /// Its id and address.
    pub(crate) fn name(&self) -> Name {
        name(self.disk.member)
    }

    pub(crate) fn start(&mut self, kernel: &mut Kernel) {
        let snapshot = &self.disk.snapshot;
        let registry = match snapshot.index {
            0 => Ok(State::default()),
            _ => decoded(&snapshot.data).map_err(|error| error.to_string()),
        };
        let group = Group::new(SETTINGS, self.disk.clone(), kernel.chance.random());
        match (registry, group) {
            (Ok(registry), Ok(group)) => {
                let applied = (snapshot.index, snapshot.term);
                self.life = Some(RunningMember {
                    group,
                    registry,
                    applied,
                    mail: Vec::new(),
                    writing: None,
                    wanted: None,
                    status: RaftStatus::Electing,
                    roster_is_old: true,
                });
                self.work(kernel);
            }
            (registry, group) => {
                let how = format!("{:?} {:?}", registry.err(), group.err());
                kernel.report_violation("what is stored can be read again", how);
            }
        }
    }

    /// The process dies. The current write may or may not have reached the disk.
    pub(crate) fn crash(&mut self, kernel: &mut Kernel) {
        let Some(RunningMember { writing: Some(write), .. }) = self.life.take() else { return };
        match kernel.chance.random_bool(0.5) {
            true => {
                self.store(kernel, write);
                kernel.counts.add("killed after a sync, before its effects");
            }
            false => kernel.counts.add("killed before a sync"),
        }
    }

    /// Advances the time by one tick.
    pub(crate) fn tick(&mut self, kernel: &mut Kernel) {
        let now = kernel.read_clock(self.node).mono;
        if let Some(life) = self.life.as_mut().filter(|life| life.writing.is_none()) {
            life.group.tick(now);
            if life.group.role() == Role::Leader {
                life.give_votes(kernel);
            }
            self.work(kernel);
        }
    }

    /// Receives a message of another member.
    pub(crate) fn hear(&mut self, kernel: &mut Kernel, message: Message) {
        // It may be meant for an earlier member on this host.
        let is_meant = message.to == self.disk.member;
        if let Some(life) = self.life.as_mut().filter(|_| is_meant) {
            life.mail.push(message);
            self.work(kernel);
        }
    }

    /// A message to another member was lost, and the sender noticed it.
    pub(crate) fn lost(&mut self, message: &Message) {
        let Some(life) = self.life.as_mut().filter(|life| life.writing.is_none()) else { return };
        match message.snapshot {
            Some(_) => life.group.snapshot_lost(message.to),
            None => life.group.unreachable(message.to),
        }
    }

    /// Commits operations if it leads in `term`. [`Member::outcome`] returns the result.
    pub(crate) fn commit(&mut self, kernel: &mut Kernel, term: u64, ops: &[Op]) {
        kernel.wake_log();
        if let Some(life) = &mut self.life {
            life.wanted = Some(PendingCommit { term, entries: to_log(ops).into(), last: 0 });
            self.work(kernel);
        }
    }

    /// The result of the last commit: the index of its last entry, or that it may be lost because
    /// another member leads. `None`: there is no result yet, or it was returned before.
    pub(crate) fn outcome(&mut self) -> Option<Result<u64, RequestError>> {
        let life = self.life.as_mut().filter(|life| life.writing.is_none())?;
        let wanted = life.wanted.as_ref()?;
        let outcome = match life.leads(wanted.term) {
            false => Err(RequestError::NotLeader),
            true if wanted.entries.is_empty() && life.applied.0 >= wanted.last => Ok(wanted.last),
            true => return None,
        };
        life.wanted = None;
        Some(outcome)
    }

    /// Whether it leads in `term` and holds the leader lease.
    pub(crate) fn holds_lease(&self, kernel: &Kernel, term: u64) -> bool {
        let leads = self.life.as_ref().is_some_and(|life| life.leads(term));
        leads && (self.has_majority_promise(kernel) || kernel.log_is_quiet())
    }

    /// Whether a majority has recently promised to elect no other leader.
    pub(crate) fn has_majority_promise(&self, kernel: &Kernel) -> bool {
        let now = kernel.read_clock(self.node).mono;
        let until = self.life.as_ref().and_then(|life| life.group.leads_until());
        until.is_some_and(|until| now < until)
    }

    /// Its last reported Raft status; `None`: its process doesn't run.
    pub(crate) fn raft_status(&self) -> Option<RaftStatus> {
        self.life.as_ref().map(|life| life.status)
    }

    /// The registry as applied by this member, and the index of the last entry.
    pub(crate) fn registry(&self) -> Option<(&State, u64)> {
        self.life.as_ref().map(|life| (&life.registry, life.applied.0))
    }

    /// The index of its last entry, if all entries are applied and no write is in progress.
    pub(crate) fn rests_at(&self) -> Option<u64> {
        let life = self.life.as_ref().filter(|it| it.writing.is_none() && it.wanted.is_none())?;
        let last = life.group.last();
        (life.applied.0 == last && life.mail.is_empty()).then_some(last)
    }

    /// All members, as it knows them.
    pub(crate) fn members(&self) -> Vec<Progress> {
        self.life.as_ref().map(|life| life.group.members()).unwrap_or_default()
    }

    /// The addresses of all members, if they may have changed.
    pub(crate) fn roster(&mut self) -> Option<Vec<String>> {
        let life = self.life.as_mut()?;
        let is_old = mem::take(&mut life.roster_is_old);
        is_old.then(|| {
            let mut members = life.group.members();
            members.sort_by_key(|it| !it.is_voter);
            members.into_iter().map(|it| it.member.address).collect()
        })
    }

    /// Proposes a change of members. Returns false if that isn't possible now.
    pub(crate) fn change(&mut self, kernel: &mut Kernel, kind: Kind, member: Name) -> bool {
        let Some(life) = self.life.as_mut().filter(|life| life.writing.is_none()) else {
            return false;
        };
        kernel.wake_log();
        let change = Change { kind: kind.into(), member: Some(member) };
        let has_begun = life.group.change(&change).is_ok();
        self.work(kernel);
        has_begun
    }

    /// Transfers its leadership to another member.
    pub(crate) fn transfer(&mut self, kernel: &mut Kernel, to: MemberId) {
        if let Some(life) = self.life.as_mut().filter(|life| life.writing.is_none()) {
            kernel.wake_log();
            life.group.transfer(to);
            self.work(kernel);
        }
    }

    /// The current write is on disk.
    pub(crate) fn written(&mut self, kernel: &mut Kernel) {
        let Some(write) = self.life.as_mut().and_then(|life| life.writing.take()) else { return };
        self.store(kernel, write);
        if let Some(life) = &mut self.life {
            life.finish(kernel, self.node);
        }
        self.work(kernel);
    }

    fn store(&mut self, kernel: &mut Kernel, write: Write) {
        let Write { snapshot, ballot, entries } = write;
        if let Some(snapshot) = snapshot {
            self.disk.snapshot = snapshot;
            self.disk.entries.clear();
        }
        self.disk.ballot = ballot;
        for entry in entries {
            truncate_and_append(&mut self.disk.entries, [entry]);
            let [.., before, entry] = &self.disk.entries[..] else { continue };
            if let Some((rule, how)) = kernel.truth.log.record_written_entry(entry, before.term) {
                kernel.report_violation(rule, how);
            }
        }
    }

    /// Does everything that is possible before the next write is complete.
    fn work(&mut self, kernel: &mut Kernel) {
        let Some(life) = self.life.as_mut().filter(|life| life.writing.is_none()) else { return };
        for message in mem::take(&mut life.mail) {
            if let Err(bad) = life.group.step(message) {
                kernel.report_violation("every message makes sense", bad.to_string());
            }
        }
        life.propose();
        while let Some(ready) = life.group.ready() {
            life.send(kernel, self.node, ready.messages);
            life.apply(kernel, ready.committed);
            life.tell();
            if let Some(write) = ready.write {
                if let Some(snapshot) = &write.snapshot {
                    life.restore(kernel, snapshot);
                }
                life.writing = Some(write);
                let sync = kernel.sync_time(self.node);
                return kernel.after(sync, self.node, Timer::Synced);
            }
            life.finish(kernel, self.node);
        }
        life.tell();
        if life.group.role() == Role::Leader
            && let Some((rule, how)) =
                kernel.truth.log.record_leader(life.group.id(), life.group.term())
        {
            kernel.report_violation(rule, how);
        }
        if self.disk.entries.len() > ENTRIES_MAX || life.group.wants_snapshot() {
            self.shorten(kernel);
        }
    }

    /// Replaces the oldest entries by a snapshot.
    fn shorten(&mut self, kernel: &mut Kernel) {
        let Some(life) = &mut self.life else { return };
        let outline = life.group.snapshot_metadata();
        if outline.index <= self.disk.snapshot.index {
            return;
        }
        let snapshot = Snapshot { data: encoded(&life.registry), ..outline };
        self.disk.snapshot = snapshot.clone();
        (self.disk.ballot, self.disk.entries) = life.group.compact(snapshot, KEPT_BYTES);
        kernel.counts.add("the master's log was shortened");
    }
}

impl RunningMember {
    fn leads(&self, term: u64) -> bool {
        self.group.role() == Role::Leader && self.group.term() == term
    }

    fn tell(&mut self) {
        let term = self.group.term();
        self.status = match (self.group.role(), self.group.leader()) {
            (Role::Leader, _) if self.applied.1 == term => RaftStatus::Leading(term),
            (Role::Follower, Some(leader)) => RaftStatus::Following(node_of(leader.id)),
            _ => RaftStatus::Electing,
        };
    }

    /// Proposes as many operations as the core accepts now.
    fn propose(&mut self) {
        let Some(wanted) = &mut self.wanted else { return };
        let leads = self.group.role() == Role::Leader && self.group.term() == wanted.term;
        while leads && let Some(entry) = wanted.entries.front() {
            let Ok(index) = self.group.propose(entry.clone()) else { return };
            wanted.last = index;
            wanted.entries.pop_front();
        }
    }

    /// Promotes learners that have caught up to voters, one after the other.
    fn give_votes(&mut self, kernel: &mut Kernel) {
        let last = self.group.last();
        let is_ready = |it: &Progress| {
            !it.is_voter && it.is_active && it.matched > 0 && it.matched + 4 >= last
        };
        if let Some(ready) = self.group.members().into_iter().find(is_ready) {
            let change = Change { kind: Kind::Voter.into(), member: Some(ready.member) };
            if self.group.change(&change).is_ok() {
                kernel.counts.add("a master got its vote");
            }
        }
    }

    fn finish(&mut self, kernel: &mut Kernel, node: Node) {
        let done = self.group.written();
        self.send(kernel, node, done.messages);
        self.apply(kernel, done.committed);
    }

    fn send(&mut self, kernel: &mut Kernel, node: Node, messages: Vec<Message>) {
        for message in messages {
            kernel.send_to_master(
                node,
                node_of(message.to),
                MasterMessage::Raft(Box::new(message)),
            );
        }
    }

    fn apply(&mut self, kernel: &mut Kernel, committed: Vec<Committed>) {
        for entry in committed {
            self.applied = (entry.index, entry.term);
            self.roster_is_old |= entry.data.is_none();
            let is_news = match kernel.truth.log.record_applied_entry(&entry) {
                Ok(is_news) => is_news,
                Err((rule, how)) => return kernel.report_violation(rule, how),
            };
            for op in from_log::<Op>(entry.index, &entry.data.unwrap_or_default()) {
                let op = match op {
                    Ok(op) => op,
                    Err(error) => {
                        return kernel.report_violation("what is stored can be read again", error);
                    }
                };
                if is_news && let Some((rule, how)) = kernel.truth.master_stored(&op) {
                    kernel.report_violation(rule, how);
                }
                if let Err(rejected) = self.registry.apply(&op) {
                    let how = format!("{op:?}: {rejected}");
                    kernel.report_violation("every operation on disk fits the registry", how);
                }
            }
        }
    }

    fn restore(&mut self, kernel: &mut Kernel, snapshot: &Snapshot) {
        match decoded(&snapshot.data) {
            Ok(registry) => self.registry = registry,
            Err(error) => {
                kernel.report_violation("what is stored can be read again", error.to_string());
            }
        }
        self.applied = (snapshot.index, snapshot.term);
        self.roster_is_old = true;
        kernel.counts.add("a master was sent a snapshot");
    }
}

/// An id that no other member ever has. It contains the host.
fn number(node: Node, nth: u64) -> MemberId {
    nth << 8 | u64::from(node.0)
}

fn node_of(member: MemberId) -> Node {
    Node(member.to_le_bytes()[0])
}

fn name(member: MemberId) -> Name {
    Name { id: member, address: address(node_of(member)) }
}

/// A master's address.
pub(crate) fn address(node: Node) -> String {
    format!("master{}:5050", node.0)
}

/// The master at an address.
pub(crate) fn at(address: &str) -> Node {
    let number = address.strip_prefix("master").and_then(|rest| rest.strip_suffix(":5050"));
    Node(number.and_then(|number| number.parse().ok()).unwrap_or_default())
}

/// A snapshot of the registry, after the version of its layout.
fn encoded(registry: &State) -> bytes::Bytes {
    [&registry.snapshot_kind().version.to_le_bytes()[..], &registry.encode()].concat().into()
}

fn decoded(data: &[u8]) -> Result<State, meros_proto::record::BadRecord> {
    let (version, body) = data.split_first_chunk().expect("`encoded` wrote it");
    let mut kind = State::SNAPSHOT;
    kind.version = u16::from_le_bytes(*version);
    State::decode(kind, body)
}
