//! Commands that a framework has run in its tasks, such as the hook before an ordered app's instance stops.
//!
//! They take the way of a check's command. Nothing is on record: after a restart of the agent, a repeated
//! request runs its command again.

use std::time::Duration;

use meros_proto::extension::{CommandResult, RunCommand};
use meros_proto::ids::TaskId;

use super::health::failure;
use super::terms::How;
use super::watch::{Answer, Probe, ProbeId, Purpose};
use crate::dispatch::{Agent, Out, info};
use crate::effect::{Effect, Launch, ToMaster};
use crate::executors::{ExecutorKey, Kind};
use crate::task::{Phase, TaskKey};

/// The last command of a running task.
#[derive(Debug)]
pub(crate) struct Command {
    /// The address of the request, from which the result is sent.
    runner: ExecutorKey,
    result: CommandResult,
    /// The number of its probe, until that is answered.
    probe: Option<u64>,
}

impl Agent {
    /// Starts a command, unless it is the task's last one or another still runs.
    pub(crate) fn run_command(&mut self, runner: ExecutorKey, request: RunCommand, out: &mut Out) {
        let Ok(task) = TaskId::parse(&request.task_id) else { return };
        let key = TaskKey { framework: runner.framework.clone(), task };
        match self.commands.get(&key) {
            Some(last) if last.probe.is_some() => return,
            Some(last) if last.result.request_id == request.request_id => {
                return self.send_result(last, out);
            }
            _ => {}
        }
        let RunCommand { task_id, request_id, argv, env, timeout_millis } = request;
        let result = CommandResult { task_id, request_id, failure: String::new() };
        let mut command = Command { runner, result, probe: None };
        let Some(of) = self.command_target(&key).filter(|_| !argv.is_empty()) else {
            "the task doesn't run, or can't run commands".clone_into(&mut command.result.failure);
            return self.send_result(&command, out);
        };
        self.probes += 1;
        command.probe = Some(self.probes);
        self.commands.insert(key.clone(), command);
        let env = env.iter().filter_map(|it| it.split_once('='));
        out.effect(Effect::Check(Probe {
            id: ProbeId { task: key, purpose: Purpose::Command, number: self.probes },
            how: How::Exec(argv),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            timeout: (timeout_millis > 0).then(|| Duration::from_millis(timeout_millis)),
            of,
            addresses: Vec::new(),
        }));
    }

    pub(super) fn command_ended(&mut self, probe: &ProbeId, answer: &Answer, out: &mut Out) {
        let command = self.commands.get_mut(&probe.task);
        let Some(command) = command.filter(|it| it.probe == Some(probe.number)) else { return };
        command.probe = None;
        if let Some(why) = failure(answer) {
            info(out, format!("a command in task {} has failed: {why}", probe.task));
            command.result.failure = why;
        }
        self.send_result(&self.commands[&probe.task], out);
    }

    /// The tasks of a custom executor have no container of their own.
    fn command_target(&self, key: &TaskKey) -> Option<Launch> {
        let task = self.tasks.get(key).filter(|it| matches!(it.phase, Phase::Running { .. }))?;
        if task.spec.executor.as_ref().is_some_and(|it| it.kind == Kind::Custom) {
            return None;
        }
        Some(Launch {
            container: task.container.clone(),
            agent: self.id.clone()?,
            task: task.spec.clone(),
            framework: self.frameworks.get(&key.framework)?.clone(),
        })
    }

    fn send_result(&self, command: &Command, out: &mut Out) {
        if let Some(session) = self.link.registered() {
            let (executor, data) = (command.runner.clone(), command.result.to_data());
            let message = ToMaster::ExecutorMessage { executor, data };
            out.effect(Effect::ToMaster { session, message });
        }
    }
}
