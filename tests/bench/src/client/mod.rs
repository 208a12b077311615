//! A minimal framework, with as little code as the v1 scheduler API needs, so that the cluster is
//! measured and not the client. It sends protobuf over HTTP/1.1, one call for each request, as any
//! framework may.
//!
//! [`scheduler`] launches a [`workload`] and acknowledges all updates; [`connection`] is a connection for
//! calls, [`events`] the event stream, [`encoder`] encodes the messages.

mod bare;
mod connection;
mod encoder;
mod events;
mod scheduler;
mod workload;

pub(crate) use bare::MinimalFramework;
pub(crate) use connection::CallConnection;
pub(crate) use encoder::{CallEncoder, Endpoint};
pub(crate) use scheduler::{Outcome, Scheduler};
pub(crate) use workload::{Shape, Workload};
