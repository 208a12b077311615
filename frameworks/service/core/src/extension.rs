//! Events of Meros's extension of the scheduler API, parsed for a core.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::extension::{self, Feature, event, eviction};
use meros_proto::ids::{AgentId, IdError, TaskId};

use crate::Call;
use crate::agent_feed::AgentChanges;

/// The events that built-in frameworks opt in to.
pub const WANTED_FEATURES: [Feature; 2] = [Feature::Agents, Feature::Evictions];

/// Stays below the master's limits for a call.
const ANSWERS_PER_CALL: usize = 1_000;

/// An event of the extension.
#[derive(Debug, Clone)]
pub enum ExtensionEvent {
    /// Follows each [`MasterEvent::Registered`](crate::MasterEvent::Registered).
    Hello {
        /// What the master implements. Empty for Mesos and for earlier releases.
        features: Vec<Feature>,
    },
    /// For [`AgentFeed::apply`](crate::AgentFeed::apply).
    Agents(AgentChanges),
    /// The master wants tasks ended, or no longer does.
    Evictions {
        /// Each replaces an earlier request for its task.
        requested: Vec<Eviction>,
        /// Tasks that may stay.
        withdrawn: Vec<TaskId>,
    },
    /// The answer to a request to fetch ahead.
    Fetched(extension::Fetched),
}

/// The master's request to end a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Eviction {
    /// The task.
    pub task: TaskId,
    /// Its agent.
    pub agent: AgentId,
    /// Why.
    pub reason: EvictionReason,
    /// The time until the deadline.
    pub remaining: Duration,
    /// The reason for people.
    pub message: String,
}

/// Why a task is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionReason {
    /// Its agent is being drained.
    Drain,
    /// A task with a higher priority needs its resources.
    Preemption,
    /// The master only asks whether a preemption would be accepted, together with the other
    /// inquiries of the event.
    PreemptionInquiry,
}

/// Why an event can't be read.
#[derive(Debug, thiserror::Error)]
pub enum BadEvent {
    /// The bytes aren't an event.
    #[error(transparent)]
    Encoding(#[from] extension::ExtensionError),
    /// An id breaks the rules.
    #[error(transparent)]
    Id(#[from] IdError),
}

impl ExtensionEvent {
    /// Reads the data of a MESSAGE for which [`extension::is_sender`] holds. `None`: the event is of
    /// a later release.
    ///
    /// # Errors
    /// See [`BadEvent`].
    pub fn parse(data: Bytes) -> Result<Option<Self>, BadEvent> {
        let Some(message) = extension::unwrap_event(data)? else { return Ok(None) };
        Ok(Some(match message {
            event::Message::Hello(hello) => Self::Hello { features: hello.features().collect() },
            event::Message::Agents(agents) => Self::Agents(AgentChanges::parse(&agents)?),
            event::Message::Evictions(all) => {
                let requested = all.requested.into_iter().filter_map(|it| parsed(it).transpose());
                let withdrawn = all.withdrawn.iter().map(|task| TaskId::parse(task));
                Self::Evictions {
                    requested: requested.collect::<Result<_, _>>()?,
                    withdrawn: withdrawn.collect::<Result<_, _>>()?,
                }
            }
            event::Message::Fetched(fetched) => Self::Fetched(fetched),
        }))
    }
}

/// The calls that answer evictions: `Ok` with what a task waits for, or `Err` with why it has to stay.
pub fn eviction_answers(
    answers: impl IntoIterator<Item = (TaskId, Result<String, String>)>,
) -> Vec<Call> {
    let answer = |(task, answer): (TaskId, Result<_, _>)| extension::EvictionAnswer {
        task_id: task.to_string(),
        refused: answer.is_err(),
        message: answer.unwrap_or_else(|why| why),
    };
    let call = |part: &[_]| {
        let answers = extension::EvictionAnswers { answers: part.to_vec() };
        Call::Extension(extension::call::Message::EvictionAnswers(answers))
    };
    Vec::from_iter(answers.into_iter().map(answer)).chunks(ANSWERS_PER_CALL).map(call).collect()
}

/// `None`: the reason is of a later release.
fn parsed(wire: extension::Eviction) -> Result<Option<Eviction>, IdError> {
    let reason = match wire.reason() {
        eviction::Reason::Drain => EvictionReason::Drain,
        eviction::Reason::Preemption => EvictionReason::Preemption,
        eviction::Reason::PreemptionInquiry => EvictionReason::PreemptionInquiry,
        eviction::Reason::Unspecified => return Ok(None),
    };
    Ok(Some(Eviction {
        task: TaskId::parse(&wire.task_id)?,
        agent: AgentId::parse(&wire.agent_id)?,
        reason,
        remaining: Duration::from_millis(wire.remaining_ms),
        message: wire.message,
    }))
}
