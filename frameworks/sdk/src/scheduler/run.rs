//! The scheduler's event loop.

use std::collections::VecDeque;
use std::future::Future;
use std::time::Duration;

use futures_util::future::OptionFuture;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::resources::{Role, RoleError};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::v1::scheduler::call;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, error, info, warn};

use super::cluster::Cluster;
use super::handler::{Handler, HandlerResult};
use super::settings::Scheduler;
use super::stored_state::StoredState;
use super::waker::Waker;
use crate::clock::Clock;
use crate::driver::{AddressError, Driver, Event, Events, SendError, Subscribed, Update};
use crate::offers::{Directive, Pool};
use crate::reconcile::{Question, Reconciler};
use crate::state::StateError;
use crate::updates::Updates;

/// Handlers that take longer are logged, because they block the scheduler.
const SLOW_HANDLER: Duration = Duration::from_secs(1);
/// The delay before a full call queue is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The timeout for the scheduler's end.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a scheduler ended although it shouldn't have.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A master's address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A role is invalid.
    #[error(transparent)]
    Role(#[from] RoleError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StateError),
    /// The master rejects the framework, or another instance has replaced it.
    #[error("the master refuses the framework: {0}")]
    Refused(String),
    /// The framework was torn down, or disconnected for too long. Its ID was removed from the
    /// store, so the next start registers a new framework.
    #[error("the framework was removed: {0}")]
    Removed(String),
}

pub(super) async fn run(
    mut scheduler: Scheduler,
    stored_state: StoredState,
    handler: &mut impl Handler,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    let parse = |role: &String| Role::parse(role);
    let framework = &mut scheduler.options.framework;
    let roles = framework.roles.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    let suppressed =
        scheduler.options.suppressed_roles.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
    if let Some(id) = &stored_state.framework_id {
        framework.id = Some(id.to_proto());
    }
    let ephemeral = framework.failover_timeout() == 0.0;
    let seed = scheduler.options.seed.unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().1);
    let (calls, events) =
        Driver::start_as(scheduler.authorization, scheduler.options, scheduler.discovered)?;
    let cluster = Cluster {
        calls: calls.clone(),
        pool: Pool::new(scheduler.policy.clone(), roles.clone(), seed.wrapping_add(1)),
        policy: scheduler.policy,
        demands: Default::default(),
        stored_state,
        roles,
        finished: false,
        alarm: None,
    };
    let runner = Runner {
        cluster,
        clock: Clock::start(),
        suppressed,
        updates: Updates::new(calls),
        reconciler: Reconciler::new(scheduler.pace, seed.wrapping_add(2)),
        unsent: VecDeque::new(),
        ephemeral,
        waker: scheduler.waker,
    };
    runner.run(handler, events, shutdown).await
}

struct Runner {
    cluster: Cluster,
    clock: Clock,
    suppressed: Vec<Role>,
    updates: Updates,
    reconciler: Reconciler,
    /// Calls that didn't fit into the queue.
    unsent: VecDeque<Directive>,
    ephemeral: bool,
    waker: Waker,
}

impl Runner {
    async fn run(
        mut self,
        handler: &mut impl Handler,
        mut events: Events,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), RunError> {
        let mut shutdown = std::pin::pin!(shutdown);
        self.wake(handler).await;
        while !self.cluster.finished {
            let (deadline, alarm) = (self.act(), self.cluster.alarm);
            tokio::select! {
                event = events.next() => match event {
                    Some(event) => self.event(handler, event).await?,
                    None => return Ok(()),
                },
                () = self.clock.sleep_until(deadline) => {}
                Some(()) = OptionFuture::from(alarm.map(sleep_until)) => self.wake(handler).await,
                () = self.waker.used() => self.wake(handler).await,
                () = &mut shutdown => self.cluster.finish(),
            }
        }
        self.end(events).await;
        Ok(())
    }

    async fn wake(&mut self, handler: &mut impl Handler) {
        self.cluster.alarm = None;
        log_failure("woken", handler.woken(&mut self.cluster)).await;
    }

    async fn event(&mut self, handler: &mut impl Handler, event: Event) -> Result<(), RunError> {
        if let Some(event) = event.extension() {
            log_failure("extension", handler.extension(&mut self.cluster, event)).await;
            return Ok(());
        }
        match event {
            Event::Subscribed(subscribed) => self.subscribed(handler, subscribed).await?,
            Event::Disconnected { why, unanswered_calls, .. } => {
                info!(why, unanswered_calls, "disconnected");
                self.cluster.pool.restart(&self.suppressed);
                self.reconciler.stop();
                self.unsent.clear();
                log_failure("disconnected", handler.disconnected(&mut self.cluster, &why)).await;
            }
            Event::Offers(offers) => {
                self.cluster.pool.add(self.clock.now().mono, offers);
                let offers = self.cluster.pool.take_wanted();
                if !offers.is_empty() {
                    log_failure("offers", handler.offers(&mut self.cluster, offers)).await;
                }
            }
            Event::Rescind(offer) => self.cluster.pool.rescind(&offer),
            Event::Update(update) => self.update(handler, update).await,
            Event::Failure { agent: Some(agent), executor: None, .. } => {
                self.cluster.pool.agent_lost(&agent);
            }
            Event::Message { agent, executor, data } => {
                let message = handler.message(&mut self.cluster, &agent, &executor, data);
                log_failure("message", message).await;
            }
            Event::CallFailed(failed) => {
                warn!(call = failed.call.r#type().as_str_name(), why = %failed.why, "call failed");
                if failed.call.r#type() == call::Type::Accept {
                    // Only the master knows whether its tasks are running.
                    self.reconcile();
                }
            }
            Event::Error { message } => return Err(RunError::Refused(message)),
            Event::Removed { message } => {
                self.cluster.stored_state.clear().await?;
                return Err(RunError::Removed(message));
            }
            // Events without a default action.
            Event::InverseOffers(_)
            | Event::RescindInverse(_)
            | Event::OperationUpdate(_)
            | Event::Failure { .. }
            | Event::Unknown(_) => {}
        }
        Ok(())
    }

    async fn subscribed(
        &mut self,
        handler: &mut impl Handler,
        subscribed: Subscribed,
    ) -> Result<(), RunError> {
        info!(master = subscribed.master, framework = %subscribed.framework_id, "subscribed");
        self.cluster.stored_state.named(&subscribed.framework_id).await?;
        self.cluster.demands.repeat();
        self.cluster.pool.restart(&self.suppressed);
        self.reconcile();
        log_failure("subscribed", handler.subscribed(&mut self.cluster)).await;
        Ok(())
    }

    fn reconcile(&mut self) {
        let tasks = self.cluster.stored_state.tasks();
        let tasks: Vec<_> =
            tasks.map(|(task, agent)| (task.clone(), Some(agent.clone()))).collect();
        self.reconciler.start(self.clock.now().mono, tasks);
    }

    async fn update(&mut self, handler: &mut impl Handler, update: Update) {
        let task = TaskId::from_proto(update.status.task_id.as_ref());
        if let Ok(task) = &task {
            let now = self.clock.now().mono;
            match update.status.state() {
                v1::TaskState::TaskUnreachable => {
                    self.reconciler.unreachable(
                        now,
                        task,
                        self.cluster.stored_state.agent_of(task),
                    );
                }
                _ => self.reconciler.answered(now, task),
            }
        }
        if let Ok(task) = &task
            && self.cluster.stored_state.agent_of(task).is_none()
            && confirms_removal(&update.status)
        {
            return debug!(%task, "the master was asked about a task that has ended meanwhile");
        }
        let cluster = &mut self.cluster;
        let settled = self.updates.settle(update, async |status: v1::TaskStatus| {
            timed("update", handler.update(cluster, &status)).await?;
            if let (true, Ok(task)) = (is_over(status.state()), &task) {
                cluster.stored_state.over([task]).await?;
            }
            HandlerResult::Ok(())
        });
        if let Err(error) = settled.await {
            error!(error, "could not process a status update; it is not acknowledged");
        }
    }

    /// Sends all calls that are due. Returns when the next ones are.
    fn act(&mut self) -> Option<meros_proto::time::Mono> {
        let now = self.clock.now().mono;
        self.cluster.calls.link()?;
        self.unsent.extend(self.cluster.pool.round(now));
        while let Some(directive) = self.unsent.front() {
            match self.send(directive) {
                Ok(()) => drop(self.unsent.pop_front()),
                Err(SendError::Full) => return Some(now + RETRY_DELAY),
                // All offers are invalid, and a new subscription starts without filters.
                Err(SendError::Disconnected | SendError::Ended) => self.unsent.clear(),
            }
        }
        if matches!(self.cluster.demands.send(&self.cluster.calls), Err(SendError::Full)) {
            return Some(now + RETRY_DELAY);
        }
        if self.reconciler.is_due(now) {
            self.reconcile();
        }
        if let Some(question) = self.reconciler.round(now)
            && let Err(error) = self.ask(question)
        {
            debug!(%error, "could not send a reconciliation; it will be repeated");
        }
        let retry = self.updates.send_waiting().then(|| now + RETRY_DELAY);
        [retry, self.cluster.pool.deadline(), self.reconciler.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    fn send(&self, directive: &Directive) -> Result<(), SendError> {
        let calls = &self.cluster.calls;
        match directive {
            Directive::Decline { offers, refuse_for } => {
                calls.decline(offers.iter().cloned(), *refuse_for)
            }
            Directive::Suppress(role) => calls.suppress(vec![role.to_string()]),
            Directive::Revive(role) => calls.revive(vec![role.to_string()]),
        }
    }

    fn ask(&self, question: Question) -> Result<(), SendError> {
        let none: [(TaskId, Option<AgentId>); 0] = [];
        match question {
            Question::Implicit => self.cluster.calls.reconcile(none),
            Question::Explicit(chunks) => {
                chunks.into_iter().try_for_each(|chunk| self.cluster.calls.reconcile(chunk))
            }
        }
    }

    /// Stops or tears the framework down.
    async fn end(&mut self, mut events: Events) {
        if self.ephemeral && self.cluster.calls.teardown().is_ok() {
            debug!("tearing the framework down");
        } else {
            self.cluster.calls.stop();
        }
        let ended = async { while events.next().await.is_some() {} };
        if tokio::time::timeout(END_TIMEOUT, ended).await.is_err() {
            warn!("the master did not confirm the teardown in time");
        }
    }
}

/// Whether a scheduler forgets a task in this state.
pub(crate) fn is_over(state: v1::TaskState) -> bool {
    is_terminal(state) || state == v1::TaskState::TaskUnknown
}

/// Whether this update only confirms the end of a task that isn't stored any more.
fn confirms_removal(status: &v1::TaskStatus) -> bool {
    let is_answer = status.reason() == v1::task_status::Reason::Reconciliation;
    is_over(status.state()) && is_answer && status.uuid.is_none()
}

/// Logs a handler's error, and whether it was slow.
async fn log_failure(what: &'static str, handler: impl Future<Output = HandlerResult>) {
    if let Err(error) = timed(what, handler).await {
        error!(error, handler = what, "a handler failed");
    }
}

async fn timed(what: &'static str, handler: impl Future<Output = HandlerResult>) -> HandlerResult {
    let since = Instant::now();
    let result = handler.await;
    if since.elapsed() > SLOW_HANDLER {
        warn!(handler = what, took = ?since.elapsed(), "a slow handler blocked the scheduler");
    }
    result
}
