//! A task's output in its sandbox: the files `stdout` and `stderr`, and when their contents arrived.
//!
//! An [`OutputFile`] writes one stream, for every container runtime. The stream's file has only the
//! task's bytes; their [`Times`] are in a hidden file beside it, and so is the number of its `rotations`.

mod file;
mod rotations;
mod times;

pub use file::{OutputFile, open_sandbox, shift_times};
pub use rotations::{count_rotation, rotations_file};
pub use times::{Times, times_file};

/// The files of standard output and standard error.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// Whether a file's name is that of [`times_file`] or [`rotations_file`], also for a rotated stream.
pub fn is_hidden_file(name: &str) -> bool {
    let stream = name.strip_prefix('.').and_then(|name| name.split('.').next());
    stream.is_some_and(|it| STREAMS.contains(&it))
        && [times::SUFFIX, rotations::SUFFIX].iter().any(|suffix| name.ends_with(suffix))
}
