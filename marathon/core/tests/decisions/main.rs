//! Marathon's core as a whole, against a master that only pretends.
//!
//! [`scenarios`] has one test a promise to the user. [`simulation`] does what users and clusters do
//! at random, and checks after every step what must always hold.

mod addresses;
mod affinity;
mod agent_feed;
mod autoscaling;
mod completion;
mod containers;
mod dead_hosts;
mod deployments;
mod drains;
mod evictions;
mod fetches;
mod formats;
mod global;
mod groups;
mod health;
mod idle;
mod image_volumes;
mod images;
mod invariants;
mod kills;
mod listening;
mod lost_volumes;
mod master;
mod named_volumes;
mod objects;
mod offers;
mod ordered;
mod placement;
mod queue;
mod readiness;
mod rebalancing;
mod removals;
mod restored;
mod revisions;
mod rollouts;
mod routes;
mod runtimes;
mod scenarios;
mod secrets;
mod services;
mod serving;
mod simulation;
mod space;
mod space_histories;
mod spread;
mod templates;
mod unreachable;
mod upgrades;
mod volume_safety;
mod wire;
mod world;
