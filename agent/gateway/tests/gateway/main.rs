//! The gateway with real sockets, between a stand-in for the leader and small servers as instances.

mod app;
mod client;
mod leader;
mod site;

mod balancing;
mod limits;
mod protocols;
mod role;
mod rules;
