//! Stops containers for a moment, so that their files can be read as they are at one instant.
//!
//! The launcher freezes their cgroups, and thaws them after [`FREEZE_MAX`] whatever becomes of the agent. That holds
//! for Docker's containers too: its daemon pauses them by the same freezer, but would not end a pause by itself.

use std::collections::HashMap;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use meros_launcher::freezer::{can_freeze, is_frozen, thaw};
use meros_launcher::wire::Order;
use meros_proto::ids::ContainerId;
use meros_proto::spans;
use meros_runtime::sync::lock;
use tokio::sync::OwnedMutexGuard;

use super::actor::{Request, millis};
use super::{Cgroups, Containerizer};

/// The longest time for which a task is frozen.
pub const FREEZE_MAX: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);
/// No check lasts longer, so older freezes are forgotten.
const REMEMBERED: Duration = Duration::from_hours(1);
/// The digits of the id after which Docker and Podman name a container's cgroup.
const DAEMON_ID_DIGITS: usize = 64;

/// The freezes of one agent.
#[derive(Debug, Default)]
pub(super) struct Freezes {
    /// The launcher knows the orders.
    pub(super) are_possible: AtomicBool,
    /// There is one freeze at a time, so that none ends another.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// When the last freeze in each outermost container has ended, or will at the latest.
    ends: Mutex<HashMap<ContainerId, Instant>>,
}

/// Containers with the cgroups that hold their processes.
#[derive(Debug, Clone)]
pub struct Freezable {
    containerizer: Containerizer,
    groups: Vec<(ContainerId, PathBuf)>,
}

/// Dropping it thaws the containers.
#[derive(Debug)]
pub struct Frozen {
    containers: Freezable,
    began: Instant,
    _turn: OwnedMutexGuard<()>,
}

impl Containerizer {
    /// Finds the cgroups of running containers. Those of a daemon come with their main process. Blocks.
    ///
    /// # Errors
    /// Why one of them can't be frozen.
    pub fn freezable(&self, all: Vec<(ContainerId, Option<i32>)>) -> Result<Freezable, String> {
        if !self.provisioner.freezes.are_possible.load(Ordering::Relaxed) {
            return Err("the agent's launcher is too old to freeze tasks".to_owned());
        }
        let with_group = |(id, pid): (ContainerId, Option<i32>)| {
            let group = match self.get(&id) {
                Some(_) => self.cgroups().holding(id.as_str()),
                None => pid.and_then(group_of_daemon),
            };
            let why = "a task is not running, or has no cgroup that the agent can freeze";
            Ok((id, group.filter(|group| can_freeze(group)).ok_or(why)?))
        };
        let groups = all.into_iter().map(with_group).collect::<Result<_, String>>()?;
        Ok(Freezable { containerizer: self.clone(), groups })
    }

    /// Whether the container, or another one of its pod, was frozen at any moment since that time.
    pub fn was_frozen_since(&self, container: &ContainerId, time: Instant) -> bool {
        lock(&self.provisioner.freezes.ends).get(&container.root()).is_some_and(|end| *end >= time)
    }
}

impl Freezable {
    /// Returns when all their processes have stopped.
    ///
    /// # Errors
    /// They haven't in time, or one has ended.
    pub async fn freeze(&self) -> Result<Frozen, String> {
        let turn = Arc::clone(&self.containerizer.provisioner.freezes.turn).lock_owned().await;
        // Whoever has paused it would not expect it to be thawed.
        if self.paths().any(is_frozen) {
            return Err("a task was paused by another program".to_owned());
        }
        let frozen = Frozen { containers: self.clone(), began: Instant::now(), _turn: turn };
        self.note_end(frozen.began + FREEZE_MAX);
        self.order(|group| Order::Freeze { group, limit_ms: millis(FREEZE_MAX) });
        while !self.paths().all(is_frozen) {
            frozen.check_time()?;
            if !self.paths().all(can_freeze) {
                return Err("a task has ended meanwhile".to_owned());
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Ok(frozen)
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        self.groups.iter().map(|(_, group)| group.as_path())
    }

    fn order(&self, order: impl Fn(Vec<u8>) -> Order) {
        for group in self.paths() {
            self.containerizer.send(Request::Freezer(order(group.as_os_str().as_bytes().to_vec())));
        }
    }

    fn note_end(&self, end: Instant) {
        let mut ends = lock(&self.containerizer.provisioner.freezes.ends);
        ends.retain(|_, earlier| earlier.elapsed() < REMEMBERED);
        ends.extend(self.groups.iter().map(|(id, _)| (id.root(), end)));
    }
}

impl Frozen {
    /// Completes when the launcher thaws the containers by itself.
    pub async fn expired(&self) {
        tokio::time::sleep_until((self.began + FREEZE_MAX).into()).await;
    }

    /// Thaws the containers, and returns for how long they were frozen.
    ///
    /// # Errors
    /// They have run meanwhile.
    pub fn thaw(self) -> Result<Duration, String> {
        let have_stayed = self.containers.paths().all(is_frozen);
        self.check_time()?;
        have_stayed.then(|| self.began.elapsed()).ok_or_else(|| "a task has ended meanwhile".into())
    }

    fn check_time(&self) -> Result<(), String> {
        match self.began.elapsed() < FREEZE_MAX {
            true => Ok(()),
            false => Err(format!("its tasks can be frozen for only {}", spans::text(FREEZE_MAX))),
        }
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // The launcher may have died, or be behind with its orders.
        self.containers.paths().for_each(thaw);
        self.containers.order(|group| Order::Thaw { group });
        self.containers.note_end(Instant::now());
    }
}

/// The cgroup of the container whose main process this is. Only its name proves that it holds nothing else.
fn group_of_daemon(pid: i32) -> Option<PathBuf> {
    let own = Cgroups::of_process(std::process::id().cast_signed());
    let mut groups = Cgroups::of_process(pid).into_iter().filter_map(|it| named_by_daemon(&it));
    groups.find(|group| !own.iter().any(|of_agent| of_agent.starts_with(group)))
}

/// The process may have moved to a cgroup below that of its container.
fn named_by_daemon(group: &Path) -> Option<PathBuf> {
    let is_id = |part: &str| {
        part.len() == DAEMON_ID_DIGITS && part.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let has_id = |group: &&Path| {
        group.file_name().is_some_and(|name| name.to_string_lossy().split(['-', '.']).any(is_id))
    };
    group.ancestors().find(has_id).map(Path::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cgroup_with_the_id_of_a_container_is_taken_for_it() {
        let with_id = |path: &str| PathBuf::from(path.replace("ID", &"0a".repeat(32)));
        for (group, expected) in [
            ("/freezer/docker/ID", Some("/freezer/docker/ID")),
            ("/system.slice/docker-ID.scope/init.scope", Some("/system.slice/docker-ID.scope")),
            ("/system.slice/docker.service", None),
            ("/", None),
        ] {
            assert_eq!(named_by_daemon(&with_id(group)), expected.map(with_id), "{group}");
        }
    }
}
