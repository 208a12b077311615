//! The cgroup that systemd delegates to the agent's tasks.
//!
//! It belongs to a unit of its own, since the agent's unit is restarted while tasks run. Their names don't begin
//! with `meros`, so that `systemctl restart 'meros*'` ends no task.

use std::io;
use std::path::Path;
use std::process::Command;

use meros_launcher::cgroups;
use tracing::info;

use super::hierarchy::Mount;

const SLICE: &str = "tasks.slice";
const UNIT: &str = "tasks-of-meros.service";

/// Chooses where an agent's groups are: in the unit's cgroup or at the top of each hierarchy.
///
/// They stay where they are while a launcher or task is in them.
///
/// # Errors
/// The unit is wanted and doesn't run. The groups are at the top then.
pub(super) fn place(mounts: &mut [Mount], instance: &str, is_wanted: bool) -> Result<(), String> {
    let unit = Path::new(SLICE).join(UNIT);
    let is_occupied = |below: &Path| {
        let processes = |mount: &Mount| {
            cgroups::processes(&cgroups::instance_dir(&mount.path.join(below), instance))
        };
        mounts.iter().any(|mount| processes(mount).is_ok_and(|found| !found.is_empty()))
    };
    if !is_occupied(&unit) {
        if !is_wanted {
            return Ok(());
        }
        if is_occupied(Path::new("")) {
            info!("tasks move into {UNIT} at the next boot");
            return Ok(());
        }
        if !mounts.iter().any(|mount| mount.path.join(&unit).is_dir()) {
            return Err(format!("{UNIT} doesn't run: tasks are outside of systemd's units"));
        }
    }
    for mount in mounts {
        mount.root = mount.path.join(&unit);
    }
    Ok(())
}

/// Sets properties such as `MemoryLow=1024` until the next boot. systemd would undo a write to the files.
pub(super) fn set_slice(properties: &[String]) -> io::Result<()> {
    let mut command = Command::new("systemctl");
    let output = command.args(["set-property", "--runtime", SLICE]).args(properties).output()?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::hierarchy;
    use super::*;

    #[test]
    fn groups_stay_where_tasks_are() {
        let unit = "tasks.slice/tasks-of-meros.service";
        for (is_wanted, has_unit, occupied, expected) in [
            (true, true, None, Ok(unit)),
            (false, true, None, Ok("")),
            (true, true, Some(""), Ok("")),
            (false, true, Some(unit), Ok(unit)),
            (true, false, None, Err(())),
        ] {
            let dir = tempfile::tempdir().expect("a temporary directory");
            fs::create_dir_all(dir.path().join(if has_unit { unit } else { "" }))
                .expect("writable");
            if let Some(place) = occupied {
                let group = dir.path().join(place).join("meros/a");
                fs::create_dir_all(&group).expect("writable");
                fs::write(group.join("cgroup.procs"), "7\n").expect("writable");
            }
            let line = format!("1 2 0:3 / {} rw - cgroup2 cgroup2 rw", dir.path().display());
            let mut mounts = hierarchy::mounts(&line);
            let found = place(&mut mounts, "a", is_wanted).map(|()| mounts[0].root.clone());
            let expected = expected.map(|place| dir.path().join(place));
            assert_eq!(found.map_err(drop), expected, "{is_wanted} {has_unit} {occupied:?}");
        }
    }
}
