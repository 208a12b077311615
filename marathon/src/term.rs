//! The time for which a Marathon leads: recover, subscribe, answer, and stop in order.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use meros_marathon_core::Marathon;
use meros_marathon_core::output::Effect;
use meros_plugin_api::authz::Authorizer;
use meros_proto::time::Now;
use meros_runtime::clock::Clock;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_sdk::driver::{DiscoveredMasters, Driver};
use meros_sdk::election::Tenure;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::api::authorize::Gate;
use crate::api::context::Api;
use crate::api::response::ResponseBuilder;
use crate::config::Config;
use crate::core_client::{CoreClient, PendingReplies};
use crate::event_hub::EventHub;
use crate::leader_state::LeaderState;
use crate::metrics::Metrics;
use crate::probes::prober::{self, Limits, Prober, Question};
use crate::run::{HttpServer, RunError};
use crate::scheduler::{self, Caller};
use crate::store::Rows;

/// Launches that could not be sent and are not yet reported to the core.
const NOT_SENT_MAX: usize = 4_096;

/// What stays the same while the process runs.
pub(crate) struct Process {
    pub(crate) config: Arc<Config>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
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
    /// A user asked for another leader; `None`: no other Marathon can lead.
    pub(crate) abdicated: Option<CancellationToken>,
    /// The process stops.
    pub(crate) shutdown: &'a CancellationToken,
    /// Checks that no other Marathon has led since; `None`: no other can.
    pub(crate) tenure: Option<Tenure>,
}

/// Leads with `core`, which was recovered from `rows`, until one of `signals`, or until it can't go on.
///
/// Stopping disconnects: the tasks run on, and the master waits for the failover time-out.
///
/// # Errors
/// See [`RunError`].
pub(crate) async fn lead(
    process: &Process,
    (rows, core): (Rows, Marathon),
    signals: StopSignals<'_>,
    http_server: &mut HttpServer,
) -> Result<(), RunError> {
    let Process { config, metrics, clock, leader_state, .. } = process;
    let clock = *clock;
    let waiting = Arc::new(PendingReplies::default());
    // Its own: when the term ends by itself, its parts must end though nobody asked them to.
    let stopping = CancellationToken::new();
    let (event_hub, event_hub_task) = EventHub::start(
        config.events_outstanding_max,
        Arc::clone(metrics),
        move || clock.now().wall,
        stopping.clone(),
    );
    let event_hub_task = tokio::spawn(event_hub_task);

    let options = scheduler::options(config, &core, &leader_state.own);
    let framework = options.framework.clone();
    let (calls, events) = Driver::start_with(options, process.masters.clone())?;
    let (not_sent, not_sent_inbox) = mpsc::channel(NOT_SENT_MAX);
    let caller = Caller { calls: calls.clone(), framework, not_sent };
    let (prober, asked) = Prober::new();
    let perform =
        performer(caller, Arc::clone(&waiting), event_hub.clone(), prober, Arc::clone(metrics));
    let mut runner = Runner::spawn("marathon", core, Bounds::default(), rows, perform)
        .map_err(RunError::Thread)?;
    let limits = Limits::at_once(config.health_checks_at_once_max);
    let asking = prober::run(asked, runner.inbox(), limits, stopping.clone());
    let prober_task = tokio::spawn(asking);

    leader_state.lead(Arc::new(Api {
        core: CoreClient::new(runner.inbox(), Arc::clone(&waiting)),
        event_hub,
        gate: Gate::new(Arc::clone(&process.authorizer)),
        metrics: Arc::clone(metrics),
        response: ResponseBuilder::new(&leader_state.own),
        calls: calls.clone(),
        config: Arc::clone(config),
        address: process.address,
        leader: leader_state.own.clone(),
        abdicated: signals.abdicated.clone(),
        tenure: signals.tenure,
        clock,
        started: process.started.wall,
    }));

    let listening =
        scheduler::listen(events, not_sent_inbox, calls.clone(), runner.inbox(), metrics);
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
    if core_ended {
        waiting.cancel_all();
    }
    let served = async {
        if signals.shutdown.is_cancelled() {
            http_server.stop().await;
        }
        let _ = event_hub_task.await;
        let _ = prober_task.await;
    };
    if listened {
        served.await;
    } else {
        drain(served, &mut listening, &mut listened).await;
    }
    let stopped = if core_ended { Ok(()) } else { runner.stop().await };
    waiting.cancel_all();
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

/// Carries out the core's effects. It only queues, and never waits.
fn performer(
    mut caller: Caller,
    waiting: Arc<PendingReplies>,
    event_hub: EventHub,
    prober: Prober,
    metrics: Arc<Metrics>,
) -> impl FnMut(Effect) + Send {
    move |effect| match effect {
        Effect::Call(call) => {
            metrics.called(&call);
            caller.perform(call);
        }
        Effect::Reply { to, answer } => waiting.answer(to, answer),
        Effect::Publish(event) => event_hub.publish(event),
        Effect::Probe(probe) => prober.ask(Question::Health(probe)),
        Effect::ReadinessProbe(probe) => prober.ask(Question::Readiness(probe)),
    }
}
