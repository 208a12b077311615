//! What isolates containers: one file for each isolator.
//!
//! Start at [`Isolator`], and at [`all`], the list of them. Each adds steps to the [`Plan`] that the launcher
//! executes. A plain command gets [`cgroups`] and nothing else.

mod isolator;
mod list;
mod obstacle;
mod privileges;
pub(super) mod subordinate_ids;

mod cgroup_limits;
mod cgroups;
mod devices;
mod rlimits;
mod xfs_quota;

mod init;
mod ipc;
mod kernel_settings;
mod pid;
mod user_namespace;

mod name_files;
mod network;

mod image_volumes;
mod root_file_system;
mod volumes;

mod capabilities;
mod seccomp;
mod stdio;

pub(crate) use cgroups::{Cgroups, Outcome, Remains, Sharing};
pub(super) use init::INIT_PATH;
pub(crate) use init::InitProgram;
pub(crate) use isolator::fd_path;
pub(super) use isolator::{Container, Isolator, Plan, c_text};
pub(super) use list::all;
pub(crate) use name_files::default_hostname;
pub(super) use name_files::hostname_of;
pub(crate) use network::{
    PortProxy, create_namespace as create_network_namespace, measure as measure_network,
};
pub(crate) use privileges::Privileges;
pub(super) use stdio::{open_terminal, resize_terminal};
