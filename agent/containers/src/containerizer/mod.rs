//! Turns "run this command in that sandbox" into processes, and says what became of them.
//!
//! Start at [`Containerizer`]: a handle that queues and never waits. Behind it `actor` owns the
//! state of every `container`: `launching` prepares sandboxes and orders starts, `launcher_events` takes in what
//! the launcher process says, which is the parent of the tasks. The `provisioner` makes the
//! order from a `request`: it gets `images`, chooses the `process_user` and the `command`, and asks all
//! `isolators`, after `cni` has run its plugins. `session` connects users to a running container,
//! and `freezing` stops one for a moment.
//!
//! Agent and launcher die and come back one without the other. `adopt` is what an agent finds when it
//! starts, `reconnect` what it does when its launcher dies, `survivors` finds tasks that no launcher
//! has, `orphans` follows them, each an `orphan`, by a process that is `held`.
//!
//! Knows nothing of tasks, frameworks or status updates: a container has an id, a command, a
//! sandbox, limits and an end.
//!
//! Mounts and network devices belong to the container's namespaces, so the kernel removes them with its last
//! process. Only files, cgroups and NAT entries are cleaned up. A check or `exec` is a nested container that joins
//! all namespaces of its parent.
//!
//! If a launcher dies, its tasks are followed by pidfd, which also provides their exit status.
//!
//! The agent's log says what was accepted, reported and requested; the launcher says what exists. The agent's core
//! compares the two.
//!
//! Invariants: every launch is answered by exactly one `LaunchFailed`, or by one `Started` and then
//! one `Exited`, unless no launcher can be had, which is said once for all; a `Started` may be missing
//! where an end was found. An end is told by every life of the agent until it is forgotten, if a
//! launcher lived to see it.

mod config;
mod event;
mod flags;
mod freezing;
mod handle;
pub mod live;
mod spec;

pub mod user;

mod actor;
mod container;
mod launcher_events;
mod launching;

mod adopt;
mod main_processes;
mod reconnect;
mod survivors;

mod held_process;
mod orphan;
mod orphans;

mod cleaner;
mod cni;
mod command;
mod entrypoint;
mod images;
mod instance;
mod layout;
mod overlay;
mod process_user;
mod program;
mod provisioner;
mod request;
mod state;

mod session;

mod isolators;

pub use cni::{CniFlags, CniReport};
pub use config::{ContainerizerConfig, StartError};
pub use event::{ContainerEvent, Found, WaitStatus};
pub use flags::{Flags, ImageGcConfig};
pub use freezing::{FREEZE_MAX, Freezable, Frozen};
pub use handle::Containerizer;
pub use isolators::subordinate_ids::in_user_namespace;
pub use isolators::{
    Cgroups, InitProgram, PortProxy, Privileges, default_hostname, fd_path, follow_no_links,
    measure_network,
};
pub use layout::lay_out;
pub use request::wish_of;
pub use spec::{LaunchSpec, Nesting};
