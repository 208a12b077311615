//! What tasks report through the API: their progress, and the result of work that outlives them.

use meros_proto::ids::TaskId;
use meros_proto::v1::TaskState;
use meros_service_core::TaskUpdate;

use crate::machine::Batch;
use crate::run::{AttemptState, RunId, RunInfo, RunState};
use crate::{Refusal, millis};

impl Batch {
    /// The run of an unfinished attempt.
    pub fn run_of_task(&self, task: &str) -> Result<&RunInfo, Refusal> {
        Ok(&self.runs[&self.find_task(task)?.0].info)
    }

    /// Kills one task. Its attempt counts as lost, so its index gets another by the job's policy.
    pub fn kill_task(&mut self, task: &str) -> Result<(), Refusal> {
        let (id, index) = self.find_task(task)?;
        if self.runs[&id].live[&index].state == AttemptState::AwaitingReport {
            return Err(Refusal::Conflict(format!("task '{task}' has ended, and awaits a report")));
        }
        if !self.is_connected {
            return Err(Refusal::Conflict("there is no connection to a master".into()));
        }
        self.kill(id, index);
        Ok(())
    }

    pub fn report_progress(&mut self, task: &str, more: u64) -> Result<(), Refusal> {
        let (id, index) = self.find_task(task)?;
        self.change_attempt(id, index, |attempt| {
            attempt.processed = Some(attempt.processed.unwrap_or(0).saturating_add(more));
        });
        Ok(())
    }

    /// A report that comes before the task's end counts when the task has succeeded.
    pub fn report_result(&mut self, task: &str, code: i32) -> Result<(), Refusal> {
        let (id, index) = self.find_task(task)?;
        if self.runs[&id].info.spec.task.report_within_seconds.is_none() {
            return Err(Refusal::Conflict(format!("task '{task}' ends with its command")));
        }
        self.change_attempt(id, index, |attempt| attempt.reported_code = Some(code));
        if self.runs[&id].live[&index].state == AttemptState::AwaitingReport {
            self.end_as_reported(id, index);
        }
        Ok(())
    }

    /// Handles the success of a task. Returns false if that is the attempt's result.
    pub(crate) fn await_report(&mut self, id: RunId, index: u32) -> bool {
        let run = &self.runs[&id];
        let limit = run.info.spec.task.report_within_seconds;
        let Some(limit) = limit.filter(|_| run.info.state == RunState::Active) else {
            return false;
        };
        if run.live[&index].reported_code.is_some() {
            self.end_as_reported(id, index);
        } else {
            let due = self.now() + millis(limit);
            self.change_attempt(id, index, |attempt| {
                (attempt.state, attempt.due_at) = (AttemptState::AwaitingReport, Some(due));
            });
            self.watch_attempt(id, index);
        }
        true
    }

    pub(crate) fn end_as_reported(&mut self, id: RunId, index: u32) {
        let code = self.runs[&id].live[&index].reported_code;
        let state = if code == Some(0) { TaskState::TaskFinished } else { TaskState::TaskFailed };
        let message = code.map_or("no result was reported in time".into(), |code| {
            format!("status {code} was reported")
        });
        self.task_ended(id, index, &TaskUpdate::new(self.task_of(id, index).0, state, message));
    }

    fn find_task(&self, task: &str) -> Result<(RunId, u32), Refusal> {
        let found = TaskId::parse(task).ok().and_then(|task| self.tasks.get(&task).copied());
        found.ok_or_else(|| Refusal::NoTask(task.into()))
    }
}
