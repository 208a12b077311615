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
//!
//! ```text
//! the core's changes, frameworks' reports → leader: derive endpoints → table → standbys' tables
//!   → each agent: endpoints with routes, and those of the names it was asked for → DNS, nftables or proxy
//! ```
//!
//! The unit is the *endpoint*: one running task, agent, framework or master. Its DNS records and routes are pure
//! functions of it, so the master indexes names with the same code that agents answer with. The table is outside
//! the core: `master/services/src` watches the core like an operator's event stream, from the first subscriber on.
//!
//! Incomplete tables: a table names the agents that the leader still awaits. Every copy keeps its endpoints on
//! those agents until they have reported or are lost, and keeps a task's readiness until it is reported again.
//! Agents also save their copy in a file.
//!
//! Load: any master serves agents. After each batch it pauses in proportion to the recipients, and later changes
//! are coalesced.
//!
//! Silent hosts: agents send a heartbeat on their endpoint stream, and standbys pass them on in batches. The leader
//! marks a silent agent's endpoints as suspect (`proto/model/services/src/liveness.rs`), and each balancer decides
//! whether its service can spare them. The core is told too, and doesn't offer the agent until it answers a further
//! ping, so a false suspicion ends by itself. Heartbeats also carry the ports that an agent couldn't open.
//! After a longer silence [`dead_hosts`] probes the host, and the core tells frameworks that it is dead.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod awaiting;
mod cut_links;
mod dead_hosts;
mod heartbeats;
mod hub;
mod hub_state;
mod subscribers;

mod derive;
mod feed;
mod relay;

mod service;
mod viewer;

pub use cut_links::report_cut_links;
pub use feed::{Reports, start_feed};
pub use hub::Hub;
pub use relay::follow_leader;
pub use service::service;
pub use viewer::EndpointViewer;

pub use derive::Deriver;
pub use heartbeats::{Arrivals, HeartbeatOrder, Leading};
pub use hub_state::{HubState, Order, SOURCE_HEARTBEAT, SOURCE_TIMEOUT, Sender};
pub use subscribers::{Delivery, Subscriber, SubscriberId};
