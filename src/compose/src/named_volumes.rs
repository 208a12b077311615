//! A project's named volumes: those of the cluster, or Docker's own where only they can do.
//!
//! All services of a project get the same kind for one volume, and a volume that is in use keeps its kind.

use std::collections::BTreeSet;

use meros_draft::named_volumes;
use meros_volumes::Reference;

use crate::declarations::{docker_name, is_external};
use crate::defaults::Deployed;
use crate::node::Node;
use crate::project::Project;
use crate::report::Checked;
use crate::service_keys::{self, is_on_each_agent, source_of};
use crate::storage::SIZE;
use crate::{folders, volume_candidate};

/// The key of a top-level volume that all numbers of an ordered service use.
const SHARED: &str = "x-meros-shared";

/// One of the top-level `volumes`.
pub(crate) struct Declared<'a> {
    project: &'a Project,
    key: &'a str,
    node: &'a Node,
}

/// What a volume becomes.
pub(crate) enum Choice {
    Cluster(Reference),
    /// With the reason.
    Docker(String),
}

/// The volumes of the cluster that a project has for itself.
#[derive(Debug, Default)]
pub struct OwnVolumes {
    /// Each name, and whether the numbers of an ordered service are added to it.
    names: Vec<(String, bool)>,
    /// Those of the volumes that services may have got unasked.
    prefixes: Vec<String>,
}

impl<'a> Declared<'a> {
    pub(crate) fn new(project: &'a Project, key: &'a str, node: &'a Node) -> Self {
        Self { project, key, node }
    }

    /// The name that Swarm and Compose give it, so that existing data is found.
    fn name(&self) -> Checked<String> {
        docker_name(self.project, self.key, Some(self.node))
    }

    /// Two teams may have projects of one name, and a daemon has one set of volumes.
    pub(crate) fn name_in_docker(&self) -> Checked<String> {
        let name = self.name()?;
        Ok(match self.project.namespace().filter(|_| is_external(self.node) != Ok(true)) {
            Some(namespace) => format!("{namespace}.{name}"),
            None => name,
        })
    }

    pub(crate) fn choose(&self, deployed: &Deployed, nocopy: bool) -> Checked<Choice> {
        let (name, driver) = (self.name()?, self.node.text_at("driver")?);
        let options = self.node.entries_at("driver_opts")?.iter();
        let options: Vec<_> =
            options.map(|it| Ok((&*it.0, it.1.text()?))).collect::<Checked<_>>()?;
        let reference = named_volumes::reference(&name, driver, options, nocopy);
        let why = if deployed.docker_volumes.contains(&self.name_in_docker()?) {
            "the project's services use it until they are removed".to_owned()
        } else if !deployed.has_volumes {
            "this cluster has no volumes of its own".to_owned()
        } else if deployed.volumes.contains(&name) {
            return reference.map(Choice::Cluster).map_err(|why| self.node.message(why));
        } else if is_external(self.node)? {
            format!("the cluster has none of this name, which `meros volume create {name}` changes")
        } else if let Some((service, _)) = self.users().find(|it| is_on_each_agent(&it.1)) {
            format!("{service} needs one on each agent")
        } else {
            return Ok(reference.map_or_else(Choice::Docker, Choice::Cluster));
        };
        Ok(Choice::Docker(why))
    }

    /// Whether all numbers of an ordered service use the same one.
    pub(crate) fn is_shared(&self) -> Checked<bool> {
        Ok(is_external(self.node)? || self.node.is_on(SHARED)?)
    }

    /// Fails if `service` expects the data of an ordered service that has a volume for each number.
    pub(crate) fn check_sharing(&self, service: &str, at: &Node) -> Checked {
        match self.users().find(|it| it.0 != service && service_keys::is_ordered(&it.1)) {
            Some((owner, _)) if !self.is_shared()? => Err(at.message(format_args!(
                "each number of {owner} has its own; with '{SHARED}: true' all use one volume"
            ))),
            _ => Ok(()),
        }
    }

    /// The services that name it, whatever their profiles.
    fn users(&self) -> impl Iterator<Item = &'a (String, Node)> {
        let services = self.project.root.entries_at("services").unwrap_or_default().iter();
        services.filter(|(_, service)| {
            service
                .items_at("volumes")
                .unwrap_or_default()
                .iter()
                .any(|it| source_of(it) == self.key)
        })
    }
}

impl Project {
    /// Whether it declares any.
    pub fn has_volumes(&self) -> bool {
        self.root.entries_at("volumes").is_ok_and(|all| !all.is_empty())
    }

    /// Whether it expects one to exist.
    pub fn has_external_volumes(&self) -> bool {
        let all = self.root.entries_at("volumes").unwrap_or_default();
        all.iter().any(|(_, it)| is_external(it) == Ok(true))
    }
}

impl OwnVolumes {
    /// Those that `services` mount, or all if that is empty. External ones aren't the project's.
    pub fn of(project: &Project, services: &[String]) -> Self {
        let own = |(key, node): &(String, Node)| {
            let it = Declared::new(project, key, node);
            let is_meant = services.is_empty() || it.users().any(|it| services.contains(&it.0));
            let is_own = !is_external(node).ok()? && node.get(SIZE).is_none();
            let is_numbered =
                !it.is_shared().ok()? && it.users().any(|it| service_keys::is_ordered(&it.1));
            (is_meant && is_own).then_some((it.name().ok()?, is_numbered))
        };
        let all = project.root.entries_at("volumes").unwrap_or_default();
        let unnamed = BTreeSet::from_iter(folders::volume_names(project, services));
        let unnamed = unnamed.into_iter().flat_map(|name| [(name.clone(), false), (name, true)]);
        let meant = project.root.entries_at("services").unwrap_or_default().iter();
        let meant = meant.filter(|it| services.is_empty() || services.contains(&it.0));
        Self {
            names: all.iter().filter_map(own).chain(unnamed).collect(),
            prefixes: meant.map(|it| volume_candidate::prefix(project, &it.0)).collect(),
        }
    }

    /// Whether its files name none.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Those that exist. Numbers count up to the first missing one, so `data-2024` is some other volume.
    pub fn names(&self, existing: &BTreeSet<&str>) -> Vec<String> {
        let exists = |name: &str| existing.contains(name);
        let is_implied = |name: &&&str| self.prefixes.iter().any(|it| name.starts_with(it));
        let mut all = Vec::from_iter(existing.iter().filter(is_implied).map(|it| (*it).to_owned()));
        for (name, is_numbered) in &self.names {
            match is_numbered {
                true => all.extend(
                    (0..).map(|number| format!("{name}-{number}")).take_while(|it| exists(it)),
                ),
                false => all.extend(exists(name).then(|| name.clone())),
            }
        }
        all
    }
}
