//! Names of Compose as ids of Marathon, and the names by which services find each other.

use std::collections::{BTreeMap, BTreeSet};

use super::node::Node;
use super::report::{Checked, Report};

/// A project's name from that of its folder, as Docker Compose makes it.
pub(super) fn of_folder(folder: &str) -> String {
    let name = folder.to_ascii_lowercase().replace(|one| !is_name_character(one), "");
    name.trim_start_matches(['_', '-']).to_owned()
}

pub(super) fn group_id(project: &str) -> Checked<String> {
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
pub(super) struct ServiceNames {
    /// The last part of its app's id.
    pub(super) segment: String,
    pub(super) aliases: BTreeSet<String>,
    /// `NAME[:ALIAS]` of the apps that it links to.
    pub(super) links: BTreeSet<String>,
    /// The last parts of the ids of the apps that start before it.
    pub(super) dependencies: BTreeSet<String>,
}

/// The names of the active services, by their keys in the file.
#[derive(Debug, Default)]
pub(super) struct Names<'a>(pub(super) BTreeMap<&'a str, ServiceNames>);

impl<'a> Names<'a> {
    /// Leaves out services whose names are invalid.
    pub(super) fn of(services: &[&'a (String, Node)], report: &mut Report) -> Self {
        let mut names = Self::default();
        for (name, node) in services {
            report.check(names.add(name, node));
        }
        for (name, node) in services {
            if names.0.contains_key(name.as_str()) {
                let aliases = names.add_own_aliases(name, node, report);
                let references = names.add_references(name, node, report);
                report.check(aliases.and(references));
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

    fn add_own_aliases(&mut self, name: &str, node: &Node, report: &mut Report) -> Checked {
        self.add_alias(name, name, node, report);
        let mut aliases = Vec::from_iter(node.get("container_name"));
        for (_, network) in node.entries_at("networks")? {
            aliases.extend(network.items_at("aliases")?);
        }
        for alias in aliases {
            self.add_alias(name, alias.text()?, alias, report);
        }
        Ok(())
    }

    /// Returns whether the service has that name now.
    fn add_alias(&mut self, service: &str, alias: &str, at: &Node, report: &mut Report) -> bool {
        let alias = alias.to_ascii_lowercase();
        match self.0.iter().find(|(_, names)| names.segment == alias) {
            Some((owner, _)) if *owner == service => return true,
            Some((owner, _)) => report.warn(at, format_args!("{alias} stays the name of {owner}")),
            None if is_dns_name(&alias) => {
                self.service(service).aliases.insert(alias);
                return true;
            }
            None => {
                let rule = "names have at most 63 letters, digits, - and _";
                report.warn(at, format_args!("the name {alias:?} won't resolve: {rule}"));
            }
        }
        false
    }

    fn add_references(&mut self, name: &str, node: &Node, report: &mut Report) -> Checked {
        for link in node.items_at("links")? {
            let text = link.text()?;
            let (other, alias) = text.split_once(':').unwrap_or((text, text));
            let segment = self.segment_of(other, link)?;
            let entry = match alias != other && self.add_alias(other, alias, link, report) {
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
