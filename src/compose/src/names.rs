//! The names by which services find each other.
//!
//! A service in a network that projects share lists all names of its project, so that each project
//! resolves a name to its own service, even while that is down. If a name has dots, the other
//! services get the resolver option `ndots`, and look it up in the network first.

use std::collections::{BTreeMap, BTreeSet};

use crate::defaults::Defaults;
use crate::ids::{is_dns_name, segment};
use crate::kind::{COMPLETED, Kind};
use crate::networks::{self, Attachment, Fabric};
use crate::node::Node;
use crate::project::Project;
use crate::report::{Checked, Report};

/// One of a port's virtual addresses is the app's own.
const ALIASES_MAX: usize = meros_services::labels::ITEMS_MAX - 1;
/// Leaves room for the network and the zone in a DNS name.
const DOTTED_BYTES_MAX: usize = 128;

/// An active service, and what it becomes.
#[derive(Clone, Copy)]
pub(crate) struct Member<'a> {
    pub(crate) name: &'a str,
    pub(crate) node: &'a Node,
    pub(crate) kind: Kind,
    pub(crate) defaults: Defaults,
}

/// The services that `service` depends on, links to or has volumes from. What is malformed is left out.
pub(crate) fn referred_to(service: &Node) -> impl Iterator<Item = &str> {
    let listed = ["links", "volumes_from"].map(|key| service.items_at(key).unwrap_or_default());
    let listed = listed.into_iter().flatten().filter_map(|it| it.text().ok()?.split(':').next());
    let dependencies = service.entries_at("depends_on").unwrap_or_default();
    dependencies.iter().map(|(name, _)| name.as_str()).chain(listed)
}

/// Whether other projects are likely to have names in a group.
fn may_be_shared(group: &str, project: &Project) -> bool {
    group != project.id && !group.contains(&format!("/{}_", project.name.to_ascii_lowercase()))
}

/// What one service is called.
#[derive(Debug, Default)]
pub(crate) struct ServiceNames {
    /// The last part of its app's id.
    pub(crate) segment: String,
    /// The groups in which it looks up names.
    pub(crate) networks: BTreeSet<String>,
    pub(crate) attachment: Attachment,
    /// Its names in its groups, as `/GROUP/NAME`.
    pub(crate) aliases: BTreeSet<String>,
    /// `NAME[:ALIAS]` of the apps that it links to.
    pub(crate) links: BTreeSet<String>,
    /// The services that start before it.
    pub(crate) needs: BTreeSet<String>,
    /// The last parts of the ids of the apps among them.
    pub(crate) apps_before: BTreeSet<String>,
    /// The names of the project's other services in its networks, if other projects may be in one of these.
    pub(crate) own_names: BTreeSet<String>,
    /// The most dots in a name of another service in its networks.
    pub(crate) dots: usize,
    is_app: bool,
}

impl ServiceNames {
    /// In the cluster's networks the project's own come first, so that no other project's service takes a name.
    pub(crate) fn search_order(&self, project: &Project) -> Vec<&str> {
        let mut groups = Vec::from_iter(self.networks.iter().map(String::as_str));
        if matches!(self.attachment, Attachment::Cluster(_)) {
            groups.sort_by_key(|it| may_be_shared(it, project));
        }
        groups
    }

    /// Returns whether the service has that name now.
    fn add_alias(&mut self, network: &str, alias: &str, at: &Node, report: &mut Report) -> bool {
        let alias = alias.to_ascii_lowercase();
        if !is_valid_alias(&alias) {
            let rule =
                "names have at most 63 letters, digits, - and _ between dots, and 128 in all";
            report.warn(at, format_args!("the name {alias:?} won't resolve: {rule}"));
            return false;
        }
        self.aliases.insert(format!("{network}/{alias}"));
        true
    }
}

fn is_valid_alias(alias: &str) -> bool {
    alias.len() <= DOTTED_BYTES_MAX && alias.split('.').all(is_dns_name)
}

/// The names of the active services, by their keys in the file.
#[derive(Debug, Default)]
pub(crate) struct Names<'a>(pub(crate) BTreeMap<&'a str, ServiceNames>);

impl<'a> Names<'a> {
    /// Leaves out services whose names are invalid.
    pub(crate) fn of(
        project: &Project,
        members: &[Member<'a>],
        fabric: Fabric,
        report: &mut Report,
    ) -> Self {
        let mut names = Self::default();
        for member in members {
            report.check(names.add(member));
        }
        let valid = Vec::from_iter(members.iter().filter(|it| names.0.contains_key(it.name)));
        for member in &valid {
            let joined = names.join_networks(project, member, fabric, report);
            report.check(joined);
        }
        for Member { name, node, .. } in &valid {
            let references = names.add_references(name, node, report);
            report.check(references);
        }
        names.count_dots();
        names.keep_own_names(project);
        for Member { name, node, .. } in valid {
            let own = names.service(name);
            own.aliases.remove(&format!("{}/{}", project.id, own.segment));
            if own.aliases.len() > ALIASES_MAX {
                let why = format!("has more than {ALIASES_MAX} names in all its networks");
                report.check::<()>(Err(node.message(why)));
            }
        }
        names
    }

    fn add(&mut self, &Member { name, node, kind, .. }: &Member<'a>) -> Checked {
        let invalid = || node.message("a service's name needs 1 to 63 letters, digits, -, _ or .");
        let segment = segment(name).ok_or_else(invalid)?;
        if kind == Kind::App && ["restart", "tasks", "versions"].contains(&segment.as_str()) {
            return Err(node.message("Marathon's routes use this word: rename the service, and add this name to its `aliases`"));
        }
        if let Some((other, _)) = self.0.iter().find(|(_, other)| other.segment == segment) {
            return Err(
                node.message(format_args!("has the same id as {other}, {segment}: rename one"))
            );
        }
        let is_app = kind == Kind::App;
        self.0.insert(name, ServiceNames { segment, is_app, ..ServiceNames::default() });
        Ok(())
    }

    fn join_networks(
        &mut self,
        project: &Project,
        &Member { name, node, .. }: &Member<'_>,
        fabric: Fabric,
        report: &mut Report,
    ) -> Checked {
        let own = self.service(name);
        let hostname = node.text_at("hostname")?.filter(|it| is_valid_alias(it));
        let (groups, attachment) = networks::joined(project, node, fabric, report)?;
        own.attachment = attachment;
        for (network, aliases) in groups {
            if let Some(hostname) = hostname {
                own.add_alias(&network, hostname, node, report);
            }
            if !own.add_alias(&network, name, node, report) || name.contains('.') {
                own.aliases.insert(format!("{network}/{}", own.segment));
            }
            for alias in aliases.iter().chain(node.get("container_name")) {
                own.add_alias(&network, alias.text()?, alias, report);
            }
            own.networks.insert(network);
        }
        Ok(())
    }

    fn add_references(&mut self, name: &str, node: &Node, report: &mut Report) -> Checked {
        for link in node.items_at("links")? {
            let text = link.text()?;
            let (other, alias) = text.split_once(':').unwrap_or((text, text));
            let segment = self.add_need(name, other, link)?;
            let (own, theirs) = (&self.0[name].networks, &self.0[other].networks);
            let Some(network) = own.intersection(theirs).chain(own).next().cloned() else {
                continue;
            };
            let is_named = self.service(other).add_alias(&network, alias, link, report);
            let entry = match is_named && alias != other && !alias.contains('.') {
                true => format!("{segment}:{alias}"),
                false => segment,
            };
            if self.0[other].is_app {
                self.service(name).links.insert(entry);
            }
        }
        for from in node.items_at("volumes_from")? {
            let other = from.text()?.split(':').next().unwrap_or_default();
            // Its volumes can be had while its profile isn't active.
            if self.0.contains_key(other) {
                self.add_need(name, other, from)?;
            }
        }
        for (other, how) in node.entries_at("depends_on")? {
            report.keys(how, "condition required restart", "")?;
            if how.is_on("restart")? {
                report.warn(how, "'restart' is ignored: an update restarts only what changed");
            }
            how.word_at("condition", &["service_started", "service_healthy", COMPLETED])?;
            let is_required = how.get("required").is_none() || how.is_on("required")?;
            if is_required || self.0.contains_key(other.as_str()) {
                self.add_need(name, other, how)?;
            }
        }
        Ok(())
    }

    /// Returns the last part of the id of `other`.
    fn add_need(&mut self, name: &str, other: &str, at: &Node) -> Checked<String> {
        let theirs = self.0.get(other).ok_or_else(|| {
            at.message(format_args!("there is no service {other:?}, or its profile isn't active"))
        })?;
        let (segment, is_app) = (theirs.segment.clone(), theirs.is_app);
        let own = self.service(name);
        own.needs.insert(other.to_owned());
        own.apps_before.extend(is_app.then(|| segment.clone()));
        Ok(segment)
    }

    fn keep_own_names(&mut self, project: &Project) {
        let mut by_group = BTreeMap::<String, Vec<(&str, String)>>::new();
        for (service, names) in self.0.iter().filter(|(_, names)| names.is_app) {
            for (group, name) in names.aliases.iter().filter_map(|it| it.rsplit_once('/')) {
                by_group.entry(group.to_owned()).or_default().push((service, name.to_owned()));
            }
        }
        for (service, names) in &mut self.0 {
            if matches!(names.attachment, Attachment::Cluster(_))
                && names.networks.iter().any(|it| may_be_shared(it, project))
            {
                let visible = names.networks.iter().filter_map(|it| by_group.get(it)).flatten();
                names.own_names =
                    visible.filter(|it| it.0 != *service).map(|it| it.1.clone()).collect();
            }
        }
    }

    fn count_dots(&mut self) {
        let mut dotted = Vec::new();
        for (service, names) in self.0.iter().filter(|(_, names)| names.is_app) {
            let split =
                names.aliases.iter().take(ALIASES_MAX).filter_map(|alias| alias.rsplit_once('/'));
            for (network, alias) in split.filter(|(_, alias)| alias.contains('.')) {
                dotted.push((*service, network.to_owned(), alias.matches('.').count()));
            }
        }
        for (service, names) in &mut self.0 {
            let visible =
                dotted.iter().filter(|it| it.0 != *service && names.networks.contains(&it.1));
            names.dots = visible.map(|it| it.2).max().unwrap_or(0);
        }
    }

    fn service(&mut self, name: &str) -> &mut ServiceNames {
        self.0.get_mut(name).expect("callers have looked it up")
    }
}
