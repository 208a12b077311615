//! The state of apps, pods and groups. Marathon derives it, for its pages and for us.

use std::collections::BTreeMap;

use meros_api::apps;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    App,
    Pod,
    Group,
}

/// One of `/v2/statuses`, with defaults for the fields that Marathon leaves out.
#[derive(Debug, Default)]
pub struct Status {
    pub id: String,
    pub kind: Kind,
    pub state: String,
    pub wanted: u64,
    pub running: u64,
    pub up: u64,
    pub restarts: u64,
    pub version: String,
    pub changed_at: String,
    pub global: bool,
    pub cpus: f64,
    pub mem: f64,
    pub runs: String,
    pub role: String,
    pub labels: Option<BTreeMap<String, String>>,
    pub deployments: Option<Vec<apps::DeploymentId>>,
    pub progress: Option<apps::Progress>,
    pub last_task_failure: Option<apps::TaskFailure>,
    pub last_restart: Option<apps::Restart>,
    pub autoscale: Option<apps::Autoscale>,
    pub route_notes: Vec<String>,
    pub rolled_back: Option<String>,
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
            restarts: it.restarts.unwrap_or_default(),
            version: it.version.unwrap_or_default(),
            changed_at: it.changed_at.unwrap_or_default(),
            global: it.global.unwrap_or_default(),
            cpus: it.cpus.unwrap_or_default(),
            mem: it.mem.unwrap_or_default(),
            runs: it.runs.unwrap_or_default(),
            role: it.role.unwrap_or_default(),
            labels: it.labels,
            deployments: it.deployments,
            last_restart: it.last_restart,
            progress: it.progress,
            last_task_failure: it.last_task_failure,
            autoscale: it.autoscale,
            route_notes: it.route_notes,
            rolled_back: it.rolled_back,
        }
    }
}

impl Status {
    /// Those of `id` and of all within it, with labels that match the selector.
    pub async fn within(marathon: &Api, id: &str, label: &str) -> Result<Vec<Self>, Failure> {
        let query = format!("label={}", utf8_percent_encode(label, NON_ALPHANUMERIC));
        Ok(Self::read(marathon, id, &query).await?.into_iter().map(Self::from).collect())
    }

    pub(super) async fn read(
        marathon: &Api,
        id: &str,
        query: &str,
    ) -> Result<Vec<apps::Status>, Failure> {
        let path = format!("/v2/statuses?id={}&{query}", utf8_percent_encode(id, NON_ALPHANUMERIC));
        Ok(marathon.get::<apps::Statuses>(&path).await?.statuses)
    }

    pub async fn all(marathon: &Api) -> Result<Vec<Self>, Failure> {
        Self::within(marathon, "/", "").await
    }

    pub fn is_deploying(&self) -> bool {
        self.deployments.iter().flatten().next().is_some()
    }

    /// Whether it won't get better by itself.
    pub fn needs_attention(&self) -> bool {
        apps::is_troubled(&self.state)
    }

    /// `paused, 1 of 4 updated`
    pub fn state_with_progress(&self) -> String {
        match updated(&self.progress) {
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
