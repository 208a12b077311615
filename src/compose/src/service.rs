//! What the steps of the `mapping` read and change.

use std::collections::BTreeSet;

use meros_api::workload::{App, Container, Parameter};
use meros_draft::{Draft, push};

use crate::defaults::{Defaults, Deployed};
use crate::folders::Plan;
use crate::kind::Kind;
use crate::names::ServiceNames;
use crate::node::{Node, count};
use crate::project::Project;
use crate::report::{Checked, Report};
use crate::sources::LocalSources;
use crate::values::Values;

/// A service while it becomes an app. A job is made from such a draft.
pub(crate) struct Service<'a> {
    pub(crate) name: &'a str,
    pub(crate) node: &'a Node,
    pub(crate) names: &'a ServiceNames,
    pub(crate) project: &'a Project,
    pub(crate) deployed: &'a Deployed,
    pub(crate) folders: &'a Plan,
    pub(crate) kind: Kind,
    pub(crate) defaults: Defaults,
    pub(crate) draft: Draft,
    /// The ports that the project publishes.
    pub(crate) published: &'a mut BTreeSet<u16>,
    /// Whether its configs are part of its definition.
    pub(crate) embeds_configs: bool,
    /// The secrets and configs that the project stores.
    pub(crate) values: &'a mut Values,
    pub(crate) sources: &'a mut LocalSources,
    pub(crate) report: &'a mut Report,
}

impl Service<'_> {
    /// The app, to be changed because of `from`.
    pub(crate) fn edit(&mut self, from: &Node) -> &mut App {
        self.draft.edit(&from.place())
    }

    pub(crate) fn container(&mut self) -> &mut Container {
        &mut self.edit(self.node).container
    }

    /// Adds an option of `docker run`.
    pub(crate) fn parameter(&mut self, key: &str, value: &str) {
        push(&mut self.container().docker.parameters, Parameter::new(key, value));
    }

    pub(crate) fn label(&mut self, name: &str, value: &str) {
        self.edit(self.node).labels.put(name, Some(value));
    }

    /// Refuses a path of the host that none of the cluster's hosts can have.
    pub(crate) fn check_host_path(&self, node: &Node, path: &std::path::Path) -> Checked {
        // A service that runs has a daemon that its agent doesn't use.
        let is_of_docker = path.ends_with("docker.sock") || path.starts_with("/var/lib/docker");
        match is_of_docker && !self.deployed.has_docker && !self.deployed.has_app(self.name) {
            true => Err(node.message(format!("no agent has a Docker daemon, so there is no {}: leave this service out, or the mount. --domain replaces a proxy that reads labels", path.display()))),
            false => Ok(()),
        }
    }

    pub(crate) fn warn_of_replicas(&mut self, mount: &Node) {
        let replicas = self.node.get("deploy.replicas").or(self.node.get("scale"));
        if replicas.is_some_and(|it| it.parse(count).is_ok_and(|it| it > 1)) {
            self.report.warn(mount, "all replicas run on the agent that has this volume");
        }
    }

    /// Why Swarm's templates have no effect in it.
    pub(crate) fn without_templates(&self) -> Option<&'static str> {
        match self.kind {
            Kind::App => None,
            Kind::Job | Kind::LikelyJob => Some("the service is a job"),
        }
    }
}

pub(crate) fn definition<'a>(
    service: &Service<'a>,
    section: &str,
    name: &str,
    at: &Node,
) -> Checked<&'a Node> {
    let found = service.project.root.get(section).and_then(|all| all.entry(name));
    found.ok_or_else(|| {
        at.message(format_args!("{name:?} isn't defined in the top-level '{section}'"))
    })
}
