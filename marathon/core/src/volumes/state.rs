//! Keeps an instance with its *state*: the files in the `VOLUME`s of its image, in its host paths, and in its
//! writable copies of sent files.
//!
//! Such an instance is *tied* to the agent on which its task has first run. Where another one would be replaced, it is
//! stopped and scheduled again, like an instance with persistent volumes. So its tasks follow each other and have the
//! same label, by which the agent finds their files (`of_images`).
//!
//! State counts for an app of one instance, for an ordered app and for a database (`apps/state.rs`). Ties begin only
//! once the cluster's version allows them, also for tasks that run already.
//!
//! Invariant: a tied instance starts only on its host, and is forgotten only if a user wipes it or removes its app.
//!
//! A new agent with the same host name counts as the instance's host. Marathon also remembers the
//! hosts of the last 1,000 removed instances with host paths, so that an app returns to its files
//! when it is created again.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_objects::Key;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_placement::Agent;
use meros_proto::cluster_version::Gate;
use meros_proto::time::Now;
use meros_service_core::{AgentFeed, AgentState};

use crate::apps::{RunSpec, UpgradeStrategy};
use crate::instances::{Condition, Instance};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Instance {
    /// Whether it is tied to an agent by files outside named and persistent volumes.
    pub fn has_state(&self) -> bool {
        self.state_host.is_some()
    }

    /// Whether its agent keeps files for it that may have to last, and that `spec` would get.
    pub(crate) fn has_image_data(&self, spec: &RunSpec) -> bool {
        self.image_home.as_ref().is_some_and(|home| match &home.paths {
            _ if spec.sent_data().next().is_some() => true,
            Some(paths) => paths.iter().any(|path| !spec.needs_no_files_at(path)),
            // The agent keeps a folder for every task that asks to keep its files, also without a `VOLUME`.
            None => !spec.keeps_files(),
        })
    }

    /// Whether its files are state, if its app is defined by `target`.
    pub(crate) fn counts_state_under(&self, target: &RunSpec) -> bool {
        !target.is_stateless() && (target.has_distinct_instances() || self.has_database())
    }

    fn has_database(&self) -> bool {
        let paths = self.image_home.iter().flat_map(|home| home.paths.iter().flatten());
        paths.cloned().chain(self.spec.host_data()).any(|path| self.spec.has_database_at(&path))
            || (self.has_image_data(&self.spec) && self.spec.has_database_image())
    }

    fn has_files(&self) -> bool {
        // A reservation keeps it with its host paths anyway.
        self.has_image_data(&self.spec)
            || (self.reservation.is_none() && self.spec.host_data().next().is_some())
    }
}

/// Whether an app has a tied instance.
pub(crate) fn has_any(marathon: &Marathon, app: &PathId) -> bool {
    marathon.instances.tally(app, ..).with_state > 0
}

/// The agent to which an instance that isn't tied yet has to be tied now.
pub(crate) fn new_host(marathon: &Marathon, instance: &Instance) -> Option<Arc<Agent>> {
    if instance.has_state() || !instance.has_files() {
        return None;
    }
    let target = marathon.root.apps.get(instance.id.app())?;
    // The replicas of an app that shrinks to one instance are interchangeable until that one is left.
    let is_one_of_many = target.ordered.is_none()
        && (target.instances == 0 || marathon.instances.tally(&target.id, ..).wanted > 1)
        && !instance.has_database();
    if is_one_of_many
        || !instance.counts()
        || instance.leaving.as_ref().is_some_and(|leaving| leaving.successor.is_some())
        || !instance.counts_state_under(target)
        || !marathon.objects.table().cluster_version().allows(Gate::KEPT_STATE)
    {
        return None;
    }
    let started = instance.task.as_ref().filter(|task| task.started_at.is_some());
    let agent = match (&instance.image_home, &instance.task) {
        (Some(_), Some(task)) => &task.agent,
        (Some(home), None) => marathon.agents.get(&home.agent)?.agent.as_ref()?,
        (None, _) => &*started?.agent,
    };
    Some(without_details(agent))
}

/// Ties and unties the instances of an app.
pub(crate) fn review(marathon: &mut Marathon, now: Now, target: &RunSpec, out: &mut Out) {
    // Large apps are reviewed often. The status of a task ties a database that only its `VOLUME` reveals.
    let may_get_state = match target.ordered {
        None if target.has_distinct_instances() => {
            marathon.instances.tally(&target.id, ..).wanted == 1
        }
        Some(_) => true,
        None => {
            target.has_database_image()
                || target.host_data().any(|path| target.has_database_at(&path))
        }
    };
    if !may_get_state && !has_any(marathon, &target.id) {
        return;
    }
    let changed = marathon.instances.of(&target.id).filter_map(|instance| {
        let host = match &instance.state_host {
            None => new_host(marathon, instance),
            Some(_) if has_lost_state(marathon, instance, target) => None,
            Some(host) if instance.is_scheduled() => {
                Some(next_on_same_host(&marathon.agents, host).unwrap_or_else(|| Arc::clone(host)))
            }
            Some(_) => return None,
        };
        (host != instance.state_host).then(|| (Arc::clone(instance), host))
    });
    for (instance, state_host) in Vec::from_iter(changed) {
        marathon.keep_orders.release(&instance);
        marathon.stop_awaiting_home(&instance.id);
        let mut instance = Instance { state_host, ..Instance::clone(&instance) };
        if let Some((home, host)) = instance.image_home.as_mut().zip(instance.state_host.as_ref()) {
            home.agent = host.id.clone();
        }
        let instance = Arc::new(instance);
        marathon.save(Arc::clone(&instance), out);
        if instance.is_scheduled() {
            marathon.request_offers(&target.id);
        } else if instance.is_parked() && !instance.is_kept_when_stopped() {
            marathon.expunge(now, &instance.id, out);
        } else {
            marathon.stop_watching_unreachable(&instance.id);
            marathon.watch_unreachable(now, &instance);
        }
    }
}

/// Has all apps reviewed if the cluster's version is among the `changed` objects.
pub(crate) fn note_objects(marathon: &mut Marathon, changed: &[Key]) {
    if changed.contains(&VersionOfCluster::key()) {
        marathon.dirty.extend(marathon.root.apps.keys().cloned());
    }
}

/// The strategy of an app with state, whose instances stop before they get their next tasks.
pub(crate) fn stopping_first(wanted: UpgradeStrategy, instances: usize) -> UpgradeStrategy {
    // The share is rounded up to all instances but one.
    let all_but_one = ((instances as f64 - 1.5) / instances as f64).max(0.0);
    UpgradeStrategy {
        minimum_health_capacity: wanted.minimum_health_capacity.min(all_but_one),
        maximum_over_capacity: 0.0,
    }
}

/// Unless a user says so, an instance is untied only while it runs with its files.
fn has_lost_state(marathon: &Marathon, instance: &Instance, target: &RunSpec) -> bool {
    if target.is_stateless() {
        return true;
    }
    let is_settled = instance.counts()
        && instance.condition() == Condition::Running
        && instance.spec.version >= target.revision();
    // The rollback of a failed update needs the files again.
    let may_return = marathon.reconciler.of(&target.id).is_unfinished();
    is_settled && !may_return && !(instance.has_files() && instance.counts_state_under(target))
}

/// The only agent on the host of one that has left the cluster. It finds the files in its work directory.
pub(crate) fn next_on_same_host(agents: &AgentFeed, earlier: &Agent) -> Option<Arc<Agent>> {
    let is_gone = agents.get(&earlier.id).is_none_or(|known| known.state == AgentState::Gone);
    if !is_gone || !agents.is_complete() {
        return None;
    }
    let all = agents.iter().filter_map(|(_, known)| known.agent.as_ref());
    let mut same = all.filter(|agent| agent.hostname == earlier.hostname);
    same.next().filter(|_| same.next().is_none()).map(without_details)
}

/// The copy of an agent that is stored with an instance only has to name it.
fn without_details(agent: &Agent) -> Arc<Agent> {
    Arc::new(Agent { attributes: BTreeMap::new(), runtimes: None, ..agent.clone() })
}
