//! The commands that run in an ordered app's tasks before they are stopped.
//!
//! Requests and results may get lost, so a request is repeated until it is answered. Its id follows from what is
//! stored, and the agent keeps the last result, so a new leader usually doesn't run a command again.
//!
//! A command gets the cause of the stop in `MARATHON_STOP_REASON`, and the new number of instances in
//! `MARATHON_APP_INSTANCES`. It must not end its task. If it keeps failing in a scale-down, a user can scale
//! up again, force a change of the command, or give the instance up with `meros app replace`.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::extension::{CommandResult, RunCommand};
use meros_proto::ids::TaskId;
use meros_proto::time::Mono;
use meros_service_core::clip;

use crate::apps::{RunSpec, StopHook};
use crate::reserves::NOTE_BYTES_MAX;

const REPEAT_AFTER: Duration = Duration::from_secs(5);
/// From a failure to the next attempt.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// How long after the command's own time limit the agent's answer may come.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Goes on after a failure, which the new revision may repair.
    Update,
    /// Waits for a success.
    ScaleDown,
}

/// The hooks of one app, by task.
#[derive(Debug, Default)]
pub(super) struct Hooks(BTreeMap<TaskId, Hook>);

#[derive(Debug)]
struct Hook {
    /// The cause, and the version of the app that asks for it.
    name: String,
    attempt: u32,
    phase: Phase,
    failure: Option<String>,
    /// The current review has asked for it.
    is_wanted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The next attempt begins then.
    Due(Mono),
    Running {
        repeat_at: Mono,
        deadline: Mono,
    },
    Succeeded,
}

pub(super) enum Verdict {
    /// The task may be stopped.
    Passed,
    /// With a request, if one is to be sent now.
    Pending(Option<RunCommand>),
}

impl Hooks {
    /// Starts or follows the hook of `task`. Without a connection to the master, no attempt begins or times out.
    pub(super) fn poll(
        &mut self,
        (now, is_connected): (Mono, bool),
        task: &TaskId,
        cause: Cause,
        (target, command): (&RunSpec, &StopHook),
    ) -> Verdict {
        let name = format!("{}@{}", cause.as_str(), target.version);
        if self.0.get(task).is_some_and(|it| it.name != name) {
            self.0.remove(task);
        }
        let new =
            || Hook { name, attempt: 0, phase: Phase::Due(now), failure: None, is_wanted: true };
        let hook = self.0.entry(task.clone()).or_insert_with(new);
        hook.is_wanted = true;
        if is_connected && matches!(hook.phase, Phase::Running { deadline, .. } if deadline <= now)
        {
            hook.fail(now, "its agent hasn't answered");
        }
        let repeat_at = now + REPEAT_AFTER;
        hook.phase = match hook.phase {
            Phase::Succeeded => return Verdict::Passed,
            _ if cause == Cause::Update && hook.failure.is_some() => return Verdict::Passed,
            _ if !is_connected => Phase::Due(repeat_at),
            Phase::Due(at) | Phase::Running { repeat_at: at, .. } if now < at => {
                return Verdict::Pending(None);
            }
            Phase::Due(_) => {
                Phase::Running { repeat_at, deadline: now + command.timeout + ANSWER_WITHIN }
            }
            Phase::Running { deadline, .. } => Phase::Running { repeat_at, deadline },
        };
        Verdict::Pending(is_connected.then(|| RunCommand {
            task_id: task.to_string(),
            request_id: hook.request_id(),
            argv: command.argv.clone(),
            env: vec![
                format!("MARATHON_STOP_REASON={}", cause.as_str()),
                format!("MARATHON_APP_INSTANCES={}", target.instances),
            ],
            timeout_millis: u64::try_from(command.timeout.as_millis()).unwrap_or(u64::MAX),
        }))
    }

    pub(super) fn take_result(&mut self, now: Mono, task: &TaskId, result: &CommandResult) {
        match self.0.get_mut(task).filter(|it| it.request_id() == result.request_id) {
            Some(hook) if result.failure.is_empty() => hook.phase = Phase::Succeeded,
            Some(hook) => hook.fail(now, &result.failure),
            None => {}
        }
    }

    /// Ends a review: forgets the hooks that it hasn't polled.
    pub(super) fn sweep(&mut self) {
        self.0.retain(|_, hook| std::mem::take(&mut hook.is_wanted));
    }

    pub(super) fn has(&self, task: &TaskId) -> bool {
        self.0.contains_key(task)
    }

    /// Why the last attempt in a task has failed.
    pub(super) fn failure(&self, task: &TaskId) -> Option<&str> {
        self.0.get(task)?.failure.as_deref()
    }

    /// When each has to be polled again.
    pub(super) fn times(&self) -> impl Iterator<Item = Mono> {
        self.0.values().filter_map(|hook| match hook.phase {
            Phase::Due(at) | Phase::Running { repeat_at: at, .. } => Some(at),
            Phase::Succeeded => None,
        })
    }
}

impl Hook {
    fn request_id(&self) -> String {
        format!("{}#{}", self.name, self.attempt)
    }

    fn fail(&mut self, now: Mono, why: &str) {
        self.attempt = self.attempt.wrapping_add(1);
        self.phase = Phase::Due(now + RETRY_AFTER);
        self.failure = Some(clip(why, NOTE_BYTES_MAX).to_owned());
    }
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Self::Update => "update",
            Self::ScaleDown => "scale-down",
        }
    }
}
