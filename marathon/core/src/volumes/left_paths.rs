//! Remembers on which hosts removed apps have left data in host paths, so that a new app goes on with it.
//!
//! A new instance is tied to such a host if it has the same path, as after a rename. For an app of the same id, and for
//! a database, a path above or below that one will do. Constraints that exclude the host ask for a new start.
//!
//! The rows count toward no namespace's space. They are few, and a namespace needs a privilege for host paths.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_service_core::AgentState;
use serde::{Deserialize, Serialize};

use super::host_databases::{host_of, overlap};
use super::state;
use crate::instances::{Goal, Instance, InstanceId};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};

/// Beyond so many instances, the one that was removed first is forgotten.
const LEFT_INSTANCES_MAX: usize = 1_000;
/// The most paths of each kind that are remembered of an instance.
const PATHS_MAX: usize = 8;

/// The host paths of an instance whose app was removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftPaths {
    agent: String,
    hostname: String,
    role: String,
    /// Its number in an ordered app, and otherwise 0.
    number: u32,
    paths: Vec<PathBuf>,
    databases: Vec<PathBuf>,
    at_millis: u64,
}

pub(crate) type AllLeftPaths = BTreeMap<InstanceId, LeftPaths>;

/// Notes the hosts of the tied instances of a removed app.
pub(crate) fn remember(marathon: &mut Marathon, now: Now, app: &PathId, out: &mut Out) {
    if !state::has_any(marathon, app) {
        return;
    }
    let new = marathon.instances.of(app).filter(|instance| {
        instance.goal != Goal::Decommissioned && !marathon.left_paths.contains_key(&instance.id)
    });
    let new = new.filter_map(|instance| Some((instance.id.clone(), left_by(instance, now)?)));
    for (id, left) in Vec::from_iter(new) {
        out.persist(Record::LeftPaths(id.clone(), Some(left.clone())));
        marathon.left_paths.insert(id, left);
    }
    while marathon.left_paths.len() > LEFT_INSTANCES_MAX
        && let Some((oldest, _)) = marathon.left_paths.iter().min_by_key(|(_, left)| left.at_millis)
    {
        forget(marathon, oldest.clone(), out);
    }
}

/// Ties a new instance to the host on which its predecessor has left its data.
pub(crate) fn inherit(marathon: &mut Marathon, instance: Instance, out: &mut Out) -> Instance {
    let spec = &instance.spec;
    if marathon.left_paths.is_empty()
        || spec.is_resident()
        || !instance.counts_state_under(spec)
        || spec.host_paths().next().is_none()
    {
        return instance;
    }
    let own =
        marathon.left_paths.iter().filter(|(id, left)| continues(marathon, &instance, id, left));
    let mut own =
        Vec::from_iter(own.map(|(id, left)| {
            (left.at_millis, id.clone(), usable_host(marathon, &instance, left))
        }));
    own.sort_by_key(|(at_millis, ..)| *at_millis);
    let state_host = own.iter().rev().find_map(|(.., host)| host.clone());
    // The hosts of a database's other replicas are left for further instances.
    let has_replicas = spec.ordered.is_none() && spec.instances_max() > 1;
    for (_, id, host) in own {
        if !has_replicas || host.is_none() || host == state_host {
            forget(marathon, id, out);
        }
    }
    Instance { state_host, ..instance }
}

fn left_by(instance: &Instance, now: Now) -> Option<LeftPaths> {
    let (host, spec) = (instance.state_host.as_ref()?, &instance.spec);
    let paths = Vec::from_iter(spec.host_paths().take(PATHS_MAX));
    (!paths.is_empty()).then(|| LeftPaths {
        agent: host.id.to_string(),
        hostname: host.hostname.clone(),
        role: spec.role.clone(),
        number: instance.number().unwrap_or(0),
        paths,
        databases: spec.host_databases().take(PATHS_MAX).collect(),
        at_millis: now.wall.as_millis(),
    })
}

/// Whether `instance` would use what the instance `earlier` has left.
fn continues(
    marathon: &Marathon,
    instance: &Instance,
    earlier: &InstanceId,
    left: &LeftPaths,
) -> bool {
    let spec = &instance.spec;
    let is_among = |own: PathBuf, paths: &[PathBuf]| paths.iter().any(|it| overlap(&own, it));
    let has_same_files = spec.host_paths().any(|own| {
        left.paths.contains(&own) || (*earlier.app() == spec.id && is_among(own, &left.paths))
    });
    left.number == instance.number().unwrap_or(0)
        && marathon.objects.table().namespace_of_role(&left.role) == marathon.namespace_of(spec)
        && (has_same_files || spec.host_databases().any(|own| is_among(own, &left.databases)))
}

/// `None` if the host has left the cluster, or if the app's rules keep `instance` from it.
fn usable_host(marathon: &Marathon, instance: &Instance, left: &LeftPaths) -> Option<Arc<Agent>> {
    let stored = Agent {
        id: AgentId::parse(&left.agent).ok()?,
        hostname: left.hostname.clone(),
        region: None,
        zone: None,
        attributes: BTreeMap::new(),
        runtimes: None,
    };
    let agents = &marathon.agents;
    let host = state::next_on_same_host(agents, &stored).unwrap_or_else(|| Arc::new(stored));
    let spec = &instance.spec;
    let mut others = marathon.instances.of(&spec.id).filter(|_| spec.has_host_database());
    if others.any(|other| host_of(other) == Some(&host.hostname)) {
        return None;
    }
    let Some(known) = agents.get(&host.id) else {
        return (!agents.is_complete()).then_some(host);
    };
    let rules = marathon.queue.known_rules_of(spec);
    let alone = rules.neighbours(std::iter::empty());
    let is_excluded = known.agent.as_ref().is_some_and(|it| rules.broken(it, &alone).is_some());
    (known.state != AgentState::Gone && !is_excluded).then_some(host)
}

fn forget(marathon: &mut Marathon, id: InstanceId, out: &mut Out) {
    marathon.left_paths.remove(&id);
    out.persist(Record::LeftPaths(id, None));
}
