//! Processes a Raft member's output: writes to disk, sends messages and applies committed entries,
//! in the order that Raft requires.
//!
//! The driver is shared. It is used by the group's thread, which also handles timers, and directly
//! by threads that commit or receive ([`super::node`]).

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use meros_master_raft::{BadMessage, Committed, Group, MemberId, Progress, Role};
use meros_proto::raft::change::Kind;
use meros_proto::raft::{Change, Member, Message, Opening, Snapshot};
use meros_proto::time::Mono;
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::inbox::GroupInbox;
use super::node::{MasterAddress, RaftStatus};
use super::peers::Peers;
use super::state_machine::StateMachine;
use super::storage::MemberStorage;

/// After a snapshot of the shortest log, this fraction of the log is kept for members that are
/// slightly behind.
const KEPT_FRACTION: usize = 4;
/// A member that lacks at most this many entries counts as caught up, so that a learner becomes a
/// voter.
pub(super) const CAUGHT_UP_WITHIN: u64 = 64;

/// Receives the index up to which the log must be applied before a linearizable read. Dropped if
/// this member doesn't lead.
pub(super) type ReadSender = oneshot::Sender<u64>;

/// What a member reported about itself.
#[derive(Debug)]
pub(super) struct PeerInfo {
    pub(super) address: MasterAddress,
    /// The registry version up to which it supports operations.
    pub(super) registry_version: u32,
    /// Whether it stays a learner until an operator promotes it.
    pub(super) is_observer: bool,
    pub(super) release: String,
}

/// Publishes changes of the member's status and of its group.
pub(super) struct StatusSenders {
    pub(super) status: watch::Sender<RaftStatus>,
    pub(super) membership: watch::Sender<Membership>,
}

/// The members of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Membership {
    /// Addresses as `host:port`, voters first. When the leader is lost, the first of the others is
    /// its designated successor.
    pub addresses: Vec<String>,
    /// The addresses in the log, which members may have left.
    pub recorded_addresses: Vec<String>,
    /// The registry version up to which all members support operations.
    pub registry_version: u32,
    /// All members, and whether they vote.
    pub votes: BTreeMap<MemberId, bool>,
    /// The releases of the members that have connected.
    pub releases: BTreeMap<MemberId, String>,
}

/// The leader's lease: the term in which this member leads, and until when no other can be elected.
#[derive(Debug, Default)]
pub(super) struct LeaderLease(Mutex<Option<(u64, Mono)>>);

impl LeaderLease {
    /// Whether the lease for `term` is valid at `now`.
    pub(super) fn holds(&self, term: u64, now: Mono) -> bool {
        let lease = *lock(&self.0);
        lease.is_some_and(|(of, until)| of == term && now < until)
    }

    fn set(&self, lease: Option<(u64, Mono)>) {
        *lock(&self.0) = lease;
    }
}

pub(super) struct Driver<M: StateMachine> {
    pub(super) group: Group,
    pub(super) clock: Clock,
    pub(super) state_machine: M,
    storage: MemberStorage,
    peers: Peers,
    inbox: GroupInbox,
    senders: StatusSenders,
    /// Index and term of the last applied entry.
    pub(super) applied: (u64, u64),
    /// The term in which this member is the leader and the only member, or 0.
    pub(super) sole_member_term: Arc<AtomicU64>,
    pub(super) lease: Arc<LeaderLease>,
    /// Reads for which leadership isn't being confirmed yet.
    new_reads: Vec<ReadSender>,
    /// Reads that wait for a majority to confirm that this member leads, by the ID of the request.
    confirming_reads: BTreeMap<u64, Vec<ReadSender>>,
    next_request: u64,
    /// What members last reported. May be newer than the addresses in the log.
    peers_info: BTreeMap<MemberId, PeerInfo>,
    /// Whether the members or their properties changed since they were published.
    membership_changed: bool,
    /// The members that this one has heard of recently, while it leads.
    pub(super) active_members: watch::Sender<Vec<MemberId>>,
    /// The growth of the log that triggers the next snapshot.
    log_bytes_max: usize,
    compacting: bool,
    /// Cancelled when the leader counts on entries that this member no longer has.
    pub(super) lost_entries: CancellationToken,
}

impl<M: StateMachine> Driver<M> {
    pub(super) fn new(
        group: Group,
        state_machine: M,
        storage: MemberStorage,
        snapshot: &Snapshot,
        peers: Peers,
        inbox: GroupInbox,
        senders: StatusSenders,
    ) -> Self {
        Self {
            group,
            clock: Clock::start(),
            state_machine,
            storage,
            peers,
            inbox,
            senders,
            applied: (snapshot.index, snapshot.term),
            sole_member_term: Arc::default(),
            lease: Arc::default(),
            new_reads: Vec::new(),
            confirming_reads: BTreeMap::new(),
            next_request: 0,
            peers_info: BTreeMap::new(),
            membership_changed: true,
            active_members: watch::Sender::default(),
            log_bytes_max: log_bytes_max::<M>(snapshot),
            compacting: false,
            lost_entries: CancellationToken::new(),
        }
    }

    /// Processes Raft's output until there is none.
    ///
    /// # Errors
    /// The disk failed, or this release doesn't support an entry. The member has to stop.
    pub(super) fn process(&mut self) -> io::Result<()> {
        self.confirm_leadership_for_reads();
        while let Some(ready) = self.group.ready() {
            self.send(ready.messages);
            self.apply(ready.committed)?;
            for (request, index) in ready.reads {
                for read in self.confirming_reads.remove(&request).unwrap_or_default() {
                    // The reader may have gone.
                    let _ = read.send(index);
                }
            }
            // Before writing: a former leader should stop acting even if its disk is slow.
            self.publish_status();
            if let Some(write) = ready.write {
                if let Some(snapshot) = &write.snapshot {
                    // Before writing, because that truncates the log.
                    self.restore(snapshot)?;
                }
                self.storage.write(write)?;
            }
            let after_write = self.group.written();
            self.send(after_write.messages);
            self.apply(after_write.committed)?;
        }
        self.publish_status();
        if std::mem::take(&mut self.membership_changed) {
            self.publish_membership();
        }
        let is_long = self.storage.log_growth() > self.log_bytes_max;
        if (is_long || self.group.wants_snapshot()) && !self.compacting {
            self.begin_snapshot();
        }
        Ok(())
    }

    pub(super) fn tick(&mut self) {
        self.group.tick(self.clock.now().mono);
        self.peers.flush();
        for member in self.peers.sent_snapshots() {
            self.group.snapshot_in_progress(member);
        }
        if self.group.role() == Role::Leader {
            self.promote_learners();
            self.record_addresses();
            let active = self.group.members().into_iter().filter(|it| it.is_active);
            let active = Vec::from_iter(active.map(|it| it.member.id));
            if *self.active_members.borrow() != active {
                self.active_members.send_replace(active);
            }
        }
    }

    /// Transfers leadership to another member and stops acting as the leader.
    pub(super) fn transfer(&mut self, to: MemberId) {
        self.group.transfer(to);
        self.publish_status();
    }

    pub(super) fn step(&mut self, message: Message) {
        let from = message.from;
        if let Err(bad) = self.group.step(message) {
            warn!(from, %bad, "could not process a message from another master");
            if bad == BadMessage::Lost {
                self.lost_entries.cancel();
            }
        }
    }

    pub(super) fn update_peer(&mut self, member: MemberId, info: PeerInfo) {
        self.peers_info.insert(member, info);
        self.membership_changed = true;
    }

    /// Starts a linearizable read: `read` gets the index up to which the log must be applied.
    pub(super) fn start_read(&mut self, read: ReadSender) {
        self.new_reads.push(read);
    }

    /// One request to the other members serves all waiting reads.
    fn confirm_leadership_for_reads(&mut self) {
        let new_reads = std::mem::take(&mut self.new_reads);
        if !new_reads.is_empty() && self.group.read(self.next_request).is_ok() {
            self.confirming_reads.insert(self.next_request, new_reads);
            self.next_request += 1;
        }
    }

    /// The address that a member last reported, or else the one in the log.
    pub(super) fn address(&self, member: &Member) -> String {
        self.peers_info
            .get(&member.id)
            .map_or(&member.address, |peer| &peer.address.internal)
            .clone()
    }

    /// All members, with the addresses that they last reported.
    pub(super) fn members(&self) -> Vec<Progress> {
        let mut members = self.group.members();
        for progress in &mut members {
            progress.member.address = self.address(&progress.member);
        }
        members
    }

    /// Truncates the log after a snapshot of an earlier state was saved.
    pub(super) fn finish_snapshot(&mut self, saved: io::Result<Snapshot>) -> io::Result<()> {
        self.compacting = false;
        match saved {
            // The leader has sent a newer one in the meantime.
            Ok(snapshot) if snapshot.index < self.storage.snapshots().newest() => Ok(()),
            Ok(snapshot) => {
                self.log_bytes_max = log_bytes_max::<M>(&snapshot);
                let kept =
                    if self.group.is_alone() { 0 } else { (M::LOG_BYTES / KEPT_FRACTION) as u64 };
                let (ballot, entries) = self.group.compact(snapshot, kept);
                info!(entries = entries.len(), "wrote a snapshot and truncated the log");
                self.storage.truncate_log(ballot, entries)
            }
            // Not fatal: the log keeps growing. If the disk is broken, the next write fails and
            // reports it.
            Err(error) => {
                warn!(%error, "could not write a snapshot; the log is not truncated");
                self.log_bytes_max *= 2;
                Ok(())
            }
        }
    }

    fn begin_snapshot(&mut self) {
        let (encode, outline) = (self.state_machine.snapshot(), self.group.snapshot_metadata());
        let (snapshots, inbox) = (self.storage.snapshots(), self.inbox.clone());
        let make = move || {
            let snapshot = encode().map(|data| Snapshot { data, ..outline });
            let written = snapshot.and_then(|it| snapshots.write(&it).map(|()| it));
            inbox.snapshot_saved(written);
        };
        match thread::Builder::new().name("raft-snapshot".to_owned()).spawn(make) {
            Ok(_) => self.compacting = true,
            Err(error) => {
                warn!(%error, "could not start a thread for a snapshot");
                self.log_bytes_max *= 2;
            }
        }
    }

    fn restore(&mut self, snapshot: &Snapshot) -> io::Result<()> {
        info!(
            index = snapshot.index,
            bytes = snapshot.data.len(),
            "restored the leader's snapshot"
        );
        self.state_machine.restore(snapshot).map_err(io::Error::other)?;
        self.applied = (snapshot.index, snapshot.term);
        self.membership_changed = true;
        Ok(())
    }

    fn apply(&mut self, committed: Vec<Committed>) -> io::Result<()> {
        if let Some(last) = committed.last() {
            self.applied = (last.index, last.term);
            // Entries without data may be membership changes.
            self.membership_changed |= committed.iter().any(|entry| entry.data.is_none());
            self.state_machine.apply(committed).map_err(io::Error::other)?;
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            let reported =
                self.peers_info.get(&message.to).map(|peer| peer.address.internal.as_str());
            match reported.or_else(|| self.group.address(message.to)) {
                Some(address) => self.peers.send(address, message),
                None => debug!(to = message.to, "no address of another master is known"),
            }
        }
    }

    /// Promotes learners that have caught up, one at a time.
    fn promote_learners(&mut self) {
        let last = self.group.last();
        let may_vote = |it: &Progress| {
            !self.peers_info.get(&it.member.id).is_some_and(|peer| peer.is_observer)
        };
        let ready = self.group.members().into_iter().find(|it| {
            let has_all = it.matched > 0 && it.matched + CAUGHT_UP_WITHIN >= last;
            !it.is_voter && it.is_active && has_all && may_vote(it)
        });
        if let Some(Progress { member, .. }) = ready {
            let address = member.address.clone();
            let change = Change { kind: Kind::Voter.into(), member: Some(member) };
            // Fails while another change is in progress; retried at the next tick.
            if self.group.change(&change).is_ok() {
                info!(address, "a new master is a voter now");
            }
        }
    }

    /// Puts the address of a member that has moved into the log, so that the others find it after a restart too.
    fn record_addresses(&mut self) {
        let has_moved =
            |it: &Progress| it.is_active && self.address(&it.member) != it.member.address;
        if let Some(Progress { member, is_voter, .. }) =
            self.group.members().into_iter().find(has_moved)
        {
            let kind = if is_voter { Kind::Voter } else { Kind::Learner };
            let member = Some(Member { address: self.address(&member), ..member });
            // Fails while another change is in progress; retried at the next tick.
            let _ = self.group.change(&Change { kind: kind.into(), member });
        }
    }

    pub(super) fn opening(&self, to: MemberId) -> Opening {
        self.peers.opening(to)
    }

    fn publish_membership(&self) {
        let mut members = self.members();
        // Voters first, in the order of succession.
        members.sort_by_key(|it| !it.is_voter);
        let registry_version = |it: &Progress| {
            self.peers_info.get(&it.member.id).map_or(0, |peer| peer.registry_version)
        };
        let registry_version = members.iter().map(registry_version).min().unwrap_or(0);
        let votes = members.iter().map(|it| (it.member.id, it.is_voter)).collect();
        let release = |it: &Progress| {
            Some((it.member.id, self.peers_info.get(&it.member.id)?.release.clone()))
        };
        let releases = members.iter().filter_map(release).collect();
        let addresses = members.into_iter().map(|it| it.member.address).collect();
        let recorded_addresses =
            self.group.members().into_iter().map(|it| it.member.address).collect();
        let membership =
            Membership { addresses, recorded_addresses, registry_version, votes, releases };
        self.senders.membership.send_if_modified(|published| {
            let has_changed = *published != membership;
            *published = membership;
            has_changed
        });
    }

    fn publish_status(&mut self) {
        let term = self.group.term();
        let status = match (self.group.role(), self.group.leader()) {
            // Only after it applied an entry of its own term does a leader know all committed
            // entries.
            (Role::Leader, _) if self.applied.1 == term => RaftStatus::Leading { term },
            (Role::Follower, Some(leader)) => {
                let reported = self.peers_info.get(&leader.id).map(|peer| peer.address.clone());
                let leader = reported.unwrap_or_else(|| MasterAddress::new(leader.address, ""));
                RaftStatus::Following { leader, term }
            }
            _ => RaftStatus::Electing,
        };
        let leads = matches!(status, RaftStatus::Leading { .. });
        if !leads {
            self.confirming_reads.clear();
        }
        let sole_member_term = if leads && self.group.is_alone() { term } else { 0 };
        self.sole_member_term.store(sole_member_term, Ordering::Release);
        self.lease.set(self.group.leads_until().map(|until| (term, until)));
        if *self.senders.status.borrow() != status {
            self.state_machine.status_changed(&status);
            self.senders.status.send_replace(status);
        }
    }
}

fn log_bytes_max<M: StateMachine>(snapshot: &Snapshot) -> usize {
    M::LOG_BYTES.max(2 * snapshot.data.len())
}
