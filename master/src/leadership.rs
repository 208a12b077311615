//! The part of a master that exists only while it leads: the core and everything that uses it.
//!
//! Created from the committed registry when a term begins and dropped when it ends. Agents and
//! frameworks report all other state to the next leader.
//!
//! A new leader first applies an entry of its own term, so that it has everything that was committed.
//!
//! A deposed leader's pending commits are rejected, because each names its term.
//!
//! Succession: the first of the other masters becomes the next leader, whatever happened to the last one. Agents
//! and frameworks go there at once and wait for the election. A leader that is asked to stop transfers its
//! leadership and first releases a few agents, so that its successor has something to offer immediately.
//!
//! A silent leader: silence doesn't make clients leave, because a busy leader is silent too. The leader names its
//! term when a stream begins, and agents and frameworks keep a request open at other masters, which answer it once
//! they know a later one (`proto/src/succession.rs`).

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;

use meros_access::Guard;
use meros_master_alerts::Alerts;
use meros_master_backup::scheduled::Backups;
use meros_master_blobs::Blobs;
use meros_master_core::{Answer, Config as CoreConfig, FaultDomain, Input, Master, TrustOrder};
use meros_master_gateway as gateway;
use meros_master_gateway::Gateways;
use meros_master_secrets::Secrets;
use meros_master_services as services;
use meros_master_services::Hub;
use meros_master_term::connections::Connections;
use meros_master_term::directory::Directory;
use meros_master_term::log::raft::{LeaderLog, Membership, Node, RaftStatus, Registry};
use meros_master_term::metrics::Counters;
use meros_master_term::store::StoreHandle;
use meros_master_term::{Lease, Term, trust};
use meros_master_usage as usage;
use meros_master_usage::Usage;
use meros_master_volumes as volumes;
use meros_proto::ids::MasterId;
use meros_proto::link::agent_link_server::AgentLinkServer;
use meros_runtime::client::role::RoleClient;
use meros_runtime::clock::Clock;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use tokio::sync::watch;
use tonic::service::Routes;
use tracing::{info, warn};

use crate::agents::AgentLinkService;
use crate::api::attention::AlertSource;
use crate::api::subscriptions::Subscriptions;
use crate::api::views::{ViewSource, Views};
use crate::api::{self, Api};
use crate::config::Config;
use crate::dead_masters;
use crate::history::{self, Recorder};
use crate::limits::RateLimit;
use crate::namespaces::NamespaceFeed;
use crate::networks::{self, Networks};
use crate::server::{AgentHandler, Handlers};
use crate::whitelist::Whitelist;

/// The largest message of an agent: a registration with tens of thousands of tasks.
const LINK_MESSAGE_BYTES_MAX: usize = 256 << 20;

pub(crate) struct Leadership {
    number: u64,
    term: Arc<Term>,
    runner: Runner<Input>,
    rendering: JoinHandle<()>,
    usage: Arc<Usage>,
}

/// What every master has, and a leadership builds on.
#[derive(Clone)]
pub(crate) struct Lasting {
    pub(crate) store: StoreHandle,
    pub(crate) endpoints: Hub,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) history: Arc<Recorder>,
    pub(crate) blobs: Arc<Blobs>,
}

/// Why a leadership ended without [`Leadership::stop`].
pub(crate) enum EndReason {
    /// The core panicked, or its records could not be committed.
    Core(io::Error),
    /// The core stopped to avoid damage.
    GaveUp(String),
}

impl Leadership {
    /// Starts to lead in the term `number` of Raft. Also returns the handlers that the port uses from now on.
    ///
    /// # Errors
    /// The operating system refused a thread.
    pub(crate) async fn begin(
        config: &Config,
        guard: Guard,
        port: u16,
        node: Node<Registry>,
        Lasting { store, endpoints, secrets, history, blobs }: Lasting,
        number: u64,
    ) -> io::Result<(Self, Handlers)> {
        let registry = node.read_state(|registry| registry.state().clone())?;
        let has_trust = registry.trust().is_some();
        let mut membership = node.membership();
        let registry_version = membership.borrow_and_update().registry_version;
        let now = Clock::start().now();
        let id = MasterId::parse(&uuid::Uuid::new_v4().to_string()).expect("a UUID is a valid id");
        let identity = Arc::new(config.identity(id.clone(), port, now.wall));
        let counters = Arc::new(Counters::default());
        let connections = Arc::new(Connections::new(Arc::clone(&counters)));
        let (seed, _) = uuid::Uuid::new_v4().as_u64_pair();
        let core_config = core_config(id, registry_version, config);
        let core = Master::new(now, core_config, seed, registry);
        let performing = Arc::clone(&connections);
        let log = LeaderLog::new(node.clone(), number);
        let runner = Runner::spawn("master", core, Bounds::default(), log, move |effect| {
            performing.perform(effect);
        })?;
        let term = Arc::new(Term {
            identity,
            inbox: runner.inbox(),
            connections,
            directory: Directory::new(guard.clone(), config.listen.ip().is_loopback()),
            guard,
            counters,
            roles: RoleClient::new(node.identities()),
            masters: node,
            store,
            objects: secrets.objects().clone(),
            lease: Lease::new(number),
        });

        let (api, services, rendering) =
            start_features(config, &term, &runner, endpoints, secrets, blobs)?;
        term.spawn(history::record_ends(Arc::clone(&term), history));
        if let Some(path) = config.whitelist.clone() {
            let mut whitelist = Whitelist::new(path, runner.inbox());
            // Before the first agent can register. Fails only if the core has ended, which `ended`
            // reports.
            let _ = whitelist.read().await;
            term.spawn(whitelist.watch());
        }
        follow_masters(&term, membership)?;
        if config.init && !has_trust {
            let order = TrustOrder::Establish(trust::create_authority());
            if let Ok(Answer::Refused(why)) =
                api.ask(true, |reply| Input::OrderTrust { reply, order }).await
            {
                warn!(%why, "hosts can't join yet");
            }
        }
        info!(id = %term.identity.id, term = number, "this master leads");
        let usage = Arc::clone(&api.usage);
        let handlers = Handlers { http: api::filter(api), agents: AgentHandler::Local(services) };
        Ok((Self { number, term, runner, rendering, usage }, handlers))
    }

    /// Whether this leadership is for the term in `status`.
    pub(crate) fn matches_status(&self, status: &RaftStatus) -> bool {
        *status == RaftStatus::Leading { term: self.number }
    }

    /// Waits until the leadership fails. Must not be called again after that.
    pub(crate) async fn ended(&mut self) -> EndReason {
        tokio::select! {
            ended = self.runner.ended() => {
                EndReason::Core(ended.err().unwrap_or_else(|| io::Error::other("the core has stopped")))
            }
            reason = self.term.connections.stop_requested() => EndReason::GaveUp(reason),
        }
    }

    /// Lets the core finish its work, then closes all connections. Returns the rendering thread,
    /// which ends with its last request.
    ///
    /// # Errors
    /// The last records could not be committed.
    pub(crate) async fn stop(self) -> (io::Result<()>, JoinHandle<()>) {
        // The core first: otherwise it would see closed streams as disconnected frameworks.
        let ended = self.runner.stop().await;
        self.term.end();
        self.usage.save().await;
        (ended, self.rendering)
    }

    /// Closes all connections at once, because another master leads and this one must not send
    /// anything more. The core has ended, or ends when it next tries to commit.
    pub(crate) fn abandon(self) {
        self.term.end();
    }
}

/// Returns what answers HTTP and gRPC, and the rendering thread.
fn start_features(
    config: &Config,
    term: &Arc<Term>,
    runner: &Runner<Input>,
    endpoints: Hub,
    secrets: Arc<Secrets>,
    blobs: Arc<Blobs>,
) -> io::Result<(Arc<Api>, Routes, JoinHandle<()>)> {
    let gateways = Gateways::new(Arc::clone(&secrets), term.connections.changes.clone());
    let source = ViewSource::new(term, Arc::clone(&gateways), runner.metrics());
    let (views, rendering) = Views::start(source)?;
    gateway::start(term, Arc::clone(&gateways), endpoints.clone());
    let api = Arc::new(Api {
        term: Arc::clone(term),
        subscriptions: Subscriptions::default(),
        views,
        pattern_limits: config.pattern_limits,
        usage: Usage::new(config.usage_interval, &config.work_dir),
        readiness: services::start_feed(term, endpoints.clone()),
        endpoints,
        gateways: Arc::clone(&gateways),
        secrets: Arc::clone(&secrets),
        namespaces: NamespaceFeed::new(term.objects.clone(), runner.inbox()),
        networks: Networks::start(term, config.network_pool.clone()),
        backups: Backups::start(term, Arc::clone(&secrets)),
        blobs,
        alerts: Alerts::new(term, Arc::clone(&secrets)),
    });
    meros_master_blobs::collection::start(term);
    api.alerts.lead(AlertSource::new(&api));
    secrets.lead(Arc::<Api>::downgrade(&api));
    term.spawn(Arc::clone(&api.namespaces).run());
    term.spawn(dead_masters::remove_replaced(Arc::clone(term), config.dead_master_timeout));
    term.spawn(services::report_cut_links(Arc::clone(term), api.endpoints.clone()));
    term.spawn(trust::theft::leave_stolen_authorities(Arc::clone(term)));
    let allows_root = config.root_submissions && !term.guard.has_acls();
    let links = AgentLinkServer::new(AgentLinkService::new(Arc::clone(&api), allows_root))
        .max_decoding_message_size(LINK_MESSAGE_BYTES_MAX);
    let services = Routes::new(links)
        .add_service(networks::service(Arc::clone(&api.networks)))
        .add_service(meros_master_blobs::tracker::service(term))
        .add_service(volumes::start(term, secrets))
        .add_service(gateway::service(Arc::clone(term), gateways, Arc::clone(&api.usage)));
    let services = usage::start(term, &api.usage, services).prepare();
    Ok((api, services, rendering))
}

/// Tells the pages and the core when the masters change.
fn follow_masters(term: &Term, mut membership: watch::Receiver<Membership>) -> io::Result<()> {
    let (inbox, changes) = (term.inbox.clone(), term.connections.changes.clone());
    // A master's role depends on the store's group too, where it gets its vote last.
    let mut store_members = term.store.node().membership();
    let (mut active, pages) = (term.masters.active_members()?, changes.clone());
    term.spawn(async move {
        loop {
            tokio::select! {
                Ok(()) = store_members.changed() => pages.notify(),
                Ok(()) = active.changed() => pages.notify(),
                else => break,
            }
        }
    });
    // The core creates the cluster, or raises its version, at its first input. Objects wait for that.
    membership.mark_changed();
    term.spawn(async move {
        while membership.changed().await.is_ok() {
            changes.notify();
            let version = membership.borrow_and_update().registry_version;
            // Fails only if the core has ended, which `ended` reports.
            let _ = inbox.send(Input::MastersSupport { version }).await;
        }
    });
    Ok(())
}

/// Names every field, so that the compiler reports a flag that isn't passed on.
fn core_config(id: MasterId, registry_version: u32, config: &Config) -> CoreConfig {
    let defaults = CoreConfig::new(id.clone());
    CoreConfig {
        master_id: id,
        masters_support: registry_version,
        heartbeat_interval: defaults.heartbeat_interval,
        release_quiet: defaults.release_quiet,
        release_held_max: defaults.release_held_max,
        role_sorter: config.role_sorter,
        framework_sorter: config.framework_sorter,
        reclaim: config.reclaim,
        recovered_agents: config.allocator_agent_recovery_factor,
        recovery_timeout: config.allocator_recovery_timeout,
        allocation_interval: config.allocation_interval,
        offer_timeout: config.offer_timeout,
        silence_timeout: config.silence_timeout,
        domain: config.domain.as_ref().and_then(FaultDomain::from_proto),
        require_agent_domain: config.require_agent_domain,
        min_allocatable: config.min_allocatable.clone(),
        filter_gpu_resources: config.filter_gpu_resources,
        fair_sharing_excluded: config.fair_sharing_excluded.clone(),
        root_submissions: config.root_submissions,
        max_completed_frameworks: config.max_completed_frameworks as usize,
        max_completed_tasks_per_framework: config.max_completed_tasks_per_framework as usize,
        max_unreachable_tasks_per_framework: config.max_unreachable_tasks_per_framework as usize,
        ping_interval: config.agent_ping_timeout,
        ping_timeouts: config.max_agent_ping_timeouts,
        agent_reregister_timeout: config.agent_reregister_timeout,
        agent_removal_interval: config.agent_removal_rate_limit.map(RateLimit::interval),
        recovery_agent_removal_limit: config.recovery_agent_removal_limit.as_fraction(),
        registry_gc_interval: config.registry_gc_interval,
        registry_max_agent_age: config.registry_max_agent_age,
        registry_max_agent_count: config.registry_max_agent_count,
    }
}
