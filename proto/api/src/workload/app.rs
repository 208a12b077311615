//! An app of Marathon, with what its API adds to a stored one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::field::part;
use super::{Amount, Container, Labels, Port, Rule};

part! {
    App {
        id: String,
        cmd: String,
        args: Vec<String>,
        user: String,
        tty: bool,
        env: BTreeMap<String, Variable>,
        labels: Labels,
        instances: u64,
        cpus: Amount,
        mem: Amount,
        disk: Amount,
        gpus: Amount,
        /// Each is a number or `unlimited`.
        resource_limits: BTreeMap<String, Value>,
        container: Container,
        networks: Vec<Network>,
        port_definitions: Vec<Port>,
        require_ports: bool,
        secrets: BTreeMap<String, Secret>,
        fetch: Vec<Fetch>,
        constraints: Vec<Vec<String>>,
        dependencies: Vec<String>,
        health_checks: Vec<HealthCheck>,
        upgrade_strategy: Strategy,
        backoff_seconds: Amount,
        backoff_factor: Amount,
        task_kill_grace_period_seconds: Amount,
        max_launch_delay_seconds: Amount,
        role: String,

        /// This field and those up to `routes` are Meros's own. Marathon returns them as JSON in labels.
        autoscale: Autoscale,
        disruption_budget: Map<String, Value>,
        global: bool,
        ordered: Map<String, Value>,
        placement: Map<String, Value>,
        priority_class: String,
        rollout: Map<String, Value>,
        routes: Vec<Rule>,

        /// This field and those after it are only in answers.
        version: String,
        version_info: VersionInfo,
        tasks: Vec<Task>,
        tasks_running: u64,
        tasks_healthy: u64,
        tasks_unhealthy: u64,
        tasks_completed: u64,
        tasks_given_up: u64,
        last_task_failure: TaskFailure,
    }
}

/// The value of an environment variable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Variable {
    Text(String),
    /// By its name among the definition's `secrets`.
    Secret {
        secret: String,
    },
}

part! {
    Network {
        mode: String,
        name: String,
        labels: Labels,
    }
}

part! {
    /// A secret or config of the cluster. A job also says where its task gets it.
    Secret {
        source: String,
        key: String,
        env: String,
        file: String,
        pull: bool,
    }
}

part! {
    Fetch {
        uri: String,
        dest_path: String,
        extract: bool,
        executable: bool,
    }
}

part! {
    HealthCheck {
        protocol: String,
        command: Command,
        path: String,
        port: u16,
        port_index: usize,
        interval_seconds: u64,
        timeout_seconds: u64,
        delay_seconds: u64,
        grace_period_seconds: u64,
        max_consecutive_failures: u64,
    }
}

part! {
    Command {
        value: String,
        shell: bool,
    }
}

part! {
    Strategy {
        minimum_health_capacity: Amount,
        maximum_over_capacity: Amount,
    }
}

part! {
    Autoscale {
        min: u32,
        max: u32,
        cpu_percent: Amount,
        memory_percent: Amount,
        requests_per_second: Amount,
        prometheus: Query,
        idle_seconds: Amount,
        scale_up: Window,
        scale_down: Window,
    }
}

part! {
    Query {
        query: String,
        target_per_instance: Amount,
    }
}

part! {
    Window {
        stabilization_window_seconds: Amount,
    }
}

part! {
    VersionInfo {
        last_config_change_at: String,
    }
}

part! {
    Task {
        id: String,
        state: String,
        host: String,
        slave_id: String,
        ports: Vec<u16>,
        /// In an ordered app.
        number: u32,
        version: String,
        staged_at: String,
        started_at: String,
        health_pending: bool,
        health_check_results: Vec<HealthResult>,
    }
}

part! {
    TaskFailure {
        task_id: String,
        message: String,
        version: String,
    }
}

part! {
    HealthResult {
        alive: bool,
        last_failure_cause: String,
    }
}

impl App {
    pub fn has_image(&self) -> bool {
        self.container.docker.image.is_given()
    }

    pub fn has_persistent_volume(&self) -> bool {
        self.container.volumes.iter().any(|volume| volume.persistent.is_given())
    }

    /// Whether it uses the network of its agent.
    pub fn has_host_network(&self) -> bool {
        self.networks.is_empty() || self.networks.iter().any(|network| *network.mode == "host")
    }

    /// Its port definitions, and then its port mappings.
    pub fn ports(&self) -> impl Iterator<Item = &Port> + Clone {
        self.port_definitions.iter().chain(self.container.port_mappings.iter())
    }

    /// Whether `task` has its current configuration. Versions are times in one format, so they sort as text.
    pub fn is_current(&self, task: &Task) -> bool {
        *task.version >= *self.version_info.last_config_change_at
    }
}

impl Variable {
    pub fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    pub fn secret(&self) -> Option<&str> {
        if let Self::Secret { secret } = self { Some(secret) } else { None }
    }
}

impl Network {
    /// One without a name, such as `host` or `container/bridge`.
    pub fn of_mode(mode: &str) -> Self {
        Self { mode: mode.into(), ..Self::default() }
    }

    /// A container network.
    pub fn named(name: &str) -> Self {
        Self { name: name.into(), ..Self::of_mode("container") }
    }
}

impl Strategy {
    pub fn new(minimum_health: impl Into<Amount>, maximum_over: impl Into<Amount>) -> Self {
        let mut strategy = Self::default();
        strategy.minimum_health_capacity.set(minimum_health);
        strategy.maximum_over_capacity.set(maximum_over);
        strategy
    }
}

impl Task {
    pub fn is_running(&self) -> bool {
        *self.state == "TASK_RUNNING"
    }

    /// The result of a health check that it fails.
    pub fn failed_check(&self) -> Option<&HealthResult> {
        self.health_check_results.iter().find(|result| result.alive.given() == Some(&false))
    }
}
