//! The rules for apps, pods, jobs and Marathon's plugins, which are judged as their frameworks' APIs show them.

use meros_api::apps::{self, Status};
use meros_api::jobs::JobStatus;
use meros_api::plugins::Health;
use meros_objects::problem::{Problem, ProblemKind};
use serde::Deserialize;

/// What the rule needs of an entry of `/v1/batch/jobs`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Job {
    id: String,
    suspended: bool,
    /// Set for the job of a single command.
    delete_after_seconds: Option<f64>,
    status: JobStatus,
}

pub(super) fn of_app(app: &Status) -> Option<Problem> {
    let kind = [ProblemKind::App, ProblemKind::Pod].into_iter().find(|it| it.name() == app.kind)?;
    let state = match &*app.state {
        state if apps::is_troubled(state) => state,
        // Otherwise nobody would learn of it for over a minute, or for ten after a failover.
        _ if !app.absent_hosts.is_empty() => "silent",
        // The loss of a host is a failure, but counts as no restart.
        "starting"
            if app.up == 0 && (app.restarts > Some(0) || app.last_task_failure.is_some()) =>
        {
            "restarting"
        }
        _ => return None,
    };
    let detail = describe_app(app, state);
    let state = match app.progress.as_ref().filter(|progress| progress.instances > 0) {
        Some(progress) => {
            format!("{state}, {} of {} updated", progress.updated, progress.instances)
        }
        None => state.to_owned(),
    };
    Some(Problem::new(kind, &app.id, &state, detail))
}

/// Somebody has attended to a suspended job, and has seen how a single command ended.
pub(super) fn of_job(job: &Job) -> Option<Problem> {
    // The start of the next run mends nothing.
    let failed = job.status.previous_run.as_ref().filter(|run| run.state == "failed");
    let run = failed.or(job.status.last_run.as_ref())?;
    let detail = match &*run.state {
        _ if job.suspended => return None,
        "failed" if job.delete_after_seconds.is_some() => return None,
        "failed" => {
            let ended = minute(run.ended_at.as_deref().unwrap_or_default());
            format!("run {}, {ended}: {}", run.id, run.message)
        }
        "waiting" => format!("run {} was created {}", run.id, minute(&run.created_at)),
        _ => return None,
    };
    Some(Problem::new(ProblemKind::Job, &job.id, &run.state, detail))
}

/// The plugins of other Marathons than ours have no state.
pub(super) fn of_plugin(Health { name, state, error, .. }: &Health) -> Option<Problem> {
    let detail = format!("no app can be changed: {}", error.as_deref().unwrap_or_default());
    let is_down = !state.is_empty() && state != "running";
    is_down.then(|| Problem::new(ProblemKind::Plugin, name, state, detail))
}

fn describe_app(app: &Status, state: &str) -> String {
    let mut detail = format!("{} of {} up", app.up, app.wanted);
    if let Some(count @ 1..) = app.restarts {
        detail += &format!(", {count} {}", if count == 1 { "restart" } else { "restarts" });
    }
    if let Some((first, others)) = app.absent_hosts.split_first() {
        detail += &format!("; its host {first} doesn't answer");
        if !others.is_empty() {
            detail += &format!(", nor do {} more", others.len());
        }
    }
    let (progress, failure) = (app.progress.as_ref(), app.last_task_failure.as_ref());
    if let Some(failure) = failure.filter(|_| state == "restarting") {
        detail += &format!("; its last task ended on {}", failure.host);
    }
    let of_update = progress.and_then(|progress| Some(&progress.failure.as_ref()?.message));
    let cause = of_update.or(match state {
        "failed" | "failing" | "restarting" => failure.map(|failure| &failure.message),
        _ => progress.and_then(|progress| progress.waits_for.as_ref()),
    });
    for reason in cause.into_iter().chain(&app.waits_for_volume) {
        detail += &format!("; {reason}");
    }
    detail
}

/// Shortens a time in RFC 3339 to the form `2014-03-01 23:12 UTC`.
fn minute(time: &str) -> String {
    format!("{:.16} UTC", time.replace('T', " "))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_job_has_failed_until_a_later_run_has_ended() {
        for (previous, last, expected) in [
            ("failed", "running", Some("failed")),
            ("succeeded", "running", None),
            ("succeeded", "waiting", Some("waiting")),
        ] {
            let status = json!({"previousRun": {"state": previous}, "lastRun": {"state": last}});
            let job = Job::deserialize(json!({"status": status})).unwrap();
            assert_eq!(of_job(&job).map(|problem| problem.state).as_deref(), expected);
        }
    }

    #[test]
    fn an_app_that_starts_needs_attention_only_if_it_has_failed_and_nothing_serves() {
        let detail = |up: u32, restarts: u32, failure: &Value| {
            let app = json!({
                "kind": "app", "state": "starting", "wanted": 2, "up": up, "restarts": restarts, "lastTaskFailure": failure
            });
            of_app(&Status::deserialize(app).unwrap()).map(|problem| problem.detail)
        };
        let failure = json!({"host": "b", "message": "The host was rebooted"});
        assert_eq!(
            detail(0, 0, &failure).unwrap(),
            "0 of 2 up; its last task ended on b; The host was rebooted"
        );
        assert_eq!((detail(1, 0, &failure), detail(0, 0, &Value::Null)), (None, None));
        assert_eq!(detail(0, 1, &Value::Null).unwrap(), "0 of 2 up, 1 restart");
    }
}
