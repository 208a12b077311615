//! An app as a client sends it: every field optional, nothing defaulted yet.
//!
//! The same type serves create, replace and partial update; what absence means is the business of
//! [`normalise`](crate::api::normalise). Bounds are those of Marathon's schema: what breaks them is
//! "Invalid JSON", before any rule is looked at.

use std::collections::BTreeMap;

use meros_api::workload::own_fields::OwnField;
use meros_marathon_core::apps::{
    ExecutorResources, Fetch, Limit, PortDefinition, ResourceLimits, SecretSource,
};
use meros_marathon_core::health::ReadinessCheck;
use meros_service::json::{
    At, MAX_INT, boolean, costing, integer, list, nonempty_text, number, text,
};
use serde_json::Value;

use super::check::{CheckBody, check};
use super::container::{ContainerBody, container};
use super::extensions::{self, Extensions};
use super::fetch::{FETCH_COST, fetch};
use super::health_check::{HealthCheckBody, health_check};
use super::labels::labels;
use super::literal::one_of;
use super::network::{IpAddressBody, NetworkBody, ip_address, network};
use super::port::{self, port_definition};
use super::readiness_check::readiness_check;
use super::secrets::{self, Variables};
use crate::api::ids;

/// Keys that Marathon shows or once had, and that clients send back.
pub(crate) const HARMLESS_KEYS: &[&str] = &[
    "deployments",
    "groups",
    "lastTaskFailure",
    "readinessCheckResults",
    "residency",
    "storeUrls",
    "tasks",
    "tasksCompleted",
    "tasksGivenUp",
    "tasksHealthy",
    "tasksRunning",
    "tasksStaged",
    "taskStats",
    "tasksStats",
    "tasksUnhealthy",
    "versionInfo",
];

/// The body of an app, field by field.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct AppBody {
    /// Absolute or relative.
    pub(crate) id: Option<String>,
    /// A shell command.
    pub(crate) cmd: Option<String>,
    /// An argument vector.
    pub(crate) args: Option<Vec<String>>,
    /// Cores.
    pub(crate) cpus: Option<f64>,
    /// MiB.
    pub(crate) mem: Option<f64>,
    /// MiB.
    pub(crate) disk: Option<f64>,
    /// How many tasks are wanted.
    pub(crate) instances: Option<i64>,
    /// A pod's `scaling.suspend`: 0 instances count although the body has `autoscale`.
    pub(crate) suspends: bool,
    /// The executor's path; empty or `//cmd` is the command executor.
    pub(crate) executor: Option<String>,
    /// What a custom executor needs beside the task.
    pub(crate) executor_resources: Option<ExecutorResources>,
    pub(crate) gpus: Option<i64>,
    pub(crate) extensions: Extensions,
    /// The user that the task runs as.
    pub(crate) user: Option<String>,
    pub(crate) env: Option<Variables>,
    /// What variables, volumes and the image may name.
    pub(crate) secrets: Option<BTreeMap<String, SecretSource>>,
    /// Free text for tools.
    pub(crate) labels: Option<BTreeMap<String, String>>,
    /// Whether Meros's own labels go too if `labels` lacks them.
    pub(crate) replaces_labels: bool,
    /// Field, operator, value.
    pub(crate) constraints: Option<Vec<Vec<String>>>,
    /// What must run before, absolute or relative.
    pub(crate) dependencies: Option<Vec<String>>,
    /// What is fetched into the sandbox.
    pub(crate) fetch: Option<Vec<Fetch>>,
    /// The older form of `fetch`.
    pub(crate) uris: Option<Vec<String>>,
    /// Seconds.
    pub(crate) backoff_seconds: Option<i64>,
    /// At least 1.
    pub(crate) backoff_factor: Option<f64>,
    /// Seconds.
    pub(crate) max_launch_delay_seconds: Option<i64>,
    /// How much may be missing or too many while upgrading.
    pub(crate) upgrade_strategy: Option<UpgradeStrategyBody>,
    /// Ports of the agent's own network.
    pub(crate) port_definitions: Option<Vec<PortDefinition>>,
    /// The older form of `port_definitions`.
    pub(crate) ports: Option<Vec<u16>>,
    /// Whether the ports asked for are the agent's too.
    pub(crate) require_ports: Option<bool>,
    /// The container that the tasks run in.
    pub(crate) container: Option<ContainerBody>,
    /// The networks that the tasks are attached to.
    pub(crate) networks: Option<Vec<NetworkBody>>,
    /// The older form of `networks`, for tasks that have addresses of their own.
    pub(crate) ip_address: Option<IpAddressBody>,
    /// Upper bounds above the requests.
    pub(crate) resource_limits: Option<ResourceLimits>,
    /// Whether tasks get a terminal.
    pub(crate) tty: Option<bool>,
    /// Roles whose resources may be used.
    pub(crate) accepted_resource_roles: Option<Vec<String>>,
    /// The role that launches.
    pub(crate) role: Option<String>,
    /// Seconds between asking a task to end and killing it.
    pub(crate) task_kill_grace_period_seconds: Option<i64>,
    /// What happens while an agent can't be reached.
    pub(crate) unreachable_strategy: Option<UnreachableBody>,
    /// Which instances are killed first.
    pub(crate) kill_selection: Option<KillSelectionBody>,
    /// Health checks.
    pub(crate) health_checks: Option<Vec<HealthCheckBody>>,
    /// What is asked of a task only to be shown.
    pub(crate) check: Option<CheckBody>,
    /// Readiness checks.
    pub(crate) readiness_checks: Option<Vec<ReadinessCheck>>,
    /// A stored version to go back to.
    pub(crate) version: Option<String>,
    /// Whether any other field than `id` and `version` was sent.
    pub(crate) has_more_than_version: bool,
}

/// `upgradeStrategy`: shares of the wanted instances, 0 to 1. Older Marathons took it with one of
/// both, and so do we.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct UpgradeStrategyBody {
    /// What must stay healthy.
    pub(crate) minimum_health_capacity: Option<f64>,
    /// What may run beyond.
    pub(crate) maximum_over_capacity: Option<f64>,
}

/// `unreachableStrategy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnreachableBody {
    /// `"disabled"`: wait for ever.
    Disabled,
    /// Seconds until a replacement is started, and until the lost one is given up.
    After {
        /// Until a replacement is started.
        inactive_after_seconds: i64,
        /// Until the lost one is given up.
        expunge_after_seconds: i64,
    },
}

/// `killSelection`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KillSelectionBody {
    /// `YOUNGEST_FIRST`
    YoungestFirst,
    /// `OLDEST_FIRST`
    OldestFirst,
}

/// Reads an app that must name itself.
pub(crate) fn named_app(at: At<'_>) -> Option<AppBody> {
    if let Value::Object(_) = at.value() {
        at.fields()?.required("id", |_| Some(()));
    }
    app(at)
}

/// Reads an app that the path may name instead.
pub(crate) fn app(at: At<'_>) -> Option<AppBody> {
    let fields = at.fields()?;
    at.costs(size_of::<AppBody>());
    let mut body = AppBody {
        id: fields.optional("id", ids::in_json),
        cmd: fields.optional("cmd", nonempty_text),
        args: fields.optional("args", list(text)),
        cpus: fields.optional("cpus", number(0.001, f64::MAX)),
        mem: fields.optional("mem", number(0.0, f64::MAX)),
        disk: fields.optional("disk", number(0.0, f64::MAX)),
        instances: fields.optional("instances", integer(0, MAX_INT)),
        suspends: false,
        executor: fields.optional("executor", executor),
        executor_resources: fields.optional("executorResources", executor_resources),
        gpus: fields.optional("gpus", integer(0, MAX_INT)),
        extensions: extensions::read(&fields),
        user: fields.optional("user", text),
        env: fields.optional("env", secrets::variables),
        secrets: fields.optional("secrets", secrets::sources),
        labels: fields.optional("labels", labels),
        replaces_labels: fields.optional("replaceLabels", boolean).unwrap_or(false),
        constraints: fields.optional("constraints", list(constraint)),
        dependencies: fields.optional("dependencies", list(ids::in_json)),
        fetch: fields.optional("fetch", list(fetch)),
        uris: fields.optional("uris", list(costing(FETCH_COST, text))),
        backoff_seconds: fields.optional("backoffSeconds", integer(0, MAX_INT)),
        backoff_factor: fields.optional("backoffFactor", number(1.0, f64::MAX)),
        max_launch_delay_seconds: fields.optional("maxLaunchDelaySeconds", integer(0, MAX_INT)),
        upgrade_strategy: fields.optional("upgradeStrategy", upgrade_strategy),
        port_definitions: fields.optional("portDefinitions", list(port_definition)),
        ports: fields.optional("ports", list(port::number)),
        require_ports: fields.optional("requirePorts", boolean),
        container: fields.optional("container", container),
        networks: fields.optional("networks", list(network)),
        ip_address: fields.optional("ipAddress", ip_address),
        resource_limits: fields.optional("resourceLimits", resource_limits),
        tty: fields.optional("tty", boolean),
        accepted_resource_roles: fields.optional("acceptedResourceRoles", list(text)),
        role: fields.optional("role", nonempty_text),
        task_kill_grace_period_seconds: fields
            .optional("taskKillGracePeriodSeconds", integer(0, MAX_INT)),
        unreachable_strategy: fields.optional("unreachableStrategy", unreachable_strategy),
        kill_selection: fields.optional("killSelection", kill_selection),
        health_checks: fields.optional("healthChecks", list(health_check)),
        check: fields.optional("check", check),
        readiness_checks: fields.optional("readinessChecks", list(readiness_check)),
        version: fields.optional("version", text),
        has_more_than_version: fields
            .names()
            .any(|name| KNOWN.contains(&name) || OwnField::named(name).is_some()),
    };
    if let Some(docker) = body.container.as_ref().and_then(|it| it.docker.as_ref()) {
        let options = docker.parameters.iter().map(|it| &*it.key);
        if let Some(warning) = meros_placement::user_warning(body.user.as_deref(), options) {
            at.warn("/user", warning);
        }
    }
    super::exported::adapt_strategies(&at, &mut body);
    Some(body)
}

/// Marathon's own fields, without `id` and `version`. An unknown one is ignored as if it weren't there.
const KNOWN: &[&str] = &[
    "acceptedResourceRoles",
    "args",
    "backoffFactor",
    "backoffSeconds",
    "check",
    "cmd",
    "constraints",
    "container",
    "cpus",
    "dependencies",
    "disk",
    "env",
    "executor",
    "executorResources",
    "fetch",
    "gpus",
    "healthChecks",
    "instances",
    "ipAddress",
    "killSelection",
    "labels",
    "maxLaunchDelaySeconds",
    "mem",
    "networks",
    "portDefinitions",
    "ports",
    "readinessChecks",
    "requirePorts",
    "residency",
    "resourceLimits",
    "role",
    "secrets",
    "taskKillGracePeriodSeconds",
    "tty",
    "unreachableStrategy",
    "upgradeStrategy",
    "uris",
    "user",
];

/// `//cmd`, a path, or nothing.
fn executor(at: At<'_>) -> Option<String> {
    let executor = text(at.clone())?;
    let path = executor.strip_prefix('/').unwrap_or(&executor);
    let fits = executor.is_empty()
        || executor.starts_with("//cmd")
        || path.split('/').all(|segment| !segment.is_empty());
    if fits { Some(executor) } else { at.fault("error.pattern") }
}

fn constraint(at: At<'_>) -> Option<Vec<String>> {
    let parts = list(text)(at.clone())?;
    at.costs(super::constraint::cost(&parts));
    match parts.len() {
        0 | 1 => at.fault("error.minLength"),
        2 | 3 => Some(parts),
        _ => at.fault("error.maxLength"),
    }
}

pub(crate) fn kill_selection(at: At<'_>) -> Option<KillSelectionBody> {
    one_of(&[
        ("YOUNGEST_FIRST", KillSelectionBody::YoungestFirst),
        ("OLDEST_FIRST", KillSelectionBody::OldestFirst),
    ])(at)
}

pub(crate) fn executor_resources(at: At<'_>) -> Option<ExecutorResources> {
    let (fields, default) = (at.fields()?, ExecutorResources::default());
    let amount = |name, default| fields.optional(name, number(0.0, f64::MAX)).unwrap_or(default);
    Some(ExecutorResources {
        cpus: amount("cpus", default.cpus),
        mem: amount("mem", default.mem),
        disk: amount("disk", default.disk),
    })
}

pub(crate) fn upgrade_strategy(at: At<'_>) -> Option<UpgradeStrategyBody> {
    let fields = at.fields()?;
    Some(UpgradeStrategyBody {
        minimum_health_capacity: fields.optional("minimumHealthCapacity", number(0.0, 1.0)),
        maximum_over_capacity: fields.optional("maximumOverCapacity", number(0.0, 1.0)),
    })
}

pub(crate) fn resource_limits(at: At<'_>) -> Option<ResourceLimits> {
    let fields = at.fields()?;
    Some(ResourceLimits {
        cpus: fields.optional("cpus", limit),
        mem: fields.optional("mem", limit),
    })
}

/// A number, or `"unlimited"`.
fn limit(at: At<'_>) -> Option<Limit> {
    match at.value().is_string() {
        true => one_of(&[("unlimited", Limit::Unlimited)])(at),
        false => number(0.0, f64::MAX)(at).map(Limit::Amount),
    }
}

pub(crate) fn unreachable_strategy(at: At<'_>) -> Option<UnreachableBody> {
    if at.value().is_string() {
        return one_of(&[("disabled", UnreachableBody::Disabled)])(at);
    }
    let fields = at.fields()?;
    let seconds = |name| fields.optional(name, integer(0, MAX_INT)).unwrap_or(0);
    Some(UnreachableBody::After {
        inactive_after_seconds: seconds("inactiveAfterSeconds"),
        expunge_after_seconds: seconds("expungeAfterSeconds"),
    })
}
