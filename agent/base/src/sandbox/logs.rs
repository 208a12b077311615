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
use meros_runtime::task_output;
use rustix::fs::{FallocateFlags, fallocate};
use tracing::debug;

use super::look::{aside, view};
use super::paths;
use crate::executor_id::executor_of;
use crate::flag_value::size;
use crate::mailbox::Mailbox;

/// A task that has filled one file may soon fill the next.
const PAUSE_AFTER_ROTATION: Duration = Duration::from_secs(1);

const DEFAULT_BYTES_MAX: u64 = 10 << 20;

/// When tasks' output is rotated.
#[derive(Debug, Clone, Default, clap::Args)]
#[group(id = "task-logs")]
#[command(next_help_heading = "Output of tasks")]
pub struct Flags {
    /// Rotate a task's stdout or stderr that is larger. Checked at each --container-disk-watch-interval. 0B keeps
    /// all output [default: 10MB]
    #[arg(long, env = "MEROS_CONTAINER_LOG_MAX_SIZE", value_name = "BYTES", value_parser = size)]
    pub container_log_max_size: Option<u64>,

    /// How many rotated files are kept: stdout.1 is the newest.
    #[arg(long, env = "MEROS_CONTAINER_LOG_MAX_FILES", value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub container_log_max_files: u8,
}

/// `allows_default` tells whether the cluster lets an agent without the flag rotate.
pub async fn run(
    flags: Flags,
    allows_default: impl Fn() -> bool,
    interval: Duration,
    work_dir: PathBuf,
    inbox: Mailbox,
) {
    let bytes_max = flags.container_log_max_size.unwrap_or(DEFAULT_BYTES_MAX);
    if bytes_max == 0 {
        return;
    }
    while flags.container_log_max_size.is_none() && !allows_default() {
        tokio::time::sleep(interval).await;
    }
    let mut pause = interval;
    while let Some(files) = view(&inbox).await.map(|view| files(&work_dir, &view)) {
        let rotate_all = move || {
            let rotated = files.iter().filter(|file| {
                rotate_in_parts(file, bytes_max, flags.container_log_max_files)
                    .inspect_err(|error| debug!(%error, file = %file.display(), "not rotated"))
                    .unwrap_or(false)
            });
            rotated.count() > 0
        };
        let has_rotated = aside("log rotation", rotate_all).await == Some(true);
        pause = interval.min(if has_rotated { PAUSE_AFTER_ROTATION } else { pause * 2 });
        tokio::time::sleep(pause).await;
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
pub fn open(path: &Path) -> io::Result<File> {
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

/// Makes as many files of at most `bytes_max` as the output has filled by now. Returns whether that is any.
fn rotate_in_parts(path: &Path, bytes_max: u64, files: u8) -> io::Result<bool> {
    let found = fs::symlink_metadata(path)?;
    // A sparse file has less to copy than its length says.
    let filled = found.len().min(found.blocks() * 512 + bytes_max);
    let parts = filled.saturating_sub(1) / bytes_max.max(found.blksize());
    let parts = parts.max(u64::from(found.len() > bytes_max));
    (0..parts).try_for_each(|_| rotate(path, bytes_max, files))?;
    Ok(parts > 0)
}

fn rotate(path: &Path, bytes_max: u64, files: u8) -> io::Result<()> {
    let mut log = open(path)?;
    let metadata = log.metadata()?;
    // Only whole blocks can be cut off, and never the last.
    let part = metadata.len().saturating_sub(1).min(bytes_max.max(metadata.blksize()));
    let length = part / metadata.blksize() * metadata.blksize();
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
                let rest = metadata.len() - length + bytes_max;
                let more = io::copy(&mut (&mut log).take(rest), &mut rotated)?;
                log.set_len(0)?;
                length + more
            }
        };
        task_output::shift_times(&sandbox, &stream, removed)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_that_has_grown_fast_becomes_several_files_within_the_size() {
        const SIZE: u64 = 64 << 10;
        let sandbox = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| sandbox.path().join(name);
        let output = String::from_iter((100_000..130_000).map(|number| format!("{number}\n")));
        fs::write(at("probe"), &output).expect("writable");
        let probe = open(&at("probe")).expect("a file");
        let can_cut = fallocate(&probe, FallocateFlags::COLLAPSE_RANGE, 0, SIZE).is_ok();
        fs::write(at("stdout"), &output).expect("writable");
        assert!(rotate_in_parts(&at("stdout"), SIZE, 5).expect("it is rotated"));
        let names = ["stdout.3", "stdout.2", "stdout.1", "stdout"];
        let parts = names.map(|name| fs::read_to_string(at(name)).unwrap_or_default());
        assert!(parts.concat() == output);
        assert!(!can_cut || parts.iter().all(|it| it.len() as u64 <= SIZE));
    }
}
