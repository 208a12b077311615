//! Deletes old sandboxes (Mesos: garbage collection of executor directories).
//!
//! A sandbox stays for `--gc_delay` after its container's end, for less the fuller the disk is, in blocks or
//! in inodes. Beyond `--gc-max-sandboxes`, the oldest go at once. When a container ended
//! is the time of its directory's last change: at each look, directories in use are marked as changed just now.
//! So nothing has to be remembered over a restart, and an agent that was away doesn't count the time twice.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use meros_agent_core::view::View;
use meros_proto::spans;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW};
use rustix::fs::{StatVfs, statvfs};
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::look::{aside, view};
use super::{access, paths, role};
use crate::flag_value::{ConfigError, span};
use crate::mailbox::Mailbox;

const SANDBOXES_MAX: usize = 10_000;

/// How long sandboxes stay. Names are Mesos's.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "gc")]
#[command(next_help_heading = "Old sandboxes")]
pub struct Flags {
    /// How long a sandbox stays after its task's end, as `1weeks`; less on a disk that fills up.
    #[arg(long, env = "MEROS_GC_DELAY", value_name = "TIME", default_value = "1weeks")]
    pub gc_delay: String,

    /// The part of the disk that is to stay free: sandboxes stay for `gc_delay` * (1 - this - what is used).
    #[arg(long, env = "MEROS_GC_DISK_HEADROOM", value_name = "PART", default_value_t = 0.1)]
    pub gc_disk_headroom: f64,

    /// How many sandboxes of ended tasks are kept; the oldest go first.
    #[arg(long, env = "MEROS_GC_MAX_SANDBOXES", value_name = "COUNT", default_value_t = SANDBOXES_MAX)]
    pub gc_max_sandboxes: usize,

    /// How often the disk is looked at, as `1mins`.
    #[arg(long, env = "MEROS_DISK_WATCH_INTERVAL", value_name = "TIME", default_value = "1mins")]
    pub disk_watch_interval: String,
}

/// The same, checked.
#[derive(Debug, Clone)]
pub struct Settings {
    /// How long a sandbox stays on an empty disk.
    pub delay: Duration,
    /// The part of the disk that is to stay free.
    pub headroom: f64,
    /// How many sandboxes of ended containers stay at most.
    pub sandboxes_max: usize,
    /// Between two looks at the disk.
    pub interval: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        let (delay, interval) = (Duration::from_secs(7 * 24 * 3600), Duration::from_secs(60));
        Self { delay, headroom: 0.1, sandboxes_max: SANDBOXES_MAX, interval }
    }
}

impl TryFrom<Flags> for Settings {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let interval = span("disk-watch-interval", &flags.disk_watch_interval)?;
        Ok(Self {
            delay: span("gc-delay", &flags.gc_delay)?,
            headroom: flags.gc_disk_headroom.clamp(0.0, 1.0),
            sandboxes_max: flags.gc_max_sandboxes,
            interval: interval.max(Duration::from_millis(1)),
        })
    }
}

impl Settings {
    /// The flags in effect, for `/flags`.
    pub fn in_effect(&self) -> [(&'static str, String); 3] {
        [
            ("disk_watch_interval", spans::text(self.interval)),
            ("gc_delay", spans::text(self.delay)),
            ("gc_disk_headroom", self.headroom.to_string()),
        ]
    }

    /// How long a sandbox stays while this part of the disk is used.
    fn delay_at(&self, used: f64) -> Duration {
        self.delay.mul_f64((1.0 - self.headroom - used).max(0.0))
    }
}

/// The results of all sweeps.
#[derive(Debug, Default)]
pub struct GcMetrics {
    deleted: AtomicU64,
    failed: AtomicU64,
    pending: AtomicU64,
    age_max_secs: AtomicU64,
}

impl GcMetrics {
    /// The values under Mesos's names.
    pub fn numbers(&self) -> [(&'static str, u64); 4] {
        [
            ("gc/path_removals_succeeded", &self.deleted),
            ("gc/path_removals_failed", &self.failed),
            ("gc/path_removals_pending", &self.pending),
            ("slave/executor_directory_max_allowed_age_secs", &self.age_max_secs),
        ]
        .map(|(name, value)| (name, value.load(Relaxed)))
    }
}

/// Deletes the old sandboxes of the agent in `work_dir` until `done`. It looks early when the disk `is_short`.
pub async fn run(
    settings: Settings,
    metrics: Arc<GcMetrics>,
    work_dir: PathBuf,
    inbox: Mailbox,
    is_short: Arc<Notify>,
    done: CancellationToken,
) {
    let all = work_dir.clone();
    done.run_until_cancelled(aside("old sandboxes", move || access::close_sandboxes(&all))).await;
    let mut looks = tokio::time::interval(settings.interval);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let look = async {
            tokio::select! {
                _ = looks.tick() => {}
                () = is_short.notified() => {}
            }
            let (all, disk) = (work_dir.clone(), work_dir.clone());
            let sandboxes = aside("old sandboxes", move || runs_in(&all)).await?;
            // Asked for after the directories: what was made since isn't among them.
            let (view, settings) = (view(&inbox).await?, settings.clone());
            let metrics = Arc::clone(&metrics);
            aside("old sandboxes", move || {
                role::note_all(&disk, &view);
                let stays = settings.delay_at(statvfs(&disk).map_or(0.0, |it| used(&it)));
                sweep(&metrics, sandboxes, &live(&view), stays, settings.sandboxes_max);
            })
            .await
        };
        tokio::select! {
            () = done.cancelled() => return,
            // Whatever was in the way is so no more the next time, or the agent stops.
            _ = look => {}
        }
    }
}

/// The containers that have a sandbox in use. `None`: the agent stops.
fn live(view: &View) -> BTreeSet<String> {
    let of_tasks = view.tasks.iter().map(|task| task.container.root());
    let of_executors = view.executors.iter().map(|executor| executor.container.clone());
    of_tasks.chain(of_executors).map(|container| container.to_string()).collect()
}

/// The part of the disk's blocks or of its inodes that is used, whichever is greater; none if it doesn't say.
/// As for `df`, blocks that are reserved for root are neither used nor free.
fn used(disk: &StatVfs) -> f64 {
    let usable = disk.f_blocks.saturating_sub(disk.f_bfree).saturating_add(disk.f_bavail);
    let part = |free: u64, all: u64| if all > 0 { 1.0 - free as f64 / all as f64 } else { 0.0 };
    part(disk.f_bavail, usable).max(part(disk.f_favail, disk.f_files))
}

/// All sandboxes, of earlier ids of the agent too.
fn runs_in(work_dir: &Path) -> Vec<PathBuf> {
    paths::run_folders(work_dir).flat_map(|runs| paths::directories(&runs)).collect()
}

/// Marks those of `sandboxes` that are `live`. Of the others, keeps the newest `kept_max` that ended
/// less than `stays` ago.
fn sweep(
    metrics: &GcMetrics,
    sandboxes: Vec<PathBuf>,
    live: &BTreeSet<String>,
    stays: Duration,
    kept_max: usize,
) {
    let report = |sandbox: &Path, result: io::Result<()>| {
        if let Err(error) = result {
            let error = &error as &dyn std::error::Error;
            warn!(error, sandbox = %sandbox.display(), "could not look after a sandbox");
        }
    };
    let mut ended = Vec::new();
    for sandbox in sandboxes {
        let container = sandbox.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        match live.contains(container) {
            true => report(&sandbox, mark(&sandbox)),
            false => ended.push((age(&sandbox), sandbox)),
        }
    }
    ended.sort_unstable();
    let kept = ended.partition_point(|(age, _)| age.is_none_or(|age| age < stays)).min(kept_max);
    for (_, sandbox) in ended[kept..].iter().rev() {
        let result = delete(sandbox);
        let count = if result.is_ok() { &metrics.deleted } else { &metrics.failed };
        count.fetch_add(1, Relaxed);
        report(sandbox, result);
    }
    metrics.pending.store(kept as u64, Relaxed);
    metrics.age_max_secs.store(stays.as_secs(), Relaxed);
}

/// It is in use now.
fn mark(sandbox: &Path) -> io::Result<()> {
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let now = Timestamps { last_access: now, last_modification: now };
    Ok(rustix::fs::utimensat(CWD, sandbox, &now, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn age(sandbox: &Path) -> Option<Duration> {
    let changed = fs::symlink_metadata(sandbox).and_then(|about| about.modified()).ok()?;
    // A clock that was set back makes nothing old.
    SystemTime::now().duration_since(changed).ok()
}

/// Deletes a sandbox, and the directories above it that hold nothing else.
fn delete(sandbox: &Path) -> io::Result<()> {
    meros_images::tree::remove(sandbox)?;
    debug!(sandbox = %sandbox.display(), "deleted an old sandbox");
    let Some(runs) = sandbox.parent() else { return Ok(()) };
    let latest = runs.join("latest");
    if fs::read_link(&latest).is_ok_and(|newest| Some(newest.as_os_str()) == sandbox.file_name()) {
        fs::remove_file(latest)?;
    }
    // runs, the executor, executors, the framework, frameworks, the agent: up to the first that isn't empty.
    runs.ancestors().take(6).find(|folder| fs::remove_dir(folder).is_err());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandboxes_stay_for_less_on_a_disk_that_fills_up() {
        let settings = Settings { delay: Duration::from_secs(100), ..Settings::default() };
        for (used, stays) in [(0.0, 90), (0.4, 50), (0.9, 0), (1.0, 0)] {
            assert_eq!(settings.delay_at(used).as_secs_f64().round() as u64, stays, "{used}");
        }
    }

    #[test]
    fn reserved_blocks_do_not_count_as_used() {
        let mut disk = statvfs("/").expect("it is mounted");
        (disk.f_blocks, disk.f_files) = (1_000, 0);
        for (free, available, percent) in [(1_000, 950, 0), (750, 100, 71), (50, 0, 100)] {
            (disk.f_bfree, disk.f_bavail) = (free, available);
            assert_eq!((used(&disk) * 100.0).round() as u64, percent, "{free}, {available}");
        }
    }

    #[test]
    fn what_ended_long_ago_goes_with_the_directories_around_it() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let at = |path: &str| work.path().join(path);
        let (old, newer) = ("slaves/a/frameworks/f/executors", "slaves/b/frameworks/f/executors");
        for run in [format!("{old}/one/runs/c1"), format!("{newer}/one/runs/c2")] {
            fs::create_dir_all(at(&run)).expect("writable");
        }
        for run in ["c3", "c4"] {
            let sandbox = at(&format!("{newer}/two/runs/{run}"));
            crate::sandbox::paths::make(&sandbox, None).expect("writable");
        }
        let left = || {
            let found = runs_in(work.path()).into_iter();
            let mut names: Vec<_> =
                found.filter_map(|run| Some(run.file_name()?.to_owned())).collect();
            names.sort();
            names
        };
        let hour = Duration::from_secs(3_600);
        let metrics = GcMetrics::default();
        sweep(&metrics, runs_in(work.path()), &BTreeSet::new(), hour, 9);
        assert_eq!(left(), ["c1", "c2", "c3", "c4"]);
        let live = BTreeSet::from(["c2".to_owned(), "c3".to_owned()]);
        sweep(&metrics, runs_in(work.path()), &live, Duration::ZERO, 9);
        assert_eq!(left(), ["c2", "c3"]);
        assert!(!at("slaves/a").exists() && !at(&format!("{newer}/two/runs/latest")).is_symlink());
        sweep(&metrics, runs_in(work.path()), &BTreeSet::new(), Duration::ZERO, 9);
        assert!(matches!(metrics.numbers().map(|(_, value)| value), [(2..), 0, 0, 0]));
        assert!(left().is_empty() && at("slaves").is_dir() && !at("slaves/b").exists());
    }

    #[test]
    fn beyond_their_limit_the_oldest_ended_sandboxes_go() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let runs = work.path().join("slaves/a/frameworks/f/executors/e/runs");
        let names = ["live", "b", "d", "a", "c"];
        for (name, minutes) in names.into_iter().zip([50, 40, 30, 20, 10]) {
            fs::create_dir_all(runs.join(name)).expect("writable");
            let ended = SystemTime::now() - Duration::from_mins(minutes);
            fs::File::open(runs.join(name)).and_then(|it| it.set_modified(ended)).expect("ours");
        }
        let live = BTreeSet::from(["live".to_owned()]);
        sweep(&GcMetrics::default(), runs_in(work.path()), &live, Duration::from_hours(1), 2);
        assert_eq!(names.map(|name| runs.join(name).exists()), [true, false, false, true, true]);
    }

    #[test]
    fn the_time_counts_from_the_end_and_not_from_the_last_file() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandbox = work.path().join("slaves/a/frameworks/f/executors/e/runs/c");
        fs::create_dir_all(&sandbox).expect("writable");
        let long_ago = Timespec { tv_sec: 1, tv_nsec: 0 };
        let long_ago = Timestamps { last_access: long_ago, last_modification: long_ago };
        rustix::fs::utimensat(CWD, &sandbox, &long_ago, AtFlags::empty()).expect("it is ours");
        let hour = Duration::from_secs(3_600);
        sweep(
            &GcMetrics::default(),
            vec![sandbox.clone()],
            &BTreeSet::from(["c".to_owned()]),
            hour,
            9,
        );
        sweep(&GcMetrics::default(), vec![sandbox.clone()], &BTreeSet::new(), hour, 9);
        assert!(sandbox.exists(), "it ended a moment ago");
    }
}
