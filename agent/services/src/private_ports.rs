//! Keeps hosts outside the cluster from the ports of this agent that belong to private ports of tasks.
//!
//! The agent [assigns](PrivatePorts::assign) a task's ports when it accepts the task, and a container runtime
//! [enforces](PrivatePorts::enforce) that before it starts the container. A port stays private until another
//! task gets it. The filter comes before all NAT, so it covers every runtime. The cluster network's filter
//! also keeps containers on bridges from the private ports of its members.
//!
//! The filter recognizes the cluster's hosts by their announced IPv4 addresses. A host that
//! connects from another address is refused, unless `--private-port-clients` names it.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ipnet::Ipv4Net;
use meros_agent_network::order::PRIVATE_PORTS;
use meros_agent_network::{Table, TableGuard, for_containers};
use meros_proto::resources::{Range, Ranges};
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::warn;

use crate::directory::{AGENTS, Directory};

pub(crate) const MASTERS: &str = "master.mesos.";
/// Changes of the cluster's hosts within this time are applied together.
const PAUSE: Duration = Duration::from_millis(200);

/// Clones are the same one.
#[derive(Debug, Clone, Default)]
pub struct PrivatePorts(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    wanted: Mutex<Filter>,
    /// Is locked while nft runs, which `wanted` never is.
    kernel: Mutex<Kernel>,
    assigned: Notify,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Filter {
    ports: BTreeSet<u16>,
    /// The addresses of agents and masters; `None` until they are known.
    members: Option<Arc<BTreeSet<Ipv4Addr>>>,
    clients: Vec<Ipv4Net>,
    /// The announced address of the first agent of this process.
    agent: Option<SocketAddr>,
}

#[derive(Debug, Default)]
struct Kernel {
    /// `None`: what an earlier agent left.
    has: Option<Filter>,
    table: Option<Table>,
    is_warned: bool,
}

impl PrivatePorts {
    /// A new task has these ports of the agent. Doesn't block.
    pub fn assign(&self, all: &Ranges, private: impl Iterator<Item = u16>) {
        let ports = &mut lock(&self.0.wanted).ports;
        let before = ports.len();
        ports.retain(|port| !all.has((*port).into()));
        ports.extend(private.filter(|port| all.has((*port).into())));
        if before + ports.len() > 0 {
            self.0.assigned.notify_one();
        }
    }

    pub fn contains(&self, port: u16) -> bool {
        lock(&self.0.wanted).ports.contains(&port)
    }

    /// Whether a proxy may take a client's connection to a port.
    pub fn admits(&self, port: u16, client: IpAddr) -> bool {
        let Filter { ports, members, clients, .. } = &*lock(&self.0.wanted);
        let is_known = |client: Ipv4Addr| {
            members.iter().any(|it| it.contains(&client))
                || clients.iter().any(|it| it.contains(&client))
        };
        !ports.contains(&port)
            || client.is_loopback()
            || matches!(client, IpAddr::V4(it) if is_known(it))
    }

    /// Brings the kernel's filter up to date. Blocks only if something has changed.
    ///
    /// # Errors
    /// The agent isn't root, or has no `nft`.
    pub fn enforce(&self) -> io::Result<()> {
        let mut kernel = lock(&self.0.kernel);
        let wanted = lock(&self.0.wanted).clone();
        let (Some(agent), Some(table)) = (wanted.agent, &kernel.table) else { return Ok(()) };
        let had_ports = kernel.has.as_ref().is_some_and(|it| !it.ports.is_empty());
        if kernel.has.as_ref() == Some(&wanted) || (wanted.ports.is_empty() && !had_ports) {
            return Ok(());
        }
        table.write(&wanted.script(agent))?;
        kernel.has = Some(wanted);
        Ok(())
    }

    /// Closes the private ones among `ports`, for a container whose connections don't pass the agent's proxy.
    ///
    /// Returns false if they stay open, because no other host could reach them or all may.
    ///
    /// # Errors
    /// One would be open to other hosts. The text is for the task's user.
    pub fn close_for_launch(&self, ports: &Ranges) -> Result<bool, String> {
        let (port, has_strangers) = {
            let wanted = lock(&self.0.wanted);
            let first_in = |range: Range| {
                let first = *wanted.ports.range(u16::try_from(range.begin()).ok()?..).next()?;
                (u64::from(first) <= range.end()).then_some(first)
            };
            (ports.iter().find_map(first_in), wanted.has_strangers())
        };
        let Some(port) = port else { return Ok(true) };
        match self.enforce() {
            Err(error) if has_strangers => Err(format!(
                "the private port {port} would be open to every host ({error}). Run the agent as root \
                 and install nftables, or accept that with its flag --private-port-clients 0.0.0.0/0"
            )),
            enforced => Ok(enforced.is_ok()),
        }
    }

    /// Writes the kernel's filter again, which another program may have removed or replaced. Blocks.
    pub fn restore(&self) {
        let mut kernel = lock(&self.0.kernel);
        match &mut kernel.has {
            Some(filter) if filter.ports.is_empty() => _ = kernel.table.as_ref().map(Table::remove),
            // It then equals no filter that is wanted.
            Some(filter) => filter.agent = None,
            None => {}
        }
        drop(kernel);
        self.enforce_or_warn();
    }

    /// Call it when the ports of recovered tasks are assigned. Blocks.
    pub(crate) fn open(&self, agent: SocketAddr, clients: &[Ipv4Net]) -> TableGuard {
        let (own, table) = (self.clone(), table(agent));
        lock(&self.0.kernel).table = Some(table.clone());
        let guard = table.clone().guard(move || own.restore());
        let mut wanted = lock(&self.0.wanted);
        (wanted.agent, wanted.clients) = (Some(agent), clients.to_vec());
        if wanted.ports.is_empty() {
            table.remove();
        }
        guard
    }

    /// The agent leaves, and its tasks have ended. Blocks.
    pub(crate) fn close(&self) {
        let had_table = lock(&self.0.kernel).has.is_some();
        let agent = lock(&self.0.wanted).agent.take();
        agent.filter(|_| had_table).map(|agent| table(agent).remove());
    }

    /// Waits until a task has a private port.
    pub(crate) async fn until_any(&self) {
        while lock(&self.0.wanted).ports.is_empty() {
            self.0.assigned.notified().await;
        }
    }

    /// Follows the cluster's hosts while there are private ports. Never returns.
    pub(crate) async fn follow_members(self, directory: Arc<Directory>) {
        let (mut changes, mut known) = (directory.changes(), None);
        loop {
            let is_needed = !lock(&self.0.wanted).ports.is_empty();
            if is_needed {
                changes.mark_unchanged();
                // While one is unknown, the members are as they were.
                if let (Some(agents), Some(masters)) =
                    tokio::join!(directory.look_up(AGENTS), directory.look_up(MASTERS))
                {
                    let answers = [agents, masters];
                    if known.as_ref() != Some(&answers) {
                        let all =
                            answers.iter().flat_map(|it| &it.addresses).filter_map(|it| match it {
                                IpAddr::V4(address) => Some(*address),
                                IpAddr::V6(_) => None,
                            });
                        lock(&self.0.wanted).members = Some(Arc::new(all.collect()));
                        known = Some(answers);
                    }
                }
            }
            let own = self.clone();
            // An error is a panic, which was printed.
            let _ = spawn_blocking(move || own.enforce_or_warn()).await;
            tokio::select! {
                () = self.0.assigned.notified() => {}
                _ = changes.changed(), if is_needed => sleep(PAUSE).await,
            }
        }
    }

    fn enforce_or_warn(&self) {
        let is_exposed = lock(&self.0.wanted).has_strangers();
        if let Err(error) = self.enforce()
            && is_exposed
            && !std::mem::replace(&mut lock(&self.0.kernel).is_warned, true)
        {
            warn!(%error, "can't filter private ports; tasks that have any start only if the agent itself forwards them");
        }
    }
}

impl Filter {
    /// Whether hosts that have to be kept out can reach the agent's address.
    fn has_strangers(&self) -> bool {
        self.agent.is_some_and(|it| !it.ip().is_loopback())
            && self.clients.iter().all(|it| it.prefix_len() > 0)
    }

    /// Keeps the members that an earlier agent left, until the current ones are known.
    fn script(&self, agent: SocketAddr) -> String {
        let table = table(agent);
        if self.ports.is_empty() {
            return format!("add table {table}\ndelete table {table}\n");
        }
        let fill = |set: &str, elements: Vec<String>| match elements.is_empty() {
            true => format!("flush set {table} {set}\n"),
            false => format!(
                "flush set {table} {set}\nadd element {table} {set} {{ {} }}\n",
                elements.join(", ")
            ),
        };
        let ports = fill("ports", self.ports.iter().map(u16::to_string).collect());
        let members = self
            .members
            .as_ref()
            .map(|all| fill("members", all.iter().map(Ipv4Addr::to_string).collect()));
        let clients: String =
            self.clients.iter().map(|it| format!("ip saddr {it} accept\n")).collect();
        // Docker also listens on IPv6 addresses.
        format!(
            "table {table} {{
                set ports {{ type inet_service; }}
                set members {{ type ipv4_addr; }}
                chain admit {{ }}
                chain incoming {{ type filter hook prerouting priority {PRIVATE_PORTS}; }}
            }}
            flush table {table}
            table {table} {{
                chain admit {{
                    iif lo accept
                    {}
                    ip saddr @members accept
                    {clients}drop
                }}
                chain incoming {{
                    ct direction original meta l4proto {{ tcp, udp }} th dport @ports fib daddr type local goto admit
                }}
            }}
            {ports}{}",
            for_containers(agent.ip(), "accept"),
            members.unwrap_or_default(),
        )
    }
}

/// It is named after the agent's port, so that a successor replaces it.
fn table(agent: SocketAddr) -> Table {
    Table::new(format!("inet meros_private_{}", agent.port()), "incoming")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_private_until_another_task_gets_it() {
        let (private, ranges) =
            (PrivatePorts::default(), |first, last| Ranges::from_pairs([(first, last)]).unwrap());
        private.assign(&ranges(100, 102), [80, 100, 101].into_iter());
        private.assign(&ranges(101, 101), std::iter::empty());
        lock(&private.0.wanted).members = Some(Arc::new([[192, 0, 2, 1].into()].into()));
        lock(&private.0.wanted).clients = vec!["198.51.100.0/24".parse().unwrap()];
        let stranger = [192, 0, 2, 2].into();
        assert_eq!(
            [80, 100, 101, 102].map(|port| private.admits(port, stranger)),
            [true, false, true, true]
        );
        for client in ["192.0.2.1", "198.51.100.7", "127.0.0.1"] {
            assert!(private.admits(100, client.parse().unwrap()), "{client}");
        }
    }
}
