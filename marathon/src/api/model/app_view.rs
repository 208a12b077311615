//! An app as it is shown.
//!
//! Which fields are always there and which are dropped when empty is part of the contract: clients
//! index `labels` and `networks` without looking, and never see the deprecated forms.

use std::collections::{BTreeMap, BTreeSet};

use meros_marathon_core::apps::{
    ExecutorResources, KillSelection, RunSpec, SecretSource, UnreachableStrategy, UpgradeStrategy,
    VersionInfo,
};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_service::json::natural;
use meros_task::LimitsJson;
use serde::{Serialize, Serializer};

use super::check::CheckView;
use super::constraint::ConstraintView;
use super::container::ContainerView;
use super::fetch::FetchView;
use super::health_check::HealthCheckView;
use super::implied_limits::are_implied;
use super::network::NetworkView;
use super::port::PortDefinitionView;
use super::readiness_check::ReadinessCheckView;
use super::secrets::{VariableView, shown_variables};

/// An app's definition.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AppView<'a> {
    id: &'a PathId,
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted_resource_roles: Option<&'a BTreeSet<String>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    args: &'a [String],
    #[serde(serialize_with = "natural")]
    backoff_factor: f64,
    backoff_seconds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    check: Option<CheckView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cmd: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    constraints: Vec<ConstraintView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<ContainerView<'a>>,
    #[serde(serialize_with = "natural")]
    cpus: f64,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    dependencies: &'a BTreeSet<PathId>,
    #[serde(serialize_with = "natural")]
    disk: f64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env: BTreeMap<&'a str, VariableView<'a>>,
    executor: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    executor_resources: Option<ExecutorResourcesView>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fetch: Vec<FetchView<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    health_checks: Vec<HealthCheckView<'a>>,
    instances: u32,
    kill_selection: KillSelectionView,
    labels: &'a BTreeMap<String, String>,
    max_launch_delay_seconds: u64,
    #[serde(serialize_with = "natural")]
    mem: f64,
    gpus: u32,
    networks: Vec<NetworkView<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    port_definitions: Option<Vec<PortDefinitionView<'a>>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    readiness_checks: Vec<ReadinessCheckView<'a>>,
    require_ports: bool,
    /// Has had no effect since Marathon 1.5, but tools recognise resident apps by it.
    #[serde(skip_serializing_if = "Option::is_none")]
    residency: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    resource_limits: Option<LimitsJson>,
    role: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    secrets: &'a BTreeMap<String, SecretSource>,
    #[serde(skip_serializing_if = "Option::is_none")]
    task_kill_grace_period_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tty: Option<bool>,
    unreachable_strategy: UnreachableView,
    upgrade_strategy: UpgradeView,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<&'a str>,
    version: Version,
    #[serde(skip_serializing_if = "Option::is_none")]
    version_info: Option<VersionInfoView>,
}

impl<'a> AppView<'a> {
    /// Shows `spec` whole.
    pub(crate) fn new(spec: &'a RunSpec) -> Self {
        Self {
            version_info: Some(VersionInfoView::new(spec.version_info)),
            ..Self::without_version_info(spec)
        }
    }

    /// Leaves out what Marathon's clients may not know, and what `spec` has anyway.
    pub(crate) fn without_implied_limits(self, spec: &RunSpec) -> Self {
        Self { resource_limits: self.resource_limits.filter(|_| !are_implied(spec)), ..self }
    }

    /// Shows `spec` as the answer to its creation: without `versionInfo`.
    pub(crate) fn without_version_info(spec: &'a RunSpec) -> Self {
        Self {
            id: &spec.id,
            accepted_resource_roles: spec.accepted_resource_roles.as_ref(),
            args: &spec.args,
            backoff_factor: spec.backoff.factor,
            backoff_seconds: spec.backoff.initial.as_secs(),
            check: spec.check.as_ref().map(CheckView::new),
            cmd: spec.cmd.as_deref(),
            constraints: spec.constraints.iter().map(ConstraintView::new).collect(),
            container: spec.container.as_ref().map(|own| ContainerView::new(spec, own)),
            cpus: spec.cpus,
            dependencies: &spec.dependencies,
            disk: spec.disk,
            env: shown_variables(spec),
            executor: &spec.executor,
            executor_resources: spec.executor_resources.map(ExecutorResourcesView::new),
            fetch: spec.fetch.iter().map(FetchView::new).collect(),
            health_checks: spec.health_checks.iter().map(HealthCheckView::new).collect(),
            instances: spec.instances,
            kill_selection: KillSelectionView::new(spec.kill_selection),
            labels: &spec.labels,
            max_launch_delay_seconds: spec.backoff.max.as_secs(),
            mem: spec.mem,
            gpus: spec.gpus,
            networks: NetworkView::all(&spec.networking),
            port_definitions: spec
                .networking
                .is_host()
                .then(|| spec.ports.iter().map(PortDefinitionView::new).collect()),
            readiness_checks: spec.readiness_checks.iter().map(ReadinessCheckView::new).collect(),
            require_ports: spec.require_ports,
            residency: spec.is_resident().then(residency),
            resource_limits: LimitsJson::new(spec.limits),
            role: &spec.role,
            secrets: &spec.secrets.sources,
            task_kill_grace_period_seconds: spec.kill_grace.map(|grace| grace.as_secs()),
            tty: spec.tty,
            unreachable_strategy: UnreachableView::new(spec.unreachable),
            upgrade_strategy: UpgradeView::new(spec.upgrade),
            user: spec.user.as_deref(),
            version: spec.version,
            version_info: None,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KillSelectionView {
    YoungestFirst,
    OldestFirst,
}

impl KillSelectionView {
    pub(crate) fn new(selection: KillSelection) -> Self {
        match selection {
            KillSelection::YoungestFirst => Self::YoungestFirst,
            KillSelection::OldestFirst => Self::OldestFirst,
        }
    }
}

pub(crate) enum UnreachableView {
    Disabled,
    After(UnreachableAfterView),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UnreachableAfterView {
    inactive_after_seconds: u64,
    expunge_after_seconds: u64,
}

impl UnreachableView {
    pub(crate) fn new(strategy: UnreachableStrategy) -> Self {
        match strategy {
            UnreachableStrategy::Disabled => Self::Disabled,
            UnreachableStrategy::After { inactive, expunge } => Self::After(UnreachableAfterView {
                inactive_after_seconds: inactive.as_secs(),
                expunge_after_seconds: expunge.as_secs(),
            }),
        }
    }
}

impl Serialize for UnreachableView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Disabled => serializer.serialize_str("disabled"),
            Self::After(after) => after.serialize(serializer),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UpgradeView {
    #[serde(serialize_with = "natural")]
    maximum_over_capacity: f64,
    #[serde(serialize_with = "natural")]
    minimum_health_capacity: f64,
}

impl UpgradeView {
    pub(crate) fn new(strategy: UpgradeStrategy) -> Self {
        Self {
            maximum_over_capacity: strategy.maximum_over_capacity,
            minimum_health_capacity: strategy.minimum_health_capacity,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct VersionInfoView {
    last_scaling_at: Version,
    last_config_change_at: Version,
}

impl VersionInfoView {
    fn new(info: VersionInfo) -> Self {
        Self { last_scaling_at: info.last_scaling, last_config_change_at: info.last_config_change }
    }
}

fn residency() -> serde_json::Value {
    serde_json::json!({"relaunchEscalationTimeoutSeconds": 3600, "taskLostBehavior": "WAIT_FOREVER"})
}

#[derive(Serialize)]
pub(crate) struct ExecutorResourcesView {
    #[serde(serialize_with = "natural")]
    cpus: f64,
    #[serde(serialize_with = "natural")]
    mem: f64,
    #[serde(serialize_with = "natural")]
    disk: f64,
}

impl ExecutorResourcesView {
    pub(crate) fn new(ExecutorResources { cpus, mem, disk }: ExecutorResources) -> Self {
        Self { cpus, mem, disk }
    }
}
