//! Maps a project to the apps of one group and to jobs, and checks what concerns several services.

use std::collections::{BTreeMap, BTreeSet};

use meros_api::workload::{App, Workload};
use meros_draft::Draft;
use meros_draft::ports::ingress_ports;
use meros_proto::docker_options;
use meros_proto::spelling::suggestion;
use serde_json::{Value, json};

use crate::defaults::{Defaults, Deployed, Usual};
use crate::folders::Plan;
use crate::jobs::{self, Job, Kinds};
use crate::kind::Kind;
use crate::names::{Member, Names};
use crate::networks::{Attachment, Fabric, Networks};
use crate::node::Node;
use crate::order::{self, Step};
use crate::project::Project;
use crate::report::{Checked, Report};
use crate::service::Service;
use crate::sources::LocalSources;
use crate::values::Values;
use crate::volume_candidate::Candidate;
use crate::yaml::Budget;
use crate::{mapping, networks, ports};

const SERVICES_MAX: usize = 1_000;

/// The services that a command is about. The default is all whose profiles are active.
#[derive(Debug, Default)]
pub struct Selection {
    /// They activate their own profiles.
    pub services: Vec<String>,
    /// Leaves out the services that these depend on.
    pub skips_dependencies: bool,
}

/// The apps and jobs of a project's selected services.
#[derive(Debug, Default)]
pub struct Stack {
    pub id: String,
    /// Sorted by the services' names.
    pub apps: Vec<Draft>,
    /// Likewise.
    pub jobs: Vec<Job>,
    pub steps: Vec<Step>,
    /// What has to be stored before them.
    pub values: Values,
    /// What has to be built and sent before them.
    pub sources: LocalSources,
    /// The cluster networks that they join.
    pub networks: Networks,
    /// The names of the files' other services.
    pub others: BTreeSet<String>,
    /// For `compose run`: the services that it depends on and that are deployed. They are among the others.
    pub kept: BTreeSet<String>,
    /// The services that get a volume for each `VOLUME`, once their images are known.
    pub(crate) candidates: Vec<Candidate>,
}

impl Stack {
    /// The result is complete only if `report` gets no error.
    pub fn of(
        project: &Project,
        selection: &Selection,
        deployed: &Deployed,
        report: &mut Report,
    ) -> Self {
        let mut stack = Self { id: project.id.clone(), ..Self::default() };
        let mapped = stack.map(project, selection, deployed, report);
        report.check(mapped);
        stack
    }

    fn map(
        &mut self,
        project: &Project,
        selection: &Selection,
        deployed: &Deployed,
        report: &mut Report,
    ) -> Checked {
        let all = services(project, report)?;
        let mut members = active(project, selection, deployed)?;
        let fabric = deployed.fabric.unwrap_or(Fabric::Bridges);
        let names = Names::of(project, &members, fabric, report);
        members.retain(|member| names.0.contains_key(member.name));
        let mut selected = selected(selection, &names);
        if project.one_off.is_some() {
            let kept = selected.extract_if(.., |name| deployed.services.contains(*name));
            self.kept.extend(kept.map(str::to_owned));
        }
        self.others.extend(
            all.iter().map(|it| &it.0).filter(|it| !selected.contains(it.as_str())).cloned(),
        );

        let (mut budget, mut published) = (Budget::default(), ports::named(all));
        let folders = &Plan::of(project, deployed);
        // The others are mapped too, because they take ports of ranges.
        for &Member { name, node, kind, defaults } in &members {
            let (is_selected, mut unheard) = (selected.contains(name), Report::default());
            let (mut unused, mut unsent) = (Values::new(), LocalSources::default());
            let mut service = Service {
                name,
                node,
                names: &names.0[name],
                project,
                deployed,
                folders,
                kind,
                defaults,
                draft: Draft::default(),
                published: &mut published,
                embeds_configs: deployed.embeds_configs(name),
                values: if is_selected { &mut self.values } else { &mut unused },
                sources: if is_selected { &mut self.sources } else { &mut unsent },
                report: if is_selected { report } else { &mut unheard },
            };
            mapping::map(&mut service);
            budget
                .spend(service.draft.definition().to_string().len())
                .map_err(|why| node.message(why))?;
            match kind {
                _ if !is_selected => {}
                Kind::App => self.apps.push(service.draft),
                Kind::Job | Kind::LikelyJob => {
                    let job = jobs::map(&mut service, &deployed.marathon);
                    self.jobs.extend(report.check(job));
                }
            }
        }
        self.candidates = std::mem::take(&mut self.sources.candidates);
        members.retain(|member| selected.contains(member.name));
        members.sort_by_key(|member| member.kind != Kind::App);
        check_ports(&Vec::from_iter(members.iter().zip(&self.apps)), &names, report);
        if fabric == Fabric::Bridges {
            networks::warn_of_separation(project, &names, report);
        }
        for member in &members {
            if let Attachment::Cluster(joined) = &names.0[member.name].attachment {
                self.networks.extend(joined.clone());
            }
        }
        self.steps = steps(&members, self.apps.len(), &names)?;
        Ok(())
    }

    pub fn definitions(&self) -> Value {
        self.apps.iter().map(Draft::definition).collect()
    }

    /// Its apps, and then its jobs.
    pub fn members(&self) -> Vec<Workload> {
        let apps = self.apps.iter().map(|app| App::clone(app).into());
        apps.chain(self.jobs.iter().map(|job| job.definition.clone().into())).collect()
    }

    /// The body for `PUT /v2/groups`, with `jobs` if there are any.
    pub fn group(&self) -> Value {
        let mut group = json!({"id": self.id, "apps": self.definitions()});
        if !self.jobs.is_empty() {
            group["jobs"] = self.jobs.iter().map(|job| json!(job.definition)).collect();
        }
        group
    }

    pub fn ids(&self) -> Vec<String> {
        self.apps.iter().map(|app| app.id.to_string()).collect()
    }

    /// Names the services whose options not every agent supports.
    pub fn option_warnings(&self) -> Vec<String> {
        let apps = self.apps.iter().enumerate().map(|(index, app)| {
            let place = self.locate_among(&[index], "(0)/container/docker/parameters");
            (place.unwrap_or_default(), &app.container.docker.parameters)
        });
        let jobs =
            self.jobs.iter().map(|it| (it.place.clone(), &it.definition.task.docker.parameters));
        let mut lines = Vec::new();
        for (place, options) in apps.chain(jobs) {
            let warnings = docker_options::warnings(
                options.iter().map(|it| (it.key.as_str(), it.value.as_str())),
            );
            lines.extend(warnings.iter().map(|warning| format!("{place}: {warning}")));
        }
        lines
    }

    /// The place in the files for a path in [`Self::definitions`], such as `(0)/cpus`.
    pub fn locate(&self, path: &str) -> Option<String> {
        self.locate_among(&Vec::from_iter(0..self.apps.len()), path)
    }

    /// The same for a list of only some of the apps.
    pub fn locate_among(&self, apps: &[usize], path: &str) -> Option<String> {
        let (index, field) = path.trim_start_matches('/').strip_prefix('(')?.split_once(')')?;
        let app = self.apps.get(*apps.get(index.parse::<usize>().ok()?)?)?;
        Some(format!("{} ({field})", app.option(field).or_else(|| app.option("/id"))?))
    }
}

/// All services of the files.
fn services<'a>(project: &'a Project, report: &mut Report) -> Checked<&'a [(String, Node)]> {
    let root = &project.root;
    let all = root.get("services").ok_or_else(|| {
        root.message("'services' is missing; files of format 1 need it above their services")
    })?;
    report.keys(
        root,
        "version name services networks volumes configs secrets include",
        "models",
    )?;
    match all.entries()? {
        entries if entries.len() <= SERVICES_MAX => Ok(entries),
        _ => Err(all.message(format_args!("a project can have at most {SERVICES_MAX}"))),
    }
}

/// The services whose profiles are active, by name.
fn active<'a>(
    project: &'a Project,
    selection: &Selection,
    deployed: &Deployed,
) -> Checked<Vec<Member<'a>>> {
    let all = project.root.required("services")?;
    let profiles_of = |node: &'a Node| -> Checked<Vec<&str>> {
        node.items_at("profiles")?.iter().map(Node::text).collect()
    };
    let mut wanted = Vec::from_iter(project.profiles.iter().map(String::as_str));
    for name in &selection.services {
        let node = all.entry(name).ok_or_else(|| {
            let known = all.entries().unwrap_or_default().iter().map(|(name, _)| name.as_str());
            let (file, hint) = (&all.origin.name, suggestion(name, known));
            format!("{name:?} is neither a Compose file nor a service of {file}{hint}")
        })?;
        wanted.extend(profiles_of(node)?);
    }
    let (kinds, usual, mut members) = (Kinds::of(all.entries()?), Usual::of(project)?, Vec::new());
    for (name, node) in all.entries()? {
        let profiles = profiles_of(node)?;
        if profiles.is_empty() || wanted.iter().any(|it| *it == "*" || profiles.contains(it)) {
            let kind = kinds.kind(name, node, project, deployed);
            let defaults = match kind {
                Kind::App => deployed.defaults(name, node, usual)?,
                // Both agree on all that a job has.
                Kind::Job | Kind::LikelyJob => Defaults::Compose,
            };
            members.push(Member { name, node, kind, defaults });
        }
    }
    members.sort_by_key(|member| member.name);
    match members.is_empty() {
        true => Err(all.message("there is no service, or none without a --profile")),
        false => Ok(members),
    }
}

fn selected<'a>(selection: &Selection, names: &Names<'a>) -> BTreeSet<&'a str> {
    if selection.services.is_empty() {
        return names.0.keys().copied().collect();
    }
    let (mut open, mut selected) = (Vec::from_iter(&selection.services), BTreeSet::new());
    while let Some(next) = open.pop() {
        if let Some((name, own)) = names.0.get_key_value(next.as_str())
            && selected.insert(*name)
            && !selection.skips_dependencies
        {
            open.extend(&own.needs);
        }
    }
    selected
}

/// The first `apps` of `members` are apps.
fn steps(members: &[Member<'_>], apps: usize, names: &Names<'_>) -> Checked<Vec<Step>> {
    let places = BTreeMap::from_iter(members.iter().enumerate().map(|(at, it)| (it.name, at)));
    let needs = members.iter().map(|member| {
        names.0[member.name]
            .needs
            .iter()
            .filter_map(|it| places.get(it.as_str()))
            .copied()
            .collect()
    });
    order::steps(&Vec::from_iter(needs), apps).map_err(|open| {
        let all = Vec::from_iter(open.iter().map(|&at| members[at].name)).join(", ");
        members[open[0]].node.message(format_args!("depends_on and links form a cycle among {all}"))
    })
}

fn check_ports(apps: &[(&Member<'_>, &Draft)], names: &Names<'_>, report: &mut Report) {
    let needed = BTreeSet::from_iter(names.0.values().flat_map(|it| &it.needs).map(String::as_str));
    let mut publishers = BTreeMap::new();
    for (Member { name, node, .. }, app) in apps {
        let (id, mappings) = (app.id.as_str(), &app.container.port_mappings);
        let own = &names.0[name];
        if matches!(own.attachment, Attachment::Bridge)
            && !own.networks.is_empty()
            && mappings.is_empty()
        {
            let why = "declares no port and so is reachable only on its own host";
            // Stack files rarely have `depends_on`, since Swarm ignores it.
            let may_serve = names.0.len() > 1 && own.needs.is_empty();
            if needed.contains(name) {
                report.warn(node, format_args!("others depend on it, but it {why}: add 'expose'"));
            } else if may_serve && node.get("expose").is_none() {
                report.warn(node, format_args!("{why}: add 'expose', with [] if it has none"));
            }
        }
        for mapping in mappings.iter() {
            let protocol = mapping.protocol.as_str();
            for port in ingress_ports(mapping) {
                if let Some(other) = publishers.insert((port, protocol), id) {
                    let why = format!("{other} publishes {port}/{protocol}, too");
                    report.check::<()>(Err(node.message(why)));
                }
            }
        }
    }
}
