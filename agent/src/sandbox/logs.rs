//! Rotates `stdout` and `stderr` while tasks write to them.
//!
//! Readers have the files open, and so have tasks with a terminal and those of releases before 0.3.0.
//! A file therefore can't be renamed. Its beginning is copied and then cut off, which on ext4 and XFS loses
//! nothing. Sizes are checked at intervals, since a notification for each write would cost more.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_agent_core::view::View;
use meros_runtime::{bytes, task_output};
use rustix::fs::{FallocateFlags, fallocate};
use tracing::debug;

use super::look::{aside, view};
use super::paths;
use crate::executor::id::executor_of;
use crate::mailbox::Mailbox;

/// When tasks' output is rotated.
#[derive(Debug, Clone, Default, clap::Args)]
#[group(id = "task-logs")]
#[command(next_help_heading = "Output of tasks")]
pub struct Flags {
    /// Rotate a task's stdout or stderr that is larger, as 10MB. Checked at each --container-disk-watch-interval.
    #[arg(long, env = "MEROS_CONTAINER_LOG_MAX_SIZE", value_name = "BYTES", value_parser = bytes::parse)]
    pub container_log_max_size: Option<u64>,

    /// How many rotated files are kept: stdout.1 is the newest.
    #[arg(long, env = "MEROS_CONTAINER_LOG_MAX_FILES", value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub container_log_max_files: u8,
}

pub(crate) async fn run(flags: Flags, interval: Duration, work_dir: PathBuf, inbox: Mailbox) {
    let Some(bytes_max) = flags.container_log_max_size else { return };
    while let Some(files) = view(&inbox).await.map(|view| files(&work_dir, &view)) {
        let rotate_all = move || {
            for file in files {
                if let Err(error) = rotate(&file, bytes_max, flags.container_log_max_files) {
                    debug!(%error, file = %file.display(), "not rotated");
                }
            }
        };
        aside("log rotation", rotate_all).await;
        tokio::time::sleep(interval).await;
    }
}

fn files(work_dir: &Path, view: &View) -> Vec<PathBuf> {
    let Some(agent) = &view.agent else { return Vec::new() };
    let tasks =
        view.tasks.iter().map(|it| (&it.spec.key.framework, executor_of(&it.spec), &it.container));
    let executors = view
        .executors
        .iter()
        .map(|it| (&it.spec.key.framework, it.spec.key.executor.clone(), &it.container));
    let sandboxes = tasks.chain(executors).map(|(framework, executor, container)| {
        paths::nested_dir(
            &paths::run_dir(work_dir, agent, framework, &executor, &container.root()),
            container,
        )
    });
    sandboxes.flat_map(|sandbox| [sandbox.join("stdout"), sandbox.join("stderr")]).collect()
}

/// The task may have put something else in the file's place.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.nlink() == 1 {
        Ok(file)
    } else {
        Err(io::Error::other("the task has replaced its output file"))
    }
}

fn rotate(path: &Path, bytes_max: u64, files: u8) -> io::Result<()> {
    let mut log = open(path)?;
    let metadata = log.metadata()?;
    // Only whole blocks can be cut off, and never the last.
    let length = metadata.len().saturating_sub(1) / metadata.blksize() * metadata.blksize();
    if metadata.len() <= bytes_max || length == 0 {
        return Ok(());
    }
    let (Some(folder), Some(stream)) = (path.parent(), path.file_name()) else { return Ok(()) };
    let (sandbox, stream) =
        (task_output::open_sandbox(&folder.canonicalize()?)?, stream.to_string_lossy());
    let numbered = |number: u8| {
        let name = format!("{stream}.{number}");
        [task_output::times_file(&name), name].map(|name| folder.join(name))
    };
    task_output::count_rotation(&sandbox, &stream, || {
        // They may not exist yet.
        numbered(files).iter().for_each(|file| drop(fs::remove_file(file)));
        for number in (1..files).rev() {
            let pairs = numbered(number).into_iter().zip(numbered(number + 1));
            pairs.for_each(|(from, to)| drop(fs::rename(from, to)));
        }
        let mut rotated = File::create_new(&numbered(1)[1])?;
        fchown(&rotated, Some(metadata.uid()), Some(metadata.gid()))?;
        // If the disk is full, the output stays where it is, and mustn't be there twice.
        io::copy(&mut (&log).take(length), &mut rotated)
            .inspect_err(|_| drop(rotated.set_len(0)))?;
        let removed = match fallocate(&log, FallocateFlags::COLLAPSE_RANGE, 0, length) {
            Ok(()) => length,
            Err(_) => {
                let more =
                    io::copy(&mut (&mut log).take(bytes_max + metadata.blksize()), &mut rotated)?;
                log.set_len(0)?;
                length + more
            }
        };
        task_output::shift_times(&sandbox, &stream, removed)
    })
}
