//! The schedule of events. Events at the same time keep the order in which they were scheduled, so
//! that every run is the same.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use meros_proto::ids::ContainerId;

use crate::clock::Time;
use crate::master_messages::SentMessage;
use crate::network::{Arrival, ConnId, Node, Side};
use crate::processes::custom_executor::ExecutorInput;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Event {
    /// The next packet of this side of a connection arrives.
    Packet { conn: ConnId, side: Side },
    /// A packet that waited for a paused process arrives.
    Arrived(Box<Arrival>),
    /// A message from one master to another arrives.
    SentMessage(Box<SentMessage>),
    /// One end of a connection that was cut learns of it.
    Told { conn: ConnId, side: Side },
    /// A timer of a process.
    Of { node: Node, life: u32, timer: Timer },
    /// A container takes its next step.
    Container { host: usize, launcher: u32, container: ContainerId, step: Step },
    /// An event for an executor's process.
    CustomExecutor { host: usize, container: ContainerId, act: ExecutorInput },
    /// A process starts or restarts.
    Start { node: Node },
    /// A paused process resumes.
    Resume { node: Node, life: u32 },
    /// An event of the simulation itself.
    SimulationEvent(SimulationEvent),
}

/// A timer of a process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Timer {
    /// Inputs wait for the core.
    Turn,
    /// A deadline of the core; the number distinguishes it from outdated ones.
    Wake(u64),
    /// The current sync is complete.
    Synced,
    /// A tick of the masters' log; the number distinguishes it from those before the log slept.
    LogTick(u64),
    /// A master checks its Raft status.
    RaftStatus,
    /// A master asks for admission again.
    Join,
    /// A subscriber has waited long enough for an election.
    NoLeader(ConnId),
    /// The agent connects again.
    LinkRetry,
    /// The master did not answer Hello in time.
    HelloOverdue(ConnId),
    /// A deadline of the driver; the number distinguishes it from outdated ones.
    Driver(u64),
    /// A call is sent again.
    CallRetry { sender: usize, number: u64 },
    /// A call was not answered in time.
    CallOverdue { sender: usize, number: u64 },
    /// The framework acts by itself.
    Tick,
    /// A health check is answered.
    Probed(u64),
    /// The URIs of a container are fetched.
    Fetched(ContainerId),
}

/// A container's next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Its process has started, or could not.
    Started,
    /// It ends by itself.
    Ends,
    /// It ends after a kill.
    Obeys,
}

/// An event of the simulation itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SimulationEvent {
    /// The next fault.
    Fault,
    /// The next request of a user or operator.
    User,
    /// A direction between two processes is unblocked.
    Unblock { from: Node, to: Node },
    /// A disk has room again.
    RoomAgain { node: Node },
    /// Messages have their usual delay again.
    FastAgain,
    /// A disk has its usual speed again.
    DiskFastAgain { node: Node },
    /// The replacement of a master continues.
    Replace,
    /// Masters and agents take a turn with their endpoint tables.
    Endpoints,
    /// The same with named volumes.
    Volumes,
    /// No more faults.
    StopFaults,
    /// Batch frameworks start no more tasks.
    WindDown,
    /// A check whether the cluster has settled.
    Inspect,
}

#[derive(Debug)]
struct Entry {
    at: Time,
    number: u64,
    event: Event,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// The current time and all scheduled events.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    now: Time,
    asked: u64,
    heap: BinaryHeap<Reverse<Entry>>,
}

impl Schedule {
    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Schedules `event` at `at`, or now if that is past.
    pub(crate) fn at(&mut self, at: Time, event: Event) {
        self.asked += 1;
        let entry = Entry { at: at.max(self.now), number: self.asked, event };
        self.heap.push(Reverse(entry));
    }

    /// Advances to the next event, or to `until` if that comes first.
    pub(crate) fn next_before(&mut self, until: Time) -> Option<Event> {
        if self.heap.peek().is_none_or(|Reverse(entry)| entry.at > until) {
            self.now = until;
            return None;
        }
        self.next()
    }

    /// Advances to the next event.
    pub(crate) fn next(&mut self) -> Option<Event> {
        let Reverse(entry) = self.heap.pop()?;
        self.now = entry.at;
        Some(entry.event)
    }
}
