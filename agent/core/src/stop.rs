//! The agent's own end: it kills all tasks, waits for their last updates, and unregisters.

use std::time::Duration;

use meros_proto::containers::RuntimeKind;
use meros_proto::time::{Mono, Now};
use meros_proto::v1::task_status::Reason;

use crate::dispatch::{Agent, Out, info, warn};
use crate::effect::{Effect, ToMaster};
use crate::record::Record;
use crate::task::{Task, TaskKey, Why};
use crate::timers::Timer;

/// What a runtime other than the built-in one has beyond the grace of its tasks, when the agent leaves.
const OTHERS_PATIENCE: Duration = Duration::from_secs(60);

/// The agent is going.
#[derive(Debug)]
pub(crate) struct Leaving {
    manner: Manner,
    /// Until then the last updates may be acknowledged; set when the last task has ended.
    farewell: Option<Mono>,
    /// Until then containers of other runtimes may take to end; set when no others are left.
    others: Option<Mono>,
    stopped: bool,
}

/// Why it goes, and what that leaves for the next start.
#[derive(Debug, Clone)]
enum Manner {
    /// It was asked to. It unregisters, and what starts here next is a new agent.
    InOrder,
    /// It can't go on. It stays in the master's books, for the next start to take up.
    AfterError(String),
    /// The same, and containers that the agent can't end run on.
    LeavingOthers(String),
    /// The master has struck it off: what starts here next is a new agent.
    SentAway(String),
    /// It only ends what another agent left. It never registers, and what starts here next is a new agent.
    CleaningUp,
    /// The host shuts down. It stays in the master's books, and the next start reports how its tasks ended.
    WithHost,
}

impl Leaving {
    /// Because it was asked to.
    fn in_order() -> Self {
        Self::by(Manner::InOrder)
    }

    /// Because it can't go on.
    pub(crate) fn after_error(reason: String) -> Self {
        Self::by(Manner::AfterError(reason))
    }

    /// Because the built-in container runtime is gone. Containers of others run on.
    pub(crate) fn without_launcher(reason: String) -> Self {
        Self::by(Manner::LeavingOthers(reason))
    }

    /// Because the master won't have it any more.
    pub(crate) fn sent_away(reason: String) -> Self {
        Self::by(Manner::SentAway(reason))
    }

    /// Because it only came for that.
    pub(crate) fn cleaning_up() -> Self {
        Self::by(Manner::CleaningUp)
    }

    /// Because the host shuts down.
    pub(crate) fn with_host() -> Self {
        Self::by(Manner::WithHost)
    }

    fn by(manner: Manner) -> Self {
        Self { manner, farewell: None, others: None, stopped: false }
    }
}

impl Agent {
    /// Ends the agent in order.
    pub(crate) fn stop(&mut self, now: Now, out: &mut Out) {
        info(out, format!("stopping; ending {} tasks", self.containers.len()));
        self.leave(now, Leaving::in_order(), out);
    }

    /// Ends all tasks; the first reason to leave is the one that counts.
    pub(crate) fn leave(&mut self, now: Now, leaving: Leaving, out: &mut Out) {
        if self.leaving.is_some() {
            return;
        }
        match &leaving.manner {
            Manner::InOrder => {}
            Manner::CleaningUp => {
                info(out, format!("ending {} tasks of an earlier agent", self.containers.len()));
            }
            Manner::WithHost => {
                info(
                    out,
                    format!("ending {} tasks, each within its grace period", self.containers.len()),
                );
            }
            Manner::AfterError(reason) => {
                warn(out, format!("ending {} tasks: {reason}", self.containers.len()));
            }
            Manner::LeavingOthers(reason) => {
                warn(out, format!("ending the agent: {reason}"));
                self.leaving = Some(leaving);
                return;
            }
            Manner::SentAway(reason) => {
                let tasks = self.containers.len();
                warn(
                    out,
                    format!("ending {tasks} tasks and the agent, as the master says: {reason}"),
                );
            }
        }
        self.leaving = Some(leaving);
        // With their tasks, each within its own grace.
        let executors: Vec<_> = self.executors.iter().map(|(key, _)| key.clone()).collect();
        for key in executors {
            self.shut_down_executor(now, &key, Reason::ExecutorTerminated, out);
        }
        let live: Vec<TaskKey> = self.containers.values().cloned().collect();
        for key in live {
            let grace = self.grace_at_shutdown([&key], self.config.shutdown_grace);
            self.stop_task(now, &key, Why::Killed, grace, out);
        }
    }

    /// The time that these tasks get to end: `usual`, or their longest grace period if the host shuts down.
    pub(crate) fn grace_at_shutdown<'a>(
        &self,
        keys: impl IntoIterator<Item = &'a TaskKey>,
        usual: Duration,
    ) -> Duration {
        if !self.is_host_stopping() {
            return usual;
        }
        let tasks = keys.into_iter().filter_map(|key| self.tasks.get(key));
        tasks.map(|task| task.spec.kill_grace).fold(usual, Duration::max)
    }

    pub(crate) fn is_host_stopping(&self) -> bool {
        self.leaving.as_ref().is_some_and(|it| matches!(it.manner, Manner::WithHost))
    }

    /// Whether goodbye was said.
    pub(crate) fn has_left(&self) -> bool {
        self.leaving.as_ref().is_some_and(|leaving| leaving.stopped)
    }

    fn has_ended_all(&self) -> bool {
        self.containers.is_empty() && self.executors.is_empty()
    }

    /// Whether containers are left running: a runtime whose daemon is away may never end them, and the next start
    /// takes them up.
    fn gives_up_others(&mut self, now: Now) -> bool {
        match &self.leaving {
            None => return false,
            Some(Leaving { manner: Manner::LeavingOthers(_), .. }) => return true,
            Some(_) => {}
        }
        let of_tasks = self.containers.values().filter_map(|key| self.tasks.get(key));
        let of_executors = self.executors.iter().map(|(_, executor)| executor.spec.runtime);
        let mut runtimes = of_tasks.map(Task::runtime).chain(of_executors);
        if runtimes.any(|runtime| runtime == RuntimeKind::Mesos) {
            return false;
        }
        let grace = self.grace_at_shutdown(self.containers.values(), self.config.shutdown_grace);
        let Some(leaving) = &mut self.leaving else { return false };
        let until = *leaving.others.get_or_insert(now.mono + grace + OTHERS_PATIENCE);
        if now.mono < until {
            self.timers.set(until, Timer::Farewell);
            return false;
        }
        let left = self.containers.len() + self.executors.iter().count();
        let reason = format!("{left} containers run on: their runtime did not end them in time");
        leaving.manner = Manner::LeavingOthers(reason);
        true
    }

    /// Says goodbye once no container is left and all was heard, or waited for long enough.
    pub(crate) fn leave_when_done(&mut self, now: Now, out: &mut Out) {
        if self.has_left() || !(self.has_ended_all() || self.gives_up_others(now)) {
            return;
        }
        let Some(leaving) = &mut self.leaving else { return };
        let owed = self.tasks.values().any(|task| task.updates.are_owed());
        if owed && self.link.registered().is_some() {
            let until = *leaving.farewell.get_or_insert(now.mono + self.config.farewell);
            if now.mono < until {
                return self.timers.set(until, Timer::Farewell);
            }
        }
        leaving.stopped = true;
        let outcome = match leaving.manner.clone() {
            Manner::AfterError(reason) | Manner::LeavingOthers(reason) => Err(reason),
            Manner::InOrder => {
                if let Some(session) = self.link.registered() {
                    out.persist(Record::Left);
                    let reason = "the agent was told to stop".to_owned();
                    out.effect(Effect::ToMaster {
                        session,
                        message: ToMaster::Unregister { reason },
                    });
                }
                Ok(())
            }
            Manner::WithHost => Ok(()),
            Manner::SentAway(_) | Manner::CleaningUp => {
                out.persist(Record::Left);
                Ok(())
            }
        };
        out.effect(Effect::Stopped(outcome));
    }
}
