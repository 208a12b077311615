//! The state of apps, pods and groups. Marathon derives it, for its pages and for us.

use meros_api::apps;
use meros_draft::json::{items, text};
use meros_proto::labels::GLOBAL;
use meros_sdk::http::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Value, json};

use super::deployment::updated;
use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::numbers::ago;

/// The most urgent first.
pub const STATES: [&str; 11] = [
    "failed",
    "failing",
    "unhealthy",
    "paused",
    "waiting",
    "deploying",
    "starting",
    "running",
    "idle",
    "completed",
    "suspended",
];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    #[default]
    App,
    Pod,
    Group,
}

/// One of `/v2/statuses` as `--json` prints it: also with the fields that Marathon leaves out.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    pub id: String,
    pub kind: Kind,
    pub state: String,
    pub wanted: u64,
    pub running: u64,
    pub up: u64,
    /// `None` with a Marathon that doesn't count them.
    pub restarts: Option<u64>,
    pub version: String,
    pub changed_at: String,
    pub global: bool,
    pub cpus: f64,
    pub mem: f64,
    pub runs: String,
    pub role: String,
    pub labels: Value,
    pub deployments: Value,
    pub progress: Option<apps::Progress>,
    pub(crate) last_task_failure: Option<apps::TaskFailure>,
    pub last_restart: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<apps::Autoscale>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub route_notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waits_for_volume: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) absent_hosts: Vec<String>,
}

impl From<apps::Status> for Status {
    fn from(it: apps::Status) -> Self {
        let kind = [Kind::Pod, Kind::Group].into_iter().find(|kind| kind.name() == it.kind);
        Self {
            kind: kind.unwrap_or_default(),
            id: it.id,
            state: it.state,
            wanted: it.wanted,
            running: it.running,
            up: it.up,
            restarts: it.restarts,
            version: it.version.unwrap_or_default(),
            changed_at: it.changed_at.unwrap_or_default(),
            global: it.global.unwrap_or_default(),
            cpus: it.cpus.unwrap_or_default(),
            mem: it.mem.unwrap_or_default(),
            runs: it.runs.unwrap_or_default(),
            role: it.role.unwrap_or_default(),
            labels: json!(it.labels),
            deployments: json!(it.deployments),
            last_restart: json!(it.last_restart),
            progress: it.progress,
            last_task_failure: it.last_task_failure,
            autoscale: it.autoscale,
            route_notes: it.route_notes,
            rolled_back: it.rolled_back,
            waits_for_volume: it.waits_for_volume,
            absent_hosts: it.absent_hosts,
        }
    }
}

impl Status {
    /// Those of `id` and of all within it, with labels that match the selector.
    pub async fn within(marathon: &Api, id: &str, label: &str) -> Result<Vec<Self>, Failure> {
        let [own, selector] = [id, label].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
        match marathon
            .get::<apps::Statuses>(&format!("/v2/statuses?id={own}&label={selector}"))
            .await
        {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) && label.is_empty() => {}
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
                return Err(Failure::new("--label needs a Marathon of Meros 0.3.0 or later"));
            }
            answer => return answer.map(|it| it.statuses.into_iter().map(Self::from).collect()),
        }
        let embeds = ["groups", "pods", "apps", "apps.counts", "apps.deployments"];
        let path = format!("/v2/groups?embed=group.{}", embeds.join("&embed=group."));
        let mut all = Vec::new();
        estimate_group(&marathon.get(&path).await?, &mut all);
        all.retain(|it| std::path::Path::new(&it.id).starts_with(id));
        all.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(all)
    }

    pub async fn all(marathon: &Api) -> Result<Vec<Self>, Failure> {
        Self::within(marathon, "/", "").await
    }

    /// Empty if it was removed meanwhile.
    pub async fn of(marathon: &Api, id: &str) -> Result<Self, Failure> {
        let all = Self::within(marathon, id, "").await?;
        Ok(all.into_iter().find(|it| it.id == id).unwrap_or_default())
    }

    /// Whether it won't get better by itself.
    pub fn needs_attention(&self) -> bool {
        meros_web::attention::is_troubled_app(&self.state)
    }

    /// `paused, 1 of 4 updated`
    pub fn state_with_progress(&self) -> String {
        match updated([&json!(self.progress)]) {
            Some(progress) => format!("{}, {progress}", self.state),
            None => self.state.clone(),
        }
    }

    /// What Marathon says about a rollback, autoscaling and the route, each with a heading.
    pub fn notes(&self) -> Vec<(&'static str, String)> {
        let decision = |it: &apps::Decision| {
            let outcome = match it.from == it.to {
                true => format!("stays at {}", it.to),
                false => format!("from {} to {}", it.from, it.to),
            };
            format!("{outcome}, {}: {}", ago(&it.at), it.reason)
        };
        let pause = if self.state == "suspended" { ", once it is resumed" } else { "" };
        let autoscale = self.autoscale.as_ref();
        let bounds = autoscale.map(|it| format!("{} to {} instances{pause}", it.min, it.max));
        let last = autoscale.and_then(|it| it.last_decision.as_ref()).map(decision);
        let change = autoscale.and_then(|it| it.last_change.as_ref()).map(decision);
        let all = [
            ("rolled back", self.rolled_back.clone()),
            ("autoscale", bounds),
            ("decision", last.filter(|it| Some(it) != change.as_ref())),
            ("scaled", change),
        ];
        let routes = self.route_notes.iter().map(|it| ("gateway", it.clone()));
        all.into_iter().filter_map(|(name, text)| Some((name, text?))).chain(routes).collect()
    }

    /// `2/3`
    pub fn fraction(&self) -> String {
        match self.global {
            true => format!("{}/global", self.running),
            false => format!("{}/{}", self.running, self.wanted),
        }
    }

    pub fn restart_count(&self) -> String {
        self.restarts.map_or("-".to_owned(), |count| count.to_string())
    }
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::App => "app",
            Self::Pod => "pod",
            Self::Group => "group",
        }
    }
}

/// Adds what the counts of an earlier Marathon tell about a group and its members.
fn estimate_group(group: &Value, all: &mut Vec<Status>) {
    let first = all.len();
    all.extend(items(&group["apps"]).map(estimate_app));
    all.extend(items(&group["pods"]).map(estimate_pod));
    items(&group["groups"]).for_each(|inner| estimate_group(inner, all));
    let members = || all[first..].iter().filter(|it| it.kind != Kind::Group);
    let state = STATES.into_iter().find(|state| members().any(|it| it.state == *state));
    let status = Status {
        kind: Kind::Group,
        state: state.unwrap_or("empty").to_owned(),
        wanted: members().map(|it| it.wanted).sum(),
        running: members().map(|it| it.running).sum(),
        up: members().map(|it| it.up).sum(),
        ..described(group)
    };
    all.extend(Some(status).filter(|it| it.id != "/"));
}

fn estimate_app(app: &Value) -> Status {
    let count = |key: &str| app[key].as_u64().unwrap_or_default();
    let (wanted, running, unhealthy) =
        (count("instances"), count("tasksRunning"), count("tasksUnhealthy"));
    let words = [&app["container"]["docker"]["image"], &app["cmd"]].into_iter();
    let state = match items(&app["deployments"]).len() {
        _ if unhealthy > 0 => "unhealthy",
        0 => state_by_counts(running, wanted),
        _ => "deploying",
    };
    Status {
        state: state.to_owned(),
        wanted,
        running,
        up: running.saturating_sub(unhealthy),
        runs: Vec::from_iter(words.chain(items(&app["args"])).filter_map(Value::as_str)).join(" "),
        ..described(app)
    }
}

fn estimate_pod(pod: &Value) -> Status {
    let spec = &pod["spec"];
    let up = items(&pod["instances"]).filter(|it| it["status"] == "STABLE").count() as u64;
    let wanted = spec["scaling"]["instances"].as_u64().unwrap_or_default();
    let names = Vec::from_iter(items(&spec["containers"]).map(|it| text(&it["name"])));
    let sum = |key: &str| {
        items(&spec["containers"]).filter_map(|it| it["resources"][key].as_f64()).sum::<f64>()
    };
    Status {
        kind: Kind::Pod,
        state: state_by_counts(up, wanted).to_owned(),
        wanted,
        running: up,
        up,
        cpus: sum("cpus"),
        mem: sum("mem"),
        runs: format!("Pod: {}", names.join(", ")),
        ..described(spec)
    }
}

fn state_by_counts(running: u64, wanted: u64) -> &'static str {
    match wanted {
        0 => "suspended",
        _ if running < wanted => "waiting",
        _ => "running",
    }
}

/// What a definition says by itself.
fn described(definition: &Value) -> Status {
    let version = text(&definition["version"]);
    let changed_at = definition["versionInfo"]["lastConfigChangeAt"].as_str();
    Status {
        id: text(&definition["id"]).to_owned(),
        version: version.to_owned(),
        changed_at: changed_at.unwrap_or(version).to_owned(),
        global: definition["labels"][GLOBAL] == "true",
        cpus: definition["cpus"].as_f64().unwrap_or_default(),
        mem: definition["mem"].as_f64().unwrap_or_default(),
        role: text(&definition["role"]).to_owned(),
        labels: definition["labels"].clone(),
        ..Status::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_counts_of_an_earlier_marathon_give_states_and_sums() {
        let app = |id, running| json!({"id": id, "instances": 2, "tasksRunning": running});
        let pod = json!({
            "spec": {"id": "/g/h/p", "scaling": {"instances": 1}}, "instances": [{"status": "STABLE"}],
        });
        let inner = json!({"id": "/g/h", "pods": [pod]});
        let group = json!({"id": "/g", "apps": [app("/g/b", 1)], "groups": [inner]});
        let mut all = Vec::new();
        estimate_group(&json!({"id": "/", "apps": [app("/a", 2)], "groups": [group]}), &mut all);
        assert_eq!(
            Vec::from_iter(all.iter().map(|it| format!(
                "{} {} {}",
                it.id,
                it.fraction(),
                it.state
            ))),
            [
                "/a 2/2 running",
                "/g/b 1/2 waiting",
                "/g/h/p 1/1 running",
                "/g/h 1/1 running",
                "/g 2/3 waiting"
            ]
        );
    }
}
