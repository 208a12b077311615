//! What a child does between its start and its program to become a container.
//!
//! Isolators choose the `steps`, and the launcher only executes them: `mounts` builds the file system,
//! `owners` id-maps its volumes, and `process` does the rest.
//! The child shares the launcher's memory, so nothing there allocates or locks.
//! Only `devices` runs before the child exists.
//!
//! All mounts are made in the container's own namespace, so the kernel removes them with its last process.

mod steps;

mod devices;
mod mounts;
mod owners;
mod path_buffer;
mod process;

pub use devices::DevicePrograms;
pub(crate) use mounts::read_only_view;
pub use owners::can_map_owners;
pub use process::Child;
pub use steps::{
    CapabilitySets, Instruction, Missing, Mount, MountSource, Owners, Parent, Setup, SetupStep,
};
