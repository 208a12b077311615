//! A container's memory without the inactive page cache, which is what `docker stats` and Kubernetes show.

use std::fs;
use std::path::Path;

use meros_agent_base::kernel_text::number;
use meros_proto::v1::ResourceStatistics;

/// In bytes. Without a memory cgroup, the resident memory of the container's processes. Blocks.
pub(super) fn of(usage: &ResourceStatistics, pid: u32) -> Option<u64> {
    let Some(total) = usage.mem_total_bytes else { return usage.mem_rss_bytes };
    let cache = usage.mem_cache_bytes();
    // An agent in a container may not see the cgroups of its Docker daemon.
    let unmapped = cache.saturating_sub(usage.mem_mapped_file_bytes());
    Some(total.saturating_sub(inactive_cache(pid).unwrap_or(unmapped).min(cache)))
}

/// Mesos's statistics, which runtimes report, have no field for it.
fn inactive_cache(pid: u32) -> Option<u64> {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let group = |controller| {
        groups.lines().find_map(|line| line.split_once(':')?.1.strip_prefix(controller))
    };
    let (mount, group, name) = match group("memory:/") {
        Some(group) => ("/sys/fs/cgroup/memory", group, "total_inactive_file"),
        None => ("/sys/fs/cgroup", group(":/")?, "inactive_file"),
    };
    // The process may be in a group without the controller, below the container's.
    let mut above = Path::new(group).ancestors().take_while(|it| it.file_name().is_some());
    let read = |group| fs::read_to_string(Path::new(mount).join(group).join("memory.stat")).ok();
    number(&above.find_map(read)?, name, 0)
}
