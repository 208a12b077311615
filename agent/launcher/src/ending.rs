//! Ends tasks: sends signals to all descendants of a task's process, repeatedly until none is left.

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal};

use super::{
    cgroups,
    tasks::{Stage, Task, Tasks},
    tree,
    workers::Clean,
};

/// The first wait for killed processes to end; doubled each time.
const SETTLE_FIRST: Duration = Duration::from_millis(1);
/// How often the wait is doubled.
const SETTLE_DOUBLINGS: u32 = 9;

impl Tasks {
    /// Ends a task: SIGTERM now, SIGKILL after `grace`. A later call only brings SIGKILL forward.
    pub(crate) fn kill(&mut self, container: &str, grace: Duration, now: Instant) {
        self.kill_with(container, None, grace, now);
    }

    /// The same with an image's stop signal, which is for the main process alone.
    pub(crate) fn kill_with(
        &mut self,
        container: &str,
        stop_signal: Option<Signal>,
        grace: Duration,
        now: Instant,
    ) {
        let Some((name, task)) = self.tasks.get_key_value(container) else { return };
        let (name, stage) = (Rc::clone(name), task.stage);
        match stage {
            Stage::Starting => {
                if self.workers.cancel(container) {
                    self.tasks.remove(container);
                    self.fail(container.to_owned(), "killed before it was started".to_owned(), 0);
                } else {
                    self.set_kill_time(&name, grace, now);
                }
            }
            Stage::Running { main } => {
                let first = self.set_kill_time(&name, grace, now);
                if grace.is_zero() {
                    self.signal(&name, main.pid, Signal::KILL);
                } else if let Some(signal) = stop_signal.filter(|_| first) {
                    send(&[main.pid], signal);
                } else if first {
                    self.signal(&name, main.pid, Signal::TERM);
                }
            }
            Stage::Ending { .. } if self.in_grace.contains(&name) => {
                self.set_kill_time(&name, grace, now);
            }
            // Its remaining processes are being killed already.
            Stage::Ending { .. } => {}
        }
    }

    /// True the first time.
    fn set_kill_time(&mut self, name: &Rc<str>, grace: Duration, now: Instant) -> bool {
        let Some(task) = self.tasks.get_mut(name) else { return false };
        let at = now + grace;
        let first = task.kill_at.is_none();
        if task.kill_at.is_none_or(|before| at < before) {
            task.kill_at = Some(at);
            self.set_timer(at, Rc::clone(name));
        }
        first
    }

    /// Ends all tasks, and starts no more.
    pub(crate) fn end(&mut self, grace: Duration, now: Instant) {
        self.refuse_starts();
        let names: Vec<_> = self.tasks.keys().cloned().collect();
        for name in names {
            self.kill(&name, grace, now);
        }
    }

    /// Checks whether tasks in their grace period have processes left. The last process of a task
    /// is always the launcher's child, so this is needed only after children were reaped.
    pub(crate) fn settle_in_grace(&mut self, now: Instant) {
        for name in std::mem::take(&mut self.in_grace) {
            self.settle(&name, now);
        }
    }

    /// Ends what is left of a task whose main process ended, step by step. If the task was
    /// asked to end, its processes have until the end of the grace period: a shell dies of SIGTERM
    /// at once, while the program that it started may still be saving data.
    pub(crate) fn settle(&mut self, name: &Rc<str>, now: Instant) {
        let Some(task) = self.tasks.get(name) else { return };
        let Stage::Ending { main, .. } = task.stage else { return };
        if task.is_in_grace(now) && self.has_processes(name, task, main.pid) {
            self.in_grace.insert(Rc::clone(name));
            return;
        }
        self.in_grace.remove(name);
        let left = match task.traces.has_groups() {
            true => Vec::new(),
            false => self.strays(main.pid, &task.traces.marker(name)),
        };
        if left.is_empty() {
            self.workers.clean(Clean {
                container: name.as_ref().to_owned(),
                groups: task.traces.groups(name),
                reports: task.traces.reports(name),
            });
            return;
        }
        send(&left, Signal::KILL);
        self.settle_later(name, now);
    }

    /// The cgroups still contain processes: kills them, and tries again later.
    pub(crate) fn busy(&mut self, container: &str, now: Instant) {
        let Some((name, task)) = self.tasks.get_key_value(container) else { return };
        let name = Rc::clone(name);
        if let Some(dir) = task.traces.first_group(&name) {
            cgroups::kill(cgroups::path(&dir));
        }
        self.settle_later(&name, now);
    }

    fn settle_later(&mut self, name: &Rc<str>, now: Instant) {
        if let Some(Task { stage: Stage::Ending { round, .. }, .. }) = self.tasks.get_mut(name) {
            let wait = SETTLE_FIRST * 2_u32.pow((*round).min(SETTLE_DOUBLINGS));
            *round += 1;
            self.set_timer(now + wait, Rc::clone(name));
        }
    }

    /// Sends a signal to the main process of a task and to all its descendants.
    pub(crate) fn signal(&self, name: &Rc<str>, pid: i32, signal: Signal) {
        let Some(task) = self.tasks.get(name) else { return };
        let signal =
            if signal == Signal::TERM && tree::is_immune_init(pid) { Signal::KILL } else { signal };
        match task.traces.first_group(name) {
            Some(dir) if signal == Signal::KILL => cgroups::kill(cgroups::path(&dir)),
            Some(dir) => {
                if cgroups::signal(cgroups::path(&dir), signal) {
                    return;
                }
            }
            None => {
                let mut all = tree::descendants(pid);
                all.extend(self.strays(pid, &task.traces.marker(name)));
                all.sort_unstable();
                all.dedup();
                send(&all, signal);
                return;
            }
        }
        // In case it has left its cgroup, which root may do.
        send(&[pid], signal);
    }

    fn has_processes(&self, name: &str, task: &Task, main: i32) -> bool {
        match task.traces.first_group(name) {
            Some(dir) => cgroups::processes(cgroups::path(&dir)).is_ok_and(|all| !all.is_empty()),
            None => !self.strays(main, &task.traces.marker(name)).is_empty(),
        }
    }

    fn strays(&self, main: i32, marker: &[u8]) -> Vec<i32> {
        let mut orphans = tree::orphans();
        // When a thread is replaced, its children become those of the first thread.
        orphans.retain(|pid| !self.mains.contains_key(pid) && !self.workers.is_starting(*pid));
        if orphans.is_empty() { orphans } else { tree::strays(Some(main), marker, &orphans) }
    }
}

fn send(pids: &[i32], signal: Signal) {
    for pid in pids.iter().filter_map(|pid| Pid::from_raw(*pid)) {
        // A process that has ended meanwhile needs no signal.
        let _ = rustix::process::kill_process(pid, signal);
    }
}
