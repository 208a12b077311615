//! A task's output in its sandbox: the files `stdout` and `stderr`, and when their contents arrived.
//!
//! An [`OutputFile`] writes one stream, for every container runtime. The stream's file has only the
//! task's bytes; their [`Times`] are in a hidden file beside it.

mod file;
mod times;

pub use file::{OutputFile, open_sandbox, shift_times};
pub use times::{Times, is_times_file, times_file};

/// The files of standard output and standard error.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];
