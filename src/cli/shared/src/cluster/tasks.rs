//! The tasks that the master knows, and how users name them.

use std::io::IsTerminal as _;

use meros_draft::json::items;
use meros_proto::labels::{IMAGE_VOLUMES, INSTANCE_NUMBER};
use meros_proto::time::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::amounts::Amounts;
use super::names::GENERATED_PART_MIN;
use crate::client::api::Api;
use crate::failure::Failure;

pub use meros_services::task::app_of;

/// The master's answer to `/tasks`, newest first.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Tasks {
    pub tasks: Vec<Task>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Task {
    pub id: String,
    pub name: String,
    pub framework_id: String,
    pub executor_id: String,
    pub slave_id: String,
    pub role: String,
    pub state: String,
    pub resources: Amounts,
    pub statuses: Vec<Status>,
    /// From a master that has learned of the task from its agent, and so lacks the first statuses.
    pub start_time: Option<f64>,
    pub discovery: Discovery,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Discovery {
    labels: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Status {
    pub state: String,
    pub healthy: Option<bool>,
    timestamp: f64,
    labels: Value,
    container_status: ContainerStatus,
}

#[derive(Debug, Default, Deserialize)]
struct ContainerStatus {
    container_id: Option<Value>,
}

pub const ALL: &str = "/tasks?limit=-1";

impl Tasks {
    pub async fn of(master: &Api) -> Result<Self, Failure> {
        master.get(ALL).await
    }
}

impl Task {
    /// The id of its executor; that of a command task has the task's id.
    pub fn executor(&self) -> &str {
        if self.executor_id.is_empty() { &self.id } else { &self.executor_id }
    }

    /// Whether it is in the namespace to which lists are limited.
    pub fn is_listed(&self) -> bool {
        crate::cluster::namespace::lists_objects_of(self.role.split('/').next().unwrap_or_default())
    }

    pub fn has_ended(&self) -> bool {
        has_ended(&self.state)
    }

    /// That of its instance in an ordered app.
    pub fn number(&self) -> Option<&str> {
        items(&self.discovery.labels["labels"]).find(|it| it["key"] == INSTANCE_NUMBER)?["value"]
            .as_str()
    }

    /// Whether its agent keeps files outside named volumes for its successor.
    pub fn has_kept_files(&self) -> bool {
        self.statuses.iter().flat_map(|it| items(&it.labels)).any(|it| it["key"] == IMAGE_VOLUMES)
    }

    /// The time of its first status.
    pub fn began_at(&self) -> Option<Timestamp> {
        self.start_time.map(Timestamp::from_secs_f64).or(self.statuses.first().map(Status::at))
    }

    /// How many tasks came before it in its instance of an app or pod, or in its run of a job. The id tells.
    pub fn restarts(&self) -> Option<u64> {
        let last = || self.id.rsplit('.').next()?.parse::<u64>().ok();
        match self.id.strip_prefix("ct:") {
            Some(chronos) => chronos.split(':').nth(1)?.parse().ok(),
            None if self.id.contains(".instance-") => last()?.checked_sub(1),
            None => job_of(&self.id).and_then(|_| last()),
        }
    }

    /// The time of its last status.
    pub fn changed_at(&self) -> Option<Timestamp> {
        self.statuses.last().map(Status::at)
    }

    /// Its `ContainerID`, once it has started.
    pub fn container(&self) -> Option<&Value> {
        self.statuses.iter().find_map(|status| status.container_status.container_id.as_ref())
    }
}

impl Status {
    pub fn at(&self) -> Timestamp {
        Timestamp::from_secs_f64(self.timestamp)
    }
}

/// Whether a task's id contains `text`, which may be an app's id or a short name of `meros logs`.
pub fn id_matches(id: &str, text: &str) -> bool {
    let part = in_task_id(text);
    has_part(id, &part) || has_part(&id.replacen(".instance-", ".", 1), &part)
}

/// Whether `id` contains `text`. A short text isn't looked for in a UUID.
pub fn has_part(id: &str, text: &str) -> bool {
    if text.is_empty() || text.len() >= GENERATED_PART_MIN || text.contains('.') {
        return id.contains(text);
    }
    let is_uuid = |part: &str| part.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    id.split('.').any(|part| part.contains(text) && !is_uuid(part.trim_start_matches("instance-")))
}

/// An app's id as it appears in the ids of its tasks: `/shop/web` is `shop_web`.
pub(crate) fn in_task_id(app: &str) -> String {
    app.trim_start_matches('/').replace('/', "_")
}

/// The job and the run that a task of the batch framework belongs to.
pub fn job_of(task: &str) -> Option<(&str, u64)> {
    if let Some(chronos) = task.strip_prefix("ct:") {
        let (job, run) = chronos.splitn(3, ':').nth(2)?.rsplit_once(':')?;
        return Some((job, run.parse().ok()?));
    }
    let is_number = |text: &&str| text.parse::<u64>().is_ok();
    if let [attempt, index, run, due, job] = Vec::from_iter(task.rsplitn(5, '.'))[..]
        && [attempt, index, due].iter().all(is_number)
    {
        return Some((job, run.parse().ok()?));
    }
    // Metronome's: the time in 14 digits, and the end of the run's number.
    let (job, run) = task.rsplit_once('.')?.0.rsplit_once('_')?;
    let (time, run) = run.split_at_checked(14).filter(|(_, run)| run.len() == 5)?;
    is_number(&time).then_some((job, u64::from_str_radix(run, 16).ok()?))
}

/// Distinguishes the instances of an app: `web.instance-1c4b19db-431f-...` is `web.1c4b19db`.
pub fn short_name(id: &str) -> String {
    match id.rsplit_once(".instance-") {
        Some((app, rest)) => format!("{app}.{}", rest.split(['-', '.']).next().unwrap_or_default()),
        None => id.to_owned(),
    }
}

/// Distinguishes their tasks, too: `web.1c4b19db.3`, in a pod `clock.1c4b19db.ticker.3`.
pub fn short_id(id: &str) -> String {
    let rest = id.rsplit_once(".instance-").map_or("", |(_, rest)| rest);
    let parts = rest.split('.').skip(1).filter(|part| *part != "_app");
    parts.fold(short_name(id), |short, part| format!("{short}.{part}"))
}

/// The short id on a terminal. Scripts get the whole one, which the APIs take.
pub fn shown_id(id: &str) -> String {
    if std::io::stdout().is_terminal() { short_id(id) } else { id.to_owned() }
}

/// Whether `name` is the whole or the short name of a task of Marathon, of its instance, or of its container there.
pub fn is_named(task: &str, name: &str) -> bool {
    let Some((app, _)) = task.rsplit_once(".instance-") else { return false };
    let begins =
        |id: &str| id.strip_prefix(name).is_some_and(|it| it.is_empty() || it.starts_with('.'));
    name.len() > app.len() && (begins(task) || begins(&short_id(task)))
}

pub fn has_ended(state: &str) -> bool {
    use meros_proto::v1::TaskState;
    TaskState::from_str_name(state).is_some_and(meros_proto::task_state::is_terminal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ids_of_apps_pods_and_jobs_tell_the_restarts() {
        for (id, restarts) in [
            ("web.instance-62f37f59-aa._app.1", Some(0)),
            ("clock.instance-99999999-dd.tick.3", Some(2)),
            ("daily.report.1700000000000.7.0.4", Some(4)),
            ("ct:1700000000000:1:backup:9", Some(1)),
            ("clean_up_202601020304050000a.0", Some(0)),
            ("spark.17", None),
        ] {
            assert_eq!(Task { id: id.to_owned(), ..Task::default() }.restarts(), restarts, "{id}");
        }
    }

    #[test]
    fn a_short_word_selects_no_task_by_the_chance_of_its_id() {
        let id = "shop_web.instance-62db7f59-0c11-4e52-9a6b-5d1f0c2e7a90.log.1";
        for text in ["", "web", "/shop/web", "log", "62db", "web.62"] {
            assert!(id_matches(id, text), "{text}");
        }
        assert!(!id_matches(id, "db") && !id_matches(id, "/db"));
    }
}
