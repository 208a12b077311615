//! Maps a project to the apps of one group, and checks what concerns several services.

use std::collections::{BTreeMap, BTreeSet};

use meros_draft::Draft;
use meros_draft::json::{items, text};
use meros_draft::ports::ingress_ports;
use meros_proto::docker_options;
use serde_json::{Value, json};

use crate::names::Names;
use crate::networks;
use crate::node::Node;
use crate::project::Project;
use crate::report::{Checked, Report};
use crate::service::Service;
use crate::yaml::Budget;

const SERVICES_MAX: usize = 1_000;

/// The apps of a project's active services.
#[derive(Debug, Default)]
pub struct Stack {
    pub id: String,
    /// Sorted by the services' names.
    pub apps: Vec<Draft>,
    /// The names of the services whose profiles aren't active.
    pub inactive: BTreeSet<String>,
}

impl Stack {
    /// The result is complete only if `report` gets no error.
    pub fn of(project: &Project, report: &mut Report) -> Self {
        let mut stack = Self { id: project.id.clone(), ..Self::default() };
        let mapped = stack.map(project, report);
        report.check(mapped);
        stack
    }

    fn map(&mut self, project: &Project, report: &mut Report) -> Checked {
        let root = &project.root;
        if root.get("services").is_none() {
            return Err(root
                .message("'services' is missing; files of format 1 need it above their services"));
        }
        report.keys(
            root,
            "version name services networks volumes configs secrets include",
            "models",
        )?;
        let services = self.select(project)?;
        let names = Names::of(project, &services, report);
        let services =
            Vec::from_iter(services.into_iter().filter(|(name, _)| names.0.contains_key(&**name)));
        let mut budget = Budget::default();
        for (name, node) in &services {
            let (names, draft) = (&names.0[name.as_str()], Draft::default());
            let draft = Service { name, node, names, project, draft, report }.into_app();
            budget.spend(draft.definition().to_string().len()).map_err(|why| node.message(why))?;
            self.apps.push(draft);
        }
        let apps = Vec::from_iter(services.iter().map(|(_, node)| node).zip(&self.apps));
        check_ports(&apps, report);
        networks::warn_of_separation(project, &names, report);
        check_cycles(&apps)
    }

    /// Returns the active services.
    fn select<'a>(&mut self, project: &'a Project) -> Checked<Vec<&'a (String, Node)>> {
        let (all, mut active) = (project.root.required("services")?, Vec::new());
        if all.entries()?.len() > SERVICES_MAX {
            return Err(all.message(format_args!("a project can have at most {SERVICES_MAX}")));
        }
        for entry @ (name, node) in all.entries()? {
            let profiles = node.items_at("profiles")?.iter().map(Node::text);
            let profiles = profiles.collect::<Checked<Vec<_>>>()?;
            let selects = |wanted: &String| wanted == "*" || profiles.contains(&wanted.as_str());
            match profiles.is_empty() || project.profiles.iter().any(selects) {
                true => active.push(entry),
                false => _ = self.inactive.insert(name.clone()),
            }
        }
        active.sort_by_key(|(name, _)| name);
        match active.is_empty() {
            true => Err(all.message("there is no service, or none without a --profile")),
            false => Ok(active),
        }
    }

    pub fn definitions(&self) -> Value {
        self.apps.iter().map(Draft::definition).collect()
    }

    /// The body for `PUT /v2/groups`.
    pub fn group(&self) -> Value {
        json!({"id": self.id, "apps": self.definitions()})
    }

    pub fn ids(&self) -> Vec<String> {
        self.apps.iter().map(|app| text(app.get("id")).to_owned()).collect()
    }

    /// Names the services whose options not every agent supports.
    pub fn option_warnings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, app) in self.apps.iter().enumerate() {
            let options = items(&app.get("container")["docker"]["parameters"]);
            let place =
                self.locate(&format!("({index})/container/docker/parameters")).unwrap_or_default();
            let warnings =
                docker_options::warnings(options.map(|it| (text(&it["key"]), text(&it["value"]))));
            lines.extend(warnings.iter().map(|warning| format!("{place}: {warning}")));
        }
        lines
    }

    /// The place in the files for a path in [`Self::definitions`], such as `(0)/cpus`.
    pub fn locate(&self, path: &str) -> Option<String> {
        let (index, field) = path.trim_start_matches('/').strip_prefix('(')?.split_once(')')?;
        let app = self.apps.get(index.parse::<usize>().ok()?)?;
        Some(format!("{} ({field})", app.option(field).or_else(|| app.option("/id"))?))
    }
}

fn check_ports(apps: &[(&Node, &Draft)], report: &mut Report) {
    let needed = BTreeSet::from_iter(apps.iter().flat_map(|(_, app)| dependencies(app)));
    let mut publishers = BTreeMap::new();
    for (node, app) in apps {
        let (id, mappings) = (text(app.get("id")), &app.get("container")["portMappings"]);
        if !app.has_host_network() && items(mappings).len() == 0 {
            let why = "declares no port and so is reachable only on its own host";
            // Stack files rarely have `depends_on`, since Swarm ignores it.
            let may_serve = apps.len() > 1 && dependencies(app).next().is_none();
            if needed.contains(id) {
                report.warn(node, format_args!("others depend on it, but it {why}: add 'expose'"));
            } else if may_serve && node.get("expose").is_none() {
                report.warn(node, format_args!("{why}: add 'expose', with [] if it has none"));
            }
        }
        for mapping in items(mappings) {
            let protocol = text(&mapping["protocol"]);
            for port in ingress_ports(mapping) {
                if let Some(other) = publishers.insert((port, protocol), id) {
                    let why = format!("{other} publishes {port}/{protocol}, too");
                    report.check::<()>(Err(node.message(why)));
                }
            }
        }
    }
}

fn dependencies(app: &Draft) -> impl Iterator<Item = &str> {
    items(app.get("dependencies")).map(text)
}

fn check_cycles(apps: &[(&Node, &Draft)]) -> Checked {
    let mut open = apps.to_vec();
    loop {
        let ids = BTreeSet::from_iter(open.iter().map(|(_, app)| text(app.get("id"))));
        open.retain(|(_, app)| dependencies(app).any(|id| ids.contains(id)));
        match open.first() {
            None => return Ok(()),
            Some((node, _)) if open.len() == ids.len() => {
                let ids = Vec::from_iter(ids).join(", ");
                return Err(
                    node.message(format_args!("depends_on and links form a cycle among {ids}"))
                );
            }
            Some(_) => {}
        }
    }
}
