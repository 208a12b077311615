//! What the pure core of a framework exchanges with its shell, `meros-service`.
//!
//! The core gets [`MasterEvent`]s and requests that carry a [`ReplyTo`]. It asks for [`Call`]s.

mod call;
mod event;
mod timers;
mod update;

pub use call::{Call, tasks_of};
pub use event::{MasterEvent, ReplyTo};
pub use timers::Timers;
pub use update::{CheckResult, IpAddress, TaskUpdate};
