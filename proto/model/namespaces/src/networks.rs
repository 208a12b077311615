//! Which networks a confined task may join.
//!
//! A name is that of a host's bridge, or of a network of a daemon or CNI, only if the namespace lists it. Any other
//! means the namespace's own cluster network. The master writes the listed ones into a label, and sends a task with
//! others only to agents that obey it.

use meros_proto::containers::DEFAULT_BRIDGE;
use meros_proto::labels::{CONFINED, CONFINED_NETWORK, NAMESPACE};
use meros_proto::v1;

use crate::Rules;

/// In an agent's list of runtimes: it joins containers to the cluster's networks, and asks [`may_join_host_network`].
pub const CLUSTER_NETWORK: &str = "cluster-network";
const NAME_BYTES_MAX: usize = 63;

/// Whether `name` means a host's own network for a task with these labels, if the host has one of that name.
pub fn may_join_host_network(labels: &[v1::Label], name: &str) -> bool {
    name == DEFAULT_BRIDGE
        || labels.iter().all(|it| it.key() != CONFINED)
        || labels.iter().any(|it| it.key() == CONFINED_NETWORK && it.value() == name)
}

/// The namespace whose networks a task with these labels and this role means. `None`: it is in none.
pub fn of_task<'a>(labels: &[v1::Label], role: &'a str) -> Option<&'a str> {
    let top = role.split('/').next()?;
    let mut marks = labels.iter().filter(|it| [CONFINED, NAMESPACE].contains(&it.key()));
    marks.any(|it| it.value() == top).then_some(top)
}

/// Whether a cluster network can have this name. None has one that is a network mode of Docker's.
pub fn may_name_cluster_network(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        && !["host", "bridge", "none", DEFAULT_BRIDGE].contains(&name)
}

impl Rules {
    /// Why an agent with these runtimes can't give a confined task its networks.
    pub fn network_refusal(&self, task: &v1::TaskInfo, runtimes: &[String]) -> Option<String> {
        let name = names(task).find(|it| !self.grants_network(it))?;
        (!runtimes.iter().any(|it| it == CLUSTER_NETWORK)).then(|| {
            format!(
                "the network '{name:.80}' needs an agent with --cluster-network: the namespace {} \
                 may join no network of a host with that name",
                self.name
            )
        })
    }

    /// Marks a task for [`of_task`], unless [`Rules::confine`] does. Returns whether it has changed.
    pub fn mark_namespace(&self, task: &mut v1::TaskInfo) -> bool {
        let is_needed = !self.confines() && names(task).any(|it| it != DEFAULT_BRIDGE);
        if is_needed {
            let (key, value) = (Some(NAMESPACE.into()), Some(self.name.clone()));
            task.labels.get_or_insert_default().labels.push(v1::Label { key, value });
        }
        is_needed
    }

    pub(crate) fn grants_network(&self, name: &str) -> bool {
        name == DEFAULT_BRIDGE || self.spec.networks.contains(name)
    }

    pub(crate) fn mark_networks(&self, task: &mut v1::TaskInfo) {
        let granted = names(task).filter(|it| self.spec.networks.contains(*it));
        let label =
            |name: &str| v1::Label { key: Some(CONFINED_NETWORK.into()), value: Some(name.into()) };
        let granted = Vec::from_iter(granted.map(label));
        let labels = &mut task.labels.get_or_insert_default().labels;
        labels.retain(|it| it.key() != CONFINED_NETWORK);
        labels.extend(granted);
    }
}

/// The networks of a task and of its executor.
fn names(task: &v1::TaskInfo) -> impl Iterator<Item = &str> {
    let of_executor = task.executor.iter().flat_map(|it| it.container.as_deref());
    let containers = task.container.as_deref().into_iter().chain(of_executor);
    containers.flat_map(|it| &it.network_infos).filter_map(|it| it.name.as_deref())
}
