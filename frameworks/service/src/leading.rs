//! The time for which a process leads: recover, subscribe, answer, and stop in order.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use meros_access::{Guard, LEFT_OPEN};
use meros_proto::time::Now;
use meros_proto::v1::Label;
use meros_proto::v1::framework_info::{Capability, capability};
use meros_runtime::clock::Clock;
use meros_runtime::tls::accept::TlsMode;
use meros_sdk::driver::{DiscoveredMasters, Driver};
use meros_sdk::election::Tenure;
use meros_web::Changes;
use meros_web::front::{Announcement, LACKS_LABEL};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::ServiceConfig;
use crate::error::RunError;
use crate::event_hub::EventHub;
use crate::framework::{Framework, Started};
use crate::http::Gate;
use crate::leader_state::LeaderState;
use crate::metrics::Metrics;
use crate::scheduler::{self, CallSender};
use crate::server::HttpServer;
use crate::store::{RecordStore, Rows};
use crate::term::Term;
use crate::{AdmissionPlugins, Objects, OperatorClient, claims};

/// Launches that could not be sent and are not yet reported to the core.
const NOT_SENT_MAX: usize = 4_096;

/// What stays the same while the process runs.
pub(crate) struct Process<F> {
    pub(crate) framework: Arc<F>,
    pub(crate) config: Arc<ServiceConfig>,
    pub(crate) guard: Guard,
    pub(crate) plugins: AdmissionPlugins,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Clock,
    /// When the role started.
    pub(crate) started: Now,
    /// Where it listens.
    pub(crate) address: SocketAddr,
    pub(crate) leader_state: Arc<LeaderState>,
    pub(crate) masters: DiscoveredMasters,
}

/// Signals that end a term.
#[derive(Clone)]
pub(crate) struct StopSignals<'a> {
    /// The leadership is lost.
    pub(crate) deposed: &'a CancellationToken,
    /// A user asked for another leader; `None`: no other process can lead.
    pub(crate) abdicated: Option<CancellationToken>,
    /// The process stops.
    pub(crate) shutdown: &'a CancellationToken,
    /// Checks that no other process has led since; `None`: no other can.
    pub(crate) tenure: Option<Tenure>,
}

/// Leads with `core`, which was recovered from `rows`, until one of `signals`, or until it can't go on.
///
/// Stopping disconnects: the tasks run on, and the master waits for the failover time-out.
///
/// # Errors
/// See [`RunError`].
pub(crate) async fn lead<F: Framework>(
    process: &Process<F>,
    (rows, core): (Rows, F::Core),
    signals: StopSignals<'_>,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    let Process { config, metrics, clock, leader_state, .. } = process;
    let clock = *clock;
    // Its own: when the term ends by itself, its parts must end though nobody asked them to.
    let stopping = CancellationToken::new();
    let _stop_on_error = stopping.drop_guard_ref();
    let tasks = TaskTracker::new();
    let (event_hub, event_hub_task) = EventHub::start(
        config.events_outstanding_max,
        Arc::clone(metrics),
        move || clock.now().wall,
        stopping.clone(),
    );
    tasks.spawn(event_hub_task);

    let (id, roles) = F::subscription(&core);
    let mut options = scheduler::options(config, id, roles, &leader_state.own);
    if config.http.guard.is_left_open {
        let label = Label { key: Some(LEFT_OPEN.to_owned()), value: None };
        options.framework.labels.get_or_insert_default().labels.push(label);
    }
    let has_tls = leader_state.tls != TlsMode::Off;
    Announcement { party: F::NAMES.party, address: process.address, has_tls }
        .add_to(&mut options.framework);
    if let Some(flag) = config.lacks {
        let (key, value) = (Some(LACKS_LABEL.to_owned()), Some(flag.to_owned()));
        let labels = options.framework.labels.get_or_insert_default();
        labels.labels.push(meros_proto::v1::Label { key, value });
    }
    if F::USES_GPUS {
        options
            .framework
            .capabilities
            .push(Capability { r#type: Some(capability::Type::GpuResources.into()) });
    }
    let framework = options.framework.clone();
    let (calls, events) = Driver::start_with(options, process.masters.clone())?;
    let (not_sent, not_sent_inbox) = mpsc::channel(NOT_SENT_MAX);
    let (claims, claims_inbox) = mpsc::channel(claims::WAITING_MAX);
    let sender = CallSender {
        metrics: Arc::clone(metrics),
        calls: calls.clone(),
        framework,
        not_sent,
        claims,
        warned: None,
    };
    let master = Arc::new(OperatorClient::new(calls.clone(), config.credential.as_ref()));
    let objects = Objects::new(Arc::clone(&master), F::OPTIONAL_KINDS);
    let writing = claims::write_all(objects.clone(), claims_inbox);
    tasks.spawn(stopping.clone().run_until_cancelled_owned(writing));
    let term = Arc::new(Term {
        event_hub,
        changes: Changes::default(),
        gate: Gate::new(process.guard.clone()),
        plugins: process.plugins.clone(),
        metrics: Arc::clone(metrics),
        calls: calls.clone(),
        master,
        objects: objects.clone(),
        address: process.address,
        leader: leader_state.own.clone(),
        abdicated: signals.abdicated.clone(),
        tenure: signals.tenure,
        clock,
        started: process.started.wall,
        stopping: stopping.clone(),
        tasks: tasks.clone(),
    });
    let store = RecordStore { rows, row_of: F::row };
    let started = process.framework.start(Arc::clone(&term), core, store, sender);
    let Started { mut runner, handler } = started.map_err(RunError::Thread)?;
    leader_state.lead(term, handler);

    let (subscriptions, subscribed) = watch::channel(());
    let following = objects.follow(subscribed, runner.inbox());
    tasks.spawn(stopping.clone().run_until_cancelled_owned(following));
    let listening = scheduler::listen(
        events,
        not_sent_inbox,
        calls.clone(),
        runner.inbox(),
        metrics,
        &config.mesos_user,
        subscriptions,
    );
    let mut listening = std::pin::pin!(listening);
    let (mut listened, mut core_ended) = (false, false);
    let abdicated = signals.abdicated.unwrap_or_default();
    let why = tokio::select! {
        () = signals.shutdown.cancelled() => Ok(()),
        () = signals.deposed.cancelled() => Ok(()),
        () = abdicated.cancelled() => Ok(()),
        ended = runner.ended() => {
            core_ended = true;
            ended.map_err(RunError::Persist)
        }
        ended = &mut listening => {
            listened = true;
            ended.map_err(RunError::Scheduler)
        }
    };

    if !signals.shutdown.is_cancelled() {
        // From here on requests wait for the next leader.
        leader_state.follow(None);
    }
    // Requests that are under way still need the core; the core's last calls still need the driver.
    stopping.cancel();
    let served = async {
        if signals.shutdown.is_cancelled() {
            http_server.stop().await;
        }
        tasks.close();
        tasks.wait().await;
    };
    if listened {
        served.await;
    } else {
        drain(served, &mut listening, &mut listened).await;
    }
    let stopped = if core_ended { Ok(()) } else { runner.stop().await };
    calls.stop();
    if !listened {
        let _ = listening.await;
    }
    why.and(stopped.map_err(RunError::Persist))
}

/// Lets `work` end while events are still taken in, so that neither waits for the other.
async fn drain<T>(
    work: impl Future<Output = ()>,
    listening: &mut (impl Future<Output = T> + Unpin),
    listened: &mut bool,
) {
    let mut work = std::pin::pin!(work);
    tokio::select! {
        () = &mut work => return,
        _ = listening => *listened = true,
    }
    work.await;
}
