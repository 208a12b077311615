//! The scheduler client: turns events of the master into inputs of the core, and the core's calls into calls to the master.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_placement::Offer;
use meros_proto::ids::{AgentId, FrameworkId, OfferId, TaskId};
use meros_proto::v1::framework_info::{Capability, capability};
use meros_proto::v1::scheduler::{self, call};
use meros_proto::{extension, v1};
use meros_runtime::inbox::{Inbox, Refused};
use meros_sdk::driver::{
    CallFailed, CallFailure, Calls, Event, Events, Options, SendError, launch_operation,
};
use meros_service_core::{Call, ExtensionEvent, MasterEvent, TaskUpdate, WANTED_FEATURES};
use tokio::sync::watch;
use tracing::{debug, info, warn};

use crate::config::ServiceConfig;
use crate::error::SchedulerError;
use crate::metrics::Metrics;

/// How long the rest of an offer isn't offered again when the core doesn't say: Mesos's default.
const REFUSE: Duration = Duration::from_secs(5);
/// Calls that may wait to be sent. A launch of everything that fits into all offers fits in here.
const CALLS_MAX: usize = 65_536;
/// The least time between two warnings of dropped calls, which come by the thousand.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// Tasks in one RECONCILE, far below the limit on a call's size.
const RECONCILED_MAX: usize = 20_000;

/// The options of the subscription: the stored framework id, if any, and all roles.
pub(crate) fn options(
    config: &ServiceConfig,
    id: Option<FrameworkId>,
    roles: BTreeSet<String>,
    leader: &str,
) -> Options {
    let mut options = Options::new(config.masters.clone(), framework_info(config, roles, leader));
    options.framework.id = id.map(|id| id.to_proto());
    extension::opt_in(&mut options.framework, &WANTED_FEATURES);
    options.credential = config.credential.clone();
    options.call_queue = CALLS_MAX;
    options
}

fn framework_info(
    config: &ServiceConfig,
    roles: BTreeSet<String>,
    leader: &str,
) -> v1::FrameworkInfo {
    let capabilities = [
        capability::Type::MultiRole,
        capability::Type::PartitionAware,
        capability::Type::RegionAware,
        capability::Type::TaskKillingState,
    ];
    v1::FrameworkInfo {
        user: Some(config.mesos_user.clone()),
        name: Some(config.framework_name.clone()),
        failover_timeout: Some(config.failover_timeout.as_secs_f64()),
        checkpoint: Some(true),
        hostname: Some(config.hostname.clone()),
        principal: config.credential.as_ref().map(|credential| credential.principal.clone()),
        webui_url: config
            .http
            .webui_url
            .clone()
            .or_else(|| Some(format!("{}://{leader}", config.tls.scheme()))),
        roles: roles.into_iter().collect(),
        capabilities: capabilities.map(|kind| Capability { r#type: Some(kind.into()) }).to_vec(),
        ..v1::FrameworkInfo::default()
    }
}

/// Reports launches that never reached the master to the core.
pub(crate) type NotSent = tokio::sync::mpsc::Sender<Vec<TaskId>>;

/// Sends the core's calls to the master. It only queues, and never waits.
pub struct CallSender {
    pub(crate) metrics: Arc<Metrics>,
    /// The driver's queue.
    pub(crate) calls: Calls,
    /// What the framework says of itself, for changes of its roles.
    pub(crate) framework: v1::FrameworkInfo,
    /// Where launches go that can't be sent.
    pub(crate) not_sent: NotSent,
    /// Claims go to another API.
    pub(crate) claims: tokio::sync::mpsc::Sender<meros_service_core::ClaimWrite>,
    pub(crate) warned: Option<Instant>,
}

impl CallSender {
    /// Queues one call. A call that can't be queued is made up for: launches are reported to the core as
    /// dropped, all else is asked for again by the core's own timers or at the next subscription.
    pub fn perform(&mut self, call: Call) {
        self.metrics.called(&call);
        let launched: Vec<_> = call.tasks().into_iter().filter_map(id_of).collect();
        let Err(error) = self.send(call) else { return };
        if error == SendError::Full && self.warned.is_none_or(|it| it.elapsed() > WARNING_INTERVAL)
        {
            self.warned = Some(Instant::now());
            warn!("calls are dropped: too many wait for the master");
        } else {
            debug!(%error, "a call was dropped");
        }
        if !launched.is_empty() && self.not_sent.try_send(launched).is_err() {
            warn!("launches were dropped: they are noticed when they aren't confirmed in time");
        }
    }

    fn send(&mut self, call: Call) -> Result<(), SendError> {
        match call {
            Call::Accept { offer, launches, refuse } => {
                let tasks = launches.into_iter().map(Arc::unwrap_or_clone).collect();
                let operations = vec![launch_operation(tasks)];
                self.calls.accept([offer], operations, refuse.unwrap_or(REFUSE))
            }
            Call::Operate { offer, operations, refuse } => {
                self.calls.accept([offer], operations, refuse.unwrap_or(REFUSE))
            }
            Call::Decline { offers, refuse } => {
                self.calls.decline(offers, refuse.unwrap_or(REFUSE))
            }
            Call::Kill { task, agent, grace } => {
                self.calls.kill(&task, agent.as_ref(), grace.map(kill_policy))
            }
            Call::Acknowledge { task, agent, uuid } => self.calls.send(scheduler::Call {
                r#type: Some(call::Type::Acknowledge.into()),
                acknowledge: Some(call::Acknowledge {
                    agent_id: Some(agent.to_proto()),
                    task_id: Some(task.to_proto()),
                    uuid: Some(uuid),
                }),
                ..scheduler::Call::default()
            }),
            Call::Revive { roles } => self.calls.revive(roles),
            Call::Suppress { roles } => self.calls.suppress(roles),
            Call::ChangeRoles { roles, suppressed } => self.change_roles(roles, suppressed),
            Call::ReportReadiness { tasks } => self.calls.report_readiness(&tasks),
            Call::Extension(call) => self.calls.send_extension(call),
            Call::RunCommand { agent, command } => self.calls.send(command.wrap(&agent)),
            Call::KeepVolumes { agent, order } => self.calls.send(order.wrap(&agent)),
            Call::Claim(write) => self.claims.try_send(write).map_err(|_| SendError::Full),
            Call::Reconcile { tasks } if tasks.len() > RECONCILED_MAX => tasks
                .chunks(RECONCILED_MAX)
                .try_for_each(|part| self.calls.reconcile(part.to_vec())),
            Call::Reconcile { tasks } => self.calls.reconcile(tasks),
        }
    }

    fn change_roles(
        &mut self,
        roles: Vec<String>,
        suppressed_roles: Vec<String>,
    ) -> Result<(), SendError> {
        self.framework.roles = roles;
        self.calls.update_framework(self.framework.clone(), suppressed_roles)
    }
}

fn kill_policy(grace: Duration) -> v1::KillPolicy {
    let nanoseconds = i64::try_from(grace.as_nanos()).unwrap_or(i64::MAX);
    v1::KillPolicy { grace_period: Some(v1::DurationInfo { nanoseconds: Some(nanoseconds) }) }
}

fn id_of(task: &v1::TaskInfo) -> Option<TaskId> {
    TaskId::from_proto(task.task_id.as_ref()).ok()
}

/// Hands events of the master to the core, until the driver or the core ends.
///
/// Waits while the core's inbox is full: then the master's stream isn't read either.
///
/// # Errors
/// When the master doesn't want this framework any more.
pub(crate) async fn listen<I: From<MasterEvent>>(
    mut events: Events,
    mut not_sent: tokio::sync::mpsc::Receiver<Vec<TaskId>>,
    calls: Calls,
    inbox: Inbox<I>,
    metrics: &Metrics,
    user: &str,
    subscriptions: watch::Sender<()>,
) -> Result<(), SchedulerError> {
    let listener = Listener { calls, inbox, metrics, user, subscriptions };
    loop {
        let taken = tokio::select! {
            event = events.next() => match event {
                None => return Ok(()),
                Some(Event::Error { message }) => return Err(SchedulerError::SentAway(message)),
                Some(Event::Removed { message }) => return Err(SchedulerError::Removed(message)),
                Some(event) => listener.take(event).await,
            },
            Some(tasks) = not_sent.recv() => {
                listener.dropped(tasks, "it could not be sent to the master").await
            }
        };
        if taken.is_err() {
            return Ok(());
        }
    }
}

/// The master's region, where it has one.
fn region_of(info: &v1::MasterInfo) -> Option<String> {
    info.domain.as_ref()?.fault_domain.as_ref()?.region.as_ref()?.name.clone()
}

struct Listener<'a, I> {
    calls: Calls,
    inbox: Inbox<I>,
    metrics: &'a Metrics,
    /// The framework's.
    user: &'a str,
    /// Changes with each subscription.
    subscriptions: watch::Sender<()>,
}

impl<I: From<MasterEvent>> Listener<'_, I> {
    async fn take(&self, event: Event) -> Result<(), Refused> {
        match event {
            Event::Subscribed(subscribed) => {
                info!(framework = %subscribed.framework_id, master = subscribed.master, "subscribed");
                self.subscriptions.send_replace(());
                let info = subscribed.master_info.unwrap_or_default();
                let region = region_of(&info);
                let hostname = info.hostname;
                let master = hostname.unwrap_or(subscribed.master);
                let framework = subscribed.framework_id;
                self.inbox.send(MasterEvent::Registered { framework, master, region }.into()).await
            }
            Event::Disconnected { why, renewing, .. } => {
                if renewing {
                    info!(why, "subscribing to the master anew");
                } else {
                    warn!(why, "disconnected from the master");
                }
                self.inbox.send(MasterEvent::Disconnected.into()).await
            }
            Event::Offers(offers) => self.offers(&offers).await,
            Event::Rescind(offer) => self.inbox.send(MasterEvent::Rescinded(offer).into()).await,
            Event::Update(update) => self.update(&update.status).await,
            Event::CallFailed(failed) => self.call_failed(*failed).await,
            Event::Message { agent, executor, data } if extension::is_sender(&agent, &executor) => {
                match ExtensionEvent::parse(data) {
                    Ok(Some(mut event)) => {
                        if let ExtensionEvent::Agents(changes) = &mut event {
                            changes.set_default_user(self.user);
                        }
                        self.inbox.send(MasterEvent::Extension(event).into()).await
                    }
                    Ok(None) => Ok(()),
                    Err(error) => {
                        warn!(%error, "an event of the extension is invalid");
                        Ok(())
                    }
                }
            }
            Event::Message { agent, executor, data } => {
                match extension::CommandResult::of_message(&executor, &data) {
                    Some(it) => self.inbox.send(MasterEvent::CommandEnded(agent, it).into()).await,
                    None => Ok(()),
                }
            }
            Event::InverseOffers(_)
            | Event::RescindInverse(_)
            | Event::OperationUpdate(_)
            | Event::Failure { .. }
            | Event::Unknown(_)
            | Event::Error { .. }
            | Event::Removed { .. } => Ok(()),
        }
    }

    async fn offers(&self, offers: &[v1::Offer]) -> Result<(), Refused> {
        self.metrics.offers_incoming.add(offers.len() as u64);
        let mut parsed = Vec::with_capacity(offers.len());
        for offer in offers {
            match Offer::parse(offer) {
                Ok(offer) => parsed.push(offer),
                Err(error) => {
                    warn!(error = &error as &dyn std::error::Error, "an offer makes no sense");
                    let id = offer.id.as_ref().and_then(|id| OfferId::try_from(id).ok());
                    // What can't be declined goes back when the subscription ends.
                    let _ = self.calls.decline(id, REFUSE);
                }
            }
        }
        self.inbox.send(MasterEvent::Offers(parsed).into()).await
    }

    async fn update(&self, status: &v1::TaskStatus) -> Result<(), Refused> {
        self.metrics.updated(status.state());
        match TaskUpdate::parse(status) {
            Ok(update) => self.send_status(update).await,
            Err(error) => {
                warn!(error = &error as &dyn std::error::Error, "a status makes no sense");
                Ok(())
            }
        }
    }

    /// A refused launch had no effect: its tasks are dropped. One that may or may not have arrived
    /// is asked about.
    async fn call_failed(&self, failed: CallFailed) -> Result<(), Refused> {
        let CallFailed { call, why } = failed;
        warn!(call = call.r#type().as_str_name(), %why, "a call came to nothing");
        let operations = call.accept.iter().flat_map(|accept| &accept.operations);
        let tasks: Vec<_> = operations
            .flat_map(meros_service_core::tasks_of)
            .filter_map(|task| {
                let agent = task.agent_id.as_ref().and_then(|id| AgentId::try_from(id).ok());
                Some((id_of(task)?, agent))
            })
            .collect();
        if tasks.is_empty() {
            return Ok(());
        }
        match why {
            CallFailure::Refused { message, .. } => {
                self.dropped(tasks.into_iter().map(|(task, _)| task).collect(), &message).await
            }
            CallFailure::Unanswered(_) => {
                // When there is no subscription now, all is asked about at the next.
                let _ = self.calls.reconcile(tasks);
                Ok(())
            }
        }
    }

    async fn dropped(&self, tasks: Vec<TaskId>, why: &str) -> Result<(), Refused> {
        for task in tasks {
            let message = format!("The launch was dropped: {why}");
            let update = TaskUpdate::new(task, v1::TaskState::TaskDropped, message);
            self.send_status(update).await?;
        }
        Ok(())
    }

    /// A reconciliation brings one for each task. As ordinary inputs, they would leave no room for users' requests.
    async fn send_status(&self, update: TaskUpdate) -> Result<(), Refused> {
        self.inbox.bulk_turn(1).await?.send(MasterEvent::Status(update).into())
    }
}
