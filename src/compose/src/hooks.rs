//! Turns each step of a service's `pre_start` into a service of its own, whose end the next one waits for.
//!
//! The steps are named `SERVICE-pre-start-1` and so on. A step has its service's constraints, but isn't tied
//! to an instance, so it may run on another agent than the service.

use std::collections::BTreeSet;

use crate::kind::COMPLETED;
use crate::merge;
use crate::node::{Content, Merge, Node};
use crate::report::{Checked, Report};
use crate::yaml::Budget;

const INFIX: &str = "-pre-start-";
const KEYS: &str = "command image user privileged working_dir environment";
/// What a step has of its service.
const INHERITED: &str = "image working_dir environment env_file volumes volumes_from configs secrets networks \
    network_mode extra_hosts dns dns_opt dns_search profiles depends_on";
/// The same, unless it has an image of its own.
const WITH_IMAGE: &str = "user platform pull_policy";

pub(crate) fn expand(root: &mut Node, budget: &mut Budget, report: &mut Report) -> Checked {
    let Some(Node { content: Content::Map(services), .. }) = root.get_mut("services") else {
        return Ok(());
    };
    let mut steps: Vec<(String, Node)> = Vec::new();
    for (name, service) in services.iter_mut() {
        let first = steps.len();
        for (number, hook) in (1..).zip(service.items_at("pre_start")?) {
            let mut step = step(service, hook, report)?;
            budget.spend(step.weight()).map_err(|why| hook.message(why))?;
            if let Some((previous, _)) = steps[first..].last() {
                wait_for(&mut step, previous);
            }
            steps.push((format!("{name}{INFIX}{number}"), step));
        }
        if let Some((last, _)) = steps[first..].last() {
            wait_for(service, last);
        }
    }
    let taken = BTreeSet::from_iter(services.iter().map(|(name, _)| name));
    if let Some((name, step)) = steps.iter().find(|(name, _)| taken.contains(name)) {
        return Err(step.message(format_args!("becomes the service {name}, which exists")));
    }
    services.extend(steps);
    Ok(())
}

fn step(service: &Node, hook: &Node, report: &mut Report) -> Checked<Node> {
    report.keys(hook, &format!("{KEYS} per_replica"), "")?;
    if hook.is_on("per_replica")? {
        report.warn(hook, "'per_replica' is ignored: the step runs once for the service");
    }
    let with_image = if hook.get("image").is_some() { "" } else { WITH_IMAGE };
    let mut step = part(service, &format!("{INHERITED} {with_image}"));
    if let Some(placement) = service.get("deploy.placement") {
        merge::service(&mut step, nested(&["deploy", "placement"], part(placement, "constraints")));
    }
    let mut own = part(hook, KEYS);
    merge::normalise(&mut own)?;
    merge::service(&mut step, own);
    Ok(hook.with(step.content))
}

fn wait_for(service: &mut Node, other: &str) {
    let condition = plain(service, Content::Text(COMPLETED.to_owned()));
    merge::service(service, nested(&["depends_on", other, "condition"], condition));
}

/// A mapping with only the `keys` of `node`, which are separated by spaces.
pub(crate) fn part(node: &Node, keys: &str) -> Node {
    let entry = |key: &str| Some((key.to_owned(), node.get(key)?.clone()));
    plain(node, Content::Map(keys.split_whitespace().filter_map(entry).collect()))
}

pub(crate) fn nested(keys: &[&str], value: Node) -> Node {
    let place = plain(&value, Content::Null);
    let wrap = |inner, key: &&str| place.with(Content::Map(vec![((*key).to_owned(), inner)]));
    keys.iter().rev().fold(value, wrap)
}

/// At the place of `node`, without its tag.
pub(crate) fn plain(node: &Node, content: Content) -> Node {
    Node { merge: Merge::Combine, ..node.with(content) }
}

/// Whether the service `name` is a step of `pre_start` of `service`.
pub fn is_step_of(name: &str, service: &str) -> bool {
    name.rsplit_once(INFIX)
        .is_some_and(|(owner, number)| owner == service && number.parse::<u32>().is_ok())
}
