//! Which of the host's users can reach sandboxes and persistent volumes.
//!
//! Their own modes can't keep users out: any user inside a container must get in, and tasks change
//! them. So the folder above them is a `gate`, which only the agent can pass. Containers don't need
//! it, because they have mounts. A task on the host's file system does, so its user is admitted
//! with an entry in the gate's `acl`. `upgrade` closes the gates that earlier releases left open.
//!
//! Without root, a helper process enters the user namespace to handle the files of subordinate ids
//! (`agent/images/src/owner.rs`).

mod acl;
mod gate;
mod task;
mod upgrade;

pub use gate::make_behind_gate;
pub use task::{TaskAccess, Way};
pub use upgrade::{close_sandboxes, close_volumes};

/// The mode of the folders above gates: tasks pass them, and can't list them.
pub const PASSABLE: u32 = 0o711;
