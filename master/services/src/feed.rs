//! The leader's source of the endpoint table: a watcher of the core.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use meros_master_core::{Input, Snapshot};
use meros_master_term::Term;
use meros_master_term::connections::Connections;
use meros_master_term::log::raft::Membership;
use meros_master_term::objects::Objects;
use meros_master_term::watchers::ChangeEvent;
use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::services::Update;
use meros_runtime::inbox::Inbox;
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_services::readiness::Report;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::derive::Deriver;
use super::heartbeats::{HeartbeatOrder, Leading};
use super::hub::Hub;
use super::hub_state::{Order, SOURCE_HEARTBEAT};

/// The least time between two updates, so that a busy cluster's changes come in batches.
const UPDATE_INTERVAL: Duration = Duration::from_millis(5);
/// Changes that may wait, such as those of all agents that return to a new leader. Starting over costs more than any of
/// them: the whole table is derived again, and meanwhile the hub sends its subscribers elsewhere.
const BACKLOG_MAX: usize = 1 << 21;
/// Batches of overdue agents that may wait for their probes.
const OVERDUE_BATCHES_MAX: usize = 4;
const CHANGES_AT_ONCE: usize = 8_192;
const REPORTS_MAX: usize = 256;
/// Each takes a thread for as long as the host's resolver needs.
const LOOKUPS_MAX: usize = 4;

struct Feed {
    hub: Hub,
    inbox: Inbox<Input>,
    objects: Objects,
    connections: Arc<Connections>,
    /// This master's address.
    address: SocketAddr,
    membership: watch::Receiver<Membership>,
}

/// Takes frameworks' reports of readiness to the feed.
pub struct Reports {
    queue: mpsc::Sender<(FrameworkId, Report)>,
    hub: Hub,
}

type ReportQueue = mpsc::Receiver<(FrameworkId, Report)>;

impl Reports {
    pub fn new(hub: Hub) -> (Self, ReportQueue) {
        let (queue, reports) = mpsc::channel(REPORTS_MAX);
        (Self { queue, hub }, reports)
    }

    /// Once this returns, the report takes effect no later than the framework's next call.
    pub async fn send(&self, framework: FrameworkId, report: Report) {
        self.hub.wanted.cancel();
        // Fails only while the leadership ends. The framework then reports to the next leader.
        let _ = self.queue.send((framework, report)).await;
    }
}

/// Fills the hub until the term ends. Returns where frameworks report readiness.
pub fn start_feed(term: &Term, hub: Hub) -> Reports {
    let (readiness, reports) = Reports::new(hub.clone());
    let feed = Feed {
        hub,
        inbox: term.inbox.clone(),
        objects: term.objects.clone(),
        connections: Arc::clone(&term.connections),
        address: term.identity.address,
        membership: term.masters.membership(),
    };
    term.spawn(feed.run(reports));
    readiness
}

impl Feed {
    /// Runs until the core has stopped.
    async fn run(mut self, mut reports: ReportQueue) {
        self.hub.wanted.cancelled().await;
        let (ended, pages) = (CancellationToken::new(), self.connections.changes.clone());
        let _leading = ended.clone().drop_guard();
        // The agents bound the queue: each is named once when it falls silent.
        let (suspects, silent) = mpsc::unbounded_channel();
        let _reporting = AbortOnDropHandle::new(spawn(report_suspects(silent, self.inbox.clone())));
        let (overdue, to_probe) = mpsc::channel(OVERDUE_BATCHES_MAX);
        let probing = crate::dead_hosts::report(to_probe, self.objects.clone(), self.inbox.clone());
        let _probing = AbortOnDropHandle::new(spawn(probing));
        let lead = HeartbeatOrder::Lead(Leading { ended, pages, suspects, overdue });
        self.hub.send(Order::Heartbeats(lead)).await;
        let watcher = self.connections.own_watcher();
        let mut deriver = Box::<Deriver>::default();
        // A feed that fell behind starts again from a snapshot.
        loop {
            let (queue, changes) = mpsc::channel(BACKLOG_MAX);
            let watch = self.connections.watchers.add_queued(watcher, queue);
            if self.inbox.send(Input::Watch { watcher }).await.is_err() {
                return;
            }
            let Ok(snapshot) = watch.await.map(|it| it.snapshot) else { return };
            let following = self.follow(deriver, snapshot, changes, &mut reports);
            let Some(lagged) = following.await else { return };
            deriver = lagged;
        }
    }

    /// Returns the deriver when the `waiting` changes end.
    async fn follow(
        &mut self,
        mut deriver: Box<Deriver>,
        snapshot: Arc<Snapshot>,
        mut waiting: mpsc::Receiver<Arc<ChangeEvent>>,
        reports: &mut ReportQueue,
    ) -> Option<Box<Deriver>> {
        deriver.set_masters(self.address, &self.membership.borrow_and_update().addresses);
        let resetting = spawn_blocking(move || {
            deriver.reset(&snapshot);
            deriver
        });
        deriver = resetting.await.ok()?;
        let (mut lookups, turns) = (JoinSet::new(), Arc::new(Semaphore::new(LOOKUPS_MAX)));
        let mut heartbeat = Instant::now();
        loop {
            // Reports after changes: a report that came before a kill must not be left for later.
            for _ in 0..CHANGES_AT_ONCE {
                let Ok(event) = waiting.try_recv() else { break };
                deriver.apply(&event.change);
            }
            while let Ok((framework, report)) = reports.try_recv() {
                deriver.report(&framework, report);
            }
            for (framework, host) in deriver.take_unresolved() {
                lookups.spawn(look_up(framework, host, Arc::clone(&turns)));
            }
            if deriver.has_update() {
                let deriving = spawn_blocking(move || (deriver.take_update(), deriver));
                let (update, returned) = deriving.await.ok()?;
                deriver = returned;
                let is_whole = update.reset;
                self.hub.send(Order::Apply(update)).await;
                self.hub.derived.send_if_modified(|()| is_whole);
                sleep(UPDATE_INTERVAL).await;
            }
            tokio::select! {
                event = waiting.recv() => match event {
                    Some(event) => deriver.apply(&event.change),
                    None => return Some(deriver),
                },
                Some((framework, report)) = reports.recv() => deriver.report(&framework, report),
                Some(Ok((framework, addresses))) = lookups.join_next() => deriver.resolved(&framework, &addresses),
                Ok(()) = self.membership.changed() => {
                    deriver.set_masters(self.address, &self.membership.borrow_and_update().addresses);
                }
                () = sleep_until(heartbeat) => {
                    heartbeat = Instant::now() + SOURCE_HEARTBEAT;
                    self.hub.send(Order::Apply(Update::default())).await;
                }
            }
        }
    }
}

async fn report_suspects(mut silent: mpsc::UnboundedReceiver<AgentId>, inbox: Inbox<Input>) {
    while let Some(agent) = silent.recv().await
        && inbox.send(Input::AgentSuspected { agent }).await.is_ok()
    {}
}

async fn look_up(
    framework: FrameworkId,
    host: String,
    turns: Arc<Semaphore>,
) -> (FrameworkId, BTreeSet<IpAddr>) {
    let _turn = turns.acquire().await;
    let found = tokio::net::lookup_host((host, 0)).await;
    (framework, found.into_iter().flatten().map(|address| address.ip()).collect())
}
