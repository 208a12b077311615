//! Authentication, authorization and the audit log of all roles. Start at [`Guard`].
//!
//! Mesos's files give HTTP basic authentication ([`Basic`]), tokens for executors ([`Tokens`]), ACLs ([`Acls`]) and
//! disabled endpoints ([`disabled_endpoints`]). They implement the plugin interfaces of
//! `meros-plugin-api`, which the guard calls.
//!
//! With `--access cluster` it also takes [`api_token`]s and [`Assertions`]. Their holder is a [`Subject`], whose
//! grants decide instead of the ACLs (`policy`).
//!
//! A name tells its namespace, and a task's is that of its role. So no role but the master needs objects to decide,
//! and no framework can forge one.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod acls;
pub mod api_token;
mod assertion;
pub mod audit;
mod audit_file;
mod basic;
mod cluster;
mod credentials;
mod failures;
mod firewall;
mod flags;
mod guard;
mod policy;
mod random;
mod refusal;
mod rights;
mod subject;
mod task_token;
mod tokens;

pub use acls::{AclError, Acls};
pub use assertion::{Assertions, Audience};
pub use basic::Basic;
pub use cluster::Member;
pub use credentials::{Credentials, CredentialsError};
pub use failures::Failures;
pub use firewall::disabled_endpoints;
pub use flags::{Access, GuardFlags, LEFT_OPEN};
pub use guard::{Guard, GuardError};
pub use random::random;
pub use refusal::Refusal;
pub use rights::{RIGHTS, not_authorized, right};
pub use subject::Subject;
pub use task_token::TaskToken;
pub use tokens::Tokens;
