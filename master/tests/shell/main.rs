//! Tests a complete master on a real port, with raw HTTP and a fake agent.

mod agent;
mod http;
mod master;

mod agents;
mod calls;
mod endpoints;
mod formats;
mod lifecycle;
mod objects;
mod recovery;
mod sdk;
mod secrets;
mod store;
mod streams;
mod views;
