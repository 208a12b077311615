//! Decides from what was observed whether a change of apps has succeeded, or isn't worth waiting for. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_api::deployments::{Deployment, Event};
use meros_api::reason::Reason;
use meros_proto::phrase::NOT_LAUNCHED;

use super::apps::AppState;
use super::failed_starts::FailedStarts;

/// An app counts as crashing when this many tasks for each instance end after its deployment.
pub(super) const FAILURES_MAX: u64 = 3;
/// Tasks may crash until what they need has started.
const CRASHES_WAIT: Duration = Duration::from_secs(120);
/// An app whose last task has failed longer ago may have recovered.
const RECENT: Duration = Duration::from_secs(2);
/// An update counts as failed when one agent has tried so often to get its images and files.
const FETCH_ATTEMPTS_MAX: u32 = 3;

/// What was seen of the apps so far. Times count from the start of the change.
#[derive(Default)]
pub(super) struct Observations {
    failures: BTreeMap<String, Failures>,
    failed_starts: FailedStarts,
    /// The failed attempts to fetch that each app had when it was first seen.
    earlier_fetches: BTreeMap<String, u32>,
    /// When each task was first seen serving.
    serving_since: BTreeMap<String, Duration>,
}

#[derive(Default)]
struct Failures {
    /// Of tasks that had started.
    count: u64,
    last_at: Duration,
    last_message: String,
}

/// Why waiting for an app is pointless.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Hopeless {
    ChangedAgain,
    GivenUp { what: String, remedy: String },
    NoAgent,
    NoRoomToUpdate,
    Outdated,
    CannotStart(String),
    KeepsEnding(String),
    CannotFetch(String),
}

impl Observations {
    /// Records that a task has ended by itself, or is unhealthy. Returns whether the last one had the same `message`.
    pub(super) fn note_failure(&mut self, now: Duration, event: &Event, message: &str) -> bool {
        let failures = self.failures.entry(event.app_id.clone()).or_default();
        if NOT_LAUNCHED.begins(message) {
            self.failed_starts.note(&event.app_id, &event.task_id, &event.slave_id);
        } else {
            (failures.count, failures.last_at) = (failures.count + 1, now);
        }
        std::mem::replace(&mut failures.last_message, message.to_owned()) == message
    }

    /// The deployment has ended, so earlier crashes no longer count.
    pub(super) fn forgive_crashes(&mut self) {
        self.failures.values_mut().for_each(|failures| failures.count = 0);
    }

    pub(super) fn last_failure(&self, app: &str) -> Option<&str> {
        Some(&self.failures.get(app)?.last_message)
    }

    pub(super) fn has_many_crashes(&self) -> bool {
        self.failures.values().any(|failures| failures.count > FAILURES_MAX)
    }

    /// Judges an app while its deployment runs. Crashes end the wait only if the command `minds_crashes`.
    pub(super) fn judge_deploying(
        &self,
        now: Duration,
        state: &AppState,
        minds_crashes: bool,
    ) -> Result<(), Hopeless> {
        self.judge_starts(state)?;
        match self.failures.get(state.id()).filter(|_| minds_crashes && now >= CRASHES_WAIT) {
            Some(failures)
                if failures.count > crashes_max(state) && now < failures.last_at + RECENT =>
            {
                Err(Hopeless::KeepsEnding(failures.last_message.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Judges an app after the deployment of the change with this `version`.
    pub(super) fn judge_deployed(&self, state: &AppState, version: &str) -> Result<(), Hopeless> {
        // Versions are times in one format, so they sort as text.
        if state.status.version.as_str() > version {
            return Err(Hopeless::ChangedAgain);
        }
        if let Some([what, remedy]) = state.giving_up() {
            return Err(Hopeless::GivenUp { what, remedy });
        }
        if state.is_outdated() && state.has_reason(|it| matches!(it, Reason::AgentOutdated { .. }))
        {
            return Err(Hopeless::NoRoomToUpdate);
        }
        if state.is_outdated() && !state.details.is_as_requested {
            return Err(Hopeless::Outdated);
        }
        self.judge_starts(state)?;
        match self.failures.get(state.id()) {
            Some(failures) if failures.count >= crashes_max(state) => {
                Err(Hopeless::KeepsEnding(failures.last_message.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Fails if `deployment` keeps the old instances of an app because agents can't get its new images or files.
    pub(super) fn judge_fetches(
        &mut self,
        app: &str,
        deployment: &Deployment,
    ) -> Result<(), Hopeless> {
        let Some(progress) = deployment.progress_of(app) else { return Ok(()) };
        let failure = progress.failure.clone().unwrap_or_default();
        // An attempt before this command may have lacked what the user has corrected since, such as a password.
        let earlier = *self.earlier_fetches.entry(app.to_owned()).or_insert(failure.attempts);
        if failure.attempts < FETCH_ATTEMPTS_MAX || failure.attempts == earlier {
            return Ok(());
        }
        Err(Hopeless::CannotFetch(failure.message))
    }

    /// Whether an app is as requested, and each of its tasks has served for the time `monitor`.
    pub(super) fn is_up(&mut self, now: Duration, state: &AppState, monitor: Duration) -> bool {
        let mut is_up = state.details.is_as_requested;
        for task in state.serving() {
            is_up &= *self.serving_since.entry(task.id.clone()).or_insert(now) + monitor <= now;
        }
        is_up
    }

    fn judge_starts(&self, state: &AppState) -> Result<(), Hopeless> {
        let id = state.id();
        if state.details.is_as_requested || !self.failed_starts.is_hopeless(id, state.status.global)
        {
            return Ok(());
        }
        Err(Hopeless::CannotStart(self.last_failure(id).unwrap_or_default().to_owned()))
    }
}

/// Fails if the runtimes of no agent can run an app.
pub(super) fn judge_agents(state: &AppState) -> Result<(), Hopeless> {
    match state.has_reason(|reason| matches!(reason, Reason::Unsupported { everywhere: true, .. }))
    {
        true => Err(Hopeless::NoAgent),
        false => Ok(()),
    }
}

fn crashes_max(state: &AppState) -> u64 {
    // A global app is allowed as many as one instance.
    FAILURES_MAX * if state.status.global { 1 } else { state.status.wanted.max(1) }
}

#[cfg(test)]
mod tests {
    use meros_api::apps::Status;
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn state(details: &Value) -> AppState {
        let status = json!({"id": "/a", "wanted": 1, "version": "2", "details": details});
        Status::deserialize(status).unwrap().into()
    }

    fn after(failures: &[(u64, &str)]) -> Observations {
        let mut seen = Observations::default();
        for (at, message) in failures {
            let event = json!({"appId": "/a", "taskId": "a.instance-1._app.1", "slaveId": "s"});
            seen.note_failure(seconds(*at), &Event::deserialize(event).unwrap(), message);
        }
        seen
    }

    #[test]
    fn an_app_is_up_once_each_serving_task_has_lasted() {
        let serving =
            |id| state(&json!({"isAsRequested": true, "tasks": [{"id": id, "serves": true}]}));
        let mut seen = Observations::default();
        for (at, observed, is_up) in [
            (0, state(&json!({})), false),
            (1, serving("first"), false),
            (2, serving("second"), false),
            (3, serving("second"), false),
            (4, serving("second"), true),
            (5, state(&json!({})), false),
        ] {
            assert_eq!(seen.is_up(seconds(at), &observed, seconds(2)), is_up, "at {at}");
        }
    }

    #[test]
    fn after_its_deployment_an_app_is_awaited_unless_that_is_pointless() {
        let old = json!([{"isOutdated": true, "state": "TASK_RUNNING"}]);
        let no_room = json!([{"kind": "agentOutdated", "agent": "one", "message": ""}]);
        let given_up = json!([{"kind": "givenUp", "app": "", "instances": 1, "policy": "", "message": "ended"}]);
        let remedy = "`meros app restart /a` starts it again".to_owned();
        let unstarted = format!("{NOT_LAUNCHED}: no image");
        for (details, failures, version, expected) in [
            (json!({}), vec![], "2", None),
            (json!({}), vec![], "1", Some(Hopeless::ChangedAgain)),
            (json!({"tasks": old}), vec![], "2", Some(Hopeless::Outdated)),
            (json!({"tasks": old, "isAsRequested": true}), vec![], "2", None),
            (
                json!({"tasks": old, "reasons": no_room}),
                vec![],
                "2",
                Some(Hopeless::NoRoomToUpdate),
            ),
            (
                json!({"reasons": given_up}),
                vec![],
                "2",
                Some(Hopeless::GivenUp { what: "ended".into(), remedy }),
            ),
            (json!({}), vec![(1, "exit"); 2], "2", None),
            (json!({}), vec![(1, "exit"); 3], "2", Some(Hopeless::KeepsEnding("exit".into()))),
            (json!({}), vec![(1, &*unstarted); 2], "2", None),
            (
                json!({}),
                vec![(1, &*unstarted); 3],
                "2",
                Some(Hopeless::CannotStart(unstarted.clone())),
            ),
        ] {
            let verdict = after(&failures).judge_deployed(&state(&details), version);
            assert_eq!(verdict.err(), expected, "{details} after {failures:?}");
        }
    }

    #[test]
    fn during_its_deployment_only_late_and_recent_crashes_end_the_wait() {
        for (count, last_at, now, minds_crashes, goes_on) in [
            (4, 120, 121, true, false),
            (4, 120, 121, false, true),
            (3, 120, 121, true, true),
            (4, 100, 101, true, true),
            (4, 100, 121, true, true),
        ] {
            let seen = after(&vec![(last_at, "exit"); count]);
            let verdict = seen.judge_deploying(seconds(now), &state(&json!({})), minds_crashes);
            assert_eq!(verdict.is_ok(), goes_on, "{count} until {last_at}, at {now}");
        }
    }

    #[test]
    fn only_an_attempt_to_fetch_during_the_command_ends_the_wait() {
        for (attempts, goes_on) in
            [([0, 2], true), ([0, 3], false), ([7, 7], true), ([7, 8], false)]
        {
            let mut seen = Observations::default();
            let [_, last] = attempts.map(|attempts| {
                let progress = json!([{"app": "/a", "failure": {"attempts": attempts}}]);
                seen.judge_fetches(
                    "/a",
                    &Deployment::deserialize(json!({"progress": progress})).unwrap(),
                )
            });
            assert_eq!(last.is_ok(), goes_on, "{attempts:?}");
        }
    }
}
