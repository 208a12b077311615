//! Agents in the registry.
//!
//! ```text
//! unknown ──admitted──▶ admitted ◀──reachable again── unreachable
//!                        │  │  └───────unreachable──────▶┘   │
//!            removed ◀───┘  └─────marked gone─────▶ gone ◀───┘
//! ```

use std::time::Duration;

use bytes::Bytes;
use meros_proto::record::BadRecord;
use meros_proto::time::Timestamp;

use crate::registry::field::{Field, Fields, field_struct};

/// An agent that may register.
#[derive(Debug, Clone, PartialEq)]
pub struct AdmittedAgent {
    /// The latest encoded AgentInfo.
    pub info: Bytes,
    pub activity: Activity,
}

/// Whether operators have deactivated or drained an agent. Kept while the agent is unreachable.
///
/// ```text
/// Active ◀──reactivated── Deactivated ◀──stopped── Draining ──finished──▶ Drained
///   └────deactivated─────────▶┘                       ▲                     │
///   └──────────────────started────────────────────────┘     reactivated ──▶ Active
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Activity {
    /// The agent is offered.
    #[default]
    Active,
    /// An operator has deactivated the agent: it isn't offered.
    Deactivated,
    /// The agent's tasks are being moved or killed, and it isn't offered.
    Draining(DrainConfig),
    /// The agent's tasks have ended, and it isn't offered.
    Drained(DrainConfig),
}

/// Options of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DrainConfig {
    /// Maximum grace period for a task; `None`: only the task's kill policy applies.
    pub max_grace: Option<Duration>,
    /// Whether to mark the agent gone once it is drained.
    pub mark_gone: bool,
    /// Until then frameworks that have opted in move their tasks themselves; `None`: all tasks are
    /// killed at once.
    pub deadline: Option<Timestamp>,
}

impl DrainConfig {
    /// The time until the deadline, if that is still to come.
    pub fn time_left(&self, now: Timestamp) -> Option<Duration> {
        let nanos = self.deadline?.as_nanos().saturating_sub(now.as_nanos());
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    }
}

impl Activity {
    /// Whether the agent may be offered.
    pub fn is_active(self) -> bool {
        self == Self::Active
    }

    /// The name for messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Deactivated => "deactivated",
            Self::Draining(_) => "draining",
            Self::Drained(_) => "drained",
        }
    }
}

field_struct!(AdmittedAgent { info, activity });
field_struct!(DrainConfig { max_grace, mark_gone } without deadline);

impl Field for Activity {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Active => 0_u8.put(out),
            Self::Deactivated => 1_u8.put(out),
            Self::Draining(config @ DrainConfig { deadline: Some(deadline), .. }) => {
                4_u8.put(out);
                config.put(out);
                deadline.put(out);
            }
            Self::Draining(config) => {
                2_u8.put(out);
                config.put(out);
            }
            Self::Drained(config) => {
                3_u8.put(out);
                config.put(out);
            }
        }
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        Ok(match u8::take(fields)? {
            0 => Self::Active,
            1 => Self::Deactivated,
            2 => Self::Draining(Field::take(fields)?),
            3 => Self::Drained(Field::take(fields)?),
            4 => {
                let config = DrainConfig::take(fields)?;
                Self::Draining(DrainConfig { deadline: Some(Field::take(fields)?), ..config })
            }
            other => return Err(fields.bad(format!("{other} is no activity of an agent"))),
        })
    }
}
