//! Compares apps with what was requested, and says what they wait for.

use std::collections::{BTreeMap, BTreeSet};

use meros_draft::json::{items, text};
use meros_draft::ordered;
use meros_proto::labels::{GLOBAL, RESTART, RESTART_MAX_ATTEMPTS, RESTART_WINDOW};
use meros_proto::phrase::NOT_LAUNCHED;
use serde_json::{Value, json};

use super::statuses::Status;
use super::waiting;
use crate::client::api::Api;
use crate::client::outage::is_outage;
use crate::failure::Failure;

/// An app with its tasks and its item in the launch queue.
pub struct AppState {
    pub app: Value,
    /// Null if no instance waits.
    pub queued: Value,
}

impl AppState {
    /// Reads those of the apps and pods `ids` that exist.
    pub async fn read(marathon: &Api, ids: &BTreeSet<String>) -> Result<Vec<Self>, Failure> {
        let only = ids.first().filter(|_| ids.len() == 1).map(|id| format!("&id={id}"));
        let path = format!(
            "/v2/apps?embed=tasks&embed=readiness&embed=lastTaskFailure&embed=numbers{}",
            only.unwrap_or_default()
        );
        let (apps, queue): (Value, Value) =
            (marathon.get(&path).await?, marathon.get("/v2/queue?embed=blockers").await?);
        let queue: BTreeMap<&str, &Value> = items(&queue["queue"])
            .map(|item| (item["pod"]["id"].as_str().unwrap_or(text(&item["app"]["id"])), item))
            .collect();
        let state = |app: &Value| Self {
            app: app.clone(),
            queued: queue.get(text(&app["id"])).copied().cloned().unwrap_or_default(),
        };
        let is_wanted = |it: &&Value| ids.contains(text(&it["id"]));
        let mut states: Vec<_> = items(&apps["apps"]).filter(is_wanted).map(state).collect();
        if states.len() < ids.len() {
            let pods: Value = match marathon.get("/v2/pods/::status").await {
                Err(failure) if is_outage(&failure) => return Err(failure),
                pods => pods.unwrap_or_default(),
            };
            for pod in items(&pods).filter(is_wanted) {
                states.push(state(&pod_as_app(marathon, pod).await?));
            }
        }
        Ok(states)
    }

    pub fn id(&self) -> &str {
        text(&self.app["id"])
    }

    /// Those of the app, or of the pod's containers.
    pub fn images(&self) -> BTreeSet<&str> {
        let of_pod = items(&self.app["containers"]).map(|it| &it["image"]["id"]);
        of_pod
            .chain([&self.app["container"]["docker"]["image"]])
            .filter_map(Value::as_str)
            .collect()
    }

    /// The ids of the tasks that run the current definition and pass its health checks.
    pub fn serving(&self) -> impl Iterator<Item = &str> {
        let serves = |task: &&Value| self.is_as_defined(task) && self.obstacle(task).is_none();
        items(&self.app["tasks"]).filter(serves).map(|task| text(&task["id"]))
    }

    /// How many tasks that are to be updated run, and fail no health check.
    pub fn count_earlier_up(&self) -> usize {
        let is_up = |task: &&Value| {
            task["state"] == "TASK_RUNNING"
                && items(&task["healthCheckResults"]).all(|result| result["alive"] != false)
        };
        items(&self.app["tasks"]).filter(|task| !self.is_as_defined(task)).filter(is_up).count()
    }

    /// How many instances should run. For a global app: one on each agent that has or awaits one.
    pub fn wanted(&self) -> u64 {
        let instances = self.app["instances"].as_u64().unwrap_or_default();
        if self.app["labels"][GLOBAL] != "true" || instances == 0 {
            return instances;
        }
        let with_task =
            items(&self.app["tasks"]).count() as u64 + completed(&self.app) + given_up(&self.app);
        let outdated = items(&self.queued["blockers"]).filter(|it| it["reason"] == "outdated");
        let waiting = self.queued["count"].as_u64().unwrap_or_default();
        with_task + waiting.saturating_sub(outdated.count() as u64)
    }

    /// Whether as many tasks serve or have completed as were requested.
    pub fn is_as_requested(&self) -> bool {
        if self.app["labels"][GLOBAL] == "true" {
            return self.queued.is_null()
                && given_up(&self.app) == 0
                && self.serving().count() == items(&self.app["tasks"]).len();
        }
        Some(self.serving().count() as u64 + completed(&self.app)) >= self.app["instances"].as_u64()
    }

    /// Whether exactly the requested tasks exist and serve, so that a deployment has nothing left to do.
    pub fn is_settled(&self) -> bool {
        let is_global = self.app["labels"][GLOBAL] == "true";
        // A pod that was removed meanwhile has no such field.
        self.app["versionInfo"].is_object()
            && self.is_as_requested()
            && self.reasons().is_empty()
            && (is_global
                || self.app["instances"] == self.serving().count() as u64 + completed(&self.app))
    }

    /// Whether tasks of an earlier definition run that no deployment will replace.
    pub(crate) fn is_outdated(&self) -> bool {
        let is_old = |task| !self.is_as_defined(task) && task["state"] == "TASK_RUNNING";
        items(&self.app["deployments"]).next().is_none() && items(&self.app["tasks"]).any(is_old)
    }

    /// Why the app isn't as requested. The lines stay the same while nothing changes.
    pub fn reasons(&self) -> Vec<String> {
        let mut obstacles: BTreeMap<String, usize> = BTreeMap::new();
        // An ended task only stands for its volumes.
        for task in items(&self.app["tasks"]).filter(|task| task["state"] != "TASK_KILLED") {
            let obstacle = match self.is_as_defined(task) {
                true => self.obstacle(task),
                false => Some("of an earlier version".to_owned()),
            };
            if let Some(obstacle) = obstacle {
                *obstacles.entry(obstacle).or_default() += 1;
            }
        }
        let mut reasons = Vec::from_iter(waiting::reason(&self.queued));
        reasons.extend(waiting::blockers(&self.queued));
        reasons.extend(obstacles.into_iter().map(|(obstacle, count)| {
            format!("{count} {} {obstacle}", if count == 1 { "task" } else { "tasks" })
        }));
        let failure = &self.app["lastTaskFailure"];
        if !self.is_as_requested() && self.is_current(failure) {
            reasons.push(self.last_failure());
        }
        reasons
    }

    pub fn last_failure(&self) -> String {
        match text(&self.app["lastTaskFailure"]["message"]) {
            // Such a task has no output.
            message if NOT_LAUNCHED.begins(message) => {
                format!(
                    "last failure: {message} (on {})",
                    text(&self.app["lastTaskFailure"]["host"])
                )
            }
            message => format!("last failure: {message} (see `meros logs {}`)", self.id()),
        }
    }

    /// Versions are times in one format, so they sort as text.
    pub fn is_current(&self, task: &Value) -> bool {
        task["version"].as_str() >= Some(text(&self.app["versionInfo"]["lastConfigChangeAt"]))
    }

    /// The numbers below an ordered app's partition are meant to keep their revision.
    fn is_as_defined(&self, task: &Value) -> bool {
        let partition = || ordered::settings(&self.app["labels"])?.get("partition")?.as_u64();
        self.is_current(task) || task["number"].as_u64().is_some_and(|it| Some(it) < partition())
    }

    fn obstacle(&self, task: &Value) -> Option<String> {
        let results = || items(&task["healthCheckResults"]);
        let checks = || items(&self.app["healthChecks"]);
        if task["state"] == "TASK_UNREACHABLE" {
            let (host, agent) = (text(&task["host"]), text(&task["slaveId"]));
            return Some(format!(
                "unreachable on {host}; if that is lost for good: `meros agent remove {agent}`"
            ));
        }
        if task["state"] != "TASK_RUNNING" {
            return Some(text(&task["state"]).trim_start_matches("TASK_").to_lowercase());
        }
        if let Some(failed) = results().find(|result| result["alive"] == false) {
            let cause = Some(text(&failed["lastFailureCause"])).filter(|cause| !cause.is_empty());
            return Some(format!("unhealthy: {}", cause.unwrap_or("a health check failed")));
        }
        if task["healthPending"] == true {
            return Some("not healthy yet by the image's HEALTHCHECK".to_owned());
        }
        if results().count() < checks().count() {
            let most =
                |field| checks().filter_map(|check| check[field].as_u64()).max().unwrap_or(0);
            let [delay, interval, grace] =
                ["delaySeconds", "intervalSeconds", "gracePeriodSeconds"].map(most);
            return Some(format!(
                "not healthy yet (delaySeconds {delay}, intervalSeconds {interval}, gracePeriodSeconds {grace})"
            ));
        }
        let is_unready =
            |result: &&Value| result["taskId"] == task["id"] && result["ready"] == false;
        let unready = items(&self.app["readinessCheckResults"]).find(is_unready)?;
        Some(format!("not ready by the check {}", unready["name"]))
    }
}

/// How many of an app's instances have exited with 0, and stay ended.
pub fn completed(app: &Value) -> u64 {
    app["tasksCompleted"].as_u64().unwrap_or(0)
}

/// How many have failed, and stay ended.
pub fn given_up(app: &Value) -> u64 {
    app["tasksGivenUp"].as_u64().unwrap_or(0)
}

/// Says that instances of an app stay ended after failures, and how they run again.
pub fn giving_up(app: &Value) -> Option<[String; 2]> {
    let (id, labels) = (text(&app["id"]), &app["labels"]);
    let policy = match (labels[RESTART_MAX_ATTEMPTS].as_str(), labels[RESTART_WINDOW].as_str()) {
        _ if labels[RESTART] == "never" => "its restart condition is none".to_owned(),
        (Some(most), Some(window)) => format!("its limit of restarts is {most} in {window}"),
        (most, _) => format!("its limit of restarts is {}", most.unwrap_or("reached")),
    };
    let instances = match given_up(app) {
        0 => return None,
        1 => "1 instance".to_owned(),
        count => format!("{count} instances"),
    };
    let again = match items(&app["deployments"]).next() {
        Some(_) => format!("`meros deployment resume {id}` tries again"),
        None => format!("`meros app restart {id}` starts it again"),
    };
    Some([format!("{id} has given up on {instances}: {policy}"), again])
}

/// The status of a pod as an app that has a task for each instance.
pub(crate) async fn pod_as_app(marathon: &Api, pod: &Value) -> Result<Value, Failure> {
    let spec = &pod["spec"];
    let status = Status::of(marathon, text(&spec["id"])).await?;
    // The status is empty if the pod was removed meanwhile.
    let is_complete = status.restarts.is_some();
    let task = |instance: &Value| {
        let containers = || items(&instance["containers"]);
        let state = match text(&instance["status"]) {
            "STABLE" => "TASK_RUNNING",
            "TERMINAL" => "TASK_KILLED",
            _ if containers().any(|it| it["status"] == "TASK_UNREACHABLE") => "TASK_UNREACHABLE",
            other => other,
        };
        let version = text(&instance["specReference"]).rsplit('/').next().filter(|_| is_complete);
        let endpoints = containers().flat_map(|it| items(&it["endpoints"]));
        json!({
            "id": instance["containers"][0]["containerId"].as_str().or(instance["id"].as_str()),
            "state": state,
            "version": version.or(spec["version"].as_str()),
            "host": instance["agentHostname"],
            "slaveId": instance["agentId"],
            "ports": Value::from_iter(endpoints.filter_map(|it| it["allocatedHostPort"].as_u64())),
            "startedAt": instance["statusSince"],
        })
    };
    let disks = items(&spec["containers"]).filter_map(|it| it["resources"]["disk"].as_f64());
    Ok(json!({
        "id": spec["id"],
        "version": spec["version"],
        "versionInfo": is_complete.then(|| json!({"lastConfigChangeAt": status.changed_at})),
        "labels": spec["labels"],
        "containers": spec["containers"],
        "instances": spec["scaling"]["instances"],
        "cpus": status.cpus,
        "mem": status.mem,
        "disk": disks.fold(0.0, |sum, disk| sum + disk),
        "constraints": Value::from_iter(items(&spec["scheduling"]["placement"]["constraints"]).map(
            |it| json!([it["fieldName"], it["operator"], it["value"]])
        )),
        "deployments": status.deployments,
        "progress": status.progress,
        "lastTaskFailure": status.last_task_failure,
        "tasks": Value::from_iter(items(&pod["instances"]).map(task)),
    }))
}
