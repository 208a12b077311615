//! The container networks of an app or a job.

use meros_api::workload::{JobDocker, Network};
use meros_proto::labels::CLUSTER_NETWORK;

use crate::Draft;

/// The cluster network that each namespace has.
pub const DEFAULT: &str = "default";

/// The entry of `networks` for the cluster's [`DEFAULT`]. Its label keeps the app off a Docker daemon's bridge.
pub fn cluster_default() -> Network {
    let mut entry = Network::named(DEFAULT);
    entry.labels.put(CLUSTER_NETWORK, Some("true"));
    entry
}

/// The names among an app's `networks`.
pub fn names(networks: &[Network]) -> impl Iterator<Item = &str> {
    networks.iter().filter_map(|network| network.name.text())
}

/// Makes the `networkNames` of port mappings fit the networks. Of several, Marathon wants one for each host port.
pub fn assign_ports(draft: &mut Draft, option: &str) {
    let joined = Vec::from_iter(names(&draft.networks).map(str::to_owned));
    let mappings = draft.container.port_mappings.clone();
    for (index, mapping) in mappings.iter().enumerate() {
        let mut after = mapping.network_names.to_vec();
        after.retain(|name| joined.contains(name));
        if joined.len() > 1 && mapping.host_port.is_given() {
            after = vec![after.first().unwrap_or(&joined[0]).clone()];
        }
        if after != *mapping.network_names {
            draft.edit(option).container.port_mappings[index].network_names.set(after);
        }
    }
}

/// Names the networks of a job. A single one has a field of its own.
pub fn set_of_job(docker: &mut JobDocker, names: &[String]) {
    match names {
        [] => {}
        [only] => docker.network.set(only),
        all => docker.networks.set(all),
    }
}
