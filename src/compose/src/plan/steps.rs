//! What is sent, run and awaited in each step of a project, and when that has failed.

use std::collections::BTreeSet;

use meros_api::jobs::Run;
use meros_api::workload::{self, App, Workload};
use meros_draft::Mistake;
use meros_proto::labels::COMPOSE_DEFAULTS;
use meros_proto::time::Timestamp;

use super::service_of;
use crate::kind::Kind;
use crate::order::Work;
use crate::stack::Stack;

/// How long a user wants the command to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Waiting {
    /// Only as long as the order of the services needs.
    Detached,
    Usual,
    /// Until all apps are healthy and all jobs have ended.
    ForAll,
}

/// How long a command waits for a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    Not,
    /// For a job that may be a server, and so may never end.
    Briefly,
    UntilEnd,
}

#[derive(Debug)]
pub struct PlannedStep<'a> {
    /// The positions of the steps that have to end first.
    pub after: &'a BTreeSet<usize>,
    pub action: Action<'a>,
    pub wait: Wait,
}

#[derive(Debug)]
pub enum Action<'a> {
    /// Also apps without differences are sent, so that the exit code says whether they run.
    Apps {
        /// Their positions in the stack.
        apps: &'a [usize],
        /// As with Docker Compose, a service that has failed for good runs again.
        restarts: Vec<&'a str>,
    },
    Job {
        definition: &'a workload::Job,
        store: Store<'a>,
        /// False with 0 replicas.
        runs: bool,
    },
}

/// A job whose definition changes is deleted and made anew. So its last run always tells whether the present
/// definition has succeeded, wherever an earlier command was interrupted.
#[derive(Debug, Clone, Copy)]
pub enum Store<'a> {
    Create,
    Replace(&'a workload::Job),
    Keep(&'a workload::Job),
}

/// What has to happen until a stored job has succeeded.
#[derive(Debug)]
pub enum NextRun {
    None,
    Await(Box<Run>),
    Start,
}

impl NextRun {
    pub fn of(job: &workload::Job) -> Self {
        match job.state().last_run {
            Some(last) if last.state == "succeeded" => Self::None,
            Some(last) if last.ended_at.is_none() => Self::Await(last.into()),
            _ => Self::Start,
        }
    }
}

/// `changed` has the ids of the definitions that are new, or differ from those that are `present`.
pub fn steps<'a>(
    stack: &'a Stack,
    present: &'a [Workload],
    changed: &BTreeSet<String>,
    waiting: Waiting,
) -> Vec<PlannedStep<'a>> {
    let find = |id: &str| present.iter().find(|member| member.id() == id);
    let planned = stack.steps.iter().enumerate().map(|(position, step)| {
        let is_needed = stack.steps.iter().any(|other| other.after.contains(&position));
        let mut wait =
            if waiting == Waiting::Detached && !is_needed { Wait::Not } else { Wait::UntilEnd };
        let action = match &step.work {
            Work::Apps(apps) => {
                let mut restarts =
                    Vec::from_iter(apps.iter().map(|at| stack.apps[*at].id.as_str()));
                restarts.retain(|id| {
                    !changed.contains(*id)
                        && find(id).and_then(Workload::as_app).is_some_and(has_failed)
                });
                Action::Apps { apps, restarts }
            }
            Work::Job(at) => {
                let job = &stack.jobs[*at];
                if job.kind == Kind::LikelyJob && waiting == Waiting::Usual && !is_needed {
                    wait = Wait::Briefly;
                }
                let store = match find(&job.definition.id).and_then(Workload::as_job) {
                    Some(old) if changed.contains(&*old.id) || is_outdated(job, present) => {
                        Store::Replace(old)
                    }
                    Some(old) => Store::Keep(old),
                    None => Store::Create,
                };
                Action::Job { definition: &job.definition, store, runs: job.runs }
            }
        };
        PlannedStep { after: &step.after, action, wait }
    });
    planned.collect()
}

/// Whether the job's last run has ended before the last change of the files that it mounts.
pub fn is_outdated(job: &crate::jobs::Job, present: &[Workload]) -> bool {
    let stored =
        present.iter().filter_map(Workload::as_job).find(|old| old.id == job.definition.id);
    let end = stored.and_then(|old| Timestamp::parse(&old.state().last_run?.ended_at?));
    end.is_some() && end < job.files_changed
}

/// An ended task only stands for its volumes.
fn has_failed(app: &App) -> bool {
    *app.tasks_given_up > 0 && app.tasks.iter().all(|task| *task.state == "TASK_KILLED")
}

/// Why a deployment of `app`, as it is now, would never end: Docker Compose replaces no unhealthy task.
pub fn unhealthy(app: &App, before: &[Workload], changed: &BTreeSet<String>) -> Option<Mistake> {
    let mut earlier = before.iter().filter_map(Workload::as_app);
    let is_as_before = earlier.any(|old| old.id == app.id && old.version == app.version);
    let awaits_change = is_as_before && changed.contains(&*app.id);
    if awaits_change || app.labels.of(COMPOSE_DEFAULTS) != Some("compose") {
        return None;
    }
    let mut current = app.tasks.iter().filter(|task| app.is_current(task));
    let cause = &current.find_map(|task| task.failed_check())?.last_failure_cause;
    let (service, colon) = (service_of(&app.labels)?, if cause.is_empty() { "" } else { ": " });
    let hint = format!("it keeps running; `meros compose logs {service}` prints its output");
    Some(Mistake::new(format!("{service} is unhealthy{colon}{cause}")).hint(hint))
}
