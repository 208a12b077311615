//! Whose defaults a service has where its file says nothing: Docker Compose's or Swarm's.
//!
//! Both tools read the same format, so a stack file is recognised by keys that only Swarm follows. A running
//! service keeps its defaults, which are in a label: adding such a key to one service restarts no other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use meros_api::workload::{App, Workload};
use meros_draft::named_volumes;
use meros_draft::networks::DEFAULT;
use meros_proto::labels::{
    COMPOSE_DEFAULTS, COMPOSE_DOMAINS, COMPOSE_SERVICE, DNS_SEARCH, IMAGE_HEALTHCHECK, KEEP_FILES,
};

use crate::folder_choice::Choice;
use crate::networks::Fabric;
use crate::node::Node;
use crate::project::Project;
use crate::report::Checked;

/// The top-level key that chooses for all services.
const KEY: &str = "x-meros-defaults";
/// Keys of `deploy` that have no effect in Docker Compose.
const SWARM_KEYS: [&str; 4] = ["placement", "update_config", "rollback_config", "endpoint_mode"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defaults {
    Compose,
    Swarm,
}

/// What a cluster has and the command asks for, as far as that changes the mapping. The default is a new cluster.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Deployed {
    /// The project's apps, by service. `None`: the app has no label for its defaults.
    apps: BTreeMap<String, Option<Defaults>>,
    /// The services of its apps and jobs.
    pub(crate) services: BTreeSet<String>,
    /// What the project keeps until it is taken down. `None`: it has no service in a network; it gets bridges.
    pub fabric: Option<Fabric>,
    /// Whether the cluster has a batch framework.
    pub runs_jobs: bool,
    /// Whether it can store configs for the project.
    pub stores_configs: bool,
    /// The services whose definitions contain configs, and refer to none.
    embedding: BTreeSet<String>,
    /// The services whose own files outlast a restart.
    pub(crate) keeping_files: BTreeSet<String>,
    /// The services whose updates start a new instance first.
    pub(crate) starting_first: BTreeSet<String>,
    /// By service, the grace period of a health check that has no label for its retries.
    pub(crate) without_retries: BTreeMap<String, u64>,
    /// Whether it has volumes of its own.
    pub has_volumes: bool,
    /// Those of them that are known in the project's namespace.
    pub volumes: BTreeSet<String>,
    /// Those that the project's apps mount, with their paths there.
    pub(crate) mounted_volumes: Vec<(String, String)>,
    /// Docker's own volumes that the project's services use.
    pub(crate) docker_volumes: BTreeSet<String>,
    /// Marathon's framework name, which is part of its apps' DNS names.
    pub marathon: String,
    /// The project's, if the masters were asked.
    pub namespace: Option<String>,
    /// Whether an agent has a Docker daemon, or may have.
    pub has_docker: bool,
    /// Whether services with both `build` and `image` are built.
    pub builds_all: bool,
    /// The images of the project's services, without digests. One that is built stays so.
    pub(crate) images: BTreeSet<String>,
    /// Whether the project's files and folders leave the user's machine. Once they have, they always do.
    pub sends_folders: bool,
    /// What has become of each.
    pub(crate) folders: BTreeMap<String, Choice>,
    /// Those of the agents that the services may write to.
    pub(crate) host_paths: BTreeSet<PathBuf>,
    /// By service, those that its file doesn't name.
    pub domains: BTreeMap<String, Vec<String>>,
}

/// The defaults of a project as a whole.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Usual {
    /// By [`KEY`].
    Chosen(Defaults),
    Recognised(Defaults),
}

impl Default for Deployed {
    fn default() -> Self {
        Self {
            apps: BTreeMap::new(),
            services: BTreeSet::new(),
            fabric: None,
            runs_jobs: true,
            stores_configs: true,
            embedding: BTreeSet::new(),
            keeping_files: BTreeSet::new(),
            starting_first: BTreeSet::new(),
            without_retries: BTreeMap::new(),
            has_volumes: true,
            volumes: BTreeSet::new(),
            mounted_volumes: Vec::new(),
            docker_volumes: BTreeSet::new(),
            marathon: "marathon".to_owned(),
            namespace: None,
            has_docker: true,
            builds_all: false,
            images: BTreeSet::new(),
            sends_folders: false,
            folders: BTreeMap::new(),
            host_paths: BTreeSet::new(),
            domains: BTreeMap::new(),
        }
    }
}

impl Deployed {
    /// `members` are the project's apps and jobs, as their frameworks show them.
    pub fn of<'a>(members: impl Iterator<Item = &'a Workload> + Clone) -> Self {
        // `meros app update` may have moved a single service, and `up` undoes that.
        let fabrics = Vec::from_iter(members.clone().filter_map(fabric_of));
        let bridged = fabrics.iter().filter(|it| **it == Fabric::Bridges).count();
        let most =
            if 2 * bridged >= fabrics.len() { Fabric::Bridges } else { Fabric::ClusterNetworks };
        let mut deployed =
            Self { fabric: (!fabrics.is_empty()).then_some(most), ..Self::default() };
        for member in members {
            let Some(service) = member.labels().of(COMPOSE_SERVICE) else { continue };
            deployed.add_member(service, member);
            member.as_app().into_iter().for_each(|app| deployed.add_app(service, app));
        }
        deployed.sends_folders = !deployed.folders.is_empty();
        deployed
    }

    fn add_member(&mut self, service: &str, member: &Workload) {
        self.services.insert(service.to_owned());
        if meros_draft::configs::is_in(member.fetch()) && member.secrets().is_empty() {
            self.embedding.insert(service.to_owned());
        }
        let images = member.images().into_iter().filter_map(|image| image.split('@').next());
        self.images.extend(images.map(str::to_owned));
        self.folders.extend(Choice::stored_in(member));
        for volume in member.volumes() {
            self.volumes.extend(volume.in_cluster().map(str::to_owned));
            self.host_paths.extend(
                volume.host_path.text().filter(|_| !volume.is_read_only()).map(PathBuf::from),
            );
        }
        let options = member.parameters().iter();
        self.docker_volumes
            .extend(options.filter_map(|it| named_volumes::of_docker(&it.key, &it.value)));
    }

    fn add_app(&mut self, service: &str, app: &App) {
        let name = || service.to_owned();
        self.apps.insert(name(), app.labels.of(COMPOSE_DEFAULTS).and_then(Defaults::named));
        self.keeping_files.extend((app.labels.of(KEEP_FILES) == Some("true")).then(name));
        self.starting_first
            .extend((app.upgrade_strategy.maximum_over_capacity.as_f64() > 0.0).then(name));
        if let Some(all) = app.labels.of(COMPOSE_DOMAINS) {
            self.domains.insert(name(), all.split(',').map(str::to_owned).collect());
        }
        if let Some(check) =
            app.health_checks.first().filter(|_| !app.labels.contains_key(IMAGE_HEALTHCHECK))
        {
            self.without_retries.insert(name(), *check.grace_period_seconds);
        }
        for volume in app.container.volumes.iter().filter(|volume| volume.external.name.is_given())
        {
            self.mounted_volumes
                .push((volume.external.name.to_string(), volume.container_path.to_string()));
        }
    }

    /// A service keeps its way, so that an unchanged file restarts nothing.
    pub(crate) fn embeds_configs(&self, service: &str) -> bool {
        !self.stores_configs || self.embedding.contains(service)
    }

    pub(crate) fn namespace_of<'a>(&'a self, project: &'a Project) -> &'a str {
        self.namespace.as_deref().or(project.namespace()).unwrap_or("default")
    }

    pub(crate) fn has_app(&self, service: &str) -> bool {
        self.apps.contains_key(service)
    }

    /// Refuses an app without the label: any defaults would restart it, though its file may be unchanged.
    pub(crate) fn defaults(&self, name: &str, node: &Node, usual: Usual) -> Checked<Defaults> {
        match (usual, self.apps.get(name).copied()) {
            (Usual::Chosen(defaults), _) => Ok(defaults),
            (_, Some(None)) => Err(node.message(format_args!(
                "release 0.2.0 has deployed it with defaults that no longer exist: set `{KEY}: compose` or \
                 `swarm` in the file. That restarts it, so save first what it has outside of named volumes"
            ))),
            // Compose files have these labels too, for proxies. So they say nothing of other services.
            _ if has_swarm_key(node) || node.get("deploy.labels").is_some_and(is_set) => Ok(Defaults::Swarm),
            (Usual::Recognised(defaults), had) => Ok(had.flatten().unwrap_or(defaults)),
        }
    }
}

impl Usual {
    pub(crate) fn of(project: &Project) -> Checked<Self> {
        let root = &project.root;
        if let Some(defaults) = root.word_at(KEY, &["compose", "swarm"])?.and_then(Defaults::named)
        {
            return Ok(Self::Chosen(defaults));
        }
        let file = Path::new(&root.origin.name).file_name().unwrap_or_default().to_string_lossy();
        let is_overlay =
            |(_, network): &(_, Node)| network.text_at("driver") == Ok(Some("overlay"));
        let words = Vec::from_iter(file.split(['.', '-', '_']));
        // `full-stack.yml` means something else.
        let is_stack = matches!(words[..], ["stack", ..] | ["docker", "stack", ..])
            || words.contains(&"swarm")
            || root.entries_at("networks").unwrap_or_default().iter().any(is_overlay)
            || root.entries_at("services")?.iter().any(|(_, service)| has_swarm_key(service));
        Ok(Self::Recognised(if is_stack { Defaults::Swarm } else { Defaults::Compose }))
    }
}

impl Defaults {
    fn named(name: &str) -> Option<Self> {
        [Self::Compose, Self::Swarm].into_iter().find(|defaults| defaults.name() == name)
    }

    /// The value of the label.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Compose => "compose",
            Self::Swarm => "swarm",
        }
    }
}

/// `None`: the app or job has its host's network, or none.
fn fabric_of(member: &Workload) -> Option<Fabric> {
    if let Some(job) = member.as_job() {
        let docker = &job.task.docker;
        return match docker.network.as_str() {
            "bridge" => Some(Fabric::Bridges),
            _ => docker.networks().next().map(|_| Fabric::ClusterNetworks),
        };
    }
    let is_cut_off =
        member.parameters().iter().any(|it| *it.key == "network" && *it.value == "none");
    // Other networks come from `meros app update`.
    let groups = member.labels().of(DNS_SEARCH).unwrap_or_default().split(',');
    let is_own = |name: &str| {
        name == DEFAULT || groups.clone().any(|it| it.rsplit('/').next() == Some(name))
    };
    match member.as_app()?.networks.first().filter(|_| !is_cut_off)?.mode.as_str() {
        "container/bridge" => Some(Fabric::Bridges),
        "container" => member.networks().into_iter().any(is_own).then_some(Fabric::ClusterNetworks),
        _ => None,
    }
}

/// `docker compose config` writes `placement: {}` into every `deploy`.
fn is_set(value: &Node) -> bool {
    !value.entries().is_ok_and(<[_]>::is_empty)
}

fn has_swarm_key(service: &Node) -> bool {
    let Some(deploy) = service.get("deploy") else { return false };
    // A job mode is also how a Compose file asks for a job.
    matches!(deploy.text_at("mode"), Ok(Some("replicated" | "global")))
        || SWARM_KEYS.iter().filter_map(|key| deploy.get(key)).any(is_set)
}
