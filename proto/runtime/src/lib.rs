//! The runtime that all roles share: everything around a role's core.
//!
//! [`runner::Runner`] runs a core ([`meros_proto::machine`]) on its threads, with inputs from an
//! [`inbox`], time from a [`clock`], and records that a [`durable`] store commits, usually to a
//! [`log_file`].
//!
//! [`server`] serves connections on a role's port, [`http`] parses requests and compresses
//! responses, [`tls`] authenticates the cluster's hosts, [`client`] sends health checks to tasks,
//! [`task_output`] writes their output, and [`files`] exposes logs and sandboxes. [`work_dir`],
//! [`private`], [`process_tree`], [`whole_file`], [`host_name`], [`sync`], [`backoff`],
//! [`logging`], [`metrics`], [`disk_probe`] and [`byte_limit`] are small helpers.
//!
//! Contains no role's decisions or APIs.
//!
//! Invariant: an effect is performed only after all records that the core produced before it are
//! durable. If records can't be stored, the role stops and performs no further effects.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

pub mod client_socket;
pub mod clock;
pub mod durable;
pub mod inbox;
pub mod log_file;
pub mod runner;
pub mod whole_file;

pub mod backoff;
pub mod byte_limit;
pub mod disk_probe;
pub mod follow;
pub mod host_name;
pub mod local_clients;
pub mod logging;
pub mod metrics;
pub mod private;
pub mod process_tree;
pub mod relaxed_json;
pub mod spawn;
pub mod sync;
pub mod task_output;
pub mod text_file;
pub mod work_dir;

pub mod client;
pub mod files;
pub mod http;
pub mod revocation;
pub mod server;
pub mod tls;
