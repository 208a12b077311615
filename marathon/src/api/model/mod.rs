//! The v2 JSON as it is on the wire: what bodies hold, and how what the core knows is shown.
//!
//! Core types are never serialised themselves: what a view doesn't name, no client comes to rest on.

pub(crate) mod app;
pub(crate) mod autoscale;
mod budget;
pub(crate) mod check;
pub(crate) mod constraint;
pub(crate) mod container;
mod exported;
pub(crate) mod extensions;
pub(crate) mod fetch;
pub(crate) mod health_check;
pub(crate) mod implied_limits;
pub(crate) mod labels;
pub(crate) mod literal;
pub(crate) mod named_volume;
pub(crate) mod network;
pub(crate) mod ordered;
pub(crate) mod persistent_volume;
mod placement;
pub(crate) mod port;
mod provided_volume;
pub(crate) mod readiness_check;
mod routes;
pub(crate) mod secrets;
pub(crate) mod unsupported;
pub(crate) mod volume;

pub(crate) mod app_info;
pub(crate) mod app_view;
pub(crate) mod deployment_view;
pub(crate) mod event_view;
pub(crate) mod queue_view;
pub(crate) mod task_stats;
pub(crate) mod task_view;
