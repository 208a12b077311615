//! The threads for the launcher's blocking work: starting a task, cleaning up after one.
//!
//! A start that passes its deadline keeps its thread, and a new thread replaces that one: so a
//! sandbox on a file server that doesn't answer costs a thread, not the launcher.

use std::collections::VecDeque;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use meros_runtime::sync::lock;
use rustix::event::{EventfdFlags, eventfd};

use super::{
    cgroups::{self, Removal},
    child::Stack,
    start::{self, Common, Failure, Started},
    turns,
    wire::Start,
};

/// How many threads start tasks while none is stuck.
const THREADS: usize = 2;
/// With this many stuck threads, no further one is replaced.
const THREADS_MAX: usize = 16;
/// See [`Workers::has_backlog`].
const BACKLOG: usize = 32;
/// Stack size for the calls above the child's own stack.
const THREAD_STACK: usize = 256 << 10;

/// What has to be cleaned up after a task.
#[derive(Debug)]
pub(crate) struct Clean {
    pub(crate) container: String,
    /// In the order in which they were made.
    pub(crate) groups: Vec<Vec<u8>>,
    pub(crate) reports: Vec<Vec<u8>>,
}

/// The result of a worker's job.
#[derive(Debug)]
pub(crate) enum Done {
    /// A start succeeded.
    Started { container: String, started: Started },
    /// A start failed; `pid` is the child if one was created, or 0.
    Failed { container: String, failure: Failure, pid: i32 },
    /// The cgroups of a task are removed, and its output is in its sandbox; `reports` has the
    /// contents of the requested files.
    Cleaned { container: String, reports: Vec<Vec<u8>> },
    /// The cgroups still contain processes.
    Busy { container: String },
}

/// The threads and their queue.
#[derive(Debug)]
pub(crate) struct Workers {
    shared: Arc<Shared>,
    slots: Vec<Arc<Slot>>,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    filled: Condvar,
    done: Mutex<Vec<Done>>,
    /// Readable when `done` isn't empty.
    wake: OwnedFd,
    common: Common,
}

#[derive(Debug, Default)]
struct Queue {
    /// Taken first: each releases a task's resources.
    cleans: VecDeque<Clean>,
    starts: VecDeque<Start>,
    /// No queued job is begun.
    paused: bool,
}

/// The current job of one thread.
#[derive(Debug, Default)]
struct Slot {
    /// The child of the start in progress, once there is one.
    pid: AtomicI32,
    /// [`Start::is_guest`] of that start.
    is_guest: AtomicBool,
    busy: Mutex<Option<Busy>>,
    /// Another thread has replaced this one, which has to end.
    replaced: AtomicBool,
    /// It has ended.
    ended: AtomicBool,
}

#[derive(Debug)]
struct Busy {
    container: String,
    /// The deadline of a start; cleaning up has none.
    deadline: Option<Instant>,
}

/// The state of a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnderWay {
    Nothing,
    Something,
    /// A start that passed its deadline, and may never return.
    Stuck,
}

/// A start that passed its deadline.
#[derive(Debug)]
pub(crate) struct Overdue {
    pub(crate) container: String,
    /// The child, if there is one: stuck before it executes its program.
    pub(crate) pid: Option<i32>,
}

impl Workers {
    pub(crate) fn new(common: Common) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            filled: Condvar::new(),
            done: Mutex::default(),
            wake: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            common,
        });
        let mut workers = Self { shared, slots: Vec::new() };
        for _ in 0..THREADS {
            workers.add_thread()?;
        }
        Ok(workers)
    }

    fn add_thread(&mut self) -> io::Result<()> {
        let slot = Arc::new(Slot::default());
        let (shared, own) = (Arc::clone(&self.shared), Arc::clone(&slot));
        thread::Builder::new()
            .name("start".to_owned())
            .stack_size(THREAD_STACK)
            .spawn(move || shared.work(&own))?;
        self.slots.push(slot);
        Ok(())
    }

    /// A descriptor that is readable when [`take_done`](Self::take_done) returns something.
    pub(crate) fn wake(&self) -> BorrowedFd<'_> {
        self.shared.wake.as_fd()
    }

    pub(crate) fn start(&self, order: Start) {
        lock(&self.shared.queue).starts.push_back(order);
        self.shared.filled.notify_one();
    }

    pub(crate) fn clean(&self, clean: Clean) {
        lock(&self.shared.queue).cleans.push_back(clean);
        self.shared.filled.notify_one();
    }

    /// Removes a start that no thread has begun. False if one has.
    pub(crate) fn cancel(&self, container: &str) -> bool {
        let mut queue = lock(&self.shared.queue);
        let before = queue.starts.len();
        queue.starts.retain(|order| order.container != container);
        queue.starts.len() < before
    }

    /// Begins no queued job until [`go_on`](Self::go_on) is called.
    pub(crate) fn pause(&self) {
        lock(&self.shared.queue).paused = true;
    }

    pub(crate) fn go_on(&self) {
        lock(&self.shared.queue).paused = false;
        self.shared.filled.notify_all();
    }

    pub(crate) fn under_way(&self) -> UnderWay {
        let is_stuck = |slot: &Arc<Slot>| {
            slot.replaced.load(Ordering::SeqCst) && !slot.ended.load(Ordering::SeqCst)
        };
        // A thread that takes a job sets its slot before it releases this lock.
        let _queue = lock(&self.shared.queue);
        if self.slots.iter().any(is_stuck) {
            UnderWay::Stuck
        } else if self.slots.iter().any(|slot| lock(&slot.busy).is_some()) {
            UnderWay::Something
        } else {
            UnderWay::Nothing
        }
    }

    /// The starts that no thread has begun, in order.
    pub(crate) fn queued(&self) -> Vec<Start> {
        lock(&self.shared.queue).starts.iter().cloned().collect()
    }

    pub(crate) fn common(&self) -> &Common {
        &self.shared.common
    }

    /// All jobs completed since the last call.
    pub(crate) fn take_done(&self) -> Vec<Done> {
        let mut counter = [0; 8];
        // An empty counter is fine: the list decides.
        let _ = rustix::io::read(&self.shared.wake, &mut counter);
        std::mem::take(&mut lock(&self.shared.done))
    }

    /// Whether `pid` is the child of a start that is, or just was, in progress.
    pub(crate) fn is_starting(&self, pid: i32) -> bool {
        self.slots.iter().any(|slot| slot.pid.load(Ordering::SeqCst) == pid)
    }

    /// The same, unless that start is a guest's.
    pub(crate) fn is_starting_own(&self, pid: i32) -> bool {
        let is_own = |slot: &Slot| !slot.is_guest.load(Ordering::SeqCst);
        self.slots.iter().any(|slot| is_own(slot) && slot.pid.load(Ordering::SeqCst) == pid)
    }

    /// Whether enough starts wait to occupy the threads for tens of milliseconds.
    pub(crate) fn has_backlog(&self) -> bool {
        let queue = lock(&self.shared.queue);
        !queue.paused && queue.starts.len() >= BACKLOG
    }

    /// Whether a job is queued or in progress.
    pub(crate) fn is_busy(&self) -> bool {
        let queue = lock(&self.shared.queue);
        !queue.starts.is_empty()
            || !queue.cleans.is_empty()
            || self.slots.iter().any(|slot| lock(&slot.busy).is_some())
    }

    /// The starts that passed their deadline since the last call. The thread of each is replaced.
    pub(crate) fn take_overdue(&mut self, now: Instant) -> Vec<Overdue> {
        let mut overdue = Vec::new();
        for slot in &self.slots {
            let mut busy = lock(&slot.busy);
            let deadline = busy.as_ref().and_then(|busy| busy.deadline);
            if deadline.is_none_or(|deadline| deadline > now) {
                continue;
            }
            let Some(stuck) = busy.take() else { continue };
            slot.replaced.store(true, Ordering::SeqCst);
            let pid = slot.pid.load(Ordering::SeqCst);
            overdue.push(Overdue { container: stuck.container, pid: (pid > 0).then_some(pid) });
        }
        self.slots.retain(|slot| !slot.ended.load(Ordering::SeqCst));
        for _ in &overdue {
            if self.slots.len() < THREADS_MAX
                && let Err(error) = self.add_thread()
            {
                eprintln!("could not start a thread in place of a stuck one: {error}");
            }
        }
        overdue
    }
}

impl Shared {
    fn work(&self, slot: &Slot) {
        turns::take();
        let mut stack = Stack::new();
        while !slot.replaced.load(Ordering::SeqCst) {
            let done = match self.next(slot) {
                Job::Clean(clean) => clean_up(clean, &self.common),
                Job::Start(order) => {
                    slot.is_guest.store(order.is_guest(), Ordering::SeqCst);
                    let outcome = start::start(&order, &self.common, &mut stack, &slot.pid);
                    let container = order.container;
                    match outcome {
                        Ok(started) => Done::Started { container, started },
                        Err(failure) => {
                            let pid = slot.pid.load(Ordering::SeqCst);
                            Done::Failed { container, failure, pid }
                        }
                    }
                }
            };
            // Added before the slot is cleared: a child that isn't in a slot any more is found
            // here.
            lock(&self.done).push(done);
            slot.pid.store(0, Ordering::SeqCst);
            *lock(&slot.busy) = None;
            self.tell();
        }
        slot.ended.store(true, Ordering::SeqCst);
        self.tell();
    }

    fn tell(&self) {
        // A full counter means that it is readable already.
        let _ = rustix::io::write(&self.wake, &1_u64.to_ne_bytes());
    }

    fn next(&self, slot: &Slot) -> Job {
        let mut queue = lock(&self.queue);
        loop {
            if !queue.paused
                && let Some(clean) = queue.cleans.pop_front()
            {
                let container = clean.container.clone();
                *lock(&slot.busy) = Some(Busy { container, deadline: None });
                return Job::Clean(clean);
            }
            if !queue.paused
                && let Some(order) = queue.starts.pop_front()
            {
                let deadline = Instant::now() + Duration::from_millis(order.deadline_ms);
                let container = order.container.clone();
                *lock(&slot.busy) = Some(Busy { container, deadline: Some(deadline) });
                return Job::Start(order);
            }
            queue = self.filled.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

enum Job {
    Start(Start),
    Clean(Clean),
}

/// Reads the requested files, then removes the cgroups unless they contain processes, and copies
/// the rest of the output.
fn clean_up(clean: Clean, common: &Common) -> Done {
    let Clean { container, groups, reports } = clean;
    let read = |file: &Vec<u8>| cgroups::read_short(cgroups::path(file)).unwrap_or_default();
    let reports = reports.iter().map(read).collect();
    for dir in &groups {
        let dir = cgroups::path(dir);
        match cgroups::remove(dir) {
            Ok(Removal::Gone) => {}
            // The first group contains all processes, so that the others are tried only once it is
            // empty.
            Ok(Removal::Busy) => return Done::Busy { container },
            Err(error) => eprintln!("could not remove the cgroup {}: {error}", dir.display()),
        }
    }
    common.outputs.finish(&container);
    Done::Cleaned { container, reports }
}
