//! The definition of a pod: read, completed, checked and shown.

use std::collections::{BTreeMap, BTreeSet};

use meros_marathon_core::apps::{
    Backoff, Container, Ipc, Mount, NamedVolume, PersistentVolume, Pod, PodContainer, RunSpec,
    Volume, VolumeSource,
};
use meros_service::http::ApiError;
use meros_service::json::{
    At, Faults, Fields, MAX_INT, boolean, costing, integer, list, nonempty_text, number, text,
};
use serde_json::{Value, json};

use super::container::{PART_COST, container, environment, name, refuse, span};
use super::pruned;
use crate::api::model::app::{self, AppBody};
use crate::api::model::app_view::{
    ExecutorResourcesView, KillSelectionView, UnreachableView, UpgradeView,
};
use crate::api::model::container::{LinuxInfo, linux_info};
use crate::api::model::labels::labels;
use crate::api::model::literal::one_of;
use crate::api::model::named_volume::{NamedView, is_named, named};
use crate::api::model::network::{NetworkBody, NetworkMode, NetworkView, network};
use crate::api::model::persistent_volume::{self, PersistentView, persistent};
use crate::api::model::{self, extensions, fetch, secrets};
use crate::api::normalise::{self, AppDefaults};
use crate::api::{ids, limits, own_labels, validate};

/// Each has a copy of the pod's environment and labels.
const CONTAINERS_MAX: usize = 64;
/// Where a pod has the fields of an app.
const PLACES: &[(&str, &str)] = &[
    ("/container/portMappings", "/containers"),
    ("/portDefinitions", "/containers"),
    ("/container/volumes", "/volumes"),
    ("/env", "/environment"),
    ("/instances", "/scaling/instances"),
    ("/constraints", "/scheduling/placement/constraints"),
    ("/acceptedResourceRoles", "/scheduling/placement/acceptedResourceRoles"),
    ("/upgradeStrategy", "/scheduling/upgrade"),
    ("/unreachableStrategy", "/scheduling/unreachableStrategy"),
];

/// Where a container of a pod has them.
const CONTAINER_PLACES: &[(&str, &str)] = &[
    ("/container/portMappings", "/endpoints"),
    ("/portDefinitions", "/endpoints"),
    ("/container/docker", "/image"),
    ("/container/volumes", "/volumeMounts"),
    ("/fetch", "/artifacts"),
    ("/env", "/environment"),
    ("/cmd", "/exec/command/shell"),
    ("/args", "/exec/command/argv"),
];

/// A pod as a client sends it.
pub(crate) struct PodBody {
    /// Absolute.
    pub(super) id: String,
    /// What pods and apps have in common.
    common: AppBody,
    backoff: Backoff,
    containers: Vec<(PodContainer, Value)>,
    /// Those that aren't persistent end with the instance.
    volumes: Vec<PodVolume>,
    shares_cgroups: Option<bool>,
    networks: Vec<NetworkBody>,
    ipc: Option<Ipc>,
}

/// Without `persistent`, `external`, `host` and `secret` it ends with its instance.
struct PodVolume {
    name: String,
    persistent: Option<PersistentVolume>,
    external: Option<NamedVolume>,
    host: Option<String>,
    secret: Option<String>,
}

pub(crate) fn pod(at: At<'_>) -> Option<PodBody> {
    let fields = at.fields()?;
    fields.optional("version", text);
    let networks = fields.optional("networks", list(network)).unwrap_or_default();
    let mode = networks.first().map_or(NetworkMode::Host, |it| it.mode);
    let linux = fields.optional("linuxInfo", linux_info).unwrap_or_default();
    if linux.seccomp.is_some() {
        fields.at("linuxInfo")?.breaks("seccomp can only be set for containers");
    }
    let (instances, suspends) = fields.optional("scaling", scaling).unwrap_or_default();
    let mut common = AppBody {
        labels: fields.optional("labels", labels),
        replaces_labels: fields.optional("replaceLabels", boolean).unwrap_or(false),
        env: fields.optional("environment", environment),
        secrets: fields.optional("secrets", secrets::sources),
        user: fields.optional("user", nonempty_text),
        role: fields.optional("role", nonempty_text),
        instances: if suspends { Some(0) } else { instances },
        suspends,
        executor_resources: Some(
            fields.optional("executorResources", app::executor_resources).unwrap_or_default(),
        ),
        extensions: extensions::read(&fields),
        ..AppBody::default()
    };
    let backoff = fields
        .optional("scheduling", |at| scheduling(&at.fields()?, &mut common))
        .unwrap_or_default();
    let (id, containers) = (
        fields.required("id", ids::in_json),
        fields.required("containers", list(costing(4 * PART_COST, |at| container(at, mode)))),
    );
    match containers.as_ref().map_or(1, Vec::len) {
        0 => fields.at("containers")?.fault("error.minLength")?,
        1..=CONTAINERS_MAX => {}
        _ => fields
            .at("containers")?
            .explained("error.maxLength", &format!("at most {CONTAINERS_MAX}"))?,
    }
    Some(PodBody {
        common,
        networks,
        ipc: linux.ipc,
        backoff,
        volumes: fields.optional("volumes", list(costing(PART_COST, volume))).unwrap_or_default(),
        shares_cgroups: fields.optional("legacySharedCgroups", boolean),
        id: ids::absolute(&id?, "/"),
        containers: containers?,
    })
}

/// The number of instances, and `suspend`.
fn scaling(at: At<'_>) -> Option<(Option<i64>, bool)> {
    let fields = at.fields()?;
    fields.optional("kind", one_of(&[("fixed", ())]));
    Some((
        fields.optional("instances", integer(0, MAX_INT)),
        fields.optional("suspend", boolean) == Some(true),
    ))
}

/// Reads `scheduling` into `common`. Returns its back-off, which has fractions that an app's lacks.
fn scheduling(fields: &Fields<'_>, common: &mut AppBody) -> Option<Backoff> {
    common.upgrade_strategy = fields.optional("upgrade", app::upgrade_strategy);
    common.kill_selection = fields.optional("killSelection", app::kill_selection);
    common.unreachable_strategy = fields.optional("unreachableStrategy", app::unreachable_strategy);
    if let Some(placement) = fields.optional("placement", |at| at.fields()) {
        common.constraints = placement.optional("constraints", list(constraint));
        common.accepted_resource_roles = placement
            .optional("acceptedResourceRoles", list(text))
            .filter(|roles| !roles.is_empty());
    }
    let (given, default) = (fields.at("backoff")?.fields()?, Backoff::default());
    Some(Backoff {
        initial: given.optional("backoff", span).unwrap_or(default.initial),
        factor: given.optional("backoffFactor", number(1.0, f64::MAX)).unwrap_or(default.factor),
        max: given.optional("maxLaunchDelay", span).unwrap_or(default.max),
    })
}

fn constraint(at: At<'_>) -> Option<Vec<String>> {
    let fields = at.fields()?;
    let parts = [
        fields.required("fieldName", text),
        fields.required("operator", text),
        fields.optional("value", text),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    at.costs(model::constraint::cost(&parts));
    Some(parts)
}

fn volume(at: At<'_>) -> Option<PodVolume> {
    let fields = at.fields()?;
    let external = fields.at("external").filter(|at| is_named(at.value()));
    if external.is_none() {
        refuse(&fields, &["external"]);
    }
    let external = external.and_then(named);
    let (persistent, host) =
        (fields.optional("persistent", persistent), fields.optional("host", nonempty_text));
    if host.as_ref().is_some_and(|path| persistent.is_some() || !path.starts_with('/')) {
        fields.at("host")?.breaks("must be an absolute path, in a volume that isn't persistent");
    }
    let secret = fields.optional("secret", nonempty_text);
    if secret.is_some() && (persistent.is_some() || host.is_some()) {
        fields.at("secret")?.breaks("can't be combined with host or persistent");
    }
    if external.is_some() && (persistent.is_some() || host.is_some() || secret.is_some()) {
        fields.at("external")?.breaks("can't be combined with host, persistent or secret");
    }
    Some(PodVolume { name: fields.required("name", name)?, persistent, external, host, secret })
}

impl PodBody {
    /// The pod with its defaults. `existing` is the one that it replaces.
    ///
    /// # Errors
    /// 422 with every rule that it breaks.
    pub(crate) fn complete(
        &self,
        defaults: &AppDefaults<'_>,
        existing: Option<&RunSpec>,
    ) -> Result<RunSpec, ApiError> {
        let lasting = |PodVolume { name, persistent, external, .. }: &PodVolume| {
            let named = external.clone().map(VolumeSource::Named);
            Some(Volume {
                container_path: name.clone(),
                read_only: false,
                source: persistent.clone().map(VolumeSource::Persistent).or(named)?,
            })
        };
        let volumes: Vec<_> = self.volumes.iter().filter_map(lasting).collect();
        let mut found = Faults::default();
        let mut base = normalise::blank(&self.id, &volumes, defaults, existing, &mut found);
        base.container = (!volumes.is_empty()).then(|| Container { volumes, ..Container::plain() });
        base.labels = own_labels::inherited(&self.common, existing);
        let mut spec = normalise::overlay(base, self.common.clone(), &mut found);
        spec.networking =
            normalise::networking::networking(self.networks.clone(), defaults, &mut found)
                .unwrap_or_default();
        let stays = self.networks.is_empty()
            && defaults.namespace_of(&self.id).is_some()
            && normalise::networking::is_in_cluster_default(existing);
        if stays || self.networks.iter().any(|it| it.is_automatic) {
            spec.networking = normalise::networking::automatic(defaults, existing);
        }
        let (mut containers, shown): (Vec<_>, Vec<_>) = self.containers.iter().cloned().unzip();
        limits::inheritance(&spec, &containers, existing)?;
        containers.iter_mut().for_each(|container| inherit(&mut container.task, &spec));
        let hosts: BTreeMap<_, _> =
            self.volumes.iter().filter_map(|it| Some((&it.name, it.host.as_deref()?))).collect();
        for mount in containers.iter_mut().flat_map(|container| &mut container.mounts) {
            mount.host = hosts.get(&mount.volume).map(|path| (*path).to_owned());
        }
        let of_secrets: BTreeMap<_, _> =
            self.volumes.iter().filter_map(|it| Some((&it.name, it.secret.as_ref()?))).collect();
        for PodContainer { task, mounts, .. } in &mut containers {
            let file = |it: &Mount| Some((it.path.clone(), (*of_secrets.get(&it.volume)?).clone()));
            task.secrets.files = mounts.iter().filter_map(file).collect();
        }
        let tasks = || containers.iter().map(|container| &container.task);
        (spec.cpus, spec.mem, spec.require_ports, spec.backoff) = (0.0, 0.0, true, self.backoff);
        spec.ports = tasks().flat_map(|task| task.ports.clone()).collect();
        if self.ipc.is_some() || !spec.networking.is_host() {
            let shared = spec.container.get_or_insert_with(Container::plain);
            shared.ipc = self.ipc;
            shared.port_mappings = tasks().flat_map(RunSpec::port_mappings).cloned().collect();
        }
        // Stands for the checks of all containers, whose results the core combines.
        spec.health_checks = tasks().flat_map(|task| task.health_checks.clone()).take(1).collect();
        spec.kill_grace = tasks().filter_map(|task| task.kill_grace).max();
        let volumes = self.volumes.iter().map(|it| {
            let persistent = it.persistent.as_ref().map(PersistentView::new);
            let external = it.external.as_ref().map(NamedView::new);
            pruned(json!({
                "name": it.name, "host": it.host, "secret": it.secret, "persistent": persistent, "external": external,
            }))
        });
        let document = json!({"containers": shown, "volumes": Vec::from_iter(volumes), "legacySharedCgroups": self.shares_cgroups});
        spec.pod = Some(Pod {
            containers,
            document,
            limits_containers: self.shares_cgroups != Some(true),
        });
        validate::app(&spec, defaults, existing, &mut found);
        let mut faults = moved_to_endpoints(found, &spec).moved(PLACES);
        self.validate(&spec, existing, &mut faults);
        if faults.is_empty() { Ok(spec) } else { Err(ApiError::NotValid(faults)) }
    }

    fn validate(&self, spec: &RunSpec, existing: Option<&RunSpec>, faults: &mut Faults) {
        let containers = spec.containers();
        let rules = [
            (
                has_duplicates(containers.iter().map(|it| &it.name)),
                "/containers",
                "container names must be unique",
            ),
            (
                has_duplicates(self.volumes.iter().map(|it| &it.name)),
                "/volumes",
                "volume names must be unique",
            ),
            (
                has_duplicates(spec.port_names()),
                "/",
                "endpoint names must be unique across all containers",
            ),
            (
                has_duplicates(
                    spec.port_mappings()
                        .iter()
                        .map(|it| it.container_port)
                        .filter(|port| *port != 0),
                ),
                "/",
                "container ports must be unique across all containers",
            ),
            (
                self.shares_cgroups == Some(true)
                    && containers.iter().any(|it| it.task.limits != Default::default()),
                "/legacySharedCgroups",
                "can't be combined with resourceLimits",
            ),
            (
                has_duplicates(
                    spec.service_ports()
                        .chain(spec.port_mappings().iter().filter_map(|it| it.host_port))
                        .filter(|port| *port != 0),
                ),
                "/",
                "host ports must be unique across all containers",
            ),
        ];
        rules
            .into_iter()
            .filter(|rule| rule.0)
            .for_each(|(_, path, message)| faults.add(path, message));
        let mounted: BTreeSet<_> =
            containers.iter().flat_map(|it| &it.mounts).map(|it| &it.volume).collect();
        for (index, PodVolume { name, persistent, .. }) in self.volumes.iter().enumerate() {
            if !mounted.contains(name) {
                faults.add(
                    &format!("/volumes({index})"),
                    "volume must be referenced by at least one container",
                );
            }
            persistent.iter().for_each(|it| {
                persistent_volume::validate(it, &format!("/volumes({index})/persistent"), faults);
            });
        }
        let declared: BTreeSet<_> = self.volumes.iter().map(|it| &it.name).collect();
        for (index, PodContainer { name, task, mounts }) in containers.iter().enumerate() {
            let mut found = Faults::default();
            let old = existing.and_then(|pod| pod.containers().iter().find(|it| it.name == *name));
            limits::check(task, old.map(|it| &it.task), &mut found);
            fetch::validate(&task.fetch, &mut found);
            secrets::validate(task, &spec.secrets, &mut found);
            validate::resource_limits(task, &mut found);

            for (index, _) in
                mounts.iter().enumerate().filter(|(_, it)| !declared.contains(&it.volume))
            {
                found.add(&format!("/volumeMounts({index})/name"), "must name a volume of the pod");
            }
            faults.absorb(&format!("/containers({index})"), found.moved(CONTAINER_PLACES));
        }
    }
}

/// A pod's ports are those of all its containers in a row. Names each by its place in the body.
fn moved_to_endpoints(faults: Faults, pod: &RunSpec) -> Faults {
    if faults.is_empty() {
        return faults;
    }
    let endpoints = pod.containers().iter().enumerate().flat_map(|(index, container)| {
        let count = container.task.port_names().count();
        (0..count).map(move |nth| format!("/containers({index})/endpoints({nth})"))
    });
    let list =
        if pod.networking.is_host() { "/portDefinitions" } else { "/container/portMappings" };
    let places: Vec<_> =
        endpoints.enumerate().map(|(nth, place)| (format!("{list}({nth})"), place)).collect();
    faults.moved(&Vec::from_iter(places.iter().map(|(from, to)| (&**from, &**to))))
}

fn inherit(task: &mut RunSpec, pod: &RunSpec) {
    task.id = pod.id.clone();
    task.networking = pod.networking.clone();
    task.user = task.user.take().or(pod.user.clone());
    let (mut plain, mut secret) = (pod.env.clone(), pod.secrets.variables.clone());
    plain.retain(|name, _| !task.secrets.variables.contains_key(name));
    secret.retain(|name, _| !task.env.contains_key(name));
    plain.append(&mut task.env);
    secret.append(&mut task.secrets.variables);
    (task.env, task.secrets.variables) = (plain, secret);
    task.labels = pod.labels.clone().into_iter().chain(task.labels.clone()).collect();
}

fn has_duplicates<T: Ord>(mut all: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    all.any(|one| !seen.insert(one))
}

/// The definition of the pod `spec`.
pub(crate) fn shown(spec: &RunSpec) -> Value {
    let document = |key: &str| spec.pod.as_ref().map(|pod| &pod.document[key]);
    let constraints = spec.constraints.iter().map(|it| {
        pruned(json!({"fieldName": it.field, "operator": it.operator.as_str(), "value": it.value}))
    });
    pruned(json!({
        "id": spec.id,
        "version": spec.version,
        "labels": spec.labels,
        "environment": secrets::shown_variables(spec),
        "secrets": spec.secrets.sources,
        "user": spec.user,
        "role": spec.role,
        "containers": document("containers"),
        "volumes": document("volumes"),
        "legacySharedCgroups": document("legacySharedCgroups"),
        "networks": NetworkView::all(&spec.networking),
        "linuxInfo": spec.container.as_ref().and_then(LinuxInfo::of),
        "executorResources": spec.executor_resources.map(ExecutorResourcesView::new),
        "scaling": {"kind": "fixed", "instances": spec.instances},
        "scheduling": {
            "backoff": pruned(json!({
                "backoff": spec.backoff.initial.as_secs_f64(),
                "backoffFactor": spec.backoff.factor,
                "maxLaunchDelay": spec.backoff.max.as_secs_f64(),
            })),
            "upgrade": UpgradeView::new(spec.upgrade),
            "placement": pruned(json!({
                "constraints": Vec::from_iter(constraints),
                "acceptedResourceRoles": spec.accepted_resource_roles,
            })),
            "killSelection": KillSelectionView::new(spec.kill_selection),
            "unreachableStrategy": UnreachableView::new(spec.unreachable),
        },
    }))
}
