//! The launcher's table of tasks, from the order to start one to the report of its end.
//!
//! ```text
//! Starting ──started──▶ Running ──main process ended──▶ Ending ──tree and cgroups gone──▶ an end
//!    └──failed──▶ an end                                            an end ──forgotten──▶ nothing
//! ```
//!
//! Notices describe a state of this table, so that they can be repeated:
//! [`inventory`](Tasks::inventory) lists all for an agent that reconnects,
//! [`take_notices`](Tasks::take_notices) the changes.
//!
//! Nothing here blocks: blocking work is done by [`Workers`], delayed work by timers. Signals are
//! sent from this thread ([`ending`](super::ending)), since only the thread that reaps children
//! knows that a number still refers to the same process.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    rc::Rc,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal};

use super::{
    ends::{Ends, Outcome},
    output::Outputs,
    start::{Failure, Started},
    traces::{Layouts, Traces},
    wire::{End, Notice, Start},
    workers::{Done, Workers},
};

/// All tasks, by name.
#[derive(Debug)]
pub(crate) struct Tasks {
    pub(crate) workers: Workers,
    pub(crate) tasks: BTreeMap<Rc<str>, Task>,
    /// The results of ended tasks.
    pub(crate) ends: Ends,
    layouts: Layouts,
    /// The main processes that are not reaped.
    pub(crate) mains: BTreeMap<i32, Rc<str>>,
    /// Tasks whose main process has ended, while others use the rest of the grace period.
    pub(crate) in_grace: BTreeSet<Rc<str>>,
    /// Children that ended before their task was known.
    early: BTreeMap<i32, End>,
    /// Memory watches, by descriptor.
    watches: BTreeMap<i32, Rc<str>>,
    /// Watches of ended tasks, which the event loop has to close.
    unwatched: Vec<OwnedFd>,
    timers: BTreeMap<(Instant, u64), Rc<str>>,
    timers_set: u64,
    notices: Vec<Notice>,
    /// No task is started any more.
    ending: bool,
}

/// The state of one task. There may be thousands: keep it small.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) stage: Stage,
    /// When SIGKILL follows; set once the task is to end.
    pub(crate) kill_at: Option<Instant>,
    pub(crate) traces: Rc<Traces>,
    pub(crate) oom_events: Option<OwnedFd>,
    /// Its memory watch has reported that it was out of memory.
    pub(crate) oom: bool,
    /// Its start was reported as failed: nothing further is reported.
    pub(crate) given_up: bool,
    /// See [`Start::is_guest`]. An upgrade forgets it: the agent ends such tasks then anyway.
    pub(crate) is_guest: bool,
}

impl Task {
    /// Whether it was asked to end, and SIGKILL isn't due yet.
    pub(crate) fn is_in_grace(&self, now: Instant) -> bool {
        self.kill_at.is_some_and(|at| now < at)
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    Starting,
    Running { main: Main },
    Ending { main: Main, end: End, round: u32 },
}

/// A main process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Main {
    pub(crate) pid: i32,
    pub(crate) identity: u64,
}

impl Tasks {
    pub(crate) fn new(workers: Workers) -> Self {
        Self {
            workers,
            tasks: BTreeMap::new(),
            ends: Ends::default(),
            layouts: Layouts::default(),
            mains: BTreeMap::new(),
            in_grace: BTreeSet::new(),
            early: BTreeMap::new(),
            watches: BTreeMap::new(),
            unwatched: Vec::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            notices: Vec::new(),
            ending: false,
        }
    }

    /// What is readable when [`take_done`](Self::take_done) has something to take.
    pub(crate) fn wake(&self) -> BorrowedFd<'_> {
        self.workers.wake()
    }

    pub(crate) fn outputs(&self) -> &Outputs {
        &self.workers.common().outputs
    }

    /// The changes since the last call.
    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// The state of all tasks, for an agent that knows none of them.
    pub(crate) fn inventory(&self) -> impl Iterator<Item = Notice> {
        let told = self.tasks.iter().filter(|(_, task)| !task.given_up).map(|(name, task)| {
            let container = name.as_ref().to_owned();
            match task.stage {
                Stage::Starting => Notice::Starting { container },
                Stage::Running { main } | Stage::Ending { main, .. } => {
                    Notice::Started { container, pid: main.pid, identity: main.identity }
                }
            }
        });
        told.chain(self.ends.notices())
    }

    /// The agent has recorded the end of a task.
    pub(crate) fn forget(&mut self, container: &str) {
        self.ends.forget(container);
    }

    /// Whether nothing runs and nothing is in progress.
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Whether a start may pass its deadline.
    pub(crate) fn is_starting(&self) -> bool {
        self.workers.is_busy()
    }

    /// Handles the order to start a task.
    pub(crate) fn start(&mut self, order: Start) {
        let name = order.container.as_str();
        if self.tasks.contains_key(name) || self.ends.contains(name) {
            // The result of the first order is or will be reported: a second answer would be
            // mistaken for it.
            eprintln!("ordered to start {name} twice");
            return;
        }
        if self.ending {
            self.fail(order.container, "the launcher is ending".to_owned(), 0);
            return;
        }
        let groups = order.groups.iter().map(|group| group.dir.as_slice());
        let traces = self.layouts.share(name, groups, &order.reports, &order.marker);
        let task = Task {
            stage: Stage::Starting,
            kill_at: None,
            traces,
            oom_events: None,
            oom: false,
            given_up: false,
            is_guest: order.is_guest(),
        };
        self.tasks.insert(name.into(), task);
        self.workers.start(order);
    }

    /// Restores a task of the previous launcher program.
    pub(crate) fn resume(&mut self, name: &str, task: Task, now: Instant) {
        let name: Rc<str> = name.into();
        if let Some(events) = &task.oom_events {
            self.watches.insert(events.as_raw_fd(), Rc::clone(&name));
        }
        if let Stage::Running { main } = task.stage {
            self.mains.insert(main.pid, Rc::clone(&name));
        }
        if let Some(at) = task.kill_at {
            self.set_timer(at, Rc::clone(&name));
        }
        let is_ending = matches!(task.stage, Stage::Ending { .. });
        self.tasks.insert(Rc::clone(&name), task);
        if is_ending {
            self.settle(&name, now);
        }
    }

    /// The task's traces, shared with other tasks.
    pub(crate) fn traces(
        &mut self,
        name: &str,
        groups: &[Vec<u8>],
        reports: &[Vec<u8>],
        marker: &[u8],
    ) -> Rc<Traces> {
        self.layouts.share(name, groups.iter().map(Vec::as_slice), reports, marker)
    }

    /// Starts no more tasks.
    pub(crate) fn refuse_starts(&mut self) {
        self.ending = true;
    }

    /// Processes the results of the workers.
    pub(crate) fn take_done(&mut self, now: Instant) {
        for done in self.workers.take_done() {
            match done {
                Done::Started { container, started } => self.started(&container, started, now),
                Done::Failed { container, failure, pid } => {
                    self.early.remove(&pid);
                    self.start_failed(container, failure);
                }
                Done::Cleaned { container, reports } => self.gone(&container, reports),
                Done::Busy { container } => self.busy(&container, now),
            }
        }
    }

    fn started(&mut self, container: &str, started: Started, now: Instant) {
        let Started { pid, identity, oom_events } = started;
        let main = Main { pid, identity };
        let Some((name, _)) = self.tasks.get_key_value(container) else { return };
        let name = Rc::clone(name);
        let Some(task) = self.tasks.get_mut(&name) else { return };
        if let Some(events) = &oom_events {
            self.watches.insert(events.as_raw_fd(), Rc::clone(&name));
        }
        task.oom_events = oom_events;
        task.stage = Stage::Running { main };
        let kill_at = task.kill_at;
        if !task.given_up {
            let container = container.to_owned();
            self.notices.push(Notice::Started { container, pid, identity });
        }
        if let Some(end) = self.early.remove(&pid) {
            self.main_ended(&name, end, now);
            return;
        }
        self.mains.insert(pid, Rc::clone(&name));
        if let Some(at) = kill_at {
            // The kill was ordered before the start was done.
            self.signal(&name, pid, if at <= now { Signal::KILL } else { Signal::TERM });
        }
    }

    fn start_failed(&mut self, container: String, failure: Failure) {
        let given_up = self.tasks.remove(container.as_str()).is_none_or(|task| task.given_up);
        if !given_up {
            self.fail(container, failure.step, failure.errno);
        }
    }

    pub(crate) fn fail(&mut self, container: String, step: String, errno: i32) {
        self.tell_end(container, Outcome::Failed { step, errno });
    }

    fn tell_end(&mut self, container: String, outcome: Outcome) {
        self.ends.keep(&container, outcome.clone());
        self.notices.push(outcome.notice(container));
    }

    /// Gives up starts that take too long.
    ///
    /// A task given up stays in the table, so that its process is ended if the start succeeds
    /// later.
    pub(crate) fn give_up_overdue(&mut self, now: Instant) {
        for overdue in self.workers.take_overdue(now) {
            if let Some(pid) = overdue.pid.and_then(Pid::from_raw) {
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
            if let Some(task) = self.tasks.get_mut(overdue.container.as_str()) {
                task.given_up = true;
                task.kill_at = Some(now);
            }
            self.fail(overdue.container, "start in time".to_owned(), libc::ETIMEDOUT);
        }
    }

    /// Whether the process group of a child that ended must be killed: the child is a task's main
    /// process outside a grace period, or one whose start isn't reported yet; and not a guest.
    pub(crate) fn ends_its_group(&self, pid: i32, now: Instant) -> bool {
        match self.mains.get(&pid).and_then(|name| self.tasks.get(name)) {
            Some(task) => !task.is_in_grace(now) && !task.is_guest,
            None => self.workers.is_starting_own(pid),
        }
    }

    /// Handles the end of a child that was reaped.
    pub(crate) fn child_ended(&mut self, pid: i32, end: End, now: Instant) {
        if let Some(name) = self.mains.remove(&pid) {
            self.main_ended(&name, end, now);
            return;
        }
        self.early.insert(pid, end);
        if !self.workers.is_starting(pid) {
            // Its start was reported meanwhile, or it is an orphan, whose status is not needed.
            self.take_done(now);
            self.early.remove(&pid);
        }
    }

    fn main_ended(&mut self, name: &Rc<str>, end: End, now: Instant) {
        let Some(task) = self.tasks.get_mut(name) else { return };
        let Stage::Running { main } = task.stage else { return };
        task.stage = Stage::Ending { main, end, round: 0 };
        if let Some(events) = task.oom_events.take() {
            self.watches.remove(&events.as_raw_fd());
            // The kernel reports the same when the group is removed: a process that exited by
            // itself wasn't killed. The reports show whether another process of the task was.
            let was_killed = matches!(end, End::Signal(_));
            task.oom |= rustix::io::read(&events, &mut [0; 8]).is_ok() && was_killed;
            self.unwatched.push(events);
        }
        self.settle(name, now);
    }

    fn gone(&mut self, container: &str, reports: Vec<Vec<u8>>) {
        let Some(task) = self.tasks.remove(container) else { return };
        if let Stage::Ending { end, .. } = task.stage
            && !task.given_up
        {
            self.tell_end(container.to_owned(), Outcome::Exited { end, oom: task.oom, reports });
        }
    }

    /// The names of those whose memory is watched.
    pub(crate) fn watched(&self) -> impl Iterator<Item = &Rc<str>> {
        self.watches.values()
    }

    /// The descriptor that reports when the task is out of memory, for the event loop.
    pub(crate) fn watch(&self, container: &str) -> Option<BorrowedFd<'_>> {
        self.tasks.get(container)?.oom_events.as_ref().map(AsFd::as_fd)
    }

    /// The descriptors of [`watch`](Self::watch) that the event loop has to remove.
    pub(crate) fn take_unwatched(&mut self) -> Vec<OwnedFd> {
        std::mem::take(&mut self.unwatched)
    }

    /// A descriptor of [`watch`](Self::watch) is readable: the task is out of memory, and the
    /// kernel is about to kill one of its processes. All of them are killed.
    pub(crate) fn out_of_memory(&mut self, fd: i32, now: Instant) {
        let Some(name) = self.watches.remove(&fd) else { return };
        let Some(task) = self.tasks.get_mut(&name) else { return };
        self.unwatched.extend(task.oom_events.take());
        task.oom = true;
        self.kill(&name, Duration::ZERO, now);
    }

    pub(crate) fn set_timer(&mut self, at: Instant, name: Rc<str>) {
        self.timers_set += 1;
        self.timers.insert((at, self.timers_set), name);
    }

    /// When [`due`](Self::due) has something to do.
    pub(crate) fn next_timer(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    /// Handles expired timers.
    pub(crate) fn due(&mut self, now: Instant) {
        while let Some(entry) = self.timers.first_entry()
            && entry.key().0 <= now
        {
            let name = entry.remove();
            let Some(task) = self.tasks.get(&name) else { continue };
            match task.stage {
                Stage::Running { main } if task.kill_at.is_some_and(|at| at <= now) => {
                    self.signal(&name, main.pid, Signal::KILL);
                }
                Stage::Ending { .. } => self.settle(&name, now),
                // The timer belongs to an earlier, longer grace; or the result of the start
                // decides.
                Stage::Running { .. } | Stage::Starting => {}
            }
        }
    }
}
