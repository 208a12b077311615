//! The running tasks by app, and the addresses at which gateways may reach them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use meros_link::gateway as link;
use meros_link::usage::AppKey;
use meros_objects::{DEFAULT_NAMESPACE, Table};
use meros_proto::services::endpoint::{Kind, Readiness};
use meros_proto::services::{Endpoint, Port};
use meros_services::Entry;
use meros_services::task::{app_of, is_tcp};

use crate::routes::Counts;

/// A change of the endpoint table, as in `meros.services.v1.Update`. Its entries stay shared with the table.
#[derive(Default)]
pub struct Endpoints {
    pub reset: bool,
    pub awaited_agents: Vec<String>,
    pub settled_agents: Vec<String>,
    pub entries: Vec<Arc<Entry>>,
    pub removed: Vec<Arc<Entry>>,
}

pub(crate) struct Task {
    pub(crate) entry: Arc<Entry>,
    pub(crate) app: AppKey,
    pub(crate) role: String,
    published: Vec<u32>,
}

#[derive(Default)]
pub(crate) struct Instances {
    pub(crate) all: BTreeMap<String, Task>,
    by_app: BTreeMap<AppKey, BTreeSet<String>>,
    /// The TCP ports that agents open for tasks on all their addresses.
    pub(crate) published: Counts<u32>,
}

impl Task {
    /// `None` for other endpoints than tasks.
    pub(crate) fn of(entry: &Arc<Entry>, namespaces: &Table) -> Option<Self> {
        let task = Some(entry.endpoint()).filter(|it| it.kind() == Kind::Task)?;
        let ports = task.ports.iter().filter(|it| is_tcp(it));
        let published = ports.flat_map(|it| &it.published_ports);
        let published = published.copied().collect();
        let app = AppKey {
            namespace: namespaces.namespace_of_role(&task.role).to_owned(),
            framework: task.framework_name,
            app: app_of(&task.id).unwrap_or(task.name),
        };
        Some(Self { entry: Arc::clone(entry), app, role: task.role, published })
    }
}

impl Instances {
    /// Returns the task that had this key.
    pub(crate) fn replace(&mut self, key: &str, new: Option<Task>) -> Option<Task> {
        let old = self.all.remove(key);
        let [removed, added] =
            [&old, &new].map(|it| it.iter().flat_map(|it| it.published.iter().copied()));
        self.published.exchange(removed, added);
        if let Some(old) = &old
            && self.by_app.get_mut(&old.app).is_some_and(|it| it.remove(key) && it.is_empty())
        {
            self.by_app.remove(&old.app);
        }
        if let Some(new) = new {
            self.by_app.entry(new.app.clone()).or_default().insert(key.to_owned());
            self.all.insert(key.to_owned(), new);
        }
        old
    }

    pub(crate) fn keys_of(&self, app: &AppKey) -> impl Iterator<Item = &String> + use<'_> {
        self.by_app.get(app).into_iter().flatten()
    }
}

pub(crate) fn message(entry: &Entry, app: &AppKey) -> link::Instance {
    let mut task = entry.endpoint();
    task.ports.retain(|it| it.discoverable);
    if task.ports.is_empty() {
        let unnamed = |it: &u32| Port { host_port: *it, weight: 1, ..Port::default() };
        task.ports = task.resource_ports.iter().map(unnamed).collect();
    }
    let ports = task.ports.iter().filter(|it| is_tcp(it)).map(|port| link::Port {
        name: port.name.clone(),
        address: address(&task, port, app).map(|it| it.to_string()).unwrap_or_default(),
        weight: port.weight,
    });
    link::Instance {
        ports: ports.collect(),
        ready: match task.readiness() {
            Readiness::Unknown => None,
            known => Some(known == Readiness::Ready),
        },
        key: task.key,
        app: Some(app.clone()),
        agent_id: task.agent_id,
        revision: task.revision,
        suspect: task.suspect,
    }
}

/// A framework may name any port, and an executor any address. Only the `ports` resource is the master's own word.
fn address(task: &Endpoint, port: &Port, app: &AppKey) -> Option<SocketAddr> {
    let (addresses, number) = if task.resource_ports.contains(&port.host_port) {
        (&task.host_addresses, port.host_port)
    } else if app.namespace == DEFAULT_NAMESPACE && !task.host_local_network {
        (&task.container_addresses, port.container_port)
    } else {
        return None;
    };
    let ip = addresses.iter().filter_map(|it| it.parse::<IpAddr>().ok()).min()?;
    Some(SocketAddr::new(ip, u16::try_from(number).ok().filter(|it| *it > 0)?))
}
