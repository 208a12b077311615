//! Gives the v2 cgroups above the containers the sum of their memory protection and CPU weights.
//!
//! The kernel limits a group's protection by that of its ancestors, and shares CPUs level by level. The sums are read
//! from the groups themselves, so they are also right for containers of an earlier agent.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use meros_launcher::LAUNCHER_GROUP;
use meros_launcher::cgroups;
use tracing::warn;

use super::hierarchy::Hierarchy;
use super::statistics::number;
use super::systemd;

/// The least and the most time between two updates. An update on a busy host is slow too.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// With many containers, the pause is so many times as long as an update.
const PAUSE_FACTOR: u32 = 50;

/// The file, systemd's name for it, and the least and greatest value.
const SUMS: [(&str, &str, u64, u64); 2] =
    [("memory.low", "MemoryLow", 0, u64::MAX >> 1), ("cpu.weight", "CPUWeight", 100, 10_000)];

/// A thread that updates the sums. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Totals(mpsc::SyncSender<()>);

impl Totals {
    pub(super) fn start(hierarchy: &Hierarchy, instance: &str) -> io::Result<Self> {
        let own = cgroups::instance_dir(&hierarchy.root, instance);
        let is_delegated = hierarchy.root != hierarchy.mount;
        let (wake, woken) = mpsc::sync_channel(1);
        let work = move || {
            let mut last = Vec::new();
            for () in woken {
                let began = Instant::now();
                let properties = update(&own);
                let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                if is_delegated && properties != last {
                    match systemd::set_slice(&properties) {
                        Ok(()) => last = properties,
                        Err(error) => warn!(%error, "could not protect the memory of tasks"),
                    }
                }
                thread::sleep(pause);
            }
        };
        thread::Builder::new().name("cgroup-totals".to_owned()).spawn(work)?;
        Ok(Self(wake))
    }

    /// A container was started, resized or removed.
    pub(super) fn changed(&self) {
        // An update that is waiting already covers this change too.
        let _ = self.0.try_send(());
    }
}

/// Updates an agent's group and the one of all agents. Returns the properties of the latter.
fn update(own: &Path) -> Vec<String> {
    let mut properties = Vec::new();
    for group in own.ancestors().take(2) {
        let entries = fs::read_dir(group).into_iter().flatten().flatten();
        let children: Vec<PathBuf> = entries
            .filter(|it| {
                it.file_type().is_ok_and(|it| it.is_dir()) && it.file_name() != LAUNCHER_GROUP
            })
            .map(|it| it.path())
            .collect();
        properties.clear();
        for (file, property, least, most) in SUMS {
            let values = children.iter().filter_map(|child| number(&child.join(file)));
            let sum = values.fold(0, u64::saturating_add).clamp(least, most);
            // The controller may be missing, or the group just removed.
            let _ = cgroups::write(&group.join(file), sum.to_string().as_bytes());
            properties.push(format!("{property}={sum}"));
        }
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_gets_the_sum_of_the_one_below() {
        let top = tempfile::tempdir().expect("a temporary directory");
        for (group, low, weight) in [
            ("", "", ""),
            ("a", "", ""),
            ("a/launcher", "0", "100"),
            ("a/task-1", "4096", "150"),
            ("a/task-1/nested", "4096", "150"),
            ("a/task-2", "8192", "10"),
            ("other-agent", "4096", "100"),
        ] {
            let group = top.path().join(group);
            fs::create_dir_all(&group).expect("writable");
            fs::write(group.join("memory.low"), low).expect("writable");
            fs::write(group.join("cpu.weight"), weight).expect("writable");
        }
        assert_eq!(update(&top.path().join("a")), ["MemoryLow=16384", "CPUWeight=260"]);
        let files = ["a/memory.low", "a/cpu.weight", "memory.low", "cpu.weight"];
        assert_eq!(
            files.map(|it| number(&top.path().join(it))),
            [12_288, 160, 16_384, 260].map(Some)
        );
    }
}
