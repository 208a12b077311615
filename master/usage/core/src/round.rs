//! What the leader has observed in one sample interval.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Allocation, Requests, TaskSum};

/// The tasks that are counted together.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct App {
    pub namespace: String,
    /// The framework's name.
    pub framework: String,
    /// The id of an app or pod of Marathon, otherwise the tasks' name.
    pub name: String,
}

/// What ACLs need to know of an app's tasks, also after those have ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub framework_id: String,
    pub principal: Option<String>,
    pub framework_user: String,
    pub user: String,
}

impl Owner {
    /// The most that are kept for an app.
    pub const PER_APP_MAX: usize = 4;
}

/// Of an app, an agent or the cluster.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    pub tasks: TaskSum,
    pub allocated: Allocation,
    pub instances: u32,
    pub restarts: u32,
    /// Of an agent: the CPUs and memory that its host uses.
    pub host: [Option<f32>; 2],
    /// Of an app.
    pub requests: Option<Requests>,
    /// Of an app.
    pub owners: Vec<Owner>,
    /// When the revisions of newly launched tasks were made, in seconds since 1970.
    pub revisions: BTreeSet<u64>,
}

#[derive(Debug, Clone, Default)]
pub struct Round {
    /// Seconds since 1970.
    pub time: u64,
    /// The seconds in which requests were counted. `None`: no gateway has reported.
    pub traffic_secs: Option<f64>,
    pub cluster: Observation,
    /// By id. Other agents get a gap.
    pub agents: Vec<(String, Observation)>,
    /// Other apps had neither tasks nor requests.
    pub apps: BTreeMap<App, Observation>,
}
