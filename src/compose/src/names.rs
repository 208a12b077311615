//! Names of Compose as ids of Marathon, and the names by which services find each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::networks;
use crate::node::Node;
use crate::project::Project;
use crate::report::{Checked, Report};

/// One of a port's virtual addresses is the app's own.
const ALIASES_MAX: usize = meros_services::labels::ITEMS_MAX - 1;

/// A project's name from that of its folder, as Docker Compose makes it.
pub(crate) fn of_folder(folder: &str) -> String {
    let name = folder.to_ascii_lowercase().replace(|one| !is_name_character(one), "");
    name.trim_start_matches(['_', '-']).to_owned()
}

pub fn group_id(project: &str) -> Checked<String> {
    match segment(project).filter(|_| project.chars().all(is_name_character)) {
        Some(segment) => Ok(format!("/{segment}")),
        None => Err(format!(
            "{project:?} can't name a project: give --project-name with letters, digits, - and _"
        )),
    }
}

fn segment(name: &str) -> Option<String> {
    let segment = name.to_ascii_lowercase().replace(['_', '.'], "-").trim_matches('-').to_owned();
    is_dns_name(&segment).then_some(segment)
}

fn is_name_character(one: char) -> bool {
    one.is_ascii_alphanumeric() || one == '-' || one == '_'
}

fn is_dns_name(name: &str) -> bool {
    (1..=63).contains(&name.len()) && name.chars().all(is_name_character)
}

/// What one service is called.
#[derive(Debug, Default)]
pub(crate) struct ServiceNames {
    /// The last part of its app's id.
    pub(crate) segment: String,
    /// The groups in which it looks up names.
    pub(crate) networks: BTreeSet<String>,
    /// Its names in these, as `/GROUP/NAME`.
    pub(crate) aliases: BTreeSet<String>,
    /// `NAME[:ALIAS]` of the apps that it links to.
    pub(crate) links: BTreeSet<String>,
    /// The last parts of the ids of the apps that start before it.
    pub(crate) dependencies: BTreeSet<String>,
}

impl ServiceNames {
    /// Returns whether the service has that name now.
    fn add_alias(&mut self, network: &str, alias: &str, at: &Node, report: &mut Report) -> bool {
        let alias = alias.to_ascii_lowercase();
        if !is_dns_name(&alias) {
            let rule = "names have at most 63 letters, digits, - and _";
            report.warn(at, format_args!("the name {alias:?} won't resolve: {rule}"));
            return false;
        }
        self.aliases.insert(format!("{network}/{alias}"));
        true
    }
}

/// The names of the active services, by their keys in the file.
#[derive(Debug, Default)]
pub(crate) struct Names<'a>(pub(crate) BTreeMap<&'a str, ServiceNames>);

impl<'a> Names<'a> {
    /// Leaves out services whose names are invalid.
    pub(crate) fn of(
        project: &Project,
        services: &[&'a (String, Node)],
        report: &mut Report,
    ) -> Self {
        let mut names = Self::default();
        for (name, node) in services {
            report.check(names.add(name, node));
        }
        let valid = Vec::from_iter(services.iter().filter(|it| names.0.contains_key(&*it.0)));
        for (name, node) in &valid {
            let joined = names.join_networks(project, name, node, report);
            report.check(joined);
        }
        for (name, node) in &valid {
            let references = names.add_references(name, node, report);
            report.check(references);
        }
        for (name, node) in valid {
            let own = names.service(name);
            own.aliases.remove(&format!("{}/{}", project.id, own.segment));
            if own.aliases.len() > ALIASES_MAX {
                let why = format!("has more than {ALIASES_MAX} names in all its networks");
                report.check::<()>(Err(node.message(why)));
            }
        }
        names
    }

    fn add(&mut self, name: &'a str, node: &Node) -> Checked {
        let invalid = || node.message("a service's name needs 1 to 63 letters, digits, -, _ or .");
        let segment = segment(name).ok_or_else(invalid)?;
        if let Some((other, _)) = self.0.iter().find(|(_, other)| other.segment == segment) {
            return Err(
                node.message(format_args!("has the same id as {other}, {segment}: rename one"))
            );
        }
        self.0.insert(name, ServiceNames { segment, ..ServiceNames::default() });
        Ok(())
    }

    fn join_networks(
        &mut self,
        project: &Project,
        name: &str,
        node: &Node,
        report: &mut Report,
    ) -> Checked {
        let own = self.service(name);
        for (network, aliases) in networks::joined(project, node, report)? {
            if !own.add_alias(&network, name, node, report) {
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
            let segment = self.segment_of(other, link)?;
            let (own, theirs) = (&self.0[name].networks, &self.0[other].networks);
            let Some(network) = own.intersection(theirs).chain(own).next().cloned() else {
                continue;
            };
            let is_named = self.service(other).add_alias(&network, alias, link, report);
            let entry = match is_named && alias != other {
                true => format!("{segment}:{alias}"),
                false => segment.clone(),
            };
            self.service(name).links.insert(entry);
            self.service(name).dependencies.insert(segment);
        }
        for (other, how) in node.entries_at("depends_on")? {
            report.keys(how, "condition required restart", "")?;
            if how.is_on("restart")? {
                report.warn(how, "'restart' is ignored: an update restarts only what changed");
            }
            if how.text_at("condition")? == Some("service_completed_successfully") {
                return Err(
                    how.message("apps never complete: run that service with `meros job run` first")
                );
            }
            how.word_at("condition", &["service_started", "service_healthy"])?;
            let is_required = how.get("required").is_none() || how.is_on("required")?;
            if is_required || self.0.contains_key(other.as_str()) {
                let segment = self.segment_of(other, how)?;
                self.service(name).dependencies.insert(segment);
            }
        }
        Ok(())
    }

    fn segment_of(&self, service: &str, at: &Node) -> Checked<String> {
        self.0.get(service).map(|names| names.segment.clone()).ok_or_else(|| {
            at.message(format_args!("there is no service {service:?}, or its profile isn't active"))
        })
    }

    fn service(&mut self, name: &str) -> &mut ServiceNames {
        self.0.get_mut(name).expect("callers have looked it up")
    }
}
