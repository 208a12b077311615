//! Runs a member of a group.
//!
//! Threads that receive messages process them directly. The group's thread handles timers and the
//! messages that had to wait, with one write to disk for all of them. A thread that commits entries
//! drives the group itself until they are committed: a single master then has them on disk without
//! waking any other thread, and one of several has sent them to the others by then.

use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use meros_master_raft::{Group, MemberId, Progress, RequestError, Role, Settings};
use meros_proto::raft::{Change, Message, Opening, Snapshot};
use meros_proto::versions::MEROS_VERSION;
use meros_runtime::clock::Clock;
use meros_runtime::tls::identity::Identities;
use tokio::sync::{oneshot, watch};

use super::driver::{CAUGHT_UP_WITHIN, Driver, LeaderLease, Membership, PeerInfo, StatusSenders};
use super::inbox::{GroupInbox, GroupInput};
use super::peers::Peers;
use super::state_machine::StateMachine;
use super::storage::{MemberStorage, StorageError};

const TICK: Duration = Duration::from_millis(20);
/// Heartbeats every 100 ms, election timeout 1 s to 1.5 s.
const SETTINGS: Settings = Settings {
    tick: TICK,
    heartbeat_ticks: 5,
    election_ticks: 50,
    message_bytes_max: 1 << 20,
    uncommitted_bytes_max: 64 << 20,
};
/// How long a stopping leader waits for its successor.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A member's view of its group's leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RaftStatus {
    /// No leader is known.
    Electing,
    Following {
        leader: MasterAddress,
        term: u64,
    },
    /// This member leads and has applied all committed entries.
    Leading {
        term: u64,
    },
    /// The member has stopped for this reason.
    Ended(String),
}

impl RaftStatus {
    /// The internal address of the leader, unless this master leads or knows none.
    pub fn other_leader(&self) -> Option<String> {
        match self {
            Self::Following { leader, .. } => Some(leader.internal.clone()),
            _ => None,
        }
    }

    /// The term of the leader, if one is known.
    pub fn term(&self) -> Option<u64> {
        match self {
            Self::Following { term, .. } | Self::Leading { term } => Some(*term),
            Self::Electing | Self::Ended(_) => None,
        }
    }
}

/// A master's addresses, both as `host:port`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterAddress {
    /// For masters and agents.
    pub internal: String,
    /// For frameworks, tools and browsers.
    pub public: String,
}

impl MasterAddress {
    /// If `public` is empty, all clients use `internal`.
    pub fn new(internal: String, public: &str) -> Self {
        let public = if public.is_empty() { &internal } else { public }.to_owned();
        Self { internal, public }
    }
}

/// What a member reports about itself to the others, and its certificate.
#[derive(Debug, Clone)]
pub struct MemberInfo {
    pub address: MasterAddress,
    /// Whether it stays a learner until an operator promotes it.
    pub is_observer: bool,
    /// The registry version up to which it supports operations.
    pub registry_version: u32,
    pub identities: Identities,
}

/// A handle on a running member of a group. Cheap to clone.
pub struct Node<M: StateMachine> {
    id: MemberId,
    identities: Identities,
    shared: Arc<Shared<M>>,
    status: watch::Receiver<RaftStatus>,
    membership: watch::Receiver<Membership>,
    sole_member_term: Arc<AtomicU64>,
    lease: Arc<LeaderLease>,
    /// The clock of the lease's expiry.
    clock: Clock,
}

impl<M: StateMachine> Clone for Node<M> {
    fn clone(&self) -> Self {
        let shared = Arc::clone(&self.shared);
        let (status, membership) = (self.status.clone(), self.membership.clone());
        let (sole_member_term, lease) =
            (Arc::clone(&self.sole_member_term), Arc::clone(&self.lease));
        let (id, clock, identities) = (self.id, self.clock, self.identities());
        Self { id, identities, shared, status, membership, sole_member_term, lease, clock }
    }
}

struct Shared<M: StateMachine> {
    driver: Mutex<Driver<M>>,
    /// The number of threads that wait for the driver.
    waiting_for_driver: AtomicUsize,
    inbox: GroupInbox,
    /// Notified when entries were applied or the status changed.
    progressed: Condvar,
    status: watch::Sender<RaftStatus>,
}

impl<M: StateMachine> Node<M> {
    /// Starts the member whose files are in `folder` on its own thread. `open` creates the state
    /// machine, from this snapshot or from a later state that it has elsewhere.
    ///
    /// A single member leads when this returns.
    ///
    /// # Errors
    /// The files can't be read, or their content is invalid.
    pub fn start(
        folder: &Path,
        group: &'static str,
        info: MemberInfo,
        open: impl FnOnce(&Snapshot) -> Result<M, String>,
    ) -> Result<(Self, JoinHandle<()>), StorageError> {
        let invalid = |why: String| StorageError::Inconsistent { path: folder.to_owned(), why };
        let io = |error| StorageError::Io { path: folder.to_owned(), error };
        let (storage, saved) = MemberStorage::open(folder, group)?;
        let snapshot = saved.snapshot.clone();
        let state_machine = open(&snapshot).map_err(invalid)?;
        let id = saved.member;
        let (seed, _) = uuid::Uuid::new_v4().as_u64_pair();
        let member = Group::new(SETTINGS, saved, seed).map_err(|bad| invalid(bad.to_string()))?;
        let inbox = GroupInbox::new(state_machine.snapshot_transfer());
        let (status_sender, status) = watch::channel(RaftStatus::Electing);
        let peer_info = PeerInfo {
            address: info.address.clone(),
            registry_version: info.registry_version,
            is_observer: info.is_observer,
            release: MEROS_VERSION.to_owned(),
        };
        let runtime = tokio::runtime::Handle::current();
        let identities = info.identities.clone();
        let peers = Peers::new(group, id, info, runtime, inbox.clone());
        let (membership_sender, membership) = watch::channel(Membership::default());
        let senders =
            StatusSenders { status: status_sender.clone(), membership: membership_sender };
        let mut driver =
            Driver::new(member, state_machine, storage, &snapshot, peers, inbox.clone(), senders);
        let (sole_member_term, lease) =
            (Arc::clone(&driver.sole_member_term), Arc::clone(&driver.lease));
        let clock = driver.clock;
        driver.update_peer(id, peer_info);
        driver.process().map_err(io)?;
        let driver = Mutex::new(driver);
        let (waiting_for_driver, progressed) = (AtomicUsize::new(0), Condvar::new());
        let shared = Arc::new(Shared {
            driver,
            waiting_for_driver,
            inbox,
            progressed,
            status: status_sender,
        });
        let running = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name(format!("raft-{group}"))
            .spawn(move || running.run_and_report())
            .map_err(io)?;
        let node =
            Self { id, identities, shared, status, membership, sole_member_term, lease, clock };
        Ok((node, thread))
    }

    /// Commits `entries` in this order if this member leads in `term`. Returns once they are
    /// durable on a majority and applied here.
    ///
    /// # Errors
    /// It doesn't lead any more, and the entries may or may not be committed. Or the disk failed.
    pub fn commit(&self, term: u64, entries: Vec<Bytes>) -> io::Result<()> {
        let (mut driver, last) = self.shared.propose(term, entries)?;
        while driver.applied.0 < last {
            check_leader(&driver, term)?;
            let progress = self.shared.inbox.progress();
            drop(driver);
            let inputs = self.shared.inbox.take_for_committer(progress);
            driver = self.shared.lock()?;
            self.shared.check_running()?;
            if !inputs.is_empty() {
                inputs.into_iter().try_for_each(|input| handle(&mut driver, input))?;
                self.shared.process(&mut driver)?;
            }
        }
        // If it still leads in `term`, the applied entries are the proposed ones.
        check_leader(&driver, term)
    }

    /// Appends `entry` to the log if this member leads in `term`. Returns its index, under which
    /// another leader may commit a different entry. It is durable on this member when this returns.
    ///
    /// # Errors
    /// It doesn't lead any more, or the disk failed.
    pub(crate) fn propose(&self, term: u64, entry: Bytes) -> io::Result<u64> {
        self.shared.propose(term, vec![entry]).map(|(_, index)| index)
    }

    /// Returns the index up to which the log must be applied for a linearizable read.
    ///
    /// # Errors
    /// This member doesn't lead.
    pub(crate) async fn linearizable_index(&self) -> Result<u64, RequestError> {
        let (sender, index) = oneshot::channel();
        self.shared.inbox.send(GroupInput::Read(sender))?;
        index.await.map_err(|_| RequestError::NotLeader)
    }

    /// The term in which this member is the leader and the only member, so that no other member can
    /// commit.
    pub fn sole_member_term(&self) -> Option<u64> {
        Some(self.sole_member_term.load(Ordering::Acquire)).filter(|term| *term > 0)
    }

    /// Whether [`Node::confirm_leadership`] would return at once.
    pub(crate) fn holds_lease(&self, term: u64) -> bool {
        self.lease.holds(term, self.clock.now().mono)
    }

    /// Waits until the leader's lease for `term` is valid. A leader that was disconnected, paused
    /// or blocked by its disk may have been replaced without knowing it.
    ///
    /// # Errors
    /// It doesn't lead any more, or the disk failed.
    pub fn confirm_leadership(&self, term: u64) -> io::Result<()> {
        if self.holds_lease(term) {
            return Ok(());
        }
        let mut driver = self.shared.lock()?;
        while !self.holds_lease(term) {
            check_leader(&driver, term)?;
            driver = self.shared.wait(driver)?;
        }
        Ok(())
    }

    /// Starts a membership change.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn change(&self, change: Change) -> Result<(), RequestError> {
        let (answer, answered) = oneshot::channel();
        self.shared.inbox.send(GroupInput::Change(change, answer))?;
        answered.await.unwrap_or(Err(RequestError::NotLeader))
    }

    /// Starts a leadership transfer.
    pub fn transfer(&self, to: MemberId) {
        // If the input is dropped, this member continues to lead.
        let _ = self.shared.inbox.send(GroupInput::Transfer(to));
    }

    /// Whether this member leads a group that has other members. Never blocks.
    pub(super) fn leads_others(&self) -> bool {
        matches!(*self.status.borrow(), RaftStatus::Leading { .. })
            && self.sole_member_term().is_none()
    }

    /// Starts a transfer to a member that can take over, if this one leads. Never blocks.
    pub(super) fn resign(&self) {
        // If the input is dropped, this member continues to lead.
        let _ = self.shared.inbox.send(GroupInput::Resign);
    }

    /// The current and future status.
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.status.clone()
    }

    /// Returns when the leader counts on entries that this member no longer has. No checksum shows that a log was cut
    /// short, or put back from an older copy.
    pub async fn loses_entries(self) {
        let lost = self.shared.lock().map(|driver| driver.lost_entries.clone()).unwrap_or_default();
        lost.cancelled().await;
    }

    /// The current and future membership.
    pub fn membership(&self) -> watch::Receiver<Membership> {
        self.membership.clone()
    }

    /// Waits until the member has stopped, and returns the reason.
    pub async fn ended(&self) -> String {
        let mut status = self.status();
        loop {
            if let RaftStatus::Ended(why) = &*status.borrow_and_update() {
                return why.clone();
            }
            // Can't fail: `self` keeps the sender.
            let _ = status.changed().await;
        }
    }

    /// Reads the state machine.
    ///
    /// # Errors
    /// The group's thread panicked.
    pub fn read_state<T>(&self, read: impl FnOnce(&M) -> T) -> io::Result<T> {
        Ok(read(&self.shared.lock()?.state_machine))
    }

    /// This master's certificate.
    pub fn identities(&self) -> Identities {
        self.identities.clone()
    }

    /// The members and their progress.
    ///
    /// # Errors
    /// The group's thread panicked.
    pub fn members(&self) -> io::Result<Members> {
        Ok(Members::of(&*self.shared.lock()?))
    }

    /// The members that the leader has heard of recently, now and from now on.
    ///
    /// # Errors
    /// The group's thread panicked.
    pub fn active_members(&self) -> io::Result<watch::Receiver<Vec<MemberId>>> {
        Ok(self.shared.lock()?.active_members.subscribe())
    }

    pub fn id(&self) -> MemberId {
        self.id
    }

    /// Processes a message of another member, on the thread that received it.
    pub(super) fn receive(&self, message: Message) {
        self.shared.receive(message);
    }

    /// What this member says first to the member `to`.
    pub(super) fn opening(&self, to: MemberId) -> io::Result<Opening> {
        Ok(self.shared.lock()?.opening(to))
    }

    pub(super) fn inbox(&self) -> GroupInbox {
        self.shared.inbox.clone()
    }

    /// The leader after this member has stopped, if one can take over.
    pub fn successor(&self) -> Option<MemberId> {
        let members = self.members().ok()?;
        members.leader.filter(|leader| *leader != members.me).or_else(|| members.successor(None))
    }

    /// Transfers leadership if this member has it, preferably to `successor`.
    pub async fn transfer_leadership(&self, successor: Option<MemberId>) {
        let mut status = self.status();
        let leads = |status: &RaftStatus| matches!(status, RaftStatus::Leading { .. });
        let members = self.members().ok().filter(|_| leads(&status.borrow()));
        if let Some(successor) = members.and_then(|members| members.successor(successor)) {
            self.transfer(successor);
            let transferred = status.wait_for(|status| !leads(status));
            // Without a successor the others elect one after a timeout.
            let _ = tokio::time::timeout(TRANSFER_TIMEOUT, transferred).await;
        }
    }

    /// Transfers leadership and stops the member.
    pub async fn stop(self) {
        self.transfer_leadership(None).await;
        self.shared.inbox.close();
    }
}

/// A group's members as one of them sees it.
pub struct Members {
    pub me: MemberId,
    pub leader: Option<MemberId>,
    pub term: u64,
    /// The index of the last entry.
    pub last: u64,
    pub all: Vec<Progress>,
}

impl Members {
    fn of<M: StateMachine>(driver: &Driver<M>) -> Self {
        Self {
            me: driver.group.id(),
            leader: driver.group.leader().map(|leader| leader.id),
            term: driver.group.term(),
            last: driver.group.last(),
            all: driver.members(),
        }
    }

    /// The member that can take over: `wanted`, or the first one that has caught up, which is also
    /// the designated successor ([`Membership::addresses`](super::Membership::addresses)).
    fn successor(&self, wanted: Option<MemberId>) -> Option<MemberId> {
        let others = self.all.iter().filter(|it| it.member.id != self.me);
        let able = others.filter(|it| it.is_voter && it.is_active);
        let best = able.clone().map(|it| it.matched).max()?;
        let mut ready = able.filter(|it| it.matched + CAUGHT_UP_WITHIN >= best);
        let wanted = ready.clone().find(|it| Some(it.member.id) == wanted);
        wanted.or_else(|| ready.next()).map(|it| it.member.id)
    }
}

impl<M: StateMachine> Shared<M> {
    fn lock(&self) -> io::Result<MutexGuard<'_, Driver<M>>> {
        self.waiting_for_driver.fetch_add(1, Ordering::Relaxed);
        let driver = self.driver.lock();
        self.waiting_for_driver.fetch_sub(1, Ordering::Relaxed);
        driver.map_err(|_| died())
    }

    /// Processes a message immediately, unless another thread uses or wants the driver. Then the
    /// message is queued: several messages share one write to disk, and receiving threads don't
    /// keep committing ones waiting.
    fn receive(&self, message: Message) {
        let is_contended = self.waiting_for_driver.load(Ordering::Relaxed) > 0;
        let driver = if is_contended { None } else { self.driver.try_lock().ok() };
        let Some(mut driver) = driver else { return self.inbox.message(message) };
        driver.step(message);
        // After a failure the group has stopped, which its status reports.
        if self.process(&mut driver).is_ok() {
            drop(driver);
            self.inbox.notify_progress();
            self.progressed.notify_all();
        }
    }

    fn wait<'a>(&self, driver: MutexGuard<'a, Driver<M>>) -> io::Result<MutexGuard<'a, Driver<M>>> {
        let driver = self.progressed.wait(driver).map_err(|_| died())?;
        self.check_running().map(|()| driver)
    }

    /// Proposes `entries` and processes the result. Also returns the index of the last entry.
    fn propose(
        &self,
        term: u64,
        entries: Vec<Bytes>,
    ) -> io::Result<(MutexGuard<'_, Driver<M>>, u64)> {
        let mut driver = self.lock()?;
        let mut last = 0;
        for entry in entries {
            loop {
                check_leader(&driver, term)?;
                match driver.group.propose(entry.clone()) {
                    Ok(index) => break last = index,
                    Err(_) => {
                        // Too many entries are in flight: wait until some are committed.
                        self.process(&mut driver)?;
                        driver = self.wait(driver)?;
                    }
                }
            }
        }
        self.process(&mut driver)?;
        Ok((driver, last))
    }

    /// Processes Raft's output. Fails once the group has stopped.
    fn process(&self, driver: &mut Driver<M>) -> io::Result<()> {
        self.check_running()?;
        driver.process().inspect_err(|error| self.end(error.to_string()))
    }

    fn check_running(&self) -> io::Result<()> {
        match &*self.status.borrow() {
            RaftStatus::Ended(why) => Err(io::Error::other(why.clone())),
            _ => Ok(()),
        }
    }

    /// Keeps the first cause: after another thread's failure, the group's own thread ends as if it had been stopped.
    fn end(&self, why: String) {
        self.status.send_modify(|status| {
            if !matches!(status, RaftStatus::Ended(_)) {
                *status = RaftStatus::Ended(why);
            }
        });
        self.inbox.close();
        self.progressed.notify_all();
    }

    fn run_and_report(&self) {
        match panic::catch_unwind(AssertUnwindSafe(|| self.run())) {
            Ok(Ok(())) => self.end("the master stops".to_owned()),
            Ok(Err(error)) => self.end(error.to_string()),
            Err(_) => self.end(died().to_string()),
        }
    }

    fn run(&self) -> io::Result<()> {
        let mut next_tick = Instant::now() + TICK;
        loop {
            // A single member that leads needs no timers. Until it leads, it has to campaign.
            let needs_ticks = {
                let driver = self.lock()?;
                !driver.group.is_alone() || driver.group.role() != Role::Leader
            };
            let Some(inputs) = self.inbox.take(needs_ticks.then_some(next_tick)) else {
                return Ok(());
            };
            let mut driver = self.lock()?;
            inputs.into_iter().try_for_each(|input| handle(&mut driver, input))?;
            // After the inputs: if this thread was delayed, waiting messages must not count as
            // silence.
            let now = Instant::now();
            if now >= next_tick {
                driver.tick();
                next_tick = now + TICK;
            }
            self.process(&mut driver)?;
            drop(driver);
            self.inbox.notify_progress();
            self.progressed.notify_all();
        }
    }
}

fn handle<M: StateMachine>(driver: &mut Driver<M>, input: GroupInput) -> io::Result<()> {
    match input {
        GroupInput::Message(message) => driver.step(message),
        GroupInput::PeerInfo(member, info) => driver.update_peer(member, info),
        GroupInput::Unreachable(member) => driver.group.unreachable(member),
        GroupInput::SnapshotLost(member) => driver.group.snapshot_lost(member),
        GroupInput::Read(sender) => driver.start_read(sender),
        // The caller may have gone.
        GroupInput::Change(change, answer) => drop(answer.send(driver.group.change(&change))),
        GroupInput::Transfer(to) => driver.transfer(to),
        GroupInput::Resign => {
            let successor = Members::of(driver).successor(None);
            if let Some(to) = successor.filter(|_| driver.group.role() == Role::Leader) {
                driver.transfer(to);
            }
        }
        GroupInput::SnapshotSaved(saved) => driver.finish_snapshot(saved)?,
    }
    Ok(())
}

fn check_leader<M: StateMachine>(driver: &Driver<M>, term: u64) -> io::Result<()> {
    match driver.group.role() == Role::Leader && driver.group.term() == term {
        true => Ok(()),
        false => Err(io::Error::other(RequestError::NotLeader)),
    }
}

fn died() -> io::Error {
    io::Error::other("the thread of the masters' log died")
}
