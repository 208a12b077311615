//! A complete scheduler that needs only a [`Handler`] for its decisions.
//!
//! Start a [`Scheduler`] with it. It subscribes, passes offers on and declines unused ones,
//! acknowledges updates once they were handled, reconciles after every subscription, and stores the
//! framework's ID and its tasks before anything is launched.
//!
//! [`Scheduler::ephemeral`] has no store: its tasks are killed when it ends. [`Scheduler::elected`] needs no
//! settings, and lets several processes stand in for each other.

mod cluster;
mod handler;
mod run;
mod settings;
mod stored_state;
mod task;
mod waker;

pub use cluster::{Cluster, LaunchError};
pub use handler::{Handler, HandlerResult};
pub use run::RunError;
pub(crate) use run::is_over;
pub use settings::Scheduler;
pub use task::command_task;
pub use waker::Waker;
