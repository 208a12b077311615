//! The shell of a framework with a REST API. The framework itself is a [`Framework`]: a pure core,
//! and a [`Handler`] of requests.
//!
//! [`run()`] listens and takes part in elections. The elected process recovers the core from the
//! store, subscribes, and answers requests for a [`Term`]; the others forward requests to it.
//!
//! It uses only the master's public scheduler API, and the state store that is open to all.

mod config;
mod error;
mod flags;
mod framework;
mod run;

mod candidate;
mod leader_state;
mod term;
mod tls;

mod admission_plugins;
mod claims;
mod event_history;
pub mod event_hub;
mod leading;
pub mod metrics;
mod namespaces;
mod objects;
mod operator;
mod replies;
mod scheduler;
mod server;
mod store;

pub mod http;
pub mod json;
pub mod pages;

pub use admission_plugins::{AdmissionPlugins, Submission};
pub use config::{ConfigError, ServiceConfig};
pub use error::RunError;
pub use error::SchedulerError;
pub use flags::{ServiceFlags, StateIn};
pub use framework::{Framework, Handler, Names, Started};
pub use meros_access::Audience;
pub use meros_service_core::{AwaitedClaims, Mirror, missing_secret};
pub use objects::Objects;
pub use operator::OperatorClient;
pub use replies::{PendingReplies, Responder};
pub use run::run;
pub use scheduler::CallSender;
pub use store::RecordStore;
pub use term::Term;
pub use tls::TlsFlags;
