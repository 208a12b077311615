//! Networks in the kernel: two hosts and a LAN, each a network namespace of the test. Needs root.

mod lab;
mod namespace;
mod traffic;

mod bridge;
mod conntrack;
mod faults;
mod ports;
mod relays;
mod services;
mod tunnel;
mod verdicts;
