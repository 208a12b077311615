//! The DNS server, and the HTTP API of mesos-dns.
//!
//! The [`Resolver`] opens a `listener` on loopback and on each bridge's gateway. Queries for our
//! `zones` are answered from the directory, and all others go to the `forwarder`. The members of the
//! cluster's networks get the names of other members first, and only a part of the directory.
//! A `fallback` answers while the agent is down.

mod resolver;

mod devices;
mod forwarder;
mod listener;
mod zones;

mod fallback;
mod http_api;
mod sample;

pub use fallback::{FALLBACK_VERB, FallbackSettings, run_fallback};
pub use resolver::Resolver;
pub(crate) use resolver::start;
pub use sample::respond_from_sample;
