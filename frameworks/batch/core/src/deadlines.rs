//! The time limit of an attempt, and the deadline for the start of a run.
//!
//! The agent counts a time limit only from the start of the process, and not at all when it is dead.
//! So the framework ends the attempt, and the agent's limit is for times without a leader.

use std::time::Duration;

use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;
use meros_service_core::{Call, TaskUpdate};

use crate::machine::{Batch, Timer};
use crate::run::{AttemptState, RunId};
use crate::spec::{Dialect, JobSpec};
use crate::{Millis, millis};

/// A task that has not ended so long after the kill is taken to be on a dead agent.
const KILL_WAIT: Millis = 5_000;
/// The same for one whose agent first stores its outputs or logs.
const STORE_WAIT: Millis = 1_800_000;
/// As Slurm's `KillWait`.
const USUAL_GRACE_SECONDS: f64 = 30.0;

impl Batch {
    /// Gives a new time limit a grace period. A job that has a limit keeps what it has, also if that is none.
    pub fn with_grace(&self, mut spec: JobSpec) -> JobSpec {
        let old = self
            .jobs
            .get(&spec.id)
            .map(|it| &it.spec.task)
            .filter(|it| it.time_limit_seconds.is_some());
        let task = &mut spec.task;
        if task.time_limit_seconds.is_some() && task.time_limit_grace_seconds.is_none() {
            let usual = task.kill_grace_seconds.unwrap_or(USUAL_GRACE_SECONDS);
            task.time_limit_grace_seconds =
                old.map_or(Some(usual), |it| it.time_limit_grace_seconds);
        }
        spec
    }

    pub(crate) fn watch_time_limit(&mut self, id: RunId, index: u32) {
        let run = &self.runs[&id];
        let Some(limit) = run.info.spec.task.time_limit_seconds else { return };
        let attempt = &run.live[&index];
        // Chronos's limit is Mesos's, which leaves out downloads.
        let is_chronos = run.info.spec.api == Dialect::Chronos;
        let since = if is_chronos { attempt.started_at } else { attempt.launched_at };
        match since.filter(|_| attempt.state != AttemptState::AwaitingReport) {
            Some(since) => {
                let at = since.min(self.now()) + millis(limit);
                self.timers.set_once(Timer::TimeLimit(id, index), at);
            }
            None => self.timers.cancel(&Timer::TimeLimit(id, index)),
        }
    }

    /// Kills the task and asks for its state: it may have ended in time, and we haven't heard.
    pub(crate) fn time_limit_reached(&mut self, id: RunId, index: u32) {
        let now = self.now();
        self.timers.set(Timer::TimeLimit(id, index), now + KILL_WAIT);
        if !self.is_connected {
            return;
        }
        if self.runs[&id].live[&index].timed_out_at.is_none() {
            self.change_attempt(id, index, |attempt| attempt.timed_out_at = Some(now));
        }
        let (task, agent) = self.task_of(id, index);
        let left = self.grace_left(id, index).unwrap_or(0).max(0);
        let grace = Some(Duration::from_millis(left.unsigned_abs()));
        self.call(Call::Kill { task: task.clone(), agent: agent.clone(), grace });
        self.call(Call::Reconcile { tasks: vec![(task, agent)] });
    }

    /// Of an attempt that was killed at its limit. It is negative once the grace period is over.
    fn grace_left(&self, id: RunId, index: u32) -> Option<Millis> {
        let run = &self.runs[&id];
        let waited = (self.now() - run.live[&index].timed_out_at?).abs();
        Some(run.info.spec.task.time_limit_grace_seconds.map_or(0, millis) - waited)
    }

    /// The failure that `update` means, if it ends an attempt that was killed at its limit.
    pub(crate) fn as_timeout(
        &self,
        id: RunId,
        index: u32,
        update: &TaskUpdate,
    ) -> Option<TaskUpdate> {
        use TaskState::{
            TaskFinished, TaskKilled, TaskKilling, TaskRunning, TaskStaging, TaskStarting,
            TaskUnreachable,
        };
        let overdue = -self.grace_left(id, index)?;
        let is_over = match update.state {
            TaskKilled => update.reason != Some(Reason::AgentDraining),
            TaskUnreachable => true,
            TaskStaging | TaskStarting | TaskRunning | TaskKilling => {
                let task = &self.runs[&id].info.spec.task;
                overdue
                    >= if task.has_workspace() || task.keep_logs { STORE_WAIT } else { KILL_WAIT }
            }
            // A container that saves its state at SIGTERM and exits with 0 hasn't done its work.
            TaskFinished => self.runs[&id].live[&index].is_terminated,
            _ => false,
        };
        is_over.then(|| TaskUpdate {
            state: TaskState::TaskFailed,
            reason: Some(Reason::MaxCompletionTimeReached),
            // That of a killed task names the signal.
            message: match update.state {
                TaskKilled => update.message.clone(),
                TaskFinished => "Ended at its time limit".into(),
                _ => "Given up at its time limit".into(),
            },
            ..update.clone()
        })
    }

    /// A run whose launches all came to nothing has not started, so its deadline applies again.
    pub(crate) fn restore_start_deadline(&mut self, id: RunId) {
        let run = &self.runs[&id];
        let Some(at) = run.info.start_by.filter(|_| run.running() == 0) else { return };
        if run
            .ended
            .iter()
            .flatten()
            .all(|it| it.state == AttemptState::Lost && it.started_at.is_none())
        {
            self.run_mut(id).info.started_at = None;
            self.timers.set(Timer::StartDeadline(id), at);
        }
    }
}
