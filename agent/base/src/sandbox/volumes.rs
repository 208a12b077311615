//! Persistent volumes: directories that outlive the tasks which use them.
//!
//! A volume lies at `volumes/roles/<role>/<id>` below the agent's work directory, or below the root of
//! the disk that it was made of; one on a mounted disk is that mount. A task finds it by a link in its
//! sandbox, so that nothing keeps a task from writing to a volume that it asked for read-only.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Component, Path, PathBuf},
    thread,
};

use meros_agent_core::operations::Mark;
use meros_proto::resources::{DiskKind, Resource, Resources};
use meros_runtime::private;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;
use tracing::warn;

use super::directory::Directory;
use super::{access, removed_volumes};

/// The attribute of a volume's directory that holds its mark.
const MARK: &str = "user.meros.volume";
/// What is being deleted, beside the volumes that stay.
const DOOMED: &str = ".destroyed";

/// A volume as a task wants to see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeLink {
    /// Where, below the sandbox.
    pub container_path: PathBuf,
    /// The volume's directory.
    pub directory: PathBuf,
    /// It is made if it isn't there: a directory that only lasts as long as a sandbox.
    pub may_be_new: bool,
    /// Only a mount can enforce this.
    pub read_only: bool,
    /// Several tasks may use it at once, so it stays with the first user that writes to it.
    pub is_shared: bool,
}

/// Where the data of `volume` is; the agent works in `work_dir`.
pub fn directory(work_dir: &Path, volume: &Resource) -> PathBuf {
    let source = volume.disk().and_then(|disk| disk.source.as_ref());
    // A relative root is below the work directory, as in Mesos.
    let root = source.and_then(|source| source.root.as_deref()).unwrap_or_default();
    let root = work_dir.join(root);
    if is_mount(volume) {
        return root;
    }
    // A role under another is one directory: a space can't be in a role.
    let role = volume.reserved_role().map_or("*", |role| role.as_str()).replace('/', " ");
    let id = volume.persistence_id().unwrap_or_default();
    root.join("volumes").join("roles").join(role).join(id)
}

/// The links that a task with these resources gets.
pub fn links(work_dir: &Path, resources: &Resources) -> Vec<VolumeLink> {
    let volumes = resources.iter().filter(|one| one.is_persistent_volume());
    volumes
        .map(|volume| VolumeLink {
            container_path: volume
                .disk()
                .and_then(|disk| disk.volume.as_ref())
                .map(|volume| volume.container_path().into())
                .unwrap_or_default(),
            directory: directory(work_dir, volume),
            may_be_new: false,
            is_shared: volume.is_shared(),
            read_only: volume
                .disk()
                .and_then(|disk| disk.volume.as_ref())
                .is_some_and(|it| it.mode() == meros_proto::v1::volume::Mode::Ro),
        })
        .collect()
}

/// Makes the directory of a new volume, without whatever was there. It gets `mark`, by which it differs
/// from an older one of its name.
///
/// # Errors
/// What the system said.
pub fn create(work_dir: &Path, volume: &Resource, mark: &Mark) -> io::Result<()> {
    destroy(work_dir, volume)?;
    let directory = directory(work_dir, volume);
    make(volume, &directory)?;
    match setxattr(&directory, MARK, mark, XattrFlags::empty()) {
        // Of a mount the directory stays: its mark must not be older than what is in it.
        Ok(()) => File::open(&directory)?.sync_all(),
        // Without attributes it counts as the newer one.
        Err(Errno::NOTSUP | Errno::PERM) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn make(volume: &Resource, directory: &Path) -> io::Result<()> {
    match is_mount(volume) {
        true => fs::create_dir_all(directory),
        false => access::make_behind_gate(directory),
    }
}

/// Whether the directory of a volume is that of an older one: it was to be destroyed, and wasn't any more.
fn is_older(directory: &Path, mark: &Mark) -> bool {
    let mut found = Mark::default();
    getxattr(directory, MARK, &mut found[..]).is_ok() && found != *mark
}

/// Takes a volume's data out of the way at once. It goes to the trash, or is deleted in its own time.
///
/// # Errors
/// What the system said; the data may still be where it was.
pub fn destroy(work_dir: &Path, volume: &Resource) -> io::Result<()> {
    let directory = directory(work_dir, volume);
    if !directory.exists() || removed_volumes::take_persistent(work_dir, volume, &directory)? {
        return Ok(());
    }
    // On the same file system, so that moving is just renaming.
    let name = uuid::Uuid::new_v4().to_string();
    if !is_mount(volume) {
        let volumes = directory.ancestors().nth(3).expect("it is volumes/roles/ROLE/ID");
        let doomed = volumes.join(DOOMED);
        private::make_folder(&doomed)?;
        let doomed = doomed.join(name);
        meros_images::owner::act(|| fs::rename(&directory, &doomed))?;
        delete(doomed);
        return Ok(());
    }
    let held: Vec<_> = fs::read_dir(&directory)?.collect::<Result<_, _>>()?;
    let doomed = directory.join(DOOMED);
    for entry in held.into_iter().filter(|entry| entry.path() != doomed) {
        let place = doomed.join(&name);
        private::make_folder(&place)?;
        meros_images::owner::act(|| fs::rename(entry.path(), place.join(entry.file_name())))?;
    }
    delete(doomed);
    Ok(())
}

fn is_mount(volume: &Resource) -> bool {
    let source = volume.disk().and_then(|disk| disk.source.as_ref());
    source.is_some_and(|source| source.kind == DiskKind::Mount)
}

/// Deletes a directory on a thread of its own, since it may hold a lot.
fn delete(directory: PathBuf) {
    thread::spawn(move || {
        if let Err(error) = meros_images::tree::remove(&directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            let error = &error as &dyn std::error::Error;
            warn!(error, directory = %directory.display(), "could not delete a destroyed volume");
        }
    });
}

/// Brings the disk up to date with the log of an earlier life, which may have ended between the two:
/// `volumes` are there, empty if they were made again; `destroyed` ones are not.
///
/// # Errors
/// What the system said.
pub fn settle(
    work_dir: &Path,
    volumes: &[(Resource, Option<Mark>)],
    destroyed: &Resources,
) -> io::Result<()> {
    let place = |(volume, _): &(Resource, _)| directory(work_dir, volume);
    let kept: Vec<PathBuf> = volumes.iter().map(place).collect();
    for volume in destroyed {
        if !kept.contains(&directory(work_dir, volume)) {
            destroy(work_dir, volume)?;
        }
    }
    // Deleting runs in the background, so the folder must stay: more is moved into it meanwhile.
    let doomed = fs::read_dir(work_dir.join("volumes").join(DOOMED));
    doomed.into_iter().flatten().flatten().for_each(|entry| delete(entry.path()));
    let shared = volumes.iter().map(|(volume, _)| volume.is_shared());
    access::close_volumes(work_dir, &Vec::from_iter(kept.iter().cloned().zip(shared)));
    for ((volume, mark), directory) in volumes.iter().zip(kept) {
        match mark {
            Some(mark) if !directory.exists() || is_older(&directory, mark) => {
                create(work_dir, volume, mark)?;
            }
            _ => make(volume, &directory)?,
        }
    }
    Ok(())
}

/// Links a volume into a sandbox, and gives it to `owner` (uid, gid) unless it is theirs already. What
/// is in it stays as it is.
///
/// # Errors
/// What the system said, or that the path leads out of the sandbox.
pub fn link(sandbox: &Path, volume: &VolumeLink, owner: Option<(u32, u32)>) -> io::Result<()> {
    let VolumeLink { container_path, directory, may_be_new, .. } = volume;
    let is_below = container_path.components().all(|part| matches!(part, Component::Normal(_)));
    if !is_below || container_path.as_os_str().is_empty() {
        return Err(io::Error::other("its container path is not below the sandbox"));
    }
    if *may_be_new {
        Directory::open(Path::new("/"))?.make(directory, owner)?;
    } else {
        give(volume, owner)?;
    }
    let Some(name) =
        container_path.file_name().filter(|_| sandbox.join(container_path) != *directory)
    else {
        return Ok(());
    };
    let above = container_path.parent().unwrap_or(Path::new(""));
    Directory::open(sandbox)?.make(above, owner)?.link(name, directory)
}

/// Gives the directory of a volume to `owner` (uid, gid), unless it is theirs already. What is in it stays as it is.
///
/// # Errors
/// What the system said.
pub fn give(volume: &VolumeLink, owner: Option<(u32, u32)>) -> io::Result<()> {
    let directory = &volume.directory;
    let there = fs::metadata(directory)?;
    match owner {
        _ if volume.is_shared && (volume.read_only || there.uid() != 0) => Ok(()),
        Some((uid, gid)) if (there.uid(), there.gid()) != (uid, gid) => {
            std::os::unix::fs::chown(directory, Some(uid), Some(gid))
        }
        _ => Ok(()),
    }
}

/// Takes a volume out of a sandbox. What a task has put in its place stays.
///
/// # Errors
/// What the system said.
pub fn unlink(sandbox: &Path, volume: &VolumeLink) -> io::Result<()> {
    let VolumeLink { container_path, directory, .. } = volume;
    let above = sandbox.join(container_path.parent().unwrap_or(Path::new("")));
    match (Directory::open(&above), container_path.file_name()) {
        (Ok(above), Some(name)) => above.unlink(name, directory),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::resources::{Disk, DiskSource, Role};

    fn volume(role: &str, id: &str, source: Option<DiskSource>) -> Resource {
        let disk = Disk { source, ..Disk::persistent(id, None) };
        let text = format!("disk({role}):64");
        let disk_of = |one: Resource| one.with_disk(Some(disk));
        let resources = Resources::parse(&text, &Role::star()).expect("resources of a test");
        resources.into_iter().next().map(disk_of).expect("there is one")
    }

    #[test]
    fn a_volume_lies_where_mesos_has_it() {
        let source = |kind, root| Some(DiskSource::at(kind, Some(root)));
        for (volume, path) in [
            (volume("web", "v", None), "/work/volumes/roles/web/v"),
            (volume("web/db", "v", None), "/work/volumes/roles/web db/v"),
            (volume("web", "v", source(DiskKind::Path, "/d")), "/d/volumes/roles/web/v"),
            (volume("web", "v", source(DiskKind::Path, "d")), "/work/d/volumes/roles/web/v"),
            (volume("web", "v", source(DiskKind::Mount, "/mnt")), "/mnt"),
        ] {
            assert_eq!(directory(Path::new("/work"), &volume), Path::new(path));
        }
    }

    #[test]
    fn a_new_volume_is_empty_and_a_destroyed_one_is_gone() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let mount = work.path().join("mnt");
        let on_mount = DiskSource::at(DiskKind::Mount, mount.to_str());
        for volume in [volume("web", "v", None), volume("web", "v", Some(on_mount))] {
            let directory = directory(work.path(), &volume);
            create(work.path(), &volume, &[1; 16]).expect("writable");
            fs::write(directory.join("data"), "old").expect("writable");
            create(work.path(), &volume, &[2; 16]).expect("writable");
            assert!(!directory.join("data").exists());
            fs::write(directory.join("data"), "new").expect("writable");
            destroy(work.path(), &volume).expect("writable");
            assert!(!directory.join("data").exists());
            destroy(work.path(), &volume).expect("it is gone already");
        }
        assert!(mount.exists(), "a mount stays");
    }

    #[test]
    fn only_the_data_of_marathons_volumes_waits_for_the_trash() {
        for (role, id, has_data, expected) in [
            ("web", "db#data#1", true, Some("web persistent-db-data")),
            ("shop/a", "shop_db#pg.17#1", true, Some("shop persistent-shop-db-pg-17")),
            ("web", "db#data#1", false, None),
            ("web", "other", true, None),
        ] {
            let (work, volume) = (tempfile::tempdir().unwrap(), volume(role, id, None));
            create(work.path(), &volume, &[1; 16]).unwrap();
            if has_data {
                fs::write(directory(work.path(), &volume).join("row"), "kept").unwrap();
            }
            destroy(work.path(), &volume).unwrap();
            assert!(!directory(work.path(), &volume).exists());
            let found = removed_volumes::waiting(work.path()).pop();
            assert!(found.iter().all(|removed| removed.path.join("row").exists()));
            let title = found.map(|removed| format!("{} {}", removed.role, removed.name));
            assert_eq!(title.as_deref(), expected, "{id}");
        }
    }

    #[test]
    fn what_the_log_knows_of_volumes_holds_after_a_crash() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = |id| work.path().join("volumes/roles/web").join(id);
        for id in ["kept", "gone", "again", "unmarked"] {
            create(work.path(), &volume("web", id, None), &[1; 16]).expect("writable");
            fs::write(path(id).join("data"), "").expect("writable");
        }
        let marks = [("kept", Some(1)), ("new", Some(2)), ("again", Some(2)), ("unmarked", None)];
        let volumes =
            marks.map(|(id, mark)| (volume("web", id, None), mark.map(|byte| [byte; 16])));
        let destroyed = ["gone", "kept", "again"].map(|id| volume("web", id, None));
        for _ in 0..2 {
            settle(work.path(), &volumes, &destroyed.clone().into_iter().collect())
                .expect("writable");
        }
        assert!(path("kept").join("data").exists() && path("new").is_dir());
        assert!(path("unmarked").join("data").exists() && !path("gone").exists());
        assert!(path("again").is_dir() && !path("again").join("data").exists());
    }

    #[test]
    fn a_link_leads_to_the_volume_and_never_out_of_the_sandbox() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (sandbox, directory) = (work.path().join("sandbox"), work.path().join("volume"));
        fs::create_dir(&sandbox).and_then(|()| fs::create_dir(&directory)).expect("writable");
        fs::write(directory.join("data"), "here").expect("writable");
        let at = |path: &str| VolumeLink {
            container_path: path.into(),
            directory: directory.clone(),
            may_be_new: false,
            read_only: false,
            is_shared: false,
        };
        for path in ["data", "a/b"] {
            for _ in 0..2 {
                link(&sandbox, &at(path), None).expect("writable");
            }
            let read = fs::read_to_string(sandbox.join(path).join("data"));
            assert_eq!(read.expect("linked"), "here");
        }
        for path in ["", "../x", "/etc/x", "a/../../x"] {
            link(&sandbox, &at(path), None).expect_err(path);
        }
        let elsewhere = VolumeLink { directory: work.path().to_owned(), ..at("data") };
        link(&sandbox, &elsewhere, None).expect_err("something else is there");
    }
}
