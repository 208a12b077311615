//! Copies files from and to a running container, and connects to its ports.
//!
//! Both work alike for every container runtime, and need no program in the container: the agent reaches its file
//! system and network through its main [`Process`]. Each is a session like a command's: the data is its input and
//! output, and a failure is written to its standard error. An agent without root can't reach a daemon's
//! processes: copies are then `delegated` to the runtime, and connections go to the container's address.
//!
//! Knows nothing of HTTP or ACLs. Invariant: neither reaches more than a command in the container could.
//!
//! A copy runs on a thread with the rights of the task's user, or in a helper process if the container has a user
//! namespace.

mod delegated;
mod files;
mod port;
mod process;

mod listeners;
mod rights;

pub use delegated::copy_through;
pub use files::{Direction, PIECE_BYTES, Reader, Writer, copy, start};
pub use listeners::listens;
pub use port::{PortError, Reach, connect};
pub use process::Process;
pub use rights::Rights;
