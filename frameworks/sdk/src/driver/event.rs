//! The events that a framework receives.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::v1::scheduler::call;
use meros_proto::{extension, ids, v1};

/// An event. Events arrive in the order in which the master sent them.
#[derive(Debug)]
pub enum Event {
    /// The framework is subscribed and can send calls. Repeated after every
    /// [`Event::Disconnected`]. Offers of earlier subscriptions are invalid, and tasks should be
    /// reconciled.
    Subscribed(Subscribed),
    /// The subscription has ended. Tasks keep running, and the driver is already searching for the
    /// leader.
    Disconnected {
        /// The reason, in one line for the log.
        why: String,
        /// Whether the driver ended the subscription itself, to subscribe with the new description
        /// after [`Calls::update_framework`](super::Calls::update_framework).
        renewing: bool,
        /// The number of calls without a response. Each may or may not have reached the master.
        unanswered_calls: usize,
    },
    /// New offers, to accept or decline.
    Offers(Vec<v1::Offer>),
    /// An offer was rescinded.
    Rescind(ids::OfferId),
    /// Requests to release resources before maintenance.
    InverseOffers(Vec<v1::InverseOffer>),
    /// An inverse offer was rescinded.
    RescindInverse(ids::OfferId),
    /// A task's state.
    Update(Update),
    /// The state of an operation that requested feedback.
    OperationUpdate(OperationUpdate),
    /// A message from an executor, which may get lost, or an event of Meros's extension: see
    /// [`Event::extension`].
    Message {
        /// The executor's agent.
        agent: ids::AgentId,
        /// The executor's ID.
        executor: ids::ExecutorId,
        /// The message.
        data: Bytes,
    },
    /// An agent was removed or, with `executor`, an executor has ended. Only a hint: the tasks'
    /// states come as updates.
    Failure {
        /// The agent.
        agent: Option<ids::AgentId>,
        /// The executor that has ended. `None`: the agent was removed.
        executor: Option<ids::ExecutorId>,
        /// The executor's wait status.
        status: Option<i32>,
    },
    /// The master rejected a call or couldn't be reached. The subscription continues.
    CallFailed(Box<CallFailed>),
    /// An event of an unknown kind, still encoded.
    Unknown(Bytes),
    /// The last event: the master rejects this framework, or another instance has replaced it.
    Error {
        /// The master's message.
        message: String,
    },
    /// The last event: the framework was torn down or its failover timeout has passed. Its ID is
    /// invalid and its tasks were killed.
    Removed {
        /// The master's message.
        message: String,
    },
}

impl Event {
    /// The event of Meros's [`extension`] that this one carries, if it is one that this release knows.
    ///
    /// A framework that has [opted in](extension::opt_in) gets a Hello directly after each
    /// [`Event::Subscribed`]. If the master lacks the extension, that Hello has no features.
    pub fn extension(&self) -> Option<extension::event::Message> {
        let Self::Message { agent, executor, data } = self else { return None };
        extension::is_sender(agent, executor)
            .then(|| extension::unwrap_event(data.clone()).ok())??
    }
}

/// See [`Event::Subscribed`].
#[derive(Debug, Clone)]
pub struct Subscribed {
    /// The framework's ID. Store it before launching tasks.
    pub framework_id: ids::FrameworkId,
    /// The leader's `MasterInfo`.
    pub master_info: Option<v1::MasterInfo>,
    /// The leader's address as `HOST:PORT`.
    pub master: String,
    /// The interval in which the master sends heartbeats.
    pub heartbeat_interval: Duration,
    /// Whether this driver was subscribed before.
    pub again: bool,
}

/// See [`Event::Update`].
#[derive(Debug)]
pub struct Update {
    /// The status from the agent or master.
    pub status: v1::TaskStatus,
    /// Acknowledge it once the update was handled, see
    /// [`Calls::acknowledge`](super::Calls::acknowledge). If it is dropped instead, the agent sends
    /// the update again. `None`: no acknowledgement is expected.
    pub ack: Option<Ack>,
}

impl Update {
    /// Wraps a status that was received.
    pub fn new(status: v1::TaskStatus) -> Self {
        Self { ack: Ack::of(&status), status }
    }

    /// The task's state.
    pub fn state(&self) -> v1::TaskState {
        self.status.state()
    }
}

/// Permits to acknowledge one update, once.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "an update that isn't acknowledged comes again"]
pub struct Ack {
    pub(super) agent_id: v1::AgentId,
    pub(super) task_id: v1::TaskId,
    pub(super) uuid: Bytes,
}

impl Ack {
    /// For an attempt that may find the queue full.
    pub(crate) fn duplicate(&self) -> Self {
        Self {
            agent_id: self.agent_id.clone(),
            task_id: self.task_id.clone(),
            uuid: self.uuid.clone(),
        }
    }

    /// The acknowledgement for `status`. `None` if it has no `uuid`, agent or task.
    pub fn of(status: &v1::TaskStatus) -> Option<Self> {
        Some(Self {
            uuid: status.uuid.clone().filter(|uuid| !uuid.is_empty())?,
            agent_id: status.agent_id.clone()?,
            task_id: status.task_id.clone()?,
        })
    }
}

/// See [`Event::OperationUpdate`].
#[derive(Debug)]
pub struct OperationUpdate {
    /// The operation's status.
    pub status: v1::OperationStatus,
    /// As [`Update::ack`].
    pub ack: Option<OperationAck>,
}

impl OperationUpdate {
    /// Wraps a status that was received.
    pub fn new(status: v1::OperationStatus) -> Self {
        Self { ack: OperationAck::of(&status), status }
    }
}

/// Permits to acknowledge one operation's update, once.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "an update that isn't acknowledged comes again"]
pub struct OperationAck {
    pub(super) agent_id: Option<v1::AgentId>,
    pub(super) resource_provider_id: Option<v1::ResourceProviderId>,
    pub(super) operation_id: v1::OperationId,
    pub(super) uuid: Bytes,
}

impl OperationAck {
    fn of(status: &v1::OperationStatus) -> Option<Self> {
        Some(Self {
            uuid: status.uuid.as_ref()?.value.clone().filter(|uuid| !uuid.is_empty())?,
            operation_id: status.operation_id.clone()?,
            agent_id: status.agent_id.clone(),
            resource_provider_id: status.resource_provider_id.clone(),
        })
    }
}

/// See [`Event::CallFailed`].
#[derive(Debug)]
pub struct CallFailed {
    /// The failed call.
    pub call: v1::scheduler::Call,
    /// The reason.
    pub why: CallFailure,
}

impl CallFailed {
    /// The DECLINE that must follow a failed ACCEPT. Without it the offers would stay outstanding
    /// forever on a master without `--offer_timeout`. If they were used after all, the master
    /// ignores it.
    pub fn withdrawal(&self) -> Option<v1::scheduler::Call> {
        let accept = self.call.accept.as_ref()?;
        let decline = call::Decline {
            offer_ids: accept.offer_ids.clone(),
            filters: Some(v1::Filters { refuse_seconds: Some(0.0) }),
        };
        Some(v1::scheduler::Call {
            framework_id: self.call.framework_id.clone(),
            r#type: Some(call::Type::Decline.into()),
            decline: Some(decline),
            ..v1::scheduler::Call::default()
        })
    }
}

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallFailure {
    /// The master rejected the call, which had no effect.
    #[error("{status}: {message}")]
    Refused {
        /// The HTTP status, 4xx or 5xx.
        status: u16,
        /// The response's text.
        message: String,
    },
    /// The connection broke. The call may have had an effect, so it isn't repeated.
    #[error("not known whether it arrived: {0}")]
    Unanswered(String),
}
