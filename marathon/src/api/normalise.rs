//! From what a client sent to the app that the core decides on.
//!
//! In Marathon's order: deprecated forms are translated first and their misuse is reported alone;
//! then defaults or the old definition fill what is absent, and the rules of [`validate`] are held
//! against the result. Service ports are not chosen here but in the core, which sees all apps at
//! once.

use std::collections::{BTreeMap, BTreeSet};

use meros_marathon_core::apps::{
    Backoff, KillSelection, PortDefinition, ResourceLimits, RunSpec, Secrets, UnreachableStrategy,
    UpgradeStrategy, Volume, VolumeSource,
};
use meros_marathon_core::groups::Group;
use meros_marathon_core::path_id::PathId;
use meros_namespaces::{Namespace, Privilege};
use meros_service::Objects;
use meros_service::http::ApiError;
use meros_service::json::{Faults, count, seconds};

use super::model::app::{AppBody, KillSelectionBody, UnreachableBody};
use super::model::network::{NetworkBody, NetworkMode};
use super::model::{autoscale, check, constraint, extensions, fetch, health_check, ordered, port};
use super::{ids, own_labels, validate};
use crate::config::Config;
use networking::Surroundings;

pub(crate) mod networking;

/// What an app gets that doesn't say otherwise, by this Marathon's flags.
#[derive(Clone, Copy)]
pub(crate) struct AppDefaults<'a> {
    /// The framework's role (`--mesos_role`).
    pub(crate) role: &'a str,
    /// The container network of apps that name none (`--default_network_name`).
    pub(crate) network_name: Option<&'a str>,
    /// The network that `ipAddress` names for a bridge (`--mesos_bridge_name`).
    pub(crate) bridge_name: &'a str,
    /// Whether the top-level group enforces its role; until [`Self::within`], whether a new one does.
    pub(crate) enforces_role: bool,
    /// Whether the caller is a namespace's member, whose apps get its role in any case.
    pub(crate) is_member: bool,
    /// Each instance is stored, also while it waits: a mistyped million would block Marathon for minutes.
    pub(crate) instances_max: u32,
    /// Has the namespaces, whose apps have defaults of their own.
    pub(crate) objects: Option<&'a Objects>,
}

impl<'a> AppDefaults<'a> {
    /// Those of `config`.
    pub(crate) fn of(config: &'a Config) -> Self {
        Self {
            role: &config.core.role,
            network_name: config.default_network_name.as_deref(),
            bridge_name: &config.core.bridge_name,
            enforces_role: config.core.new_groups_enforce_role,
            is_member: false,
            instances_max: config.instances_max,
            objects: None,
        }
    }

    /// Those for the apps that `caller` defines.
    pub(crate) fn for_caller(
        api: &'a super::context::Api,
        caller: &meros_proto::caller::Caller,
    ) -> Self {
        let objects = Some(&api.term.objects);
        Self {
            is_member: api.term.gate.is_bound_to_roles(caller),
            objects,
            ..Self::of(&api.config)
        }
    }

    /// Those for the app `id`, if its top-level group is one of `groups`.
    pub(crate) fn within(self, groups: &BTreeMap<PathId, Group>, id: &str) -> Self {
        let top = id.split('/').nth(1).and_then(|name| groups.get(&PathId::from_safe(name).ok()?));
        let enforces_role = top.map_or(self.enforces_role, |group| group.enforce_role);
        Self { enforces_role: enforces_role || self.namespace_of(id).is_some(), ..self }
    }

    /// The settings of the namespace of the app `id`.
    pub(crate) fn namespace_of(&self, id: &str) -> Option<Namespace> {
        let (name, _) = id.strip_prefix('/')?.split_once('/')?;
        Some(self.objects?.read(|it| it.table().rules(name))?.spec)
    }

    /// The roles that the app `id` may be given, the default first.
    pub(crate) fn roles(&self, id: &'a PathId) -> [&'a str; 2] {
        let group = id.segments().next().filter(|_| id.segments().count() > 1).unwrap_or(self.role);
        [if self.enforces_role || self.is_member { group } else { self.role }, group]
    }
}

/// The app `id` as `body` defines it: what is absent takes its default. `existing` is the app of
/// that name that is replaced.
///
/// # Errors
/// 422 with every rule that it breaks.
pub(crate) fn complete(
    id: &str,
    body: AppBody,
    defaults: &AppDefaults<'_>,
    existing: Option<&RunSpec>,
) -> Result<RunSpec, ApiError> {
    let mut body = without_deprecated(body, defaults)?;
    if let Some(namespace) = defaults.namespace_of(id) {
        fill_from(&namespace, &mut body, existing);
    }
    let mut faults = Faults::default();
    let volumes = body.container.as_ref().map_or(&[][..], |container| &container.volumes);
    let mut base = blank(id, volumes, defaults, existing, &mut faults);
    base.labels = own_labels::inherited(&body, existing);
    finish(base, body, defaults, existing, faults)
}

/// Gives an app the sizes of its namespace, and a network of its own unless it may have the host's.
fn fill_from(namespace: &Namespace, body: &mut AppBody, existing: Option<&RunSpec>) {
    for (name, amount) in
        [("cpus", &mut body.cpus), ("mem", &mut body.mem), ("disk", &mut body.disk)]
    {
        *amount = amount.or(namespace.default_task.get(name).copied());
    }
    // Port definitions ask for the host's network, and would be dropped.
    let has_no_wish = body.networks.as_ref().is_none_or(Vec::is_empty)
        && body.port_definitions.as_ref().is_none_or(Vec::is_empty);
    let needs_own =
        !namespace.has(Privilege::HostNetwork) || networking::is_in_cluster_default(existing);
    if has_no_wish && body.container.is_some() && needs_own {
        body.networks = Some(vec![NetworkBody {
            mode: NetworkMode::Bridge,
            name: None,
            labels: BTreeMap::new(),
            is_automatic: true,
        }]);
    }
}

/// The default for volumes that only one task at a time can use.
const ONE_AT_A_TIME: UpgradeStrategy =
    UpgradeStrategy { minimum_health_capacity: 0.5, maximum_over_capacity: 0.0 };

/// The defaults of an app or a pod with `volumes`.
pub(crate) fn blank(
    id: &str,
    volumes: &[Volume],
    defaults: &AppDefaults<'_>,
    existing: Option<&RunSpec>,
    faults: &mut Faults,
) -> RunSpec {
    ids::check(id, "/id", faults);
    // Relative dependencies would each copy an id that is too long.
    let id = PathId::parse(id).ok().filter(|_| ids::fits(id)).unwrap_or_else(PathId::root);
    let reserved_for = existing.filter(|old| old.is_resident()).map(|old| &*old.role);
    let mut spec = RunSpec::new(id.clone(), reserved_for.unwrap_or(defaults.roles(&id)[0]));
    if volumes.iter().any(|volume| !matches!(volume.source, VolumeSource::Host(_))) {
        spec.upgrade = ONE_AT_A_TIME;
    }
    if volumes
        .iter()
        .any(|volume| matches!(volume.source, VolumeSource::Persistent(_) | VolumeSource::Named(_)))
    {
        spec.unreachable = UnreachableStrategy::Disabled;
    }
    spec
}

/// `old` with the fields of `body`: a field that is there replaces the whole old value, except for Meros's own labels.
///
/// # Errors
/// As [`complete`].
pub(crate) fn changed(
    old: &RunSpec,
    body: AppBody,
    defaults: &AppDefaults<'_>,
) -> Result<RunSpec, ApiError> {
    let body = without_deprecated(body, defaults)?;
    // The last Marathon clears these two when a partial update doesn't name them.
    let base =
        RunSpec { limits: ResourceLimits::default(), executor_resources: None, ..old.clone() };
    finish(base, body, defaults, Some(old), Faults::default())
}

/// Puts `body` over `base`, and holds the rules against the result.
fn finish(
    mut base: RunSpec,
    mut body: AppBody,
    defaults: &AppDefaults<'_>,
    existing: Option<&RunSpec>,
    mut faults: Faults,
) -> Result<RunSpec, ApiError> {
    if let Some(container) = &mut body.container {
        base.secrets.files = std::mem::take(&mut container.secret_files);
        base.secrets.pull = container.pull_secret.take();
        // A partial update that adds the first one brings its defaults along.
        let is_named = |it: &Volume| matches!(it.source, VolumeSource::Named(_));
        if container.volumes.iter().any(is_named) && !base.has_named_volumes() {
            base.unreachable = UnreachableStrategy::Disabled;
            if base.upgrade.maximum_over_capacity > 0.0 {
                base.upgrade = ONE_AT_A_TIME;
            }
        }
    }
    let is_automatic = body.networks.iter().flatten().any(|it| it.is_automatic);
    let surroundings = Surroundings::of(&base, &mut body, defaults, &mut faults);
    let mut spec = overlay(base, body, &mut faults);
    super::model::implied_limits::fill_in(&mut spec, existing);
    // Without its container, an app would also seem to lack a command and ports.
    if let Some(Surroundings { container, networking, ports }) = surroundings {
        let networking =
            if is_automatic { networking::automatic(defaults, existing) } else { networking };
        spec.require_ports &= networking.is_host();
        spec = RunSpec { container, networking, ports, ..spec };
        validate::tasks(&spec, &mut faults);
    }
    validate::app(&spec, defaults, existing, &mut faults);
    if faults.is_empty() { Ok(spec) } else { Err(ApiError::NotValid(faults)) }
}

/// Translates the deprecated forms.
fn without_deprecated(mut body: AppBody, defaults: &AppDefaults<'_>) -> Result<AppBody, ApiError> {
    let mut faults = Faults::default();
    if let Some(ports) = body.ports.take() {
        // Older releases showed both, and clients send back what they read.
        let same = |definitions: &Vec<PortDefinition>| {
            definitions.iter().map(|definition| definition.port).eq(ports.iter().copied())
        };
        if body.port_definitions.as_ref().is_some_and(|definitions| !same(definitions)) {
            faults.add("/", "cannot specify both ports and port definitions");
        }
        let chosen: Vec<_> = ports.iter().filter(|port| **port != 0).collect();
        if chosen.iter().collect::<BTreeSet<_>>().len() < chosen.len() {
            faults.add("/ports", "ports must be unique");
        }
        body.port_definitions
            .get_or_insert_with(|| ports.into_iter().map(port::numbered).collect());
    }
    networking::translate(&mut body, defaults, &mut faults);
    if let Some(uris) = body.uris.take() {
        // Clients send back what they read, which may be empty.
        let is_empty = body.fetch.as_ref().is_none_or(Vec::is_empty);
        // Marathon 1.4 and earlier show the same files in both fields.
        let is_repeated = body.fetch.iter().flatten().map(|fetch| &fetch.uri).eq(&uris);
        match (uris.is_empty() || is_repeated, is_empty) {
            (false, false) => faults.add("/uris", "may not be set in conjunction with fetch"),
            (true, false) => {}
            (_, true) => body.fetch = Some(uris.into_iter().map(fetch::of_uri).collect()),
        }
    }
    if faults.is_empty() { Ok(body) } else { Err(ApiError::NotValid(faults)) }
}

/// Puts the fields of `body` over those of `base`.
pub(crate) fn overlay(base: RunSpec, body: AppBody, faults: &mut Faults) -> RunSpec {
    let is_idle = autoscale::leaves_idle(&body).unwrap_or(base.is_idle);
    let (env, secret_env) = body.env.map(|it| (it.plain, it.secret)).unzip();
    let constraints = body.constraints.map(|given| constraint::parse_all(&given, faults));
    let health_checks = body.health_checks.map(|given| health_check::complete_all(given, faults));
    let check = body.check.map(|given| check::complete(given, faults));
    let group = ids::parent(base.id.as_str()).to_owned();
    let dependencies = body.dependencies.map(|given| dependencies(&given, &group, faults));
    let labels =
        body.labels.map(|given| own_labels::merged(&base.labels, given, body.replaces_labels));
    let mut spec = RunSpec {
        cmd: body.cmd.or(base.cmd),
        args: body.args.unwrap_or(base.args),
        cpus: body.cpus.unwrap_or(base.cpus),
        mem: body.mem.unwrap_or(base.mem),
        disk: body.disk.unwrap_or(base.disk),
        instances: body.instances.map_or(base.instances, count),
        is_idle,
        executor: body.executor.unwrap_or(base.executor),
        user: body.user.or(base.user),
        env: env.unwrap_or(base.env),
        secrets: Secrets {
            sources: body.secrets.unwrap_or(base.secrets.sources),
            variables: secret_env.unwrap_or(base.secrets.variables),
            ..base.secrets
        },
        labels: labels.unwrap_or(base.labels),
        constraints: constraints.unwrap_or(base.constraints),
        dependencies: dependencies.unwrap_or(base.dependencies),
        fetch: body.fetch.unwrap_or(base.fetch),
        backoff: Backoff {
            initial: body.backoff_seconds.map_or(base.backoff.initial, seconds),
            factor: body.backoff_factor.unwrap_or(base.backoff.factor),
            max: body.max_launch_delay_seconds.map_or(base.backoff.max, seconds),
        },
        upgrade: body.upgrade_strategy.map_or(base.upgrade, |given| {
            let default = UpgradeStrategy::default();
            let (minimum, maximum) = (given.minimum_health_capacity, given.maximum_over_capacity);
            UpgradeStrategy {
                minimum_health_capacity: minimum.unwrap_or(default.minimum_health_capacity),
                maximum_over_capacity: maximum.unwrap_or(default.maximum_over_capacity),
            }
        }),
        require_ports: body.require_ports.unwrap_or(base.require_ports),
        kill_selection: body.kill_selection.map_or(base.kill_selection, |given| match given {
            KillSelectionBody::YoungestFirst => KillSelection::YoungestFirst,
            KillSelectionBody::OldestFirst => KillSelection::OldestFirst,
        }),
        unreachable: body.unreachable_strategy.map_or(base.unreachable, |given| match given {
            UnreachableBody::Disabled => UnreachableStrategy::Disabled,
            UnreachableBody::After { inactive_after_seconds, expunge_after_seconds } => {
                UnreachableStrategy::After {
                    inactive: seconds(inactive_after_seconds),
                    expunge: seconds(expunge_after_seconds),
                }
            }
        }),
        accepted_resource_roles: body
            .accepted_resource_roles
            .map(|given| given.into_iter().collect())
            .or(base.accepted_resource_roles),
        role: body.role.unwrap_or(base.role),
        check: check.unwrap_or(base.check),
        health_checks: health_checks.unwrap_or(base.health_checks),
        readiness_checks: body.readiness_checks.unwrap_or(base.readiness_checks),
        kill_grace: body.task_kill_grace_period_seconds.map(seconds).or(base.kill_grace),
        limits: body.resource_limits.unwrap_or(base.limits),
        tty: body.tty.or(base.tty),
        gpus: body.gpus.map_or(base.gpus, count),
        executor_resources: body.executor_resources.or(base.executor_resources),
        ..base
    };
    let was_ordered = spec.ordered.is_some();
    extensions::apply(body.extensions, &mut spec, faults);
    if spec.ordered.is_some() && !was_ordered {
        if body.upgrade_strategy.is_none() {
            spec.upgrade = ordered::UPGRADE;
        }
        if body.unreachable_strategy.is_none() {
            spec.unreachable = UnreachableStrategy::Disabled;
        }
    }
    spec
}

pub(crate) fn dependencies(given: &[String], group: &str, faults: &mut Faults) -> BTreeSet<PathId> {
    let mut parsed = BTreeSet::new();
    for (index, id) in given.iter().enumerate() {
        let absolute = ids::absolute(id, group);
        match PathId::parse(&absolute) {
            Ok(path) => drop(parsed.insert(path)),
            Err(_) => ids::check(&absolute, &format!("/dependencies({index})"), faults),
        }
    }
    parsed
}
