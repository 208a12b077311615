//! Networks in the kernel: two hosts and a LAN, each a network namespace of the test. Needs root.

mod lab;
mod namespace;
mod traffic;

mod bridge;
mod faults;
mod ports;
mod services;
mod tunnel;
mod verdicts;
