//! What users do to a part of a run: stop one index, start it again, or send it a signal.

use meros_jobs::Supervision;
use meros_proto::extension::RunCommand;
use meros_service_core::Call;

use crate::Refusal;
use crate::machine::Batch;
use crate::run::{AttemptState, RunId, RunState};

/// The most indexes of one run that are stopped alone.
pub(crate) const STOPPED_MAX: usize = 1_001;
const SIGNAL_TIMEOUT_MILLIS: u64 = 30_000;

impl Batch {
    /// Ends one index of an array, which then counts as failed.
    pub fn stop_index(&mut self, id: RunId, index: u32) -> Result<(), Refusal> {
        let run = self.run(id)?;
        let spec = &run.info.spec;
        let is_array = spec.gang.is_none() && !spec.every_agent && index < spec.completions;
        Refusal::unless(is_array, "index", "is no index of an array")?;
        if run.info.stopped.len() >= STOPPED_MAX {
            return Err(Refusal::Conflict(format!(
                "{STOPPED_MAX} indexes of the run were stopped alone"
            )));
        }
        let state = run.live.get(&index).map(|it| it.state);
        let is_over = state.is_none() && index < run.info.next_index;
        if run.info.result.is_some() || is_over || run.info.stopped.contains(&index) {
            return Ok(());
        }
        self.run_mut(id).info.stopped.insert(index);
        match state {
            None => {
                self.run_mut(id).info.skip_stopped();
                self.advance(id);
            }
            Some(AttemptState::Waiting | AttemptState::AwaitingReport) => {
                self.close_attempt(id, index, AttemptState::Stopped);
                self.fail_index(id, "a user stopped it".into());
            }
            Some(_) => self.kill(id, index),
        }
        Ok(())
    }

    /// Ends the tasks of a run, or of one index. They are repeated, whatever the retry policy.
    pub fn requeue(&mut self, id: RunId, index: Option<u32>) -> Result<(), Refusal> {
        for index in self.running_indexes(id, index)? {
            self.change_attempt(id, index, |attempt| attempt.requeued = true);
            self.kill(id, index);
        }
        Ok(())
    }

    /// Has the supervisor send a signal to the steps of a Slurm job, or to its script.
    pub fn signal(
        &mut self,
        id: RunId,
        index: Option<u32>,
        signal: i32,
        is_for_script: bool,
    ) -> Result<(), Refusal> {
        let spec = &self.run(id)?.info.spec;
        Refusal::unless(
            spec.is_supervised(),
            "/",
            "only gangs and the jobs of sbatch take signals",
        )?;
        let index = if spec.gang.is_some() { Some(0) } else { index };
        let line = format!(
            r#"exec "$MESOS_SANDBOX/{}/bin/signal" {signal} {is_for_script}"#,
            Supervision::FOLDER
        );
        for index in self.running_indexes(id, index)? {
            let (task, Some(agent)) = self.task_of(id, index) else { continue };
            let command = RunCommand {
                task_id: task.to_string(),
                request_id: format!("signal-{signal}-{}", self.now()),
                argv: ["/bin/sh", "-c", &line].map(str::to_owned).into(),
                env: Vec::new(),
                timeout_millis: SIGNAL_TIMEOUT_MILLIS,
            };
            self.call(Call::RunCommand { agent, command });
        }
        Ok(())
    }

    fn running_indexes(&self, id: RunId, only: Option<u32>) -> Result<Vec<u32>, Refusal> {
        let run = self.run(id)?;
        if !self.is_connected {
            return Err(Refusal::Conflict("there is no connection to a master".into()));
        }
        let running = run.live.values().filter(|it| it.state == AttemptState::Running);
        let indexes = Vec::from_iter(
            running.map(|it| it.index).filter(|it| only.is_none_or(|only| only == *it)),
        );
        match indexes.is_empty() || run.info.state != RunState::Active {
            true => Err(Refusal::Conflict(format!("run {id} has no such task that runs"))),
            false => Ok(indexes),
        }
    }
}
