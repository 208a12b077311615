//! Runs a master from start to shutdown, and starts and stops its leadership.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, OptionFuture};
use meros_access::{Audience, Guard, GuardError};
use meros_master_blobs::Blobs;
use meros_master_raft::RequestError;
use meros_master_secrets as secrets;
use meros_master_secrets::{PeerService, Secrets};
use meros_master_services as services;
use meros_master_services::Hub;
use meros_master_store::Limits;
use meros_master_term::log::LogError;
use meros_master_term::log::raft::{
    self, MasterAddress, MemberInfo, Node, RaftService, RaftStatus, Registry,
};
use meros_master_term::objects::Objects;
use meros_master_term::store::{self, ReservedRows, StoreError, StoreHandle};
use meros_master_term::trust::{self, CertificateRenewer, EnrolmentService, Revocations};
use meros_plugin_api::Plugins;
use meros_plugin_host::{Host, Point};
use meros_proto::ids::MasterId;
use meros_proto::raft::Member;
use meros_proto::raft::raft_link_server::RaftLinkServer;
use meros_proto::trust::enrolment_server::EnrolmentServer;
use meros_proto::trust::secret_peers_server::SecretPeersServer;
use meros_runtime::client::role::RoleClient;
use meros_runtime::clock::Clock;
use meros_runtime::disk_probe::DiskProbe;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::server::{self, Bound, ListenError, Listener};
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::Security;
use meros_runtime::tls::enrol::{self, JoinError};
use meros_runtime::tls::identity::Identities;
use meros_runtime::work_dir::{WorkDir, WorkDirError};
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;
use tracing::{error, info, warn};

use crate::admission::Admission;
use crate::api_tokens::TokenCheck;
use crate::config::Config;
use crate::history::Recorder;
use crate::leadership::{EndReason, Lasting, Leadership};
use crate::object_routes::ObjectRoutes;
use crate::server::{AgentHandler, Handlers, SharedHandlers};
use crate::sso::{self, SignOn};
use crate::standby::Standby;

/// The largest message of another master: one log entry, which contains up to a megabyte or one
/// operation.
const RAFT_MESSAGE_BYTES_MAX: usize = 256 << 20;

/// The file with this master's certificate and key.
const IDENTITY: &str = "identity.pem";

/// The file with the keys of the secrets. Encrypted backups include its folder.
const SECRET_KEYS: &str = "keys/secrets";

/// How long the start waits for this master's first certificate.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a master could not start or had to stop. Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Guard(#[from] GuardError),
    #[error(transparent)]
    WorkDir(#[from] WorkDirError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("cannot open the registry: {0}")]
    Registry(#[from] LogError),
    /// The state store could not be opened, or failed later.
    #[error("the state store failed: {0}")]
    Store(#[from] StoreError),
    /// The store has objects that can't be read.
    #[error("cannot read the cluster objects: {0}")]
    Objects(String),
    #[error("cannot read {SECRET_KEYS} in the work directory: {0}")]
    SecretKeys(io::Error),
    /// The other masters refused it.
    #[error("cannot join: {0}")]
    Join(String),
    /// It could not get a certificate.
    #[error("cannot join: {0}")]
    Enrol(#[from] JoinError),
    /// The operating system refused a thread.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The registry could not be written. A restart recovers what was committed.
    #[error("the registry failed: {0}")]
    Failed(io::Error),
    /// The core stopped to avoid damage.
    #[error("{0}")]
    GaveUp(String),
}

/// Runs a master until `shutdown`, or until it fails.
///
/// Sends the address to `ready`: a single master once it leads, one of several immediately. Several
/// masters can run in one process, also one after another.
///
/// # Errors
/// See [`RunError`].
pub fn run(
    config: Config,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> BoxFuture<'static, Result<(), RunError>> {
    // Boxed, so that the role is compiled in this crate and not in each one that runs it.
    Box::pin(async move {
        let work_dir = WorkDir::take(&config.work_dir)?;
        let programs = Host::start(Point::Secrets, config.plugins_dir.as_ref(), work_dir.path());
        let result = run_and_repair(config, &work_dir, plugins, &programs, shutdown, ready).await;
        programs.stop().await;
        result
    })
}

/// Starts the role again if it finds damage in its store or logs while it runs, because a start repairs that.
async fn run_and_repair(
    mut config: Config,
    work_dir: &WorkDir,
    plugins: Plugins,
    programs: &Host,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> Result<(), RunError> {
    let (mut ready, mut shortened) = (Some(ready), None);
    loop {
        let mut served = None;
        let on_ready = |bound| {
            served = Some(bound);
            // The receiver may have been dropped.
            let _ = ready.take().map(|ready| ready.send(bound));
        };
        let running = run_role(
            config.clone(),
            work_dir,
            plugins.clone(),
            programs,
            &shutdown,
            shortened.take(),
            on_ready,
        );
        let result = running.await;
        match (result, served) {
            (Err(RunError::Store(error @ StoreError::Damaged { .. })), Some(bound))
                if !shutdown.is_cancelled() =>
            {
                error!(%error, "the master starts again, to repair its state store");
                (config.listen, config.init) = (bound.address, false);
            }
            (Err(RunError::Registry(LogError::LostEntries(group))), Some(bound)) => {
                error!(group, "the master starts again, to repair a log that has lost entries");
                (config.listen, config.init, shortened) = (bound.address, false, Some(group));
            }
            (result, _) => return result,
        }
    }
}

async fn run_role(
    config: Config,
    work_dir: &WorkDir,
    plugins: Plugins,
    programs: &Host,
    shutdown: &CancellationToken,
    shortened: Option<&str>,
    on_ready: impl FnOnce(Bound) + Send,
) -> Result<(), RunError> {
    let (listener, bound) = server::listen(config.listen).await?;
    let listener = Listener::with_plain(listener, config.plain_address).await?;
    let advertised = config.advertised_port.unwrap_or(bound.address.port());
    let internal = SocketAddr::new(config.advertised_ip, advertised).to_string();
    let names = config.tls_names.clone();
    let identity = work_dir.file(IDENTITY);
    let renewer =
        CertificateRenewer::open(identity.clone(), names.clone()).map_err(JoinError::from)?;
    if let Some(invitation) = &config.join {
        let joining = enrol::join(&identity, Party::Master, invitation, &names);
        let Some(joined) = shutdown.run_until_cancelled(joining).await else { return Ok(()) };
        renewer.replace(joined?);
    }
    let identities = renewer.identities();
    let joins = config.join.is_some();
    let public = config.for_clients(bound.address.port());
    let address = MasterAddress { internal, public };
    let info = MemberInfo {
        address: address.clone(),
        is_observer: config.observe,
        registry_version: config.registry_version,
        identities: identities.clone(),
    };
    let replacing = raft::replace_if_damaged(work_dir, &info, shortened);
    let Some(replaced) = shutdown.run_until_cancelled(replacing).await else { return Ok(()) };
    // Where no replacement is possible, the next leader sends the lost entries again.
    let is_replaceable = replaced? || shortened.is_none();
    let (node, thread) = raft::open(work_dir, info.clone(), joins)?;
    let trust = node.read_state(|registry| registry.trust()).map_err(RunError::Failed)?;
    let is_certified = config.init || identities.borrow().is_some() || trust.borrow().is_some();
    if config.guard.is_cluster() && !is_certified {
        return Err(GuardError::no_certificate().into());
    }
    let renewing = AbortOnDropHandle::new(spawn(renewer.run(trust)));
    let opening = store::open(work_dir, node.clone(), info, Limits::default());
    let opened = tokio::select! {
        biased;
        opened = opening => Some(opened?),
        () = shutdown.cancelled() => None,
    };
    let Some((store, mut store_ended)) = opened else {
        node.stop().await;
        return Ok(());
    };
    let rows = ReservedRows::new(store.clone(), identities.clone());
    let opened = Objects::open(rows.clone(), node.clone()).await;
    let (objects, following) = opened.map_err(|error| RunError::Objects(error.to_string()))?;
    let secrets = Secrets::open(secrets::Parts {
        objects: objects.clone(),
        rows,
        registry: node.clone(),
        identities: identities.clone(),
        address: address.internal.clone(),
        is_on_loopback: bound.address.ip().is_loopback(),
        keys_file: work_dir.file(SECRET_KEYS),
        resolvers: config.secret_resolvers.clone(),
        plugins: programs.clone(),
    });
    let secrets = secrets.map_err(RunError::SecretKeys)?;
    let following = futures_util::future::join(following, Arc::clone(&secrets).run());
    let tokens = TokenCheck::new(objects.clone(), Arc::clone(&secrets.task_tokens));
    let checking = config.guard.is_cluster().then(|| {
        futures_util::future::join(Arc::clone(&tokens).run(), sso::remove_ended(objects.clone()))
    });
    let sign_on = SignOn::new(Arc::clone(&secrets), Arc::clone(&tokens), identities.clone());
    let history = Recorder::new(objects.clone());
    let recording = Arc::clone(&history).run();
    let trimming = store::trim_histories(store.clone());
    let following = AbortOnDropHandle::new(spawn(async {
        tokio::join!(following, OptionFuture::from(checking), recording, trimming);
    }));
    let paused = meros_master_term::objects::pause_if_restored(&objects, work_dir.path()).await;
    paused.map_err(|error| RunError::Objects(error.to_string()))?;
    let member = meros_access::Member {
        audience: Audience::Master,
        identities: identities.clone(),
        tokens: Some(tokens.clone()),
    };
    let guard = Guard::open(&plugins, &config.guard, member)?;
    let now = Clock::start().now();
    let id = MasterId::parse(&node.id().to_string()).expect("a number is a valid id");
    let identity = Arc::new(config.identity(id, bound.address.port(), now.wall));
    let groups = [node.status(), store.node().status()];
    let quorum =
        meros_master_alerts::watch_quorum(Arc::clone(&secrets), Arc::clone(&identity), groups);
    let (leader, leader_address) = watch::channel(None);
    let agents = AgentHandler::Redirect(leader_address.clone());
    let standby = Standby {
        identity,
        leader: leader_address,
        guard: guard.clone(),
        client: RoleClient::new(identities.clone()),
        started: Instant::now(),
    };
    let stop_serving = CancellationToken::new();
    let blobs = Blobs::new(meros_master_blobs::Parts {
        objects: objects.clone(),
        masters: node.clone(),
        address: address.internal.clone(),
        guard: guard.clone(),
        work_dir: work_dir.path().to_owned(),
    });
    let copying = AbortOnDropHandle::new(spawn(Arc::clone(&blobs).run()));
    let (endpoints, hub) = Hub::new();
    let objects = ObjectRoutes::filter(
        objects,
        &secrets,
        endpoints.clone(),
        guard.clone(),
        stop_serving.clone(),
    );
    let health = crate::plugins::filter(programs.clone(), guard.clone());
    let standby = Handlers { http: standby.filter(), agents };
    let (handlers, current_handlers) = watch::channel(standby.clone());
    let port = bound.address.port();
    let security = Security::new(identities.clone(), config.tls_only);
    let (security, accepted) =
        security.with_supplied(config.supplied_certificate.clone()).with_framed();
    let revocations = Revocations(node.read_state(Registry::revoked).map_err(RunError::Failed)?);
    let state = store::StoreService::new(store.clone(), guard.clone(), secrets.objects().clone());
    let table = services::service(endpoints.clone(), guard.clone(), identities.clone());
    let relay = services::follow_leader(endpoints.clone(), node.status(), identities.clone());
    let copies = meros_master_usage::follow_leader(work_dir.path(), &node);
    let in_registry = raft::look_for_peers(node.clone(), config.peers.clone());
    let in_store = raft::look_for_peers(store.node(), config.peers.clone());
    let serving_endpoints = AbortOnDropHandle::new(spawn(async {
        tokio::join!(hub, relay, copies, in_registry, in_store, quorum);
    }));
    let disk_watch = raft::DiskWatch::start(work_dir.path(), node.clone(), store.node());
    let disk_watch = disk_watch.map_err(RunError::Failed)?;
    let admission =
        Admission::new(guard.clone(), tokens, &plugins.disabled_endpoints, Arc::clone(&history));
    let mut role = Role {
        config,
        guard,
        port,
        address,
        node,
        lasting: Lasting { store: store.clone(), endpoints, secrets, history, blobs },
        identities,
        leader,
        handlers,
        standby,
        leadership: None,
    };
    // A single master leads already, so it shouldn't be reachable before it can answer.
    role.apply_status().await?;
    if role.node.read_state(|registry| registry.trust().borrow().is_some()).unwrap_or(false) {
        // Hosts may join as soon as the tokens are printed. The renewer reports a failure.
        let mut identities = role.identities.clone();
        let ready =
            identities.wait_for(|it| it.as_ref().is_some_and(|it| trust::has_names(it, &names)));
        let _ = tokio::time::timeout(CERTIFICATE_TIMEOUT, ready).await;
    }

    let members = RaftService::new(role.node.clone(), store.node(), stop_serving.clone());
    let members = Arc::new(members);
    let receiving = spawn(Arc::clone(&members).receive(accepted));
    let masters = RaftLinkServer::from_arc(members);
    let masters = masters.max_decoding_message_size(RAFT_MESSAGE_BYTES_MAX);
    let enrolments =
        EnrolmentServer::new(EnrolmentService::new(role.node.clone(), stop_serving.clone()));
    let grpc = Routes::new(masters)
        .add_service(enrolments)
        .add_service(SecretPeersServer::new(PeerService(Arc::clone(&role.lasting.secrets))))
        .add_service(Arc::clone(&state).into_server())
        .add_service(table)
        .prepare();
    let blobs = Arc::clone(&role.lasting.blobs).filter();
    let serving = crate::server::serve(
        listener,
        current_handlers,
        SharedHandlers {
            admission,
            sign_on,
            revocations,
            disk: Arc::new(DiskProbe::start(&role.config.work_dir)),
            grpc,
            objects,
            blobs,
            store: crate::store_routes::filter(state),
            plugins: health,
        },
        role.node.clone(),
        BrowserPolicy::new(bound.address.ip(), &role.config.hostname),
        security,
        stop_serving.clone(),
    );
    let serving = spawn(serving);
    info!(address = %bound.address, "the master is up");
    on_ready(bound);

    let lost_entries = lost_entries(role.node.clone(), &store);
    let result = tokio::select! {
        result = role.run_until(shutdown) => result,
        error = lost_entries, if is_replaceable => Err(error.into()),
        ended = &mut store_ended => {
            Err(ended.unwrap_or_else(|_| Err(StoreError::Died)).err().unwrap_or(StoreError::Died).into())
        }
    };
    info!("the master stops");
    drop(disk_watch);
    let result = match result {
        Ok(()) => {
            // Transfers leadership first, so that clients are redirected to the new leader
            // immediately.
            let (successor, node, store_node) =
                (role.node.successor(), role.node.clone(), store.node());
            let leaving = async {
                node.transfer_leadership(successor).await;
                role.apply_status().await
            };
            tokio::join!(leaving, store_node.transfer_leadership(successor)).0
        }
        failed => failed,
    };
    let (ended, rendering) = match role.leadership.take() {
        Some(leadership) => {
            let (ended, rendering) = leadership.stop().await;
            (ended, Some(rendering))
        }
        None => (Ok(()), None),
    };
    role.node.clone().stop().await;
    let store_result = match &result {
        Err(RunError::Store(_)) => Ok(()),
        _ => {
            store.stop().await;
            store_ended.await.unwrap_or_else(|_| Err(StoreError::Died))
        }
    };
    drop(serving_endpoints);
    stop_serving.cancel();
    drop(renewing);
    // They hold the store's database, which the next master in this process opens.
    following.abort();
    copying.abort();
    let _ = tokio::join!(following, copying);
    serving.await.expect("the server does not panic");
    receiving.await.expect("no message makes it panic");
    drop((role, store));
    // The server and the role held the last handles on the views, so the rendering thread ends now.
    spawn_blocking(move || {
        thread.join().expect("the log's thread catches its panics");
        rendering.map(JoinHandle::join)
    })
    .await
    .expect("waiting does not panic")
    .transpose()
    .expect("rendering does not panic");
    result?;
    store_result?;
    match ended {
        Err(error) if !is_leadership_lost(&error) => Err(RunError::Failed(error)),
        _ => Ok(()),
    }
}

/// A running master, leading or not.
struct Role {
    config: Config,
    guard: Guard,
    port: u16,
    /// The address of this master.
    address: MasterAddress,
    node: Node<Registry>,
    lasting: Lasting,
    /// This master's certificate.
    identities: Identities,
    /// The leader's address.
    leader: watch::Sender<Option<MasterAddress>>,
    handlers: watch::Sender<Handlers>,
    standby: Handlers,
    leadership: Option<Leadership>,
}

impl Role {
    /// Starts and stops leading as the Raft status changes, until `shutdown` or a failure.
    async fn run_until(&mut self, shutdown: &CancellationToken) -> Result<(), RunError> {
        let mut status = self.node.status();
        let (node, invitation) = (self.node.clone(), self.config.join.clone());
        let me = Member { id: node.id(), address: self.address.internal.clone() };
        let (identities, registry_version) =
            (self.identities.clone(), self.config.registry_version);
        let joining = async {
            match invitation {
                Some(invitation) => {
                    raft::join(&node, me, registry_version, &invitation.master, &identities).await
                }
                None => Ok(()),
            }
        };
        let mut joining = std::pin::pin!(joining);
        let mut has_joined = false;
        let _warning = AbortOnDropHandle::new(spawn(warn_without_leader(node.clone())));
        loop {
            self.apply_status().await?;
            tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                // Can't fail: the node has the sender.
                _ = status.changed() => {}
                joined = &mut joining, if !has_joined => {
                    joined.map_err(RunError::Join)?;
                    has_joined = true;
                }
                ended = ended(&mut self.leadership) => match ended {
                    EndReason::GaveUp(reason) => return Err(RunError::GaveUp(reason)),
                    EndReason::Core(error) if is_leadership_lost(&error) => self.step_down(),
                    EndReason::Core(error) => return Err(RunError::Failed(error)),
                },
            }
        }
    }

    /// Starts or stops leading according to the current Raft status.
    async fn apply_status(&mut self) -> Result<(), RunError> {
        let status = self.node.status().borrow().clone();
        let leadership = self.leadership.as_ref();
        if leadership.is_some_and(|leadership| !leadership.matches_status(&status)) {
            self.step_down();
        }
        match status {
            RaftStatus::Leading { term } if self.leadership.is_none() => {
                let (config, guard, node) = (&self.config, self.guard.clone(), self.node.clone());
                let lasting = self.lasting.clone();
                let begun = Leadership::begin(config, guard, self.port, node, lasting, term).await;
                let (leadership, handlers) = begun.map_err(RunError::Thread)?;
                self.leadership = Some(leadership);
                self.handlers.send_replace(handlers);
                self.leader.send_replace(Some(self.address.clone()));
                if self.config.init {
                    self.print_join_commands()?;
                }
            }
            RaftStatus::Leading { .. } => {}
            RaftStatus::Following { leader, .. } => drop(self.leader.send_replace(Some(leader))),
            RaftStatus::Electing => drop(self.leader.send_replace(None)),
            RaftStatus::Ended(why) => return Err(RunError::Failed(io::Error::other(why))),
        }
        Ok(())
    }

    /// Prints how other hosts can join, once per process.
    fn print_join_commands(&mut self) -> Result<(), RunError> {
        let trust = self.node.read_state(|registry| registry.state().trust().cloned());
        if let Some(trust) = trust.map_err(RunError::Failed)? {
            trust::print_join_commands(&trust, &self.address.internal);
            self.config.init = false;
        }
        Ok(())
    }

    fn step_down(&mut self) {
        if let Some(leadership) = self.leadership.take() {
            warn!("this master leads no more");
            self.handlers.send_replace(self.standby.clone());
            self.leader.send_replace(None);
            leadership.abandon();
        }
    }
}

/// Explains why a master finds no leader after its start. The others don't contact a removed
/// member, so it may not know of its removal.
async fn warn_without_leader(node: Node<Registry>) {
    tokio::time::sleep(Duration::from_secs(10)).await;
    let is_member = node.membership().borrow().votes.contains_key(&node.id());
    let mut status = node.status();
    let elected = status.wait_for(|status| !matches!(status, RaftStatus::Electing));
    // An election that happens to be under way ends in this time.
    if !is_member || tokio::time::timeout(Duration::from_secs(5), elected).await.is_err() {
        warn!(
            "no leader: either most masters can't be reached, or this one was removed (see `meros \
             masters`); a removed master joins again with --join and an empty work directory"
        );
    }
}

async fn lost_entries(registry: Node<Registry>, store: &StoreHandle) -> LogError {
    LogError::LostEntries(tokio::select! {
        () = registry.loses_entries() => raft::REGISTRY,
        () = store.node().loses_entries() => raft::STORE,
    })
}

async fn ended(leadership: &mut Option<Leadership>) -> EndReason {
    match leadership {
        Some(leadership) => leadership.ended().await,
        None => std::future::pending().await,
    }
}

/// Whether a core ended because another master leads, which is not a failure.
fn is_leadership_lost(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<RequestError>());
    inner == Some(&RequestError::NotLeader)
}
