//! Tasks' standard output and error: named pipes that one thread copies to the sandboxes.
//!
//! With files in their place, `echo >/dev/stdout` would open the file again and truncate it.
//!
//! A task holds its pipes open for reading too, so it never gets SIGPIPE. Without a launcher its
//! output waits in the pipe, and the next launcher finds that in the work directory (`pipes`).
//! `task` copies the output of one task, and [`Outputs`] that of all.
//!
//! Both runtimes write through `proto/runtime/src/task_output`, which records times beside the raw files. `meros
//! logs` reads these files and merges them by those times, so it works with any agent. To follow them it listens to
//! the agent's `/files/changes` and the master's event stream.
//!
//! Invariants: what can't be written to the sandbox is dropped, so a full disk blocks no task; a
//! pipe is read until its last writer has closed it, and is removed then.

mod outputs;
mod pipes;
mod task;

pub(crate) use outputs::Outputs;
pub use pipes::Pipes;
