//! A member of a Raft group.

use std::collections::BTreeMap;

use bytes::Bytes;
use meros_proto::raft::change::Kind as ChangeKind;
use meros_proto::raft::entry::Payload;
use meros_proto::raft::{Ballot, Change, Entry, Member, Message, Snapshot};
use meros_proto::time::Mono;
use raft::eraftpb::MessageType;
use raft::{RawNode, SnapshotStatus, StateRole};
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::election::is_vote_request;
use crate::interface::{
    Committed, LightReady, Progress, Ready, RequestError, Role, Settings, Write,
};
use crate::lease::Lease;
use crate::storage::{PersistedState, Storage};
use crate::translate::{self, BadMessage};
use crate::{MemberId, log};

/// Maximum number of unacknowledged append messages to one member.
const MESSAGES_AHEAD: usize = 256;

/// A snapshot is sent again after this many election timeouts without a sign of progress.
const SNAPSHOT_TIMEOUTS: usize = 10;

/// A member of a Raft group.
///
/// The driver passes it time ([`tick`](Self::tick)), messages ([`step`](Self::step)) and proposals
/// ([`propose`](Self::propose)), as many as there are. Then it does what [`ready`](Self::ready)
/// returns, until that returns nothing. In between it doesn't wait for durability, so one write
/// serves everything that has arrived in the meantime.
pub struct Group {
    pub(crate) raw: RawNode<Storage>,
    pub(crate) rng: StdRng,
    pub(crate) settings: Settings,
    pub(crate) members: BTreeMap<MemberId, String>,
    /// The `Ready` that is being written.
    pub(crate) writing: Option<raft::Ready>,
    /// A received snapshot with its data. The crate only has its metadata.
    pub(crate) received: Option<Snapshot>,
    /// For how many ticks a snapshot to a member has been without a sign of progress.
    pub(crate) pending_snapshots: BTreeMap<MemberId, usize>,
    /// A membership change was committed, and the ballot with that commit index isn't durable yet.
    pub(crate) must_write_ballot: bool,
    pub(crate) lease: Lease,
    /// The last term in which this member sent a TimeoutNow message.
    pub(crate) transfer_term: u64,
    /// Ticks since the process started, up to the election timeout.
    pub(crate) age: usize,
    /// Ticks since the last message of each member, up to the election timeout. The `raft` crate
    /// forgets all of them at once, and a healthy member would seem silent until its next answer.
    silences: BTreeMap<MemberId, usize>,
}

impl Group {
    /// Restores a member from its persisted state. `seed` determines its election timeouts.
    ///
    /// The state machine must start from the snapshot: all later entries are returned again.
    ///
    /// # Errors
    /// The state isn't a valid log.
    pub fn new(settings: Settings, saved: PersistedState, seed: u64) -> Result<Self, BadMessage> {
        let config = raft::Config {
            id: saved.member,
            election_tick: settings.election_ticks,
            heartbeat_tick: settings.heartbeat_ticks,
            max_election_tick: usize::MAX >> 1,
            applied: saved.snapshot.index,
            max_size_per_msg: settings.message_bytes_max,
            max_inflight_msgs: MESSAGES_AHEAD,
            check_quorum: true,
            pre_vote: true,
            max_uncommitted_size: settings.uncommitted_bytes_max,
            // Followers learn the commit index from the next entry or heartbeat: nobody waits for
            // them to apply.
            skip_bcast_commit: true,
            ..raft::Config::default()
        };
        let members = members_of(&saved.snapshot);
        let storage = Storage::new(saved)?;
        let raw =
            RawNode::new(&config, storage, &log::logger()).map_err(|_| BadMessage::Entries)?;
        let rng = StdRng::seed_from_u64(seed);
        let (writing, received, pending_snapshots) = (None, None, BTreeMap::new());
        let mut group = Self {
            raw,
            rng,
            settings,
            members,
            writing,
            received,
            pending_snapshots,
            must_write_ballot: false,
            lease: Lease::new(&settings),
            transfer_term: 0,
            age: 0,
            silences: BTreeMap::new(),
        };
        group.draw_election_timeout();
        if group.is_alone() {
            group.campaign();
        }
        Ok(group)
    }

    /// A tick has passed, and it is `now`.
    pub fn tick(&mut self, now: Mono) {
        self.raw.tick();
        self.age = self.settings.election_ticks.min(self.age + 1);
        self.silences.retain(|_, ticks| {
            *ticks += 1;
            *ticks < self.settings.election_ticks
        });
        self.lease.set_now(now);
        self.restart_leadership();
        self.renew_lease();
        self.send_lost_snapshots();
        self.draw_election_timeout();
    }

    /// Handles a message from another member.
    ///
    /// # Errors
    /// [`BadMessage`]: it was ignored.
    pub fn step(&mut self, message: Message) -> Result<(), BadMessage> {
        if message.to != self.id() {
            return Err(BadMessage::NotForUs);
        }
        let theirs = translate::message_in(&message)?;
        let is_heartbeat = theirs.get_msg_type() == MessageType::MsgHeartbeat;
        if is_heartbeat && theirs.commit > self.raw.raft.raft_log.last_index() {
            return Err(BadMessage::Lost);
        }
        if self.age < self.settings.election_ticks && is_vote_request(&theirs) {
            return Ok(());
        }
        if self.members.contains_key(&message.from) && !is_vote_request(&theirs) {
            self.silences.insert(message.from, 0);
        }
        // Errors mean that the message is outdated, or from a removed member.
        let _ = self.raw.step(theirs);
        if let Some(snapshot) = message.snapshot
            && self.raw.snap().is_some_and(|taken| taken.get_metadata().index == snapshot.index)
        {
            self.received = Some(snapshot);
        }
        self.draw_election_timeout();
        Ok(())
    }

    /// Proposes `data` as the next entry. Returns its index, which is valid if this member is still
    /// the leader when the entry is committed.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn propose(&mut self, data: Bytes) -> Result<u64, RequestError> {
        if self.role() != Role::Leader {
            return Err(RequestError::NotLeader);
        }
        let entry = raft::eraftpb::Entry { data, ..Default::default() };
        let mut message = raft::eraftpb::Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.id();
        message.set_entries(vec![entry].into());
        self.raw.raft.step(message).map_err(|_| RequestError::Busy)?;
        Ok(self.raw.raft.raft_log.last_index())
    }

    /// Proposes a membership change. It has started when this returns.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn change(&mut self, change: &Change) -> Result<(), RequestError> {
        if self.role() != Role::Leader {
            return Err(RequestError::NotLeader);
        }
        if self.raw.raft.has_pending_conf() {
            return Err(RequestError::Changing);
        }
        let theirs =
            translate::change_in(change).map_err(|_| RequestError::Invalid("no member"))?;
        let tracker = self.raw.raft.prs();
        let is_voter = tracker.conf().voters().contains(theirs.node_id);
        let is_member = tracker.get(theirs.node_id).is_some();
        match change.kind() {
            ChangeKind::Learner if is_voter => {
                return Err(RequestError::Invalid("a master that votes can only be removed"));
            }
            ChangeKind::Removed if theirs.node_id == self.id() => {
                return Err(RequestError::Invalid("the leader can't remove itself"));
            }
            ChangeKind::Removed | ChangeKind::Voter if !is_member => {
                return Err(RequestError::Invalid("there is no such master"));
            }
            _ => {}
        }
        self.raw.propose_conf_change(Vec::new(), theirs).map_err(|_| RequestError::Busy)
    }

    /// Requests a linearizable read: the index up to which entries must be applied to see
    /// everything committed so far. The answer is in [`Ready::reads`]. It never comes if the
    /// leadership is lost.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn read(&mut self, number: u64) -> Result<(), RequestError> {
        if self.role() != Role::Leader || !self.raw.raft.commit_to_current_term() {
            return Err(RequestError::NotLeader);
        }
        self.raw.read_index(number.to_le_bytes().to_vec());
        Ok(())
    }

    /// A message to `member` may have been lost.
    pub fn unreachable(&mut self, member: MemberId) {
        self.raw.report_unreachable(member);
    }

    /// A snapshot to `member` was lost, and must be sent again.
    pub fn snapshot_lost(&mut self, member: MemberId) {
        self.raw.report_snapshot(member, SnapshotStatus::Failure);
    }

    /// A snapshot to `member` is still being transferred.
    pub fn snapshot_in_progress(&mut self, member: MemberId) {
        self.pending_snapshots.remove(&member);
    }

    /// Returns the next actions; `None`: there are none.
    ///
    /// # Panics
    /// The previous actions weren't confirmed by [`written`](Self::written).
    pub fn ready(&mut self) -> Option<Ready> {
        assert!(self.writing.is_none(), "the driver writes one thing after the other");
        self.renew_lease();
        if !self.raw.has_ready() {
            let ballot = self.ballot();
            let owed = std::mem::take(&mut self.must_write_ballot);
            let write = Write { snapshot: None, ballot, entries: Vec::new() };
            return owed.then(|| Ready { write: Some(write), ..Ready::default() });
        }
        let mut ready = self.raw.ready();
        let messages = self.outgoing(ready.take_messages());
        let mut reads = Vec::new();
        for read in ready.take_read_states() {
            match read.request_ctx.as_slice().try_into() {
                Ok(number) => reads.push((u64::from_le_bytes(number), read.index)),
                Err(_) => self.lease.confirm(&read.request_ctx),
            }
        }
        let committed = self.committed(ready.take_committed_entries());
        let must_write = ready.must_sync() || std::mem::take(&mut self.must_write_ballot);
        let write = must_write.then(|| Write {
            snapshot: (!ready.snapshot().is_empty()).then(|| self.take_received(&ready)),
            ballot: self.ballot(),
            entries: ready.entries().iter().cloned().map(translate::entry_out).collect(),
        });
        if let Some(snapshot) = write.as_ref().and_then(|write| write.snapshot.clone()) {
            self.members = members_of(&snapshot);
            self.raw.mut_store().restore(snapshot);
        }
        self.raw.mut_store().append(ready.entries().clone());
        self.writing = Some(ready);
        Some(Ready { messages, committed, write, reads })
    }

    /// Confirms that the actions of [`ready`](Self::ready) are done, and returns the remaining
    /// ones.
    pub fn written(&mut self) -> LightReady {
        let Some(mut ready) = self.writing.take() else { return LightReady::default() };
        let mut messages = self.outgoing(ready.take_persisted_messages());
        let mut light = self.raw.advance_append(ready);
        messages.extend(self.outgoing(light.take_messages()));
        let committed = self.committed(light.take_committed_entries());
        self.raw.advance_apply();
        self.draw_election_timeout();
        LightReady { messages, committed }
    }

    /// Replaces entries by a snapshot of the state machine. The last entries are kept for members
    /// that are behind: at most `keep_bytes` of data, or a multiple if a member is about to need
    /// them.
    ///
    /// Returns the complete new contents of the driver's log. Must not be called between
    /// [`ready`](Self::ready) and [`written`](Self::written).
    pub fn compact(&mut self, snapshot: Snapshot, keep_bytes: u64) -> (Ballot, Vec<Entry>) {
        let needed = self.needed_after();
        self.raw.mut_store().compact(snapshot, keep_bytes, needed);
        (self.ballot(), self.raw.store().entries())
    }

    /// Whether another member needs a newer snapshot; see [`compact`](Self::compact).
    pub fn wants_snapshot(&self) -> bool {
        self.raw.store().wants_snapshot.get()
    }

    /// A snapshot of the current state without its `data`.
    pub fn snapshot_metadata(&self) -> Snapshot {
        let log = &self.raw.raft.raft_log;
        let (voters, learners) =
            self.members().into_iter().partition::<Vec<_>, _>(|it| it.is_voter);
        let members = |list: Vec<Progress>| list.into_iter().map(|it| it.member).collect();
        Snapshot {
            index: log.applied,
            term: log.term(log.applied).unwrap_or_default(),
            voters: members(voters),
            learners: members(learners),
            data: Bytes::new(),
        }
    }

    pub fn id(&self) -> MemberId {
        self.raw.raft.id
    }

    pub fn role(&self) -> Role {
        match self.raw.raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower => Role::Follower,
        }
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// The current leader, as far as this member knows.
    pub fn leader(&self) -> Option<Member> {
        let id = Some(self.raw.raft.leader_id).filter(|id| *id != raft::INVALID_ID)?;
        Some(Member { id, address: self.members.get(&id).cloned().unwrap_or_default() })
    }

    /// The address of a member when it was added.
    pub fn address(&self, member: MemberId) -> Option<&str> {
        self.members.get(&member).map(String::as_str)
    }

    /// Whether this is the only member.
    pub fn is_alone(&self) -> bool {
        let tracker = self.raw.raft.prs();
        tracker.iter().len() == 1 && tracker.conf().voters().contains(self.id())
    }

    /// All members, by id.
    pub fn members(&self) -> Vec<Progress> {
        let tracker = self.raw.raft.prs();
        let leads = self.role() == Role::Leader;
        let of = |(id, address): (&MemberId, &String)| {
            let progress = tracker.get(*id)?;
            let is_heard = progress.recent_active || self.silences.contains_key(id);
            Some(Progress {
                member: Member { id: *id, address: address.clone() },
                is_voter: tracker.conf().voters().contains(*id),
                matched: if leads { progress.matched } else { 0 },
                is_active: leads && (is_heard || *id == self.id()),
            })
        };
        self.members.iter().filter_map(of).collect()
    }

    pub fn last(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// The last entry that all recently active members have, or will have after a snapshot that is
    /// being sent.
    fn needed_after(&self) -> u64 {
        let others = self.raw.raft.prs().iter().filter(|(id, it)| {
            self.role() == Role::Leader && it.recent_active && **id != self.id()
        });
        let last = others.map(|(_, progress)| match progress.state {
            raft::ProgressState::Snapshot => progress.pending_snapshot,
            _ => progress.matched,
        });
        last.min().unwrap_or(u64::MAX)
    }

    /// Sends snapshots again that may have been lost. The `raft` crate sends no other messages to
    /// such a member until it confirms the snapshot, and the driver may have dropped the message
    /// without noticing.
    fn send_lost_snapshots(&mut self) {
        let tracker = self.raw.raft.prs();
        let awaits = |(_, progress): &(&MemberId, &raft::Progress)| {
            progress.state == raft::ProgressState::Snapshot
        };
        let pending_snapshots = tracker.iter().filter(awaits).map(|(id, _)| {
            let before = self.pending_snapshots.get(id).copied().unwrap_or_default();
            (*id, before + 1)
        });
        self.pending_snapshots = pending_snapshots.collect();
        let patience = SNAPSHOT_TIMEOUTS * self.settings.election_ticks;
        let lost: Vec<_> =
            self.pending_snapshots.extract_if(.., |_, ticks| *ticks > patience).collect();
        for (id, _) in lost {
            self.raw.report_snapshot(id, SnapshotStatus::Failure);
        }
    }

    fn ballot(&self) -> Ballot {
        let state = self.raw.raft.hard_state();
        Ballot { term: state.term, vote: state.vote, commit: state.commit }
    }

    fn outgoing(&mut self, messages: Vec<raft::eraftpb::Message>) -> Vec<Message> {
        let hands_over =
            |it: &raft::eraftpb::Message| it.get_msg_type() == MessageType::MsgTimeoutNow;
        if messages.iter().any(hands_over) {
            self.transfer_term = self.term();
        }
        let snapshot = &self.raw.store().snapshot;
        messages.into_iter().map(|theirs| translate::message_out(theirs, snapshot)).collect()
    }

    /// Applies membership changes among the entries.
    fn committed(&mut self, entries: Vec<raft::eraftpb::Entry>) -> Vec<Committed> {
        let entries = entries.into_iter().map(translate::entry_out);
        let committed = entries.map(|entry| {
            let data = match entry.payload {
                Some(Payload::Data(data)) => Some(data),
                Some(Payload::Change(change)) => {
                    self.apply_change(change);
                    None
                }
                None => None,
            };
            Committed { index: entry.index, term: entry.term, data }
        });
        committed.collect()
    }

    fn apply_change(&mut self, change: Change) {
        self.must_write_ballot = true;
        let theirs = translate::change_in(&change).expect("it was translated before");
        // A change that would leave no voters is ignored, by all members alike.
        if self.raw.apply_conf_change(&theirs).is_err() {
            return;
        }
        let kind = change.kind();
        if let Some(member) = change.member {
            if kind == ChangeKind::Removed && member.id == self.id() && self.role() == Role::Leader
            {
                // The change was proposed by a previous leader, before this member was elected.
                let term = self.term();
                self.raw.raft.become_follower(term, raft::INVALID_ID);
            }
            match kind {
                ChangeKind::Removed => self.members.remove(&member.id),
                _ => self.members.insert(member.id, member.address),
            };
        }
    }

    fn take_received(&mut self, ready: &raft::Ready) -> Snapshot {
        let received = self.received.take().expect("the crate has it from a message");
        assert_eq!(received.index, ready.snapshot().get_metadata().index, "the newest was kept");
        received
    }
}

fn members_of(snapshot: &Snapshot) -> BTreeMap<MemberId, String> {
    let members = snapshot.voters.iter().chain(&snapshot.learners);
    members.map(|member| (member.id, member.address.clone())).collect()
}
