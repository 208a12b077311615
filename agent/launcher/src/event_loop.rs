//! The event thread: waits for the agent, signals, workers and timers.
//!
//! It never blocks on anything else, and starts no process itself: that is how
//! [`tree`](super::tree) recognises orphans.

use std::{
    fs, io,
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use rustix::event::{Timespec, epoll};

use super::{
    build, cgroups,
    connection::Connection,
    freezer::Freezer,
    options::Options,
    peers::{self, Heard, Peers},
    reap,
    socket::{self, PID_FILE, SOCKET_FILE},
    state_file, sys,
    tasks::Tasks,
    turns,
    upgrade::{self, Successor},
    wire::{Hello, Notice, Order},
    workers::UnderWay,
};

/// How long tasks have after SIGTERM when the launcher ends by itself.
const END_GRACE: Duration = Duration::from_secs(3);
/// How long after that grace the launcher gives up on processes that don't end.
const END_PATIENCE: Duration = Duration::from_secs(10);
/// How long the launcher waits for an agent when it has no tasks and no results.
const IDLE_PATIENCE: Duration = Duration::from_secs(5);
/// How often the deadlines of starts are checked while there are any, and output while ending.
const DEADLINE_TICK: Duration = Duration::from_millis(250);
/// How long notices are collected while many starts wait. Agent, master and framework then handle
/// them in batches, which leaves more of the host to the starts.
const BATCH_DELAY: Duration = Duration::from_millis(50);
/// After this many notices, and with nothing in progress, unused memory is returned to the system.
const TRIM_AFTER: usize = 512;

const LISTENER: u64 = 0;
const SIGNALS: u64 = 2;
const WORKERS: u64 = 3;
/// A memory watch has this plus its descriptor; connections are far above.
const WATCH: u64 = 16;

pub(crate) struct EventLoop {
    options: Options,
    ours: Hello,
    epoll: OwnedFd,
    signals: OwnedFd,
    peers: Peers,
    tasks: Tasks,
    freezer: Freezer,
    /// The program that replaces this one as soon as no start is in progress.
    successor: Option<Successor>,
    /// Without an agent: when to give up waiting for one.
    alone_until: Option<Instant>,
    /// Once everything is to end: when to exit even if processes are left.
    end_by: Option<Instant>,
    said_ended: bool,
    /// When the notices that are being collected are sent.
    batch_until: Option<Instant>,
    /// Notices since memory was returned.
    untrimmed: usize,
}

impl EventLoop {
    pub(crate) fn new(options: Options, peers: Peers, tasks: Tasks) -> io::Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let signals = sys::signal_fd()?;
        let read = epoll::EventFlags::IN;
        epoll::add(&epoll, peers.listener(), epoll::EventData::new_u64(LISTENER), read)?;
        epoll::add(&epoll, &signals, epoll::EventData::new_u64(SIGNALS), read)?;
        epoll::add(&epoll, tasks.wake(), epoll::EventData::new_u64(WORKERS), read)?;
        let ours = Hello {
            build: build::own(),
            state_format: state_file::FORMAT,
            ..Hello::ours(&options.instance)
        };
        Ok(Self {
            alone_until: Some(Instant::now() + options.recovery_timeout),
            options,
            ours,
            epoll,
            signals,
            peers,
            tasks,
            freezer: Freezer::default(),
            successor: None,
            end_by: None,
            said_ended: false,
            batch_until: None,
            untrimmed: 0,
        })
    }

    /// Continues where the previous launcher program, in this same process, stopped.
    pub(crate) fn resume(&mut self, agent: Connection) -> io::Result<()> {
        let now = Instant::now();
        self.alone_until = None;
        self.peers.resume(&self.epoll, agent)?;
        self.peers.send(&Notice::Hello(self.ours.clone()));
        let watched: Vec<_> = self.tasks.watched().cloned().collect();
        watched.iter().for_each(|container| self.watch_memory(container));
        // Children that ended meanwhile may have been signalled to the previous program.
        reap::reap(&mut self.tasks, now);
        // Bytes that came meanwhile are in the stream, or were read already: no event reports them.
        self.hear(peers::FIRST_TOKEN, now);
        self.tell_agent(now);
        Ok(())
    }

    pub(crate) fn run(mut self) -> io::Result<()> {
        turns::take();
        let mut events = Vec::with_capacity(64);
        loop {
            let timeout = self.timeout().map(timespec);
            events.clear();
            let room = rustix::buffer::spare_capacity(&mut events);
            match epoll::wait(&self.epoll, room, timeout.as_ref()) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            let now = Instant::now();
            // Memory watches first: handling the other events may close one, and open another under
            // the same number.
            for event in &events {
                if let WATCH..peers::FIRST_TOKEN = event.data.u64() {
                    let fd = i32::try_from(event.data.u64() - WATCH).unwrap_or(-1);
                    self.tasks.out_of_memory(fd, now);
                }
            }
            for event in &events {
                match event.data.u64() {
                    LISTENER => self.peers.accept(&self.epoll, now),
                    SIGNALS => self.take_signals(now),
                    WORKERS => self.tasks.take_done(now),
                    token @ peers::FIRST_TOKEN.. => self.hear(token, now),
                    _ => {}
                }
            }
            self.peers.expire(now);
            self.freezer.thaw_due(now);
            self.tasks.due(now);
            self.tasks.give_up_overdue(now);
            if self.alone_until.is_some_and(|until| until <= now) {
                eprintln!("no agent came back in time: ending");
                self.end(END_GRACE, now);
            }
            self.hand_over(now);
            self.tell_agent(now);
            let is_done =
                self.tasks.is_empty() && self.peers.is_flushed() && !self.awaits_output(now);
            if self.end_by.is_some_and(|by| is_done || by <= now) {
                self.go();
                return Ok(());
            }
        }
    }

    /// Whether the launcher is ending, while tasks of a dead launcher use their grace period: the
    /// agent ends those, and their last output is still to be copied.
    fn awaits_output(&self, now: Instant) -> bool {
        self.end_by.is_some_and(|by| now + END_PATIENCE < by)
            && self.tasks.is_empty()
            && self.tasks.outputs().has_unfinished()
    }

    /// The longest time to wait for an event.
    fn timeout(&self) -> Option<Duration> {
        let now = Instant::now();
        let tick = (self.tasks.is_starting() || self.end_by.is_some()).then(|| now + DEADLINE_TICK);
        let next = [
            self.tasks.next_timer(),
            self.peers.next_expiry(),
            self.freezer.next_deadline(),
            self.alone_until,
            self.end_by,
            self.batch_until,
            tick,
        ];
        next.into_iter().flatten().min().map(|at| at.saturating_duration_since(now))
    }

    fn hear(&mut self, token: u64, now: Instant) {
        let Heard { attached, orders, lost } = self.peers.hear(token, &self.ours);
        if attached {
            self.alone_until = None;
            // Changes until now are in the list.
            self.watch_new_memory();
            self.tasks.inventory().for_each(|notice| self.peers.send(&notice));
            self.peers.send(&Notice::Listed);
        }
        for order in orders {
            self.obey(order, now);
        }
        if lost {
            self.lose_agent(now);
        }
    }

    fn obey(&mut self, order: Order, now: Instant) {
        match order {
            // It was answered when it was received.
            Order::Hello(_) => {}
            Order::Start(start) => self.tasks.start(*start),
            Order::Kill { container, grace_ms, signal } => {
                let signal = signal.and_then(super::sys::signal);
                self.tasks.kill_with(&container, signal, Duration::from_millis(grace_ms), now);
            }
            Order::End { grace_ms } => self.end(Duration::from_millis(grace_ms), now),
            Order::Forget { container } => self.tasks.forget(&container),
            Order::Keep { recovery_timeout_ms } => {
                self.options.recovery_timeout = Duration::from_millis(recovery_timeout_ms);
            }
            Order::Upgrade { program, args } => {
                self.tasks.workers.pause();
                self.successor = Some(Successor { program, args });
            }
            Order::Freeze { group, limit_ms } => {
                self.freezer.freeze(cgroups::path(&group), now + Duration::from_millis(limit_ms));
            }
            Order::Thaw { group } => self.freezer.thaw(cgroups::path(&group)),
        }
    }

    fn lose_agent(&mut self, now: Instant) {
        self.freezer.thaw_all();
        if self.end_by.is_none() {
            let keeps_nothing = self.tasks.is_empty()
                && self.tasks.ends.is_empty()
                && !self.tasks.outputs().has_unfinished();
            let patience = if keeps_nothing { IDLE_PATIENCE } else { Duration::MAX };
            self.alone_until = Some(now + self.options.recovery_timeout.min(patience));
        }
    }

    /// Lets the successor replace this program, if there is one and nothing is in progress that
    /// only this program can complete.
    fn hand_over(&mut self, now: Instant) {
        let Some(successor) = self.successor.take() else { return };
        let refusal = if self.end_by.is_some() {
            "the launcher is ending".to_owned()
        } else if self.peers.agent().is_none() {
            "the agent is gone".to_owned()
        } else {
            match self.tasks.workers.under_way() {
                UnderWay::Something => {
                    self.successor = Some(successor);
                    return;
                }
                UnderWay::Stuck => "a start is stuck".to_owned(),
                UnderWay::Nothing => {
                    self.freezer.thaw_all();
                    self.tasks.take_done(now);
                    let notices = self.watch_new_memory();
                    notices.iter().for_each(|notice| self.peers.send(notice));
                    let (options, peers, tasks) = (&self.options, &self.peers, &self.tasks);
                    upgrade::hand_over(&successor, options, peers, tasks, now).to_string()
                }
            }
        };
        eprintln!("not upgraded: {refusal}");
        self.tasks.workers.go_on();
        self.peers.send(&Notice::NotUpgraded { reason: refusal });
    }

    fn take_signals(&mut self, now: Instant) {
        if sys::take_signals(&self.signals) {
            eprintln!("asked to end by SIGTERM");
            self.end(END_GRACE, now);
        }
        // The results of workers are processed first, so that most children are known.
        self.tasks.take_done(now);
        reap::reap(&mut self.tasks, now);
    }

    fn end(&mut self, grace: Duration, now: Instant) {
        self.alone_until = None;
        self.ours.features |= Hello::ENDING;
        let by = now + grace + END_PATIENCE;
        self.end_by = Some(self.end_by.map_or(by, |before| before.min(by)));
        self.tasks.end(grace, now);
    }

    /// Sends the agent all pending notices; without an agent, the tables keep them.
    fn tell_agent(&mut self, now: Instant) {
        let notices = self.watch_new_memory();
        self.trim(notices.len());
        if !notices.is_empty() && self.peers.is_flushed() {
            self.batch_until = Some(now + BATCH_DELAY);
        }
        self.batch_until.take_if(|until| *until <= now || !self.tasks.workers.has_backlog());
        notices.iter().for_each(|notice| self.peers.send(notice));
        if self.end_by.is_some() && self.tasks.is_empty() && !self.said_ended {
            self.said_ended = true;
            self.peers.send(&Notice::Ended);
        }
        if self.batch_until.is_none() && !self.peers.flush(&self.epoll) {
            self.lose_agent(now);
        }
    }

    /// Takes the pending notices, and watches the memory of started tasks, no longer that of ended
    /// ones.
    fn watch_new_memory(&mut self) -> Vec<Notice> {
        self.tasks.take_unwatched().into_iter().for_each(|events| end_watch(&self.epoll, events));
        let notices = self.tasks.take_notices();
        for notice in &notices {
            if let Notice::Started { container, .. } = notice {
                self.watch_memory(container);
            }
        }
        notices
    }

    fn watch_memory(&self, container: &str) {
        let Some(events) = self.tasks.watch(container) else { return };
        let token = WATCH + u64::try_from(events.as_raw_fd()).unwrap_or(0);
        let data = epoll::EventData::new_u64(token);
        if let Err(error) = epoll::add(&self.epoll, events, data, epoll::EventFlags::IN) {
            eprintln!("could not watch the memory of {container}: {error}");
        }
    }

    fn trim(&mut self, notices: usize) {
        self.untrimmed += notices;
        if self.untrimmed >= TRIM_AFTER && !self.tasks.is_starting() {
            self.untrimmed = 0;
            sys::trim_memory();
        }
    }

    /// Removes what the launcher created: files, and the cgroups that are empty.
    fn go(&self) {
        self.tasks.outputs().close();
        if !self.tasks.is_empty() {
            eprintln!("gave up on tasks that did not end");
        }
        // If another launcher has taken over, the files belong to that one.
        if socket::notes_this_process(&self.options.work_dir) {
            for file in [SOCKET_FILE, PID_FILE] {
                let _ = fs::remove_file(self.options.work_dir.join(file));
            }
        }
        for mount in &self.options.hierarchies {
            let own = own_group(mount, &self.options.instance);
            // A process can't remove the group that it is in.
            let left = cgroups::write(&mount.join("cgroup.procs"), b"0");
            if left.is_ok() && cgroups::remove(&own).is_ok() {
                cgroups::remove_instance(mount, &self.options.instance);
            }
        }
    }
}

/// The cgroup of the launcher itself in a hierarchy.
pub(crate) fn own_group(mount: &Path, instance: &str) -> PathBuf {
    cgroups::instance_dir(mount, instance).join(LAUNCHER_GROUP)
}

/// The name of that group beside those of the tasks.
pub const LAUNCHER_GROUP: &str = "launcher";

fn timespec(duration: Duration) -> Timespec {
    // Rounded up: woken too early, the loop would find nothing to do, and spin.
    let duration = duration.saturating_add(Duration::from_micros(1));
    Timespec {
        tv_sec: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: duration.subsec_nanos().into(),
    }
}

/// Closing the descriptor isn't enough: a child that is being started has a copy for a moment. An
/// event that the kernel reports then, at the latest when the group is removed, would be attributed
/// to the next task under the same number.
fn end_watch(epoll: &OwnedFd, events: OwnedFd) {
    // It isn't registered if the task ended before it was watched.
    let _ = epoll::delete(epoll, &events);
    drop(events);
}

#[cfg(test)]
mod tests {
    use rustix::event::{EventfdFlags, eventfd};

    use super::*;

    #[test]
    fn a_watch_that_is_over_says_nothing_though_a_child_holds_a_copy() {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).expect("an epoll");
        let events = eventfd(0, EventfdFlags::CLOEXEC).expect("an eventfd");
        let copy = events.try_clone().expect("another descriptor");
        let data = epoll::EventData::new_u64(WATCH);
        epoll::add(&epoll, &events, data, epoll::EventFlags::IN).expect("it can be waited for");
        end_watch(&epoll, events);
        rustix::io::write(&copy, &1_u64.to_ne_bytes()).expect("it takes a number");
        let (mut told, now) = (Vec::with_capacity(1), Timespec::default());
        let room = rustix::buffer::spare_capacity(&mut told);
        assert_eq!(epoll::wait(&epoll, room, Some(&now)), Ok(0));
    }
}
