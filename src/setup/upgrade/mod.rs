//! One host's part of an upgrade: installs a package, and restarts roles one at a time.
//!
//! `meros upgrade` orders each step from the host's agent, which runs the hidden command in [`commands`].
//! `meros upgrade-host` there does all steps of a host that takes no orders. Both check and install files with
//! [`package`], and have [`restart`] replace a process.
//!
//! Only failures are stored. A role is outdated if its process runs another file than the installed one, which
//! [`target`] reads from `/proc`.
//!
//! Invariant: the installed program is replaced only by one that is whole and has run on this host.

mod commands;
mod restart;

mod package;
mod program;
mod target;

pub(crate) use commands::{UpgradeHost, UpgradeStep, upgrade_host, upgrade_step};
