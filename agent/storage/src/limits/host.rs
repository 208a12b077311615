//! Reads what the host has left, and what a container holds, with cgroups v1 or v2.
//!
//! A host that is itself a container has its limits in the root of its cgroups.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meros_agent_base::kernel_text::number;
use meros_agent_core::limits::disk::{Disk, Size};
use meros_agent_core::limits::processes::Supply;
use meros_proto::ids::ContainerId;

const CGROUPS: &str = "/sys/fs/cgroup";
/// The length of the id by which Docker names a container's cgroup.
const DOCKER_ID_CHARS: usize = 64;

/// In bytes. The page cache counts as free.
pub(super) fn memory() -> Option<Supply> {
    let meminfo = read("/proc/meminfo")?;
    let [total, free] = ["MemTotal:", "MemAvailable:"].map(|name| number(&meminfo, name, 0));
    Some(least(Supply { total: total? << 10, free: free? << 10 }, memory_in(CGROUPS.as_ref())))
}

/// Processes and threads.
pub(super) fn processes() -> Option<Supply> {
    let limits = ["pid_max", "threads-max"].map(|it| value(format!("/proc/sys/kernel/{it}")));
    let total = limits.into_iter().flatten().min()?;
    let used = read("/proc/loadavg")?.split([' ', '/']).nth(4)?.parse().ok()?;
    Some(least(Supply { total, free: total.saturating_sub(used) }, processes_in(CGROUPS.as_ref())))
}

/// The file system of a directory, with its device.
pub(crate) fn disk(path: &Path) -> Option<(u64, Disk)> {
    let (device, found) = (fs::metadata(path).ok()?.dev(), rustix::fs::statvfs(path).ok()?);
    let size = |blocks: u64, inodes| Size { bytes: blocks.saturating_mul(found.f_frsize), inodes };
    let (total, free) = (size(found.f_blocks, found.f_files), size(found.f_bavail, found.f_favail));
    Some((device, Disk { total, free }))
}

/// The bytes of a container that the kernel can't reclaim. `None` if it has no cgroup for memory.
pub(super) fn memory_of(container: &ContainerId, pid: u32) -> Option<u64> {
    held(&read(cgroup_of(container, pid, "memory")?.join("memory.stat"))?)
}

/// A container's processes and threads. `None` if it has no cgroup for them.
pub(super) fn processes_of(container: &ContainerId, pid: u32) -> Option<u64> {
    value(cgroup_of(container, pid, "pids")?.join("pids.current"))
}

/// The directory with a container's changes to its image, if its runtime uses overlayfs.
pub(super) fn layer_of(pid: u32) -> Option<PathBuf> {
    upper_directory(&read(format!("/proc/{pid}/mountinfo"))?).map(PathBuf::from)
}

fn upper_directory(mountinfo: &str) -> Option<&str> {
    let root = mountinfo.lines().find(|line| line.split(' ').nth(4) == Some("/"))?;
    let options = root.split_once(" - overlay ")?.1.split(' ').nth(1)?;
    options.split(',').find_map(|it| it.strip_prefix("upperdir="))
}

fn memory_in(root: &Path) -> Option<Supply> {
    let v1 = root.join("memory");
    let (group, limit, usage, prefix) = match v1.is_dir() {
        true => (&*v1, "memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
        false => (root, "memory.max", "memory.current", ""),
    };
    // Cgroups v1 has a number near the greatest for no limit.
    let total = value(group.join(limit)).filter(|it| *it < 1 << 60)?;
    let stat = read(group.join("memory.stat"))?;
    let cache =
        ["active_file", "inactive_file"].map(|it| number(&stat, &format!("{prefix}{it}"), 0));
    let used = value(group.join(usage))?.saturating_sub(cache.into_iter().flatten().sum());
    Some(Supply { total, free: total.saturating_sub(used) })
}

fn processes_in(root: &Path) -> Option<Supply> {
    [root.join("pids"), root.to_owned()].iter().find_map(|group| {
        let total = value(group.join("pids.max"))?;
        Some(Supply { total, free: total.saturating_sub(value(group.join("pids.current"))?) })
    })
}

fn held(stat: &str) -> Option<u64> {
    let sum = |own, shared| Some(number(stat, own, 0)? + number(stat, shared, 0).unwrap_or(0));
    sum("total_rss", "total_shmem").or_else(|| sum("anon", "shmem"))
}

fn cgroup_of(container: &ContainerId, pid: u32, controller: &str) -> Option<PathBuf> {
    own_cgroup(&read(format!("/proc/{pid}/cgroup"))?, container.as_str(), controller)
}

/// A process may be in a group below its container's, or in one that it shares with other containers.
fn own_cgroup(groups: &str, container: &str, controller: &str) -> Option<PathBuf> {
    let group = |name: &str| {
        let mut all = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
        all.find(|it| it.0 == name).map(|it| it.1)
    };
    let (mount, group) = match group(controller) {
        Some(group) => (Path::new(CGROUPS).join(controller), group),
        None => (CGROUPS.into(), group("")?),
    };
    let is_own = |name: &str| {
        name == container || name.split(['-', '.']).any(|it| it.len() == DOCKER_ID_CHARS)
    };
    // The group of a host that is itself a Docker container is above those of its tasks.
    let mut above = Path::new(group).ancestors().take(2);
    above
        .find(|it| it.file_name().and_then(|it| it.to_str()).is_some_and(is_own))
        .map(|it| mount.join(it))
}

fn least(host: Supply, group: Option<Supply>) -> Supply {
    let group = group.unwrap_or(host);
    Supply { total: host.total.min(group.total), free: host.free.min(group.free) }
}

fn read(path: impl AsRef<Path>) -> Option<String> {
    fs::read_to_string(path).ok()
}

fn value(path: impl AsRef<Path>) -> Option<u64> {
    read(path)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_limit_a_host_alike() {
        let v1 = [
            ("memory/memory.limit_in_bytes", "1000\n"),
            ("memory/memory.usage_in_bytes", "900\n"),
            (
                "memory/memory.stat",
                "active_file 1\ntotal_inactive_file 200\ntotal_active_file 100\n",
            ),
            ("pids/pids.max", "50\n"),
            ("pids/pids.current", "20\n"),
        ];
        let v2 = [
            ("memory.max", "1000\n"),
            ("memory.current", "900\n"),
            ("memory.stat", "inactive_file 200\nactive_file 100\n"),
            ("pids.max", "50\n"),
            ("pids.current", "20\n"),
        ];
        for (files, unlimited) in [(v1, "9223372036854771712\n"), (v2, "max\n")] {
            let root = tempfile::tempdir().expect("a temporary directory");
            let write = |name: &str, text: &str| {
                let path = root.path().join(name);
                fs::create_dir_all(path.with_file_name("")).and_then(|()| fs::write(path, text))
            };
            files.iter().for_each(|(name, text)| write(name, text).expect("writable"));
            assert_eq!(memory_in(root.path()), Some(Supply { total: 1_000, free: 400 }));
            assert_eq!(processes_in(root.path()), Some(Supply { total: 50, free: 30 }));
            write(files[0].0, unlimited).and(write(files[3].0, "max\n")).expect("writable");
            assert_eq!((memory_in(root.path()), processes_in(root.path())), (None, None));
        }
        assert_eq!(held("rss 1\nshmem 1\ntotal_rss 30\ntotal_shmem 4\n"), Some(34));
        assert_eq!(held("anon 30\nfile 99\nshmem 4\nanon_thp 7\n"), Some(34));
    }

    #[test]
    fn only_a_containers_own_cgroup_counts_for_it() {
        let docker = format!("system.slice/docker-{}.scope", "a".repeat(64));
        for (groups, expected) in [
            ("4:memory:/meros/a/c\n0::/meros/a/c\n", Some("memory/meros/a/c")),
            ("4:memory:/meros/a/launcher\n0::/meros/a/c\n", None),
            ("0::/meros/a/c/main.leaf\n", Some("meros/a/c")),
            ("0::/user.slice/session-1.scope\n", None),
            (&*format!("0::/{docker}\n"), Some(&*docker)),
            (&*format!("0::/{docker}/meros/a/launcher\n"), None),
        ] {
            let expected = expected.map(|it| Path::new(CGROUPS).join(it));
            assert_eq!(own_cgroup(groups, "c", "memory"), expected, "{groups}");
        }
    }

    #[test]
    fn the_layer_is_that_of_the_root() {
        let root = "9 8 0:5 / / rw master:1 - overlay overlay rw,lowerdir=/a:/b,upperdir=/d/diff,workdir=/w";
        let other = "7 9 0:6 / /x rw - overlay overlay rw,upperdir=/other";
        assert_eq!(upper_directory(&format!("{other}\n{root}\n")), Some("/d/diff"));
        assert_eq!(upper_directory(&format!("9 8 8:1 / / rw - ext4 /dev/a rw\n{other}")), None);
    }
}
