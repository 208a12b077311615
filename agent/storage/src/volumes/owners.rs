//! Adapts the owners in a directory that has come from another host.
//!
//! A task of the type DOCKER has the host's ids where a daemon runs it, and those of `--userns-remap` where the built-in
//! runtime does. So after a move, a restore or an import it may own none of its files. A mark beside the directory
//! stays until its first writer starts. Nothing changes owners later, when tasks of both kinds may share it.
//!
//! The change of owners leaves the ids in ACL entries as they are.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use meros_agent_base::tree_walk::TreeWalk;
use meros_proto::containers::RuntimeKind;
use meros_runtime::whole_file::sync_folder;
use rustix::fs::{AtFlags, Gid, Uid, chownat, syncfs};

use super::state::Drivers;

const MARK: &str = "arrived-v1";
/// The number of ids that a container has.
const IDS: u32 = 1 << 16;

/// Maps the ids of one range to those of another. Each is named by its first id, and they don't overlap.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shift {
    from: u32,
    to: u32,
}

impl Shift {
    /// The shift to the ids that tasks of the type DOCKER have on this agent.
    pub(super) fn for_docker_tasks(drivers: &Drivers) -> Option<Self> {
        let is_root = rustix::process::geteuid().is_root();
        let remapped = drivers.containers.userns_remap.filter(|first| is_root && *first >= IDS)?;
        Some(match drivers.runtimes.get(RuntimeKind::Docker) {
            Some(_) => Self { from: remapped, to: 0 },
            None => Self { from: 0, to: remapped },
        })
    }

    fn map(self, id: u32) -> Option<u32> {
        id.checked_sub(self.from).filter(|inner| *inner < IDS)?.checked_add(self.to)
    }

    /// The top directory tells whether the shift is needed, so it changes last, and a crash leaves nothing half done.
    fn apply(self, directory: &Path) -> io::Result<()> {
        let top = fs::symlink_metadata(directory)?;
        let Some(top_owner) = self.map(top.uid()) else { return Ok(()) };
        let mut result = Ok(());
        TreeWalk::default().step(directory, usize::MAX, |entry| {
            let (uid, gid) = (self.map(entry.stat.st_uid), self.map(entry.stat.st_gid));
            if result.is_ok() && entry.stat.st_ino != top.ino() && uid.or(gid).is_some() {
                let (uid, gid) = (uid.map(Uid::from_raw), gid.map(Gid::from_raw));
                result = chownat(entry.folder, entry.name, uid, gid, AtFlags::SYMLINK_NOFOLLOW);
            }
        });
        result?;
        let opened = File::open(directory)?;
        syncfs(&opened)?;
        lchown(directory, Some(top_owner), self.map(top.gid()))?;
        opened.sync_all()
    }
}

/// Records that the files of `directory` come from elsewhere. Blocks.
pub(super) fn mark_arrival(directory: &Path) -> io::Result<()> {
    File::create(directory.with_file_name(MARK))?;
    sync_folder(directory)
}

/// Prepares `directory` for a writer, if that is the first since its arrival. Blocks.
pub(super) fn adapt(directory: &Path, shift: Option<Shift>) -> io::Result<()> {
    let mark = directory.with_file_name(MARK);
    if !mark.try_exists()? {
        return Ok(());
    }
    // A failed import leaves only the mark.
    if let Some(shift) = shift.filter(|_| directory.exists()) {
        shift.apply(directory)?;
    }
    fs::remove_file(mark)?;
    sync_folder(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_writer_after_an_arrival_shifts_owners_and_no_link_is_followed() {
        if !rustix::process::geteuid().is_root() {
            return eprintln!("skipped: needs root");
        }
        let home = tempfile::tempdir().expect("a temporary directory");
        let paths = ["data", "data/a", "data/a/file", "data/link", "data/done", "outside"];
        let paths = paths.map(|path| home.path().join(path));
        let [data, folder, file, link, done, outside] = &paths;
        fs::create_dir_all(folder).expect("writable");
        // An interrupted shift has reached the second.
        for (path, id) in [(file, 999), (done, 200_005), (outside, 0)] {
            fs::write(path, "").and_then(|()| lchown(path, Some(id), Some(id))).expect("writable");
        }
        std::os::unix::fs::symlink(outside, link).expect("a link");
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/0.4.0/arrived-v1");
        fs::copy(sample, home.path().join("arrived-v1")).expect("writable");
        let owners_after = |from, to| {
            adapt(data, Some(Shift { from, to })).expect("root may");
            let found = paths.each_ref().map(|path| fs::symlink_metadata(path).expect("it exists"));
            assert!(found.iter().all(|it| it.uid() == it.gid()));
            found.map(|it| it.uid())
        };
        let remapped = [200_000, 200_000, 200_999, 200_000, 200_005, 0];
        assert_eq!(owners_after(0, 200_000), remapped);
        assert_eq!(owners_after(200_000, 0), remapped);
        mark_arrival(data).expect("writable");
        assert_eq!(owners_after(200_000, 0), [0, 0, 999, 0, 5, 0]);
    }
}
