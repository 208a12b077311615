//! The queue of calls to the master.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use meros_proto::ids::{AgentId, FrameworkId, OfferId, TaskId};
use meros_proto::v1::scheduler::{Call, call};
use meros_proto::{extension, v1};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::address::Address;
use super::answer;
use super::event::{Ack, OperationAck};

/// Sends calls to the leader, in order. Cheap to clone.
///
/// Sending never blocks: a call is queued and sent on one connection after those before it. Only
/// acknowledgements have a separate queue and connection. Rejected calls are reported as
/// [`Event::CallFailed`](super::Event::CallFailed).
#[derive(Debug, Clone)]
pub struct Calls {
    pub(super) shared: Arc<Shared>,
}

/// State that the handles and the driver's task share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) ordered: mpsc::Sender<Queued>,
    pub(super) acknowledgements: mpsc::Sender<Queued>,
    pub(super) link: watch::Receiver<Option<Link>>,
    /// The number of calls that are queued or being sent.
    pub(super) unanswered: Arc<AtomicUsize>,
    /// Cancelled to stop the driver.
    pub(super) stop: CancellationToken,
}

/// Never the number of a subscription.
const NO_EPOCH: u64 = 0;

/// A call with the subscription that it was sent in.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) epoch: u64,
    pub(super) call: Call,
}

/// The current subscription and where its calls are sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// The number of the subscription, counted by the driver.
    pub epoch: u64,
    /// The leader's address.
    pub master: Address,
    /// The event stream's ID, which is part of every call.
    pub stream_id: String,
    /// The framework's ID.
    pub framework_id: FrameworkId,
}

/// Why a call was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The framework isn't subscribed. Try again after the next `Subscribed`.
    #[error("not subscribed to a master at the moment")]
    Disconnected,
    /// Too many calls are waiting. Try again soon.
    #[error("too many calls are waiting to be sent")]
    Full,
    /// The driver has ended.
    #[error("the driver has ended")]
    Ended,
}

impl SendError {
    /// Whether the same call may succeed later.
    pub fn is_retryable(self) -> bool {
        self != Self::Ended
    }
}

impl Calls {
    /// Queues a call. Sets its stream ID and framework ID.
    ///
    /// # Errors
    /// See [`SendError`]; the call is dropped.
    pub fn send(&self, mut call: Call) -> Result<(), SendError> {
        let (epoch, framework_id) = match &*self.shared.link.borrow() {
            Some(link) => (link.epoch, link.framework_id.to_proto()),
            None if self.is_ended() => return Err(SendError::Ended),
            None => return Err(SendError::Disconnected),
        };
        call.framework_id = Some(framework_id);
        self.queue(Queued { epoch, call })
    }

    fn queue(&self, queued: Queued) -> Result<(), SendError> {
        let queue = if answer::is_acknowledgement(queued.call.r#type()) {
            &self.shared.acknowledgements
        } else {
            &self.shared.ordered
        };
        self.shared.unanswered.fetch_add(1, Ordering::Relaxed);
        queue.try_send(queued).map_err(|error| {
            self.shared.unanswered.fetch_sub(1, Ordering::Relaxed);
            match error {
                mpsc::error::TrySendError::Full(_) => SendError::Full,
                mpsc::error::TrySendError::Closed(_) => SendError::Ended,
            }
        })
    }

    /// ACCEPT: performs `operations` on the resources of `offers`, which must be of the same agent
    /// and role. The remaining resources are declined for `refuse_for`.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn accept(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        operations: Vec<v1::offer::Operation>,
        refuse_for: Duration,
    ) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Accept.into()),
            accept: Some(call::Accept {
                offer_ids: offers.into_iter().map(|id| id.to_proto()).collect(),
                operations,
                filters: Some(refuse(refuse_for)),
            }),
            ..Call::default()
        })
    }

    /// ACCEPT with a LAUNCH operation for `tasks`.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn launch(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        tasks: Vec<v1::TaskInfo>,
        refuse_for: Duration,
    ) -> Result<(), SendError> {
        self.accept(offers, vec![launch_operation(tasks)], refuse_for)
    }

    /// DECLINE: declines `offers`. The master doesn't offer their resources again for `refuse_for`.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn decline(
        &self,
        offers: impl IntoIterator<Item = OfferId>,
        refuse_for: Duration,
    ) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Decline.into()),
            decline: Some(call::Decline {
                offer_ids: offers.into_iter().map(|id| id.to_proto()).collect(),
                filters: Some(refuse(refuse_for)),
            }),
            ..Call::default()
        })
    }

    /// REVIVE: requests new offers for `roles` (empty: all of the framework's) and removes the
    /// filters of declined offers.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn revive(&self, roles: Vec<String>) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Revive.into()),
            revive: Some(call::Revive { roles }),
            ..Call::default()
        })
    }

    /// SUPPRESS: stops offers for `roles` (empty: all of the framework's) until they are revived.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn suppress(&self, roles: Vec<String>) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Suppress.into()),
            suppress: Some(call::Suppress { roles }),
            ..Call::default()
        })
    }

    /// KILL. `agent` is optional. `policy` overrides that of the task.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn kill(
        &self,
        task: &TaskId,
        agent: Option<&AgentId>,
        policy: Option<v1::KillPolicy>,
    ) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Kill.into()),
            kill: Some(call::Kill {
                task_id: Some(task.to_proto()),
                agent_id: agent.map(AgentId::to_proto),
                kill_policy: policy,
            }),
            ..Call::default()
        })
    }

    /// ACKNOWLEDGE: the update was handled and needn't be sent again.
    ///
    /// If the acknowledgement is lost, the update is sent again with a new [`Ack`].
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn acknowledge(&self, ack: Ack) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Acknowledge.into()),
            acknowledge: Some(call::Acknowledge {
                agent_id: Some(ack.agent_id),
                task_id: Some(ack.task_id),
                uuid: Some(ack.uuid),
            }),
            ..Call::default()
        })
    }

    /// ACKNOWLEDGE_OPERATION_STATUS, similar to [`Calls::acknowledge`].
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn acknowledge_operation(&self, ack: OperationAck) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::AcknowledgeOperationStatus.into()),
            acknowledge_operation_status: Some(call::AcknowledgeOperationStatus {
                agent_id: ack.agent_id,
                resource_provider_id: ack.resource_provider_id,
                uuid: Some(ack.uuid),
                operation_id: Some(ack.operation_id),
            }),
            ..Call::default()
        })
    }

    /// RECONCILE: requests the state of `tasks`, each with its agent if known. If there are none,
    /// requests the states of all tasks that the master knows.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn reconcile(
        &self,
        tasks: impl IntoIterator<Item = (TaskId, Option<AgentId>)>,
    ) -> Result<(), SendError> {
        let tasks = tasks
            .into_iter()
            .map(|(task, agent)| call::reconcile::Task {
                task_id: Some(task.to_proto()),
                agent_id: agent.map(|agent| agent.to_proto()),
            })
            .collect();
        self.send(Call {
            r#type: Some(call::Type::Reconcile.into()),
            reconcile: Some(call::Reconcile { tasks }),
            ..Call::default()
        })
    }

    /// REQUEST: says for each task whether load balancers may send it connections. Report all tasks
    /// again after each subscription. A task whose DiscoveryInfo has the label
    /// `MEROS_REPORTS_READINESS` gets none before its first report.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn report_readiness(&self, tasks: &[(TaskId, bool)]) -> Result<(), SendError> {
        self.send(Call {
            r#type: Some(call::Type::Request.into()),
            request: Some(meros_services::readiness::to_request(tasks)),
            ..Call::default()
        })
    }

    /// REQUEST with a call of Meros's [`extension`]. Masters that lack it ignore the call.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn send_extension(&self, call: extension::call::Message) -> Result<(), SendError> {
        self.send(extension::wrap_call(call))
    }

    /// UPDATE_FRAMEWORK: replaces the framework's description and its suppressed roles.
    ///
    /// Sets the framework's ID. User and checkpoint can't be changed. Offer constraints in
    /// [`Options`](super::Options) are removed, because the call doesn't contain them.
    ///
    /// Works with every master: if it doesn't support the call, the driver subscribes again, which
    /// the framework sees as [`Event::Disconnected`](super::Event::Disconnected) and
    /// [`Event::Subscribed`](super::Event::Subscribed). Tasks aren't affected. The description is
    /// used for all later subscriptions, so it can also be changed while disconnected.
    ///
    /// # Errors
    /// See [`SendError`]; never `Disconnected`.
    pub fn update_framework(
        &self,
        mut framework: v1::FrameworkInfo,
        suppressed_roles: Vec<String>,
    ) -> Result<(), SendError> {
        let link = self.link();
        framework.id = link.as_ref().map(|link| link.framework_id.to_proto());
        let call = Call {
            framework_id: framework.id.clone(),
            r#type: Some(call::Type::UpdateFramework.into()),
            update_framework: Some(call::UpdateFramework {
                framework_info: Some(framework),
                suppressed_roles,
                offer_constraints: None,
            }),
            ..Call::default()
        };
        self.queue(Queued { epoch: link.map_or(NO_EPOCH, |link| link.epoch), call })
    }

    /// TEARDOWN: removes the framework and kills all of its tasks. The driver ends once the master
    /// has accepted it.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn teardown(&self) -> Result<(), SendError> {
        self.send(Call { r#type: Some(call::Type::Teardown.into()), ..Call::default() })
    }

    /// Stops the driver after sending all queued calls. Tasks keep running, and the master keeps
    /// the framework for its failover timeout.
    pub fn stop(&self) {
        self.shared.stop.cancel();
    }

    /// The current subscription, if there is one.
    pub fn link(&self) -> Option<Link> {
        self.shared.link.borrow().clone()
    }

    fn is_ended(&self) -> bool {
        self.shared.ordered.is_closed()
    }
}

/// A LAUNCH operation for ACCEPT.
pub fn launch_operation(tasks: Vec<v1::TaskInfo>) -> v1::offer::Operation {
    v1::offer::Operation {
        r#type: Some(v1::offer::operation::Type::Launch.into()),
        launch: Some(v1::offer::operation::Launch { task_infos: tasks }),
        ..v1::offer::Operation::default()
    }
}

fn refuse(span: Duration) -> v1::Filters {
    v1::Filters { refuse_seconds: Some(span.as_secs_f64()) }
}
