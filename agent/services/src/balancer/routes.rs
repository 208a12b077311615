//! The tasks behind each frontend of this host. A change costs as much as its own service has tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use meros_proto::services::{Endpoint, Port};
use meros_services::Change;
use meros_services::routes::{self, Frontend, Host, Protocol};

use super::pool::{Backend, Pool};
use super::probes::Backends;

/// Stands for all ports of a named address that no task declares. They lead to a container on this
/// host, since Compose files rarely list the ports that services use among each other.
pub(super) const ANY_PORT: u16 = 0;

pub(super) struct Routes {
    /// The endpoints by their key and their port's index.
    members: BTreeMap<Frontend, BTreeMap<(String, usize), Arc<Endpoint>>>,
    here: IpAddr,
    service_port_groups: Vec<String>,
    /// The suspect backends that frontends can't spare.
    doubtful: BTreeMap<Frontend, Vec<SocketAddr>>,
    /// Those of them that this host can't connect to.
    failing: Backends,
}

/// A backend, its port, and its task.
type Member<'a> = (Backend<'a>, &'a Port, &'a Endpoint);

impl Routes {
    pub(super) fn new(here: IpAddr, service_port_groups: Vec<String>) -> Self {
        let (doubtful, failing) = Default::default();
        Self { members: BTreeMap::new(), here, service_port_groups, doubtful, failing }
    }

    /// Returns the frontends whose tasks changed.
    pub(super) fn apply(&mut self, changes: &[Change]) -> BTreeSet<Frontend> {
        let mut changed = BTreeSet::new();
        for Change { before, after } in changes {
            let before = before.as_ref().map(|entry| self.of(&entry.endpoint()));
            for (frontend, member) in before.unwrap_or_default() {
                let members = self.members.entry(frontend.clone()).or_default();
                members.remove(&member);
                if members.is_empty() {
                    self.members.remove(&frontend);
                }
                changed.insert(frontend);
            }
            let Some(task) = after.as_ref().map(|it| Arc::new(it.endpoint())) else { continue };
            for (frontend, member) in self.of(&task) {
                self.members.entry(frontend.clone()).or_default().insert(member, Arc::clone(&task));
                changed.insert(frontend);
            }
        }
        changed
    }

    /// The usable backends; `None` if no task has the frontend.
    pub(super) fn pool(&mut self, frontend: &Frontend) -> Option<Pool> {
        self.doubtful.remove(frontend);
        let members = self.members.get(frontend)?.iter();
        let members = members.map(|((_, index), task)| (&**task, &task.ports[*index]));
        let usable = members.filter(|(task, port)| routes::is_usable(task, port));
        if frontend.port == ANY_PORT {
            let mut addresses =
                usable.filter_map(|(task, _)| task.container_addresses.first()?.parse().ok());
            let slots = addresses.next().map(|address| SocketAddr::new(address, ANY_PORT));
            return Some(Pool { slots: slots.into_iter().collect(), has_affinity: false });
        }
        let mut reachable = Vec::from_iter(usable.filter_map(|(task, port)| {
            let address = routes::backend(task, port, Some(self.here))?;
            Some((Backend { key: &task.key, address, weight: port.weight }, port, task))
        }));
        let is_local = |(.., task): &Member<'_>| routes::is_local(task, self.here);
        if reachable.iter().any(|member| member.1.prefer_local && is_local(member)) {
            reachable.retain(is_local);
        }
        let is_suspect = |(.., task): &Member<'_>| routes::is_suspect(task, self.here);
        let suspects =
            Vec::from_iter(reachable.iter().filter(|it| is_suspect(it)).map(|it| it.0.address));
        if routes::can_spare(suspects.len(), reachable.len()) {
            reachable.retain(|member| !is_suspect(member));
        } else if reachable.len() > 1 {
            let answers = |it: &Member<'_>| {
                !is_suspect(it) || !self.failing.contains(&(it.0.address, frontend.protocol))
            };
            if reachable.iter().any(answers) {
                reachable.retain(answers);
            }
            self.doubtful.insert(frontend.clone(), suspects);
        }
        let has_affinity = reachable.iter().any(|(_, port, _)| port.client_affinity);
        let backends = Vec::from_iter(reachable.into_iter().map(|(backend, ..)| backend));
        Some(if has_affinity { Pool::with_affinity(&backends) } else { Pool::weighted(&backends) })
    }

    /// The backends whose use depends on [`Self::set_failing`].
    pub(super) fn doubtful(&self) -> Backends {
        let all = self.doubtful.iter();
        all.flat_map(|(frontend, backends)| backends.iter().map(|it| (*it, frontend.protocol)))
            .collect()
    }

    /// Returns the frontends whose pools may have changed.
    pub(super) fn set_failing(&mut self, failing: Backends) -> BTreeSet<Frontend> {
        self.failing = failing;
        self.doubtful.keys().cloned().collect()
    }

    pub(super) fn frontends(&self) -> impl Iterator<Item = &Frontend> {
        self.members.keys()
    }

    pub(super) fn has_host(&self, host: &Host) -> bool {
        let first = any_port(host.clone());
        self.members.range(first..).next().is_some_and(|(frontend, _)| frontend.host == *host)
    }

    fn of(&self, task: &Endpoint) -> Vec<(Frontend, (String, usize))> {
        let mut all = routes::of(task, &self.service_port_groups);
        // A host without a ready task of its own doesn't hold a port that is published locally.
        all.retain(|(frontend, index)| {
            let port = &task.ports[*index];
            !routes::is_published_locally(frontend, port)
                || routes::is_local(task, self.here) && routes::is_usable(task, port)
        });
        if routes::is_local(task, self.here) && !task.container_addresses.is_empty() {
            let named = all.iter().filter(|(frontend, _)| matches!(frontend.host, Host::Named(_)));
            all.extend(Vec::from_iter(
                named.map(|(frontend, index)| (any_port(frontend.host.clone()), *index)),
            ));
        }
        all.into_iter().map(|(frontend, index)| (frontend, (task.key.clone(), index))).collect()
    }
}

fn any_port(host: Host) -> Frontend {
    Frontend { host, port: ANY_PORT, protocol: Protocol::Tcp }
}

#[cfg(test)]
mod tests {
    use meros_proto::services::Update;
    use meros_proto::services::endpoint::Readiness;
    use meros_services::Table;

    use super::*;
    use crate::directory::tests::{HERE, SERVICE, task};

    #[test]
    fn suspects_are_avoided_while_half_remain_or_when_connections_to_them_fail() {
        let frontend =
            Frontend { host: Host::Named(SERVICE.into()), port: 80, protocol: Protocol::Tcp };
        let at = |host: &u8| SocketAddr::from(([192, 0, 2, *host], 31_000));
        // This host is the first.
        let cases: [[&[u8]; 5]; 7] = [
            [&[2, 3], &[3], &[], &[], &[2]],
            [&[1, 2], &[1], &[], &[], &[1, 2]],
            [&[2, 3, 4], &[3, 4], &[], &[3, 4], &[2, 3, 4]],
            [&[2, 3, 4], &[3, 4], &[2, 4], &[3, 4], &[2, 3]],
            [&[2, 3], &[2, 3], &[3], &[2, 3], &[2]],
            [&[2, 3], &[2, 3], &[2, 3], &[2, 3], &[2, 3]],
            [&[2], &[2], &[2], &[], &[2]],
        ];
        for case @ [hosts, suspects, failing, probed, used] in cases {
            let (mut table, mut routes) = (Table::default(), Routes::new(HERE, Vec::new()));
            let task = |host: &u8| Endpoint { suspect: suspects.contains(host), ..task(*host) };
            let endpoints = hosts.iter().map(task).collect();
            routes.apply(&table.apply(Update { endpoints, ..Update::default() }).changes);
            let backends = |hosts: &[u8]| hosts.iter().map(|it| (at(it), Protocol::Tcp)).collect();
            routes.set_failing(backends(failing));
            let slots = routes.pool(&frontend).unwrap().slots;
            assert_eq!(slots, Vec::from_iter(used.iter().map(at)), "{case:?}");
            assert_eq!(routes.doubtful(), backends(probed), "{case:?}");
        }
    }

    #[test]
    fn a_pool_has_the_ready_tasks_that_its_options_allow() {
        let frontend =
            Frontend { host: Host::Named(SERVICE.into()), port: 80, protocol: Protocol::Tcp };
        type Edit = fn(&mut Endpoint);
        let cases: [(Edit, &[&str]); 5] = [
            (|_| {}, &["192.0.2.1:31000", "192.0.2.2:31000"]),
            (|it| it.set_readiness(Readiness::Unknown), &["192.0.2.2:31000"]),
            (|it| it.set_readiness(Readiness::NotReady), &["192.0.2.2:31000"]),
            (|it| it.ports[0].weight = 0, &["192.0.2.2:31000"]),
            (|it| it.ports[0].prefer_local = true, &["192.0.2.1:31000"]),
        ];
        for (change, expected) in cases {
            let (mut table, mut routes) = (Table::default(), Routes::new(HERE, Vec::new()));
            let mut endpoints = vec![task(1), task(2)];
            change(&mut endpoints[0]);
            routes.apply(&table.apply(Update { endpoints, ..Update::default() }).changes);
            let slots = routes.pool(&frontend).unwrap().slots;
            assert_eq!(Vec::from_iter(slots.iter().map(SocketAddr::to_string)), expected);

            let changed =
                routes.apply(&table.apply(Update { reset: true, ..Update::default() }).changes);
            assert_eq!(changed, [frontend.clone()].into());
            assert!(routes.members.is_empty() && !routes.has_host(&frontend.host));
        }
    }
}
