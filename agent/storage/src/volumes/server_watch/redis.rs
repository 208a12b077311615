//! Which of its two files has the keys of a Redis. Blocks.
//!
//! With `appendonly yes` Redis loads only its log, and otherwise only its snapshot. If that file is missing or old, it
//! starts without the latest keys, and its next snapshot replaces the one that has them.
//!
//! A snapshot is always newer than the log after a clean stop, so times don't show that a server has run without its log.
//! A [marker](OUTDATED_LOG) does. It counts until Redis rewrites the log.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::marker::OUTDATED_LOG;
use super::modified;
use crate::volumes::server_process::ServerProcess;

const SNAPSHOT: &str = "dump.rdb";
/// The whole log up to Redis 6.
const LOG_FILE: &str = "appendonly.aof";
/// Later releases have a base file, increments and a manifest in it.
const LOG_FOLDER: &str = "appendonlydir";
/// Redis listens shortly before it opens its log, but doesn't sleep for so long in between.
const IDLE_TIME: Duration = Duration::from_millis(100);

/// The files that have the latest keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Keys {
    Snapshot,
    Log,
    Both,
}

impl Keys {
    /// Those of a data directory of Redis.
    pub(super) fn of(directory: &Path) -> Self {
        let Some(saved) = modified(&directory.join(SNAPSHOT)) else { return Self::Log };
        let log = log_files(directory);
        let rewritten = log.iter().filter_map(|file| rewritten_at(file)).max();
        let marked = modified(&directory.join(OUTDATED_LOG.name));
        if log.is_empty() || (marked.is_some() && marked >= rewritten) {
            Self::Snapshot
        } else if log.iter().any(|file| modified(file) >= Some(saved)) {
            // An export keeps only whole seconds, so equal times don't show that the snapshot has all keys.
            Self::Log
        } else {
            Self::Both
        }
    }

    /// Why a server would lack keys, with the remedy. It has the directory at `path`.
    pub(super) fn why_missed(self, uses_log: bool, path: &Path) -> Option<String> {
        let path = path.display();
        match (self, uses_log) {
            (Self::Snapshot, true) => Some(format!(
                "with `appendonly yes`, Redis would start without the keys in {path}/{SNAPSHOT}. Start it without \
                 that setting, run `redis-cli config set appendonly yes` in it, and then add the setting"
            )),
            (Self::Log, false) => Some(format!(
                "without `appendonly yes`, Redis would start without the keys in its log in {path}. Start it with \
                 that setting. To do without the log, have it save when it stops, with `redis-cli config set save \
                 '3600 1'`, and then take the setting away"
            )),
            _ => None,
        }
    }
}

/// Whether a server that listens keeps a log. `None`: it may not have opened that yet.
pub(super) fn uses_log(server: &ServerProcess) -> Option<bool> {
    let is_log = |file: &Path| {
        file.ends_with(LOG_FILE) || file.parent().is_some_and(|folder| folder.ends_with(LOG_FOLDER))
    };
    for pause in [Duration::ZERO, IDLE_TIME] {
        std::thread::sleep(pause);
        let is_asleep = server.is_asleep();
        if server.find_open(is_log).is_some() {
            return Some(true);
        } else if !is_asleep {
            return None;
        }
    }
    // One that has ended meanwhile has no open files either.
    server.is_serving().then_some(false)
}

/// The files of the log that have keys.
fn log_files(directory: &Path) -> Vec<PathBuf> {
    let parts = fs::read_dir(directory.join(LOG_FOLDER)).into_iter().flatten().flatten();
    let all = parts.map(|entry| entry.path()).chain([directory.join(LOG_FILE)]);
    all.filter(|file| file.is_file() && file.extension().is_none_or(|it| it != "manifest"))
        .collect()
}

/// When Redis has written all its keys to this file of a log. `None` for an increment.
fn rewritten_at(file: &Path) -> Option<SystemTime> {
    match file.file_name()?.to_str()? {
        LOG_FILE => {
            file.metadata().and_then(|found| found.created().or_else(|_| found.modified())).ok()
        }
        name => name.contains(".base.").then(|| modified(file))?,
    }
}
