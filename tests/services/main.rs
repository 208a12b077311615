//! DNS and load balancing, end to end. Needs root, `ip`, `nft`, `conntrack`, Python and busybox.
//!
//! Start at [`lan`]: each test has a network of its own without a way out, with masters and Marathon
//! on one host and each agent on another. Tasks run `backend.py`, and [`clients`] connect from any host.

#![allow(dead_code, reason = "the other suites use more of what is shared with them")]

#[path = "../e2e/cluster.rs"]
mod cluster;
#[path = "../e2e/home.rs"]
mod home;
#[path = "../e2e/http.rs"]
mod http;
#[path = "../isolation/image.rs"]
mod image;
#[path = "../e2e/leftovers.rs"]
mod leftovers;
#[path = "../e2e/marathon.rs"]
mod marathon;
#[path = "../e2e/process.rs"]
mod process;

mod clients;
mod lan;
mod leaks;
mod members;
mod upstream;

mod balancing;
mod compose_networks;
mod containers;
mod dead_host;
mod dev_networks;
mod faults;
mod firewalls;
mod forwarding;
mod hairpins;
mod local_ports;
mod names;
mod networks;
mod networks_faults;
mod networks_leaks;
mod networks_names;
mod networks_why;
mod ordered;
mod private_ports;
mod taken_ports;
