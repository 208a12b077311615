//! The master's HTTP API.
//!
//! [`routes`] matches all paths. [`scheduler`] is the API of frameworks, [`operator`] that of
//! operators, [`legacy`] the endpoints from before the v1 API, [`pages`] the web UI. Responses that
//! show the whole cluster are rendered in [`views`], from one snapshot of the core.

mod routes;

mod call_limits;
pub(crate) mod calls;
mod extension_json;
mod framework_spec;
mod scheduler;
mod scheduler_batches;
pub(crate) mod scheduler_events;
mod scheduler_stream;
pub(crate) mod subscriptions;

mod agent_lifecycle;
mod agent_states;
mod auth;
mod cluster_metrics;
mod drains;
pub(crate) mod files;
mod gateways;
mod host_signs;
mod hosts;
mod images;
pub(crate) mod logging;
mod maintenance;
mod masters;
mod networks;
mod operator;
pub(crate) mod operator_events;
mod operator_stream;
mod priority_classes;
mod quota;
mod reads;
mod resource_operations;
mod services;
mod teardown;
mod upgrade;
mod weights;
mod why;
mod why_demand;
mod why_destination;
mod why_network;

pub(crate) mod attention;
pub(crate) mod legacy;
mod pages;
mod remote;
pub(crate) mod views;

pub(crate) mod authorize;
pub(crate) mod context;

#[cfg(test)]
mod malformed_calls;
#[cfg(test)]
mod test_term;

pub(crate) use context::Api;
pub(crate) use pages::menu;
pub(crate) use routes::filter;
