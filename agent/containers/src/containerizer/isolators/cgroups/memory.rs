//! Memory: a soft and a hard limit, and whether it was hit.
//!
//! With cgroups v1, the request of a task that can burst is its soft limit, which new kernels
//! ignore. With v2, `memory.low` protects the request.

use std::path::Path;

use meros_proto::containers::Limits;
use meros_proto::v1::ResourceStatistics;

use super::controller::{Controller, Outcome, Settings, Setup};
use super::hierarchy::{self, Hierarchy, Version};
use super::statistics::{Numbers, number};
use crate::containerizer::WaitStatus;

/// From there on a v1 limit means none.
const NO_LIMIT: u64 = 1 << 60;
/// No task gets less, as in Mesos: a shell hardly starts with less.
const LIMIT_MIN: u64 = 32 << 20;

/// The files that hold the limit.
const LIMIT_V1: &str = "memory.limit_in_bytes";
const LIMIT_V2: &str = "memory.max";
/// What is read once a task ended, in this order.
const REPORTS_V1: [&str; 3] = ["memory.oom_control", "memory.max_usage_in_bytes", "memory.failcnt"];
const REPORTS_V2: [&str; 2] = ["memory.events", "memory.peak"];

/// The controller.
#[derive(Debug)]
pub(super) struct Memory(pub(super) Hierarchy);

impl Memory {
    /// Finds the controller.
    ///
    /// # Errors
    /// Why it can't be used, and what follows, for the operator.
    pub(super) fn detect(setup: &Setup<'_>) -> Result<Self, String> {
        let hierarchy = hierarchy::controller(setup.mounts, "memory", setup.instance);
        hierarchy.map(Self).map_err(|why| format!("{why}: tasks are not limited in memory"))
    }
}

impl Controller for Memory {
    fn hierarchy(&self) -> Option<&Hierarchy> {
        Some(&self.0)
    }

    fn settings(&self, limits: &Limits) -> Option<Settings> {
        let (hard, soft) = match self.0.version {
            Version::V1 => (LIMIT_V1, ("memory.soft_limit_in_bytes", limits.mem_soft_bytes)),
            // Else memory would be taken first from the tasks that can't burst.
            Version::V2 => (LIMIT_V2, ("memory.low", limits.mem_soft_bytes.or(limits.mem_bytes))),
        };
        let setting =
            |(file, bytes): (_, Option<u64>)| Some((file, bytes?.max(LIMIT_MIN).to_string()));
        let mut settings: Settings =
            [(hard, limits.mem_bytes), soft].into_iter().filter_map(setting).collect();
        settings.first()?;
        // The whole task goes when one of its processes has to. In v1 the launcher sees to it.
        settings
            .extend((self.0.version == Version::V2).then(|| ("memory.oom.group", "1".to_owned())));
        Some(settings)
    }

    /// What is in use could not be taken back.
    fn only_raises(&self, file: &Path) -> bool {
        file.file_name().is_some_and(|name| name == LIMIT_V1 || name == LIMIT_V2)
    }

    fn reports(&self) -> &'static [&'static str] {
        match self.0.version {
            Version::V1 => &REPORTS_V1,
            Version::V2 => &REPORTS_V2,
        }
    }

    fn watches_memory(&self) -> bool {
        self.0.version == Version::V1
    }

    fn outcome(&self, status: WaitStatus, reports: &[Vec<u8>]) -> Outcome {
        let text = |index: usize| reports.get(index).map_or(&[][..], Vec::as_slice);
        let number = |index| str::from_utf8(text(index)).ok()?.trim().parse::<u64>().ok();
        let oom = match (Numbers::of(text(0)).get("oom_kill"), self.0.version) {
            (Some(kills), _) => kills > 0,
            // Before Linux 4.13 the kernel doesn't say how often it killed.
            (None, Version::V1) => {
                status == WaitStatus::Signaled(9) && number(2).is_some_and(|failures| failures > 0)
            }
            (None, Version::V2) => false,
        };
        Outcome { oom, mem_peak_bytes: number(1), cpu_micros: None }
    }

    fn measure(&self, usage: &mut ResourceStatistics, cgroup: &Path, _pid: u32) {
        let stat = Numbers::read(&cgroup.join("memory.stat"));
        let number = |file: &str| number(&cgroup.join(file));
        match self.0.version {
            Version::V1 => {
                // With those of groups below it, as the limit is.
                let total = |name: &str| stat.get(&format!("total_{name}"));
                usage.mem_total_bytes = number("memory.usage_in_bytes");
                usage.mem_limit_bytes = number(LIMIT_V1).filter(|limit| *limit < NO_LIMIT);
                usage.mem_rss_bytes = total("rss");
                usage.mem_cache_bytes = total("cache");
                usage.mem_mapped_file_bytes = total("mapped_file");
                usage.mem_swap_bytes = total("swap");
                usage.mem_unevictable_bytes = total("unevictable");
            }
            Version::V2 => {
                usage.mem_total_bytes = number("memory.current");
                usage.mem_limit_bytes = number(LIMIT_V2);
                usage.mem_rss_bytes = stat.get("anon");
                usage.mem_cache_bytes = stat.get("file");
                usage.mem_mapped_file_bytes = stat.get("file_mapped");
                usage.mem_swap_bytes = number("memory.swap.current");
                usage.mem_unevictable_bytes = stat.get("unevictable");
            }
        }
        // Under the names that they had before cgroups.
        usage.mem_anon_bytes = usage.mem_rss_bytes;
        usage.mem_file_bytes = usage.mem_cache_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containerizer::isolators::cgroups::statistics::tests::dir_with;

    fn controller(version: Version) -> Memory {
        Memory(Hierarchy::at(version, "/m"))
    }

    #[test]
    fn a_limit_is_never_below_what_a_task_needs_to_start() {
        let set = |version, bytes| {
            let limits = Limits { mem_bytes: Some(bytes), ..Limits::default() };
            controller(version).settings(&limits).expect("it has a limit")
        };
        let limit = |bytes: u64| ("memory.limit_in_bytes", bytes.to_string());
        assert_eq!(set(Version::V1, 64 << 20), [limit(64 << 20)]);
        assert_eq!(set(Version::V1, 1), [limit(32 << 20)]);
        assert_eq!(set(Version::V2, 64 << 20)[0], ("memory.max", (64_u64 << 20).to_string()));
        assert_eq!(set(Version::V2, 64 << 20)[1], ("memory.low", (64_u64 << 20).to_string()));
        assert_eq!(controller(Version::V1).settings(&Limits::default()), None);
    }

    #[test]
    fn only_a_kill_for_memory_counts_as_one() {
        let v1 = "oom_kill_disable 0\nunder_oom 0\n";
        let v2 = "low 0\nhigh 0\nmax 12\noom 1\n";
        for (version, events, failures, killed, oom) in [
            (Version::V1, format!("{v1}oom_kill 1\n"), "7\n", true, true),
            (Version::V1, format!("{v1}oom_kill 1\n"), "7\n", false, true),
            // Reclaim hit the limit, which is no harm.
            (Version::V1, format!("{v1}oom_kill 0\n"), "7\n", true, false),
            (Version::V1, v1.to_owned(), "7\n", true, true),
            (Version::V1, v1.to_owned(), "7\n", false, false),
            (Version::V1, v1.to_owned(), "0\n", true, false),
            (Version::V1, String::new(), "", true, false),
            (Version::V2, format!("{v2}oom_kill 2\noom_group_kill 1\n"), "", true, true),
            (Version::V2, format!("{v2}oom_kill 0\n"), "", true, false),
            (Version::V2, String::new(), "", true, false),
        ] {
            let reports = [events.clone().into_bytes(), b"4096\n".to_vec(), failures.into()];
            let status = if killed { WaitStatus::Signaled(9) } else { WaitStatus::Exited(1) };
            let outcome = controller(version).outcome(status, &reports);
            let expected = Outcome { oom, mem_peak_bytes: Some(4096), cpu_micros: None };
            assert_eq!(outcome, expected, "{version:?} {events}");
        }
        let without = controller(Version::V2).outcome(WaitStatus::Signaled(9), &[]);
        assert_eq!(without, Outcome::default());
    }

    #[test]
    fn both_versions_of_cgroups_count_the_same_memory_and_no_limit_is_none() {
        let v1 = |limit| {
            dir_with(&[
                ("memory.stat", "cache 1\nrss 2\ntotal_cache 4096\ntotal_rss 8192\n"),
                ("memory.usage_in_bytes", "12288\n"),
                ("memory.limit_in_bytes", limit),
            ])
        };
        let v2 = |limit| {
            dir_with(&[
                ("memory.stat", "anon 8192\nfile 4096\n"),
                ("memory.current", "12288\n"),
                ("memory.max", limit),
            ])
        };
        for (version, dir, limit) in [
            (Version::V1, v1("65536\n"), Some(65536)),
            (Version::V1, v1("9223372036854771712\n"), None),
            (Version::V2, v2("65536\n"), Some(65536)),
            (Version::V2, v2("max\n"), None),
        ] {
            let mut usage = ResourceStatistics::default();
            controller(version).measure(&mut usage, dir.path(), 1);
            let expected = ResourceStatistics {
                mem_total_bytes: Some(12288),
                mem_limit_bytes: limit,
                mem_rss_bytes: Some(8192),
                mem_anon_bytes: Some(8192),
                mem_cache_bytes: Some(4096),
                mem_file_bytes: Some(4096),
                ..Default::default()
            };
            assert_eq!(usage, expected, "{version:?}");
        }
    }
}
