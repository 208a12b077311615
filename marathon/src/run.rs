//! Runs a Marathon: listens, takes part in elections, leads or forwards requests, and stops in order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use meros_marathon_core::{Marathon, RecoverError};
use meros_plugin_api::Plugins;
use meros_runtime::clock::Clock;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::server::{self, Bound, ListenError};
use meros_sdk::driver::AddressError;
use meros_sdk::election::{Candidate, Election, Leadership};
use meros_sdk::state::{Masters, StateError};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::api;
use crate::candidate::{CandidateFiles, address_in};
use crate::config::Config;
use crate::flags::StateIn;
use crate::leader_state::LeaderState;
use crate::metrics::Metrics;
use crate::scheduler::SchedulerError;
use crate::store::{self, Rows, SchemaError};
use crate::term::{Process, StopSignals, lead};

/// The row whose lease the leader holds.
const LEADER_ROW: &str = "leader";
/// How long a Marathon that abdicated or could not write leaves the election to others.
const ABDICATION_PAUSE: Duration = Duration::from_secs(1);
/// How long a former leader tries to give its lease back. The masters may be unreachable; the lease expires anyway.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a Marathon could not start, or failed.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// It can't listen.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The state can't be had.
    #[error(transparent)]
    State(#[from] StateError),
    /// The state that the masters keep can't be taken up.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The state makes no sense to this release.
    #[error("recover the state: {}", chain(.0))]
    Recover(RecoverError),
    /// A master's name isn't an address.
    #[error(transparent)]
    Master(#[from] AddressError),
    /// The operating system gave no thread.
    #[error("start a thread: {0}")]
    Thread(io::Error),
    /// Something could not be made durable. What was promised before is.
    #[error("write the state: {0}")]
    Persist(io::Error),
    /// The master doesn't want this framework any more.
    #[error(transparent)]
    Scheduler(#[from] SchedulerError),
}

/// An error and its causes in one line.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// Runs a Marathon until `shutdown`, or until it can't go on. Says where it listens on `ready`.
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
    Box::pin(run_role(config, plugins, shutdown, ready))
}

async fn run_role(
    config: Config,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> Result<(), RunError> {
    let (listener, Bound { address }) = server::listen(config.listen).await?;
    let store = Masters::new(&config.masters, &*config.framework_name, config.credential.as_ref())?;
    let clock = Clock::start();
    let process = Process {
        masters: store.discovered().clone(),
        leader_state: Arc::new(LeaderState::new(host_and_port(&config.hostname, address.port()))),
        config: Arc::new(config),
        authorizer: plugins.authorizer,
        metrics: Arc::new(Metrics::default()),
        clock,
        started: clock.now(),
        address,
    };
    // A file that can't be had is a reason not to start.
    let alone = match process.config.state {
        StateIn::Masters => None,
        StateIn::File => Some(recover(&process, None, Framework::Known).await?),
    };
    let stop = CancellationToken::new();
    let service =
        warp::service(api::filter(Arc::clone(&process.leader_state), &process.config.http));
    let browsers = BrowserPolicy::new(address.ip(), &process.config.hostname)
        .allowing(&process.config.http.access_control_allow_origin);
    let server = tokio::spawn(server::serve(listener, service, browsers, None, stop.clone()));
    let mut http_server = HttpServer { stop, server: Some(server) };
    info!(%address, "listening");
    // The receiver may be gone.
    let _ = ready.send(Bound { address });
    let ended = match alone {
        Some(recovered) => {
            let deposed = &CancellationToken::new();
            let signals =
                StopSignals { deposed, abdicated: None, shutdown: &shutdown, tenure: None };
            lead_terms(&process, None, recovered, signals, &mut http_server).await
        }
        None => run_elections(&process, &store, &shutdown, &mut http_server).await,
    };
    http_server.stop().await;
    ended
}

/// The HTTP server.
pub(crate) struct HttpServer {
    stop: CancellationToken,
    server: Option<JoinHandle<()>>,
}

impl HttpServer {
    /// Returns once what was asked is answered, or cut off. Nothing more is taken.
    pub(crate) async fn stop(&mut self) {
        self.stop.cancel();
        if let Some(server) = self.server.take() {
            // It ends however it did.
            let _ = server.await;
        }
    }
}

/// Takes part in elections, and leads whenever elected.
async fn run_elections(
    process: &Process,
    store: &Masters,
    shutdown: &CancellationToken,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    let Process { config, leader_state, .. } = process;
    let (files, _storing) = open_candidate_files(process).await?;
    let candidate = Candidate {
        name: &leader_state.own,
        id: &files.id,
        predecessor: files.predecessor.as_deref(),
    };
    // When no master answered for that long, nobody leads.
    let store = store.patient_for(config.leader_timeout);
    let election = Election::new(store, LEADER_ROW, config.leader_timeout);
    let mut warned = false;
    while !shutdown.is_cancelled() {
        let campaign = election.campaign_as(candidate, |leader, id| {
            warned = false;
            leader_state.follow(id.and_then(address_in).or(leader.map(|leader| &*leader.name)));
        });
        let elected = tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            elected = campaign => elected,
        };
        let leadership = match elected {
            Ok(leadership) => leadership,
            Err(error @ StateError::Unreachable { .. }) => {
                if !std::mem::replace(&mut warned, true) {
                    warn!(%error, "nobody can be elected; masters of Mesos need --state file");
                }
                leader_state.follow(None);
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        info!(token = leadership.token(), "this Marathon leads");
        let abdicated = CancellationToken::new();
        let ended = lead_until_lost(process, &leadership, &abdicated, shutdown, http_server).await;
        leader_state.follow(None);
        let could_not_write = matches!(ended, Err(RunError::Persist(_)));
        match ended {
            Err(error) if is_permanent(&error) && holds(&leadership).await => {
                // Another Marathon may be able to lead.
                let _ = timeout(RESIGN_TIMEOUT, leadership.resign()).await;
                return Err(error);
            }
            Err(error) => warn!(%error, "this Marathon leads no more"),
            Ok(()) => info!("this Marathon leads no more"),
        }
        if !matches!(timeout(RESIGN_TIMEOUT, leadership.resign()).await, Ok(Ok(()))) {
            warn!("resigning at the masters failed: another Marathon leads once the lease is over");
        }
        if abdicated.is_cancelled() || could_not_write {
            shutdown.run_until_cancelled(tokio::time::sleep(ABDICATION_PAUSE)).await;
        }
    }
    Ok(())
}

/// Opens this process's files, and stores the discovered masters until the handle is dropped.
async fn open_candidate_files(
    process: &Process,
) -> Result<(Arc<CandidateFiles>, AbortOnDropHandle<()>), RunError> {
    let (config, masters) = (Arc::clone(&process.config), process.masters.clone());
    let port = process.address.port();
    let files = spawn_blocking(move || Arc::new(CandidateFiles::open(&config, port, &masters)));
    let files = files.await.map_err(|error| RunError::Thread(error.into()))?;
    let mut changes = process.masters.subscribe();
    let shared = (Arc::clone(&files), Arc::clone(&process.config));
    let storing = tokio::spawn(async move {
        while changes.changed().await.is_ok() {
            let ((files, config), masters) = (shared.clone(), changes.borrow_and_update().clone());
            let _ = spawn_blocking(move || files.store_masters(&config, &masters)).await;
        }
    });
    Ok((files, AbortOnDropHandle::new(storing)))
}

async fn holds(leadership: &Leadership) -> bool {
    timeout(RESIGN_TIMEOUT, leadership.holds()).await == Ok(true)
}

async fn lead_until_lost(
    process: &Process,
    leadership: &Leadership,
    abdicated: &CancellationToken,
    shutdown: &CancellationToken,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    let store = Some(leadership.store());
    let recovered = recover(process, store.clone(), Framework::Known).await?;
    let (deposed, abdicated) = (leadership.lost(), Some(abdicated.clone()));
    let tenure = Some(leadership.tenure().clone());
    let signals = StopSignals { deposed, abdicated, shutdown, tenure };
    lead_terms(process, store, recovered, signals, http_server).await
}

/// Leads, and continues as a new framework whenever the master has removed the old one. The master
/// has ended its tasks then, so nothing runs twice.
async fn lead_terms(
    process: &Process,
    store: Option<Masters>,
    mut recovered: (Rows, Marathon),
    signals: StopSignals<'_>,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    loop {
        match lead(process, recovered, signals.clone(), http_server).await {
            Err(RunError::Scheduler(error @ SchedulerError::Removed(_))) => {
                warn!(%error, "starting all apps again under a new framework id");
                recovered = recover(process, store.clone(), Framework::Removed).await?;
            }
            ended => return ended,
        }
    }
}

/// Whether leading again would fail the same way. It wouldn't after unreachable masters, a change of the leader,
/// or "failed over": a former leader may have subscribed as the same framework for a moment.
fn is_permanent(error: &RunError) -> bool {
    let passes = |error: &StateError| {
        matches!(error, StateError::LeaseEnded(_) | StateError::Unreachable { .. })
    };
    match error {
        RunError::State(error) | RunError::Schema(SchemaError::State(error)) => !passes(error),
        // A full store refuses one change. The next term continues without it.
        RunError::Persist(error) => !store::cause(error)
            .is_some_and(|cause| passes(cause) || matches!(cause, StateError::Refused(_))),
        RunError::Scheduler(SchedulerError::SentAway(why)) => !why.contains("failed over"),
        _ => true,
    }
}

/// `host:port`, with IPv6 in brackets.
fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// What the master says about the stored framework id.
#[derive(PartialEq, Eq)]
enum Framework {
    Known,
    Removed,
}

/// Reads what an earlier term left in the masters' `store`, or else in the file.
async fn recover(
    process: &Process,
    store: Option<Masters>,
    framework: Framework,
) -> Result<(Rows, Marathon), RunError> {
    let (config, now) = (process.config.core.clone(), process.clock.now());
    let work_dir = process.config.work_dir.clone();
    let reading = spawn_blocking(move || {
        let mut rows = match store {
            Some(store) => Rows::with_masters(store, &work_dir)?,
            None => Rows::in_file(&work_dir)?,
        };
        if framework == Framework::Removed {
            rows.forget_framework()?;
        }
        let stored = rows.all()?.into_iter().map(|row| (row.key, row.value.to_vec()));
        let (_, seed) = uuid::Uuid::new_v4().as_u64_pair();
        let core = Marathon::recover(config, seed, now, stored).map_err(RunError::Recover)?;
        Ok((rows, core))
    });
    reading.await.map_err(|error| RunError::Thread(io::Error::other(error)))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_host_stands_in_brackets() {
        assert_eq!(host_and_port("::1", 80), "[::1]:80");
        assert_eq!(host_and_port("a", 80), "a:80");
    }
}
