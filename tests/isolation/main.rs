//! Containers without Docker, end to end. Needs root, a static `/bin/busybox`, `curl`, `ip` and `nft`.
//!
//! Start at [`host`]: each test has its own network and mount namespaces, and ends with the same check for
//! [`leaks`].

#![allow(dead_code, reason = "the end-to-end tests use more of what is shared with them")]

#[path = "../e2e/cluster.rs"]
mod cluster;
#[path = "../e2e/home.rs"]
mod home;
#[path = "../e2e/http.rs"]
mod http;
#[path = "../e2e/leftovers.rs"]
mod leftovers;
#[path = "../e2e/marathon.rs"]
mod marathon;
#[path = "../e2e/process.rs"]
mod process;

mod host;
mod image;
mod leaks;
mod registry;

mod access;
mod app_run;
mod apps;
mod backups;
mod bad_images;
mod cni;
mod confinement;
mod docker;
mod doctor;
mod faults;
mod files;
mod hosts;
mod namespaces;
mod output;
mod owners;
mod pulls;
mod transfers;
