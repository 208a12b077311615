//! Stops all processes of a cgroup for a limited time, with the freezer of v1 or v2.
//!
//! The launcher does this in the agent's place, because it outlives the agent.
//!
//! Invariant: a group is thawed at its deadline, and before the launcher ends or is replaced.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::cgroups::{read_short, write};

const V2_SWITCH: &str = "cgroup.freeze";
const V2_STATE: &str = "cgroup.events";
const V1_STATE: &str = "freezer.state";

/// The groups that are frozen, with their deadlines. Dropping it thaws them.
#[derive(Debug, Default)]
pub(crate) struct Freezer(HashMap<PathBuf, Instant>);

impl Freezer {
    pub(crate) fn freeze(&mut self, group: &Path, until: Instant) {
        self.0.insert(group.to_owned(), until);
        if let Err(error) = switch(group, b"1", b"FROZEN") {
            eprintln!("could not freeze {}: {error}", group.display());
        }
    }

    pub(crate) fn thaw(&mut self, group: &Path) {
        if self.0.remove(group).is_some() {
            thaw(group);
        }
    }

    pub(crate) fn thaw_due(&mut self, now: Instant) {
        self.0.extract_if(|_, until| *until <= now).for_each(|(group, _)| thaw(&group));
    }

    pub(crate) fn thaw_all(&mut self) {
        self.0.drain().for_each(|(group, _)| thaw(&group));
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().min().copied()
    }
}

impl Drop for Freezer {
    fn drop(&mut self) {
        self.thaw_all();
    }
}

/// Whether the group exists, and has a freezer that this process may use.
pub fn can_freeze(group: &Path) -> bool {
    let is_writable = |file| rustix::fs::access(group.join(file), rustix::fs::Access::WRITE_OK);
    is_writable(V2_SWITCH).or_else(|_| is_writable(V1_STATE)).is_ok()
}

/// Whether all processes of the group have stopped. One that waits for a disk stops only afterwards.
pub fn is_frozen(group: &Path) -> bool {
    let state = read_short(&group.join(V2_STATE)).or_else(|_| read_short(&group.join(V1_STATE)));
    let is_mark = |line: &[u8]| matches!(line, b"frozen 1" | b"FROZEN");
    state.is_ok_and(|text| text.split(|byte| *byte == b'\n').any(is_mark))
}

/// Lets the processes of a group go on.
pub fn thaw(group: &Path) {
    // It fails only if the group is gone.
    let _ = switch(group, b"0", b"THAWED");
}

fn switch(group: &Path, in_v2: &[u8], in_v1: &[u8]) -> io::Result<()> {
    write(&group.join(V2_SWITCH), in_v2).or_else(|_| write(&group.join(V1_STATE), in_v1))
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;
    use std::{fs, thread};

    use super::*;

    #[test]
    fn a_process_makes_no_progress_until_the_deadline_in_both_versions() {
        for mount in ["/sys/fs/cgroup/freezer", "/sys/fs/cgroup/unified", "/sys/fs/cgroup"] {
            let group = Path::new(mount).join(format!("meros-freezer-{}", std::process::id()));
            // The hierarchy may not exist here, or belong to another user.
            if Path::new(mount).join("cgroup.procs").exists() && fs::create_dir(&group).is_ok() {
                freeze_a_writer_in(&group);
                fs::remove_dir(group).expect("it is empty");
            }
        }
    }

    fn freeze_a_writer_in(group: &Path) {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let script = "echo 0 >$0/cgroup.procs; while :; do echo >>$1; done";
        let mut shell = Command::new("sh");
        let mut child = shell.args(["-c", script]).args([group, file.path()]).spawn().expect("sh");
        let written = || file.as_file().metadata().expect("it exists").len();
        wait_until(|| written() > 0);

        let (mut freezer, until) = (Freezer::default(), Instant::now() + Duration::from_secs(5));
        assert!(can_freeze(group) && !is_frozen(group));
        freezer.freeze(group, until);
        wait_until(|| is_frozen(group));
        let before = written();
        freezer.thaw_due(until - Duration::from_millis(1));
        thread::sleep(Duration::from_millis(50));
        assert_eq!((written(), freezer.next_deadline()), (before, Some(until)));
        freezer.thaw_due(until);
        wait_until(|| written() > before);

        freezer.freeze(group, until);
        wait_until(|| is_frozen(group));
        drop(freezer);
        assert!(!is_frozen(group));
        child.kill().expect("it is ours");
        child.wait().expect("it ends");
    }

    fn wait_until(holds: impl Fn() -> bool) {
        let began = Instant::now();
        while !holds() {
            assert!(began.elapsed() < Duration::from_secs(30));
            thread::sleep(Duration::from_millis(1));
        }
    }
}
