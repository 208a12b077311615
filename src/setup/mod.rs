//! `meros init`, `join` and `leave`: configure and start the roles of one host, and undo that.
//!
//! Start at [`start`]. It has [`plan`] derive each [`role`]'s settings, stores them with [`host`], has [`services`] run
//! the roles, and asks the cluster through [`admin`] for what only it can give. No role knows of any of this,
//! but that an agent passes the steps of an [`upgrade`] on.
//!
//! The settings are variables, stored beside the operator's own. The package's units or a small supervisor read
//! both. Requests to the cluster use the local master's key.
//!
//! Invariant: each step looks at what is there and does what is missing, so a command can be repeated after an
//! interruption anywhere.

mod flags;
mod start;

mod leave;
mod upgrade;

mod address;
mod admin;
mod contexts;
mod env_file;
mod equip;
mod gateway;
mod host;
mod plan;
mod ports;
mod restore;
mod role;
mod services;
mod supervisor;
mod systemd;
mod users;

pub(crate) use address::loss as lost_address;
pub(crate) use admin::own_master;
pub(crate) use flags::{FollowAddress, Init, Join, Leave};
pub(crate) use host::agents_cni_settings;
pub(crate) use leave::leave;
pub(crate) use ports::Ports;
pub(crate) use start::{follow_address, init, join};
pub(crate) use supervisor::enter_if_supervised;
pub(crate) use upgrade::{UpgradeHost, UpgradeStep, upgrade_host, upgrade_step};
