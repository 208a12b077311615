//! Keeps the programs of a folder running, each with a Unix socket. Knows nothing of what is spoken there.
//!
//! Start at [`Plugins`], which follows the folder and has a [`Supervised`] for each file in it. A [`Protocol`] says
//! when a program works. A folder may also have the sockets of programs that something else runs. Those are only checked.
//!
//! A process outlives its role, and the next role with the same work directory takes it over:
//!
//! ```text
//! plugins-v1/N/lock                       N is 1, unless several processes share the work directory
//! plugins-v1/N/plugin-NAME/process.json   which process runs
//! plugins-v1/N/plugin-NAME/socket
//! plugins-v1/N/plugin-NAME/output         a named pipe with its standard output and error
//! plugins-v1/N/plugin-NAME/data/          its working directory
//! ```
//!
//! Invariants: a program runs only once its process is on record, and a process gets a signal only if its start time
//! and boot are those on record.

mod discovery;
mod output;
mod plugins;
mod process;
mod program;
mod socket;
mod supervised;

pub use discovery::Folder;
pub use output::printable;
pub use plugins::{CSI_WORK_DIR, Plugins, end_all};
pub use program::Program;
pub use socket::Socket;
pub use supervised::{Description, Protocol, State, Status, Supervised};

pub(crate) use process::STOP_GRACE;
pub(crate) use supervised::{Order, START_TIMEOUT};
