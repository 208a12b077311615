//! Starts and stops the parts, and applies the masters' updates to them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meros_agent_network::{TableGuard, guard_conntrack, guard_forwarding};
use meros_proto::services::{Filter, Update};
use meros_runtime::spawn::{spawn, spawn_blocking};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::balancer::Balancer;
use crate::balancer::probes::{self, Backends};
use crate::checkpoint::Checkpoint;
use crate::context::AgentContext;
use crate::directory::Directory;
use crate::dns::{self, Resolver};
use crate::flags::{Flags, LoadBalancer};
use crate::heartbeat::Heartbeats;
use crate::subscription::{self, Masters};

/// How long after a change the checkpoint is written, and ports that were in use are tried again.
const UPKEEP_DELAY: Duration = Duration::from_secs(2);
const UPDATES_MAX: usize = 256;

/// The running services. Dropping it stops them, and leaves the kernel's rules in place.
pub struct Services {
    stopping: CancellationToken,
    applying: JoinHandle<Option<Box<Applier>>>,
    resolver: Resolver,
    heartbeats: Heartbeats,
    guards: Vec<TableGuard>,
}

/// Owns what changes with the endpoints. All its methods may block.
struct Applier {
    directory: Arc<Directory>,
    balancer: Option<Balancer>,
    checkpoint: PathBuf,
    has_unsaved_changes: bool,
    /// A busy disk must not hold changes of routes up.
    saving: Option<JoinHandle<()>>,
    heartbeats: Heartbeats,
    /// For the probes.
    doubtful: watch::Sender<Backends>,
    /// Another program has removed the balancer's rules.
    rules_lost: Arc<Notify>,
}

enum Step {
    Apply(Vec<Update>),
    /// The probes have found other backends failing.
    Avoid(Backends),
    RestoreRules,
    KeepUp,
}

/// `None` if another agent of this process serves. If the flags turn everything off, no master is asked
/// until a task has a private port.
pub async fn start(flags: Flags, agent: AgentContext) -> Option<Services> {
    let balances = flags.load_balancer != LoadBalancer::None;
    let (directory, wanted_names) = Directory::new(agent.address.ip(), balances);
    if !agent.resolver.claim(&directory) {
        return None;
    }
    let heartbeats = Heartbeats::new(agent.address, balances.then_some(agent.publish_address));
    let (own_heartbeats, (doubtful, to_probe)) =
        (heartbeats.clone(), watch::channel(Backends::new()));
    let own_directory = Arc::clone(&directory);
    let restore = move || {
        let mut applier = Box::new(Applier {
            directory: own_directory,
            balancer: balances.then(|| Balancer::new(&flags, &agent)),
            checkpoint: agent.checkpoint.clone(),
            has_unsaved_changes: false,
            saving: None,
            heartbeats: own_heartbeats,
            doubtful,
            rules_lost: Arc::default(),
        });
        let lost = Arc::clone(&applier.rules_lost);
        let mut guards = vec![
            guard_forwarding(),
            agent.resolver.private_ports().open(agent.address, &flags.private_port_clients),
        ];
        let balancer = applier.balancer.as_ref();
        guards.extend(balancer.and_then(|it| it.guard_rules(move || lost.notify_one())));
        // An agent on loopback is for trying Meros out, and leaves the machine's settings alone.
        guards.extend((!agent.address.ip().is_loopback()).then(guard_conntrack));
        applier.restore();
        applier.report();
        let has_fallback = agent.resolver.fallback().open(&flags, &agent);
        (applier, flags, agent, guards, has_fallback)
    };
    let (applier, flags, agent, guards, has_fallback) = spawn_blocking(restore).await.ok()?;

    let stopping = CancellationToken::new();
    let masters = Masters {
        addresses: agent.masters.clone(),
        lost_leader: agent.lost_leader.clone(),
        identities: agent.identities.clone(),
    };
    let service_port_groups = if balances { flags.service_port_groups.clone() } else { Vec::new() };
    let filter = Filter { routed: balances, service_port_groups, agent: true, all: false };
    let (updates, received) = mpsc::channel(UPDATES_MAX);
    let subscribing = subscription::run(
        masters.clone(),
        filter,
        Arc::clone(&directory),
        wanted_names,
        updates,
        heartbeats.clone(),
    );
    let (private_ports, is_idle) =
        (agent.resolver.private_ports().clone(), flags.no_dns && !balances);
    let following = private_ports.clone().follow_members(Arc::clone(&directory));
    let (failing, probed) = watch::channel(Backends::new());
    spawn(stopping.clone().run_until_cancelled_owned(async move {
        if is_idle {
            private_ports.until_any().await;
        }
        tokio::join!(subscribing, following, probes::run(to_probe, failing));
    }));
    if !flags.no_dns {
        dns::start(flags, &agent, directory, masters, stopping.clone()).await;
    }
    if !has_fallback {
        let fallback = agent.resolver.fallback().clone();
        spawn_blocking(move || fallback.take_over()).await.ok()?;
    }
    let applying = spawn(apply_all(applier, received, probed));
    Some(Services { stopping, applying, resolver: agent.resolver, heartbeats, guards })
}

impl Services {
    pub fn heartbeats(&self) -> Heartbeats {
        self.heartbeats.clone()
    }

    /// Stops serving. Unless the agent `is_leaving` for good, the kernel keeps forwarding.
    pub async fn stop(mut self, is_leaving: bool) {
        if !is_leaving {
            self.heartbeats.announce_restart().await;
        }
        self.guards.clear();
        self.stopping.cancel();
        if let Ok(Some(mut applier)) = (&mut self.applying).await {
            // An error is a panic, which was printed.
            if let Some(saving) = applier.saving.take() {
                let _ = saving.await;
            }
            let _ = spawn_blocking(move || applier.finish(is_leaving)).await;
        }
        if is_leaving {
            let resolver = self.resolver.clone();
            let close = move || {
                resolver.fallback().end();
                resolver.private_ports().close();
            };
            let _ = spawn_blocking(close).await;
        }
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.stopping.cancel();
        self.resolver.release();
    }
}

/// Runs until the subscription has ended. What arrives during one step is the next one's batch.
async fn apply_all(
    mut applier: Box<Applier>,
    mut received: mpsc::Receiver<Update>,
    mut failing: watch::Receiver<Backends>,
) -> Option<Box<Applier>> {
    let (mut upkeep, rules_lost) = (None, Arc::clone(&applier.rules_lost));
    loop {
        upkeep = upkeep.or_else(|| applier.needs_upkeep().then(|| Instant::now() + UPKEEP_DELAY));
        let mut updates = Vec::new();
        let step = tokio::select! {
            count = received.recv_many(&mut updates, UPDATES_MAX) => match count {
                0 => return Some(applier),
                _ => Step::Apply(updates),
            },
            Ok(()) = failing.changed() => Step::Avoid(failing.borrow_and_update().clone()),
            () = rules_lost.notified() => Step::RestoreRules,
            () = sleep_until(upkeep.unwrap_or_else(Instant::now)), if upkeep.is_some() => Step::KeepUp,
        };
        upkeep = upkeep.filter(|_| !matches!(step, Step::KeepUp));
        let step = move || {
            match step {
                Step::Apply(updates) => applier.apply(updates),
                Step::Avoid(failing) => applier.avoid(failing),
                Step::RestoreRules => applier.balancer.iter_mut().for_each(Balancer::restore_rules),
                Step::KeepUp => applier.keep_up(),
            }
            applier.report();
            applier
        };
        applier = spawn_blocking(step).await.ok()?;
    }
}

impl Applier {
    fn restore(&mut self) {
        let Some(Checkpoint { table: Some(table), addresses, .. }) =
            Checkpoint::read(&self.checkpoint)
        else {
            return;
        };
        let changes = self.directory.apply(table);
        if let Some(balancer) = &mut self.balancer {
            let addresses = addresses.into_iter().map(|(name, bits)| (name, bits.into()));
            self.directory.set_addresses(balancer.restore(&changes, addresses.collect()));
        }
    }

    fn apply(&mut self, updates: Vec<Update>) {
        let changes = Vec::from_iter(updates.into_iter().flat_map(|it| self.directory.apply(it)));
        self.has_unsaved_changes |= !changes.is_empty();
        if let Some(balancer) = &mut self.balancer {
            // Only now may DNS hand them out: a first packet that finds no rule spoils its connection.
            self.directory.set_addresses(balancer.apply(&changes));
        }
    }

    fn avoid(&mut self, failing: Backends) {
        if let Some(balancer) = &mut self.balancer {
            balancer.set_failing(failing);
        }
    }

    fn report(&self) {
        let Some(balancer) = &self.balancer else { return };
        self.heartbeats.set_failed(balancer.failures());
        self.doubtful
            .send_if_modified(|known| std::mem::replace(known, balancer.doubtful()) != *known);
    }

    fn needs_upkeep(&self) -> bool {
        self.has_unsaved_changes || self.balancer.as_ref().is_some_and(Balancer::has_failures)
    }

    fn keep_up(&mut self) {
        self.balancer.iter_mut().for_each(Balancer::retry);
        if self.saving.as_ref().is_none_or(JoinHandle::is_finished)
            && std::mem::take(&mut self.has_unsaved_changes)
        {
            let (directory, path) = (Arc::clone(&self.directory), self.checkpoint.clone());
            self.saving = Some(spawn_blocking(move || save(&directory, &path)));
        }
    }

    fn finish(mut self, is_leaving: bool) {
        self.balancer.take().into_iter().for_each(|balancer| balancer.stop(is_leaving));
        match is_leaving {
            // There may be none.
            true => _ = std::fs::remove_file(&self.checkpoint),
            false if self.has_unsaved_changes => save(&self.directory, &self.checkpoint),
            false => {}
        }
    }
}

fn save(directory: &Directory, path: &Path) {
    if let Err(error) = directory.checkpoint().write(path) {
        warn!(%error, "could not save the endpoints; after a restart they come from a master");
    }
}
