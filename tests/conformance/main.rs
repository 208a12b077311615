//! Conformance tests of the Mesos v1 scheduler and executor APIs: one test for each rule, in JSON
//! and in protobuf, over real sockets.
//!
//! Start at [`rule`]. The tests expect only what Mesos does as well, so they can test any master:
//! `MESOS_MASTER=host:port cargo test --test conformance -- --test-threads 1` uses a running one
//! with at least one agent that has free resources. Otherwise each test starts its own. `rules.md`
//! lists the rules and their tests.

#![allow(dead_code, reason = "the end-to-end tests use more of what is shared with them")]

#[path = "../e2e/cluster.rs"]
mod cluster;
#[path = "../e2e/executor.rs"]
mod executor;
#[path = "../e2e/home.rs"]
mod home;
#[path = "../e2e/http.rs"]
mod http;
#[path = "../e2e/leftovers.rs"]
mod leftovers;
#[path = "../e2e/process.rs"]
mod process;
#[path = "../e2e/raw_http.rs"]
mod raw_http;
#[path = "../e2e/scheduler.rs"]
mod scheduler;

mod contract;
mod counted;
mod rule;

mod hosted;

mod encoding;
mod status_codes;
mod subscribing;
mod updating;

mod accepting;
mod groups;
mod offers;
mod operations;

mod agents;
mod checks;
mod maintenance;
mod reconciling;
mod resources;
mod tasks;

mod executor_calls;
mod executor_events;
