//! The wire: every message that crosses a process, its encodings, and the algebra over resources.
//!
//! Depends on no other room; everything else depends on it. Read in this order: [`ids`] and
//! [`time`] name things ([`spans`] are how lengths of time are written), [`v1`] holds the Mesos v1 messages as they are on the wire, [`wire`] and
//! [`json`] turn them into bytes and back, [`resources`] is the arithmetic of what is offered.
//! [`machine`] is the shape that every core has. [`extension`] adds to the scheduler API, [`link`] is the stream between agent and master,
//! [`raft`] what masters say to each other, [`trust`] how hosts join them, [`state`] what frameworks
//! keep with them, [`services`] where tasks can be reached, [`networks`] which containers may talk; with gRPC, `link_codec` is how all of it is encoded.
//!
//! Prost alone doesn't see that a required field is missing, so every generated field is optional
//! here and [`wire::decode`] refuses what the contract requires: decode through it, not through
//! `prost::Message` directly, whatever comes from outside. Calls of whoever can reach a port are to be weighed
//! first ([`bulk`]).

pub mod ids;
pub mod signals;
pub mod sizes;
pub mod spans;
pub mod spelling;
pub mod time;

mod generated;
pub use generated::meros::agent::v1 as link;
pub use generated::meros::networks::v1 as networks;
pub use generated::meros::raft::v1 as raft;
pub use generated::meros::services::v1 as services;
pub use generated::meros::state::v1 as state;
pub use generated::meros::trust::v1 as trust;
pub use generated::mesos::v1;
pub mod extension;
#[cfg(feature = "grpc")]
pub mod link_codec;

pub mod bulk;
pub mod json;
pub mod recordio;
pub mod repair;
pub mod required;
pub mod wire;

pub mod abilities;
pub mod attributes;
pub mod containers;
pub mod docker_devices;
pub mod docker_mounts;
pub mod docker_options;
pub mod docker_ports;
pub mod docker_values;
pub mod image_check;
pub mod image_name;
pub mod labels;
pub mod mount_table;
mod operation_uuid;
pub use operation_uuid::operation_uuid;
pub mod placeholders;
pub mod resources;
pub mod root_options;
pub mod task_context;
pub mod task_state;

pub mod caller;
pub mod cluster_version;
pub mod error_code;
pub mod machine;
pub mod phrase;
pub mod record;
pub mod subscription;
pub mod succession;
#[cfg(feature = "grpc")]
pub mod tls;
pub mod versions;
