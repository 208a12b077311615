//! Holds a container's processes together, so that all of them are found and killed.

use std::fs;
use std::path::{Path, PathBuf};

use meros_launcher::LAUNCHER_GROUP;
use meros_launcher::{cgroups, tree};
use meros_proto::containers::Limits;
use meros_proto::v1::ResourceStatistics;

use super::controller::{Controller, Settings, Setup, set};
use super::hierarchy::{self, Hierarchy};
use super::{cpu, statistics::TICKS_PER_SECOND};

/// The controller.
#[derive(Debug)]
pub(super) struct Processes(pub(super) Hierarchy);

impl Processes {
    /// Finds a hierarchy for them.
    ///
    /// # Errors
    /// Why there is none, and what follows, for the operator.
    pub(super) fn detect(setup: &Setup<'_>) -> Result<Self, String> {
        hierarchy::tracking(setup.mounts, setup.instance).map(Self).map_err(|why| {
            format!(
                "{why}: tasks are not limited in CPU and memory, and their processes are found by \
                 parent and session only"
            )
        })
    }

    /// The containers that have a cgroup below `instance`, with the processes in it.
    pub(super) fn tracked(&self, instance: &str) -> Vec<(String, Vec<i32>)> {
        let dir: PathBuf = cgroups::instance_dir(&self.0.root, instance);
        let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
        let groups = entries.filter_map(Result::ok).filter(|entry| {
            entry.file_type().is_ok_and(|kind| kind.is_dir()) && entry.file_name() != LAUNCHER_GROUP
        });
        let with_processes = groups.filter_map(|group| {
            let found = cgroups::processes(&group.path()).unwrap_or_default();
            let pids = found.into_iter().map(|pid| pid.as_raw_nonzero().get()).collect();
            Some((group.file_name().into_string().ok()?, pids))
        });
        with_processes.collect()
    }
}

impl Controller for Processes {
    fn hierarchy(&self) -> Option<&Hierarchy> {
        Some(&self.0)
    }

    /// Every container has a cgroup here.
    fn settings(&self, _limits: &Limits) -> Option<Settings> {
        Some(Vec::new())
    }

    fn measure(&self, usage: &mut ResourceStatistics, cgroup: &Path, _pid: u32) {
        // The v2 tree counts time without the controller, too.
        cpu::count(usage, self.0.version, cgroup);
    }
}

/// Sums up over the processes that descend from a container's first one what no cgroup has counted.
pub(super) fn count(usage: &mut ResourceStatistics, pid: u32) {
    let Ok(pid) = i32::try_from(pid) else { return };
    let (mut user, mut system, mut pages) = (0, 0, 0);
    let (mut processes, mut threads) = (0, 0);
    for pid in tree::descendants(pid) {
        let Some(fields) = tree::stat_fields(pid) else { continue };
        // proc(5) counts from 1, and two come before: 14 is utime, 15 stime, 20 threads, 24 rss.
        let field =
            |number: usize| fields.get(number - 3).and_then(|text| text.parse::<u64>().ok());
        let of = |number| field(number).unwrap_or_default();
        // With the times of children that have ended, or a shell script would seem to be idle.
        user += of(14) + of(16);
        system += of(15) + of(17);
        pages += of(24);
        processes += 1;
        threads += u32::try_from(of(20)).unwrap_or_default();
    }
    if processes == 0 {
        return;
    }
    set(&mut usage.cpus_user_time_secs, Some(user as f64 / TICKS_PER_SECOND));
    set(&mut usage.cpus_system_time_secs, Some(system as f64 / TICKS_PER_SECOND));
    set(&mut usage.mem_rss_bytes, Some(pages * rustix::param::page_size() as u64));
    usage.processes = Some(processes);
    usage.threads = Some(threads);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_cgroups_processes_are_counted() {
        let mut usage = ResourceStatistics::default();
        count(&mut usage, std::process::id());
        assert!(usage.processes.is_some_and(|count| count >= 1), "{usage:?}");
        assert!(usage.mem_rss_bytes.is_some_and(|bytes| bytes > 100_000), "{usage:?}");
        let mut nobody = ResourceStatistics::default();
        count(&mut nobody, u32::MAX);
        assert_eq!(nobody, ResourceStatistics::default());
    }
}
