//! Conformance tests of the operator APIs of master and agent and of the older JSON endpoints: one
//! test for each rule, over real sockets, in JSON and in protobuf where both exist.
//!
//! Start at [`operator`]. Orders change a cluster, so each test has one of its own. `rules.md`
//! lists the rules and their tests.

#![allow(dead_code, reason = "the end-to-end tests use more of what is shared with them")]

#[path = "../../e2e/cluster.rs"]
mod cluster;
#[path = "../counted.rs"]
mod counted;
#[path = "../../e2e/home.rs"]
mod home;
#[path = "../../e2e/http.rs"]
mod http;
#[path = "../../e2e/leftovers.rs"]
mod leftovers;
#[path = "../../e2e/process.rs"]
mod process;
#[path = "../../e2e/raw_http.rs"]
mod raw_http;
#[path = "../../e2e/scheduler.rs"]
mod scheduler;

mod operator;
mod recorded;
mod subject;

mod agent;
mod keys;
mod master;
mod watching;

mod orders;
mod quota;
mod refusals;

mod access;
mod metrics;
mod tokens;

/// Checks `rules.md`, which lists the tests for each rule of the operator APIs.
#[test]
fn every_rule_names_its_tests_and_every_test_here_has_its_rule() {
    counted::check("tests/conformance/operators");
}
