//! Opens the host's part of the networks, and leads the runtimes to it.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, fs, io};

use ipnet::Ipv4Net;
use meros_agent_base::registration::Leader;
use meros_agent_core::Input;
use meros_agent_network::{ClusterNetwork, Config, Links};
use meros_agent_services::{MemberNames, PrivatePorts};
use meros_proto::ids::ContainerId;
use meros_runtime::follow::follow;
use meros_runtime::inbox::Inbox;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::applicant::{Applicant, Wish};
use super::applier::{Applier, Order};
use super::claim::Claim;
use super::flags::Flags;
use super::journal::Journal;
use super::ledger::Ledger;
use super::shared::SharedNetworks;
use super::stream::{Joining, NO_LEADER};

/// Longer than an election, and the agents' return to the new leader.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(30);
const EVENTS_MAX: usize = 256;
pub const JOURNAL: &str = "journal";
/// Where agents that share the network have their host ports. DNS and virtual addresses are further up.
const SHARING_AGENTS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 25);

/// The way to this host's part of the cluster's networks. Clones lead to the same one.
#[derive(Debug, Clone)]
pub struct Networks(Arc<Shared>);

pub(super) struct Shared {
    /// Without `--cluster-network`, only the members of an earlier agent are kept connected.
    admits: bool,
    directory: PathBuf,
    pub(super) claim: Claim,
    /// `None` once the agent has stopped.
    kernel: Mutex<Option<ClusterNetwork>>,
    links: Links,
    orders: mpsc::UnboundedSender<Order>,
    /// The containers that the applier knows, so that no other costs it a step. Admitted ones have an address.
    members: Mutex<HashMap<ContainerId, Option<Ipv4Addr>>>,
    /// Why no leader is heard.
    pub(super) outage: Mutex<Option<String>>,
    hurry: Arc<Notify>,
}

/// Read from the disk, but not running yet.
pub struct Opened {
    pub networks: Networks,
    applier: Box<Applier>,
    orders: mpsc::UnboundedReceiver<Order>,
}

/// Where a container is in the networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub address: Ipv4Addr,
    /// The host's address.
    pub gateway: Ipv4Addr,
    pub name_server: Option<Ipv4Addr>,
}

/// An admitted container, whose rules are in the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attachment {
    pub place: Place,
    /// Each as `NAMESPACE/NAME`.
    pub networks: Vec<String>,
}

impl Opened {
    /// `None` if the agent has no part in the networks. Changes nothing in the kernel, unless that part has ended.
    ///
    /// # Errors
    /// For the operator.
    pub fn open(
        (flags, sharing): (&Flags, Option<&SharedNetworks>),
        directory: &Path,
        (address, publish_address): (std::net::IpAddr, Ipv4Addr),
        names: MemberNames,
        private_ports: PrivatePorts,
        is_privileged: fn() -> bool,
    ) -> io::Result<Option<Self>> {
        if !flags.cluster_network && !directory.exists() {
            return Ok(None);
        }
        let std::net::IpAddr::V4(address) = address else {
            return Err(io::Error::other("the agent needs an IPv4 address"));
        };
        if !is_privileged() {
            return Err(io::Error::other(
                "the agent needs root, and the right to create namespaces",
            ));
        }
        let claim = sharing.and_then(SharedNetworks::take_claim).map_or_else(Claim::take, Ok)?;
        let (journal, entries) = Journal::open(&directory.join(JOURNAL))?;
        let ledger = Ledger::recover(entries);
        // The host's containers bound the queue: each causes a few orders while a batch is applied.
        let (sender, orders) = mpsc::unbounded_channel();
        let repairs = sender.clone();
        let kernel = ClusterNetwork::open(Config {
            directory: directory.to_owned(),
            address,
            port: flags.cluster_network_port,
            publish_address: match sharing {
                Some(_) => Some(SHARING_AGENTS),
                None => (!publish_address.is_unspecified()).then(|| publish_address.into()),
            },
            is_private: Arc::new(move |port| private_ports.contains(port)),
            // Fails only while the agent stops.
            on_loss: Arc::new(move || drop(repairs.send(Order::Repair))),
        })?;
        let members = ledger.addresses().iter().map(|(id, address)| (id.clone(), Some(*address)));
        let shared = Arc::new(Shared {
            admits: flags.cluster_network,
            directory: directory.to_owned(),
            claim,
            links: kernel.links().clone(),
            kernel: Mutex::new(Some(kernel)),
            orders: sender,
            members: Mutex::new(members.collect()),
            outage: Mutex::new(Some(NO_LEADER.to_owned())),
            hurry: Arc::default(),
        });
        if !flags.cluster_network && ledger.addresses().is_empty() {
            return shared.remove().map(|()| None);
        }
        if let Some(sharing) = sharing {
            let members = ledger.addresses().keys().cloned().collect();
            sharing.share(Networks(Arc::clone(&shared)), members);
        }
        let rotation = flags.cluster_network_key_rotation;
        let applier = Applier::new((journal, ledger), Arc::clone(&shared), names, rotation);
        Ok(Some(Self { networks: Networks(shared), applier: Box::new(applier), orders }))
    }

    /// Releases the members whose containers ended while no agent ran.
    pub fn keeping_only(mut self, exists: impl Fn(&ContainerId) -> bool) -> Self {
        for (container, _) in lock(&self.networks.0.members).extract_if(|it, _| !exists(it)) {
            self.applier.ledger.release(&container);
        }
        self
    }

    /// Works until `done`.
    pub async fn run(self, leader: Leader, core: Inbox<Input>, done: CancellationToken) {
        let mut obstacle = self.applier.obstacle.subscribe();
        let reporting = async move {
            while obstacle.changed().await.is_ok() {
                let why = obstacle.borrow_and_update().clone();
                // Fails only while the agent stops.
                let _ = core.send(Input::NetworkOutage(why)).await;
            }
        };
        let (events, heard) = mpsc::channel(EVENTS_MAX);
        let hurry = Arc::clone(&self.networks.0.hurry);
        let following = follow(leader.registration, Option::clone, Joining { events, hurry });
        let applying = self.applier.run(self.orders, heard, done.clone());
        tokio::join!(
            done.run_until_cancelled(following),
            done.run_until_cancelled(reporting),
            applying
        );
    }
}

impl Networks {
    /// Has a container admitted, unless it means a network that the host has. Whatever the outcome, and also if
    /// the future is dropped, [`Self::release`] must follow.
    ///
    /// # Errors
    /// For the user.
    pub async fn attach(
        &self,
        container: &ContainerId,
        (applicant, wish): (&Applicant, Wish),
        host_has: impl Fn(&str) -> bool,
    ) -> Result<Option<Attachment>, String> {
        let names = wish.networks.join(", ");
        let fail = |why: String| format!("join the network {names}: {why}");
        let Some(member) = applicant.member(wish, host_has).map_err(fail)? else { return Ok(None) };
        if !self.0.admits {
            return Err(fail("this agent runs without --cluster-network".to_owned()));
        }
        let (networks, (answer, answered)) = (member.networks.clone(), oneshot::channel());
        lock(&self.0.members).insert(container.clone(), None);
        self.0.order(Order::Attach(container.clone(), Box::new(member), answer));
        self.0.hurry.notify_one();
        let place = match tokio::time::timeout(ADMISSION_TIMEOUT, answered).await {
            Ok(answered) => answered.unwrap_or_else(|_| Err("the agent is stopping".to_owned())),
            Err(_) => {
                let why = lock(&self.0.outage).clone();
                let why = why.as_deref().unwrap_or("the leading master hasn't answered");
                Err(format!("not admitted within {ADMISSION_TIMEOUT:?}: {why}"))
            }
        };
        let place = place.map_err(fail)?;
        lock(&self.0.members).entry(container.clone()).and_modify(|it| *it = Some(place.address));
        Ok(Some(Attachment { place, networks }))
    }

    /// Gives a network namespace the link of an admitted address. Blocks.
    pub fn connect(&self, address: Ipv4Addr, namespace: BorrowedFd<'_>) -> io::Result<()> {
        self.0.links.connect(address, namespace)
    }

    pub fn address_of(&self, container: &ContainerId) -> Option<Ipv4Addr> {
        *lock(&self.0.members).get(container)?
    }

    /// Only queues.
    pub fn set_ready(&self, container: ContainerId, is_ready: bool) {
        if self.address_of(&container).is_some() {
            self.0.order(Order::SetReady(container, is_ready));
        }
    }

    /// A container has ended. Only queues.
    pub fn release(&self, container: &ContainerId) {
        if lock(&self.0.members).remove(container).is_some() {
            self.0.order(Order::Release(container.clone()));
        }
    }

    /// Follows the end of [`Opened::run`]. Unless the agent `is_leaving`, the kernel keeps forwarding.
    pub async fn close(self, is_leaving: bool) {
        let close = move || match is_leaving {
            true => self.0.remove(),
            false => {
                lock(&self.0.kernel).take();
                Ok(())
            }
        };
        if let Ok(Err(error)) = spawn_blocking(close).await {
            warn!(%error, "could not remove this host's part of the cluster's networks");
        }
    }
}

impl Shared {
    pub(super) fn with_kernel<T>(
        &self,
        work: impl FnOnce(&mut ClusterNetwork) -> io::Result<T>,
    ) -> io::Result<T> {
        work(lock(&self.kernel).as_mut().ok_or_else(|| io::Error::other("the agent is stopping"))?)
    }

    fn order(&self, order: Order) {
        // Fails only while the agent stops. The next one takes over.
        let _ = self.orders.send(order);
    }

    /// The directory goes last: it makes the next agent try again.
    fn remove(&self) -> io::Result<()> {
        lock(&self.kernel).take().map_or(Ok(()), ClusterNetwork::remove)?;
        self.claim.release();
        fs::remove_dir_all(&self.directory).or_else(|error| match error.kind() {
            io::ErrorKind::NotFound => Ok(()),
            _ => Err(error),
        })
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("directory", &self.directory).finish_non_exhaustive()
    }
}
