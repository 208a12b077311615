//! Runs a process: listens, takes part in elections, leads or forwards requests, and stops in order.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use meros_plugin_api::Plugins;
use meros_plugin_host::{Host, Point};
use meros_runtime::clock::Clock;
use meros_runtime::server::{self, Bound, Listener};
use meros_runtime::spawn::{spawn, spawn_blocking};
use meros_sdk::election::{Candidate, Election, Leadership};
use meros_sdk::state::{Masters, StateError};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::AdmissionPlugins;
use crate::candidate::{CandidateFiles, address_in};
use crate::config::ServiceConfig;
use crate::error::{RunError, SchedulerError, is_permanent};
use crate::flags::StateIn;
use crate::framework::Framework;
use crate::leader_state::LeaderState;
use crate::leading::{Process, StopSignals, lead};
use crate::metrics::Metrics;
use crate::server::HttpServer;
use crate::store::Rows;
use crate::tls::Certificates;

/// The row whose lease the leader holds.
const LEADER_ROW: &str = "leader";
/// How long a process that abdicated or could not write leaves the election to others.
const ABDICATION_PAUSE: Duration = Duration::from_secs(1);
/// How long a former leader tries to give its lease back. The masters may be unreachable; the lease expires anyway.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs `framework` until `shutdown`, or until it can't go on. Says where it listens on `ready`.
///
/// # Errors
/// See [`RunError`].
pub async fn run<F: Framework>(
    framework: F,
    config: ServiceConfig,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> Result<(), RunError> {
    let (listener, Bound { address }) = server::listen(config.listen).await?;
    let listener = Listener::with_plain(listener, config.tls.plain_address).await?;
    let opening = shutdown.run_until_cancelled(Certificates::open(&config, F::NAMES.party));
    let Some(certificates) = opening.await.transpose()? else { return Ok(()) };
    let store = Masters::new(&config.masters, &*config.framework_name, config.credential.as_ref())?;
    let renewing = certificates.keep(&config.masters, store.discovered().clone());
    let _renewing = AbortOnDropHandle::new(spawn(renewing));
    let identities = certificates.identities();
    let member = meros_access::Member { audience: F::NAMES.audience, identities, tokens: None };
    let guard = crate::http::guard(&config.http, plugins, member)?;
    let clock = Clock::start();
    let mut process = Process {
        framework: Arc::new(framework),
        masters: store.discovered().clone(),
        leader_state: Arc::new(LeaderState::new(
            host_and_port(&config.hostname, address.port()),
            &certificates,
        )),
        config: Arc::new(config),
        guard,
        plugins: AdmissionPlugins::default(),
        metrics: Arc::new(Metrics::default()),
        clock,
        started: clock.now(),
        address,
    };
    // A file that can't be had is a reason not to start.
    let alone = match process.config.state {
        StateIn::Masters => None,
        StateIn::File => Some(recover(&process, None, FrameworkStatus::Known).await?),
    };
    let ServiceConfig { plugins_dir, work_dir, .. } = &*process.config;
    let programs = Host::start(Point::Admission, plugins_dir.as_ref(), work_dir);
    process.plugins = AdmissionPlugins(programs.clone());
    let mut http_server = HttpServer::start(
        (listener, certificates.security()),
        address,
        &process.config,
        Arc::clone(&process.leader_state),
        &F::NAMES,
        process.guard.clone(),
    );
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
    programs.stop().await;
    ended.map_err(|error| error.with_remedy_for(process.config.credential.as_ref()))
}

/// Takes part in elections, and leads whenever elected.
async fn run_elections<F: Framework>(
    process: &Process<F>,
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
    let (title, mut warned) = (F::NAMES.title, false);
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
        info!(token = leadership.token(), "this {title} leads");
        let abdicated = CancellationToken::new();
        let ended = lead_until_lost(process, &leadership, &abdicated, shutdown, http_server).await;
        leader_state.follow(None);
        let could_not_write = matches!(ended, Err(RunError::Persist(_)));
        match ended {
            Err(error) if is_permanent(&error) && holds(&leadership).await => {
                // Another process may be able to lead.
                let _ = timeout(RESIGN_TIMEOUT, leadership.resign()).await;
                return Err(error);
            }
            Err(error) => warn!(%error, "this {title} leads no more"),
            Ok(()) => info!("this {title} leads no more"),
        }
        if !matches!(timeout(RESIGN_TIMEOUT, leadership.resign()).await, Ok(Ok(()))) {
            warn!("resigning at the masters failed: another {title} leads once the lease is over");
        }
        if abdicated.is_cancelled() || could_not_write {
            shutdown.run_until_cancelled(tokio::time::sleep(ABDICATION_PAUSE)).await;
        }
    }
    Ok(())
}

/// Opens this process's files, and stores the discovered masters until the handle is dropped.
async fn open_candidate_files<F: Framework>(
    process: &Process<F>,
) -> Result<(Arc<CandidateFiles>, AbortOnDropHandle<()>), RunError> {
    let (config, masters) = (Arc::clone(&process.config), process.masters.clone());
    let port = process.address.port();
    let files = spawn_blocking(move || Arc::new(CandidateFiles::open(&config, port, &masters)));
    let files = files.await.map_err(|error| RunError::Thread(error.into()))?;
    let mut changes = process.masters.subscribe();
    let shared = (Arc::clone(&files), Arc::clone(&process.config));
    let storing = spawn(async move {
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

async fn lead_until_lost<F: Framework>(
    process: &Process<F>,
    leadership: &Leadership,
    abdicated: &CancellationToken,
    shutdown: &CancellationToken,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    let store = Some(leadership.store());
    let recovered = recover(process, store.clone(), FrameworkStatus::Known).await?;
    let (deposed, abdicated) = (leadership.lost(), Some(abdicated.clone()));
    let tenure = Some(leadership.tenure().clone());
    let signals = StopSignals { deposed, abdicated, shutdown, tenure };
    lead_terms(process, store, recovered, signals, http_server).await
}

/// Leads, and continues as a new framework whenever the master has removed the old one. The master
/// has ended its tasks then, so nothing runs twice.
async fn lead_terms<F: Framework>(
    process: &Process<F>,
    store: Option<Masters>,
    mut recovered: (Rows, F::Core),
    signals: StopSignals<'_>,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    loop {
        match lead(process, recovered, signals.clone(), http_server).await {
            Err(RunError::Scheduler(error @ SchedulerError::Removed(_))) => {
                warn!(%error, "continuing under a new framework id");
                recovered = recover(process, store.clone(), FrameworkStatus::Removed).await?;
            }
            ended => return ended,
        }
    }
}

/// `host:port`, with IPv6 in brackets.
fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// What the master says about the stored framework id.
#[derive(PartialEq, Eq)]
enum FrameworkStatus {
    Known,
    Removed,
}

/// Reads what an earlier term left in the masters' `store`, or else in the file.
async fn recover<F: Framework>(
    process: &Process<F>,
    store: Option<Masters>,
    status: FrameworkStatus,
) -> Result<(Rows, F::Core), RunError> {
    let (framework, now) = (Arc::clone(&process.framework), process.clock.now());
    let work_dir = process.config.work_dir.clone();
    let reading = spawn_blocking(move || {
        let mut rows = match store {
            Some(store) => Rows::with_masters(store, &work_dir, F::NAMES.kind)?,
            None => Rows::in_file(&work_dir, F::NAMES.kind)?,
        };
        let mut stored = rows.load(F::USES_JOURNAL)?;
        if status == FrameworkStatus::Removed {
            let ended = stored.extract_if(.., |(key, _)| F::ends_with_framework(key));
            rows.write(ended.map(|(key, _)| (key, None)).collect())?;
        }
        let stored = stored.into_iter().map(|(key, value)| (key, value.to_vec()));
        let (_, seed) = uuid::Uuid::new_v4().as_u64_pair();
        let core = framework
            .recover(seed, now, stored)
            .map_err(|error| RunError::Recover(error.into()))?;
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
