//! The endpoint table: where tasks can be reached, for agents' DNS and load balancers.
//!
//! Every master has a [`hub`] with the table and its [`subscribers`], who come over gRPC
//! ([`service`]). On the leader a [`feed`] fills it, which [`derive`]s endpoints from the core's
//! changes. A standby [`relay`]s the leader's table. So agents spread over all masters, and a
//! standby that comes to lead has the endpoints of agents that haven't reported to it yet.
//!
//! Agents' [`heartbeats`] take the opposite way, and the leader marks the endpoints of silent hosts.
//!
//! What is public here has no I/O, and runs in the simulation.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod heartbeats;
mod hub;
mod hub_state;
mod subscribers;

mod derive;
mod feed;
mod relay;

mod service;
mod viewer;

pub use feed::{Reports, start_feed};
pub use hub::Hub;
pub use relay::follow_leader;
pub use service::service;
pub use viewer::EndpointViewer;

pub use derive::Deriver;
pub use heartbeats::{Arrivals, HeartbeatOrder, Leading};
pub use hub_state::{HubState, Order, SOURCE_HEARTBEAT, SOURCE_TIMEOUT, Sender};
pub use subscribers::{Delivery, Subscriber, SubscriberId};
