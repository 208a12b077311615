//! The folder in which an agent keeps the `VOLUME`s of an image from one task of an instance to the next. Blocks.
//!
//! ```text
//! holder          the container that had it last
//! paths           the paths of that container's volumes, one in each line
//! owner           set while a framework wants the folder to last: its id and the label of its tasks, as JSON
//! trash-as        set once it no longer has to last: the role and the label under which its volumes go to the trash
//! DIGEST/data     the files at the path with this digest, in the built-in runtime
//! DIGEST.docker   the name of the daemon's volume for that path
//! DIGEST.copied   the directory of the named volume that has taken the files at that path over
//! DIGEST.outdated the same, after a container has had them here again
//! image-DIGEST    what containers of the image with this id have changed in it, with the label MEROS_KEEP_FILES
//! revision        the label MEROS_REVISION of those containers
//! sent-DIGEST     the writable copy of one version of sent files at one path. If it may hold data, `target` has that path,
//!                 and `original` the digest that a single file had at first
//! ```
//! It exists only if the image has a `VOLUME`, or the task has such a copy or that label.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_proto::ids::ContainerId;
use meros_runtime::private;
use meros_runtime::whole_file::{replace, sync_folder};

use crate::digest::HashingReader;
use crate::{Digest, Image, Seed, tree};

const HOLDER: &str = "holder";
const PATHS: &str = "paths";
const OWNER: &str = "owner";
const TRASH_AS: &str = "trash-as";
const TARGET: &str = "target";
const ORIGINAL: &str = "original";
const REVISION: &str = "revision";
const CHANGES: &str = "image-";
const DOCKER: &str = "docker";
const COPIED: &str = "copied";
const OUTDATED: &str = "outdated";
/// How many of an image's volumes are kept. Each begins as a copy.
pub const KEPT_VOLUMES_MAX: usize = 32;

/// The path of such a folder. The errors of its methods are those of the operating system.
#[derive(Debug, Clone)]
pub struct VolumeFolder(pub PathBuf);

/// Where the files of one `VOLUME` are.
#[derive(Debug, PartialEq, Eq)]
pub enum KeptFiles {
    /// In the built-in runtime.
    Directory(PathBuf),
    /// In the volume of Docker's daemon with this name.
    InDaemon(String),
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl VolumeFolder {
    /// Creates it if it is missing, and records that `container` has it.
    pub fn take(&self, container: &ContainerId) -> io::Result<()> {
        if !self.0.try_exists()? {
            // Users of the host must not reach the setuid programs of containers.
            private::make_folder(&self.0.with_file_name(""))?;
            private::make_folder(&self.0)?;
            self.0.ancestors().take(2).try_for_each(sync_folder)?;
        }
        if self.holder().as_ref() != Some(container) {
            fs::write(self.0.join(PATHS), "")?;
        }
        // Not synced: no container outlives the host's page cache.
        fs::write(self.0.join(HOLDER), container.as_str())
    }

    /// The container that has taken it last.
    pub fn holder(&self) -> Option<ContainerId> {
        ContainerId::parse(&fs::read_to_string(self.0.join(HOLDER)).ok()?).ok()
    }

    /// Records that its holder has a volume at `path`.
    pub fn add_path(&self, path: &Path) -> io::Result<()> {
        if self.file_of(path, COPIED).try_exists()? {
            fs::rename(self.file_of(path, COPIED), self.file_of(path, OUTDATED))?;
            sync_folder(&self.file_of(path, OUTDATED))?;
        }
        let mut file = fs::File::options().append(true).create(true).open(self.0.join(PATHS))?;
        writeln!(file, "{}", path.display())
    }

    /// Where the files are that a new volume with this `directory` at `path` takes over, unless another one has.
    pub fn files_for(&self, path: &Path, directory: &Path) -> io::Result<Option<KeptFiles>> {
        if read_if_there(&self.file_of(path, COPIED))?.is_some_and(|it| Path::new(&it) != directory)
        {
            return Ok(None);
        }
        let data = self.0.join(name_of(path)).join("data");
        match data.try_exists()? {
            true => Ok(Some(KeptFiles::Directory(data))),
            false => Ok(read_if_there(&self.file_of(path, DOCKER))?.map(KeptFiles::InDaemon)),
        }
    }

    /// Records that the volume with this `directory` has taken the files at `path` over.
    pub fn set_copied(&self, path: &Path, directory: &Path) -> io::Result<()> {
        replace(&self.file_of(path, COPIED), directory.as_os_str().as_encoded_bytes(), 0o600)?;
        tree::remove(&self.file_of(path, OUTDATED))
    }

    /// Whether a container has had the files at `path` again since they were copied to `directory`.
    pub fn is_copy_outdated(&self, path: &Path, directory: &Path) -> io::Result<bool> {
        Ok(read_if_there(&self.file_of(path, OUTDATED))?
            .is_some_and(|it| Path::new(&it) == directory))
    }

    fn file_of(&self, path: &Path, extension: &str) -> PathBuf {
        self.0.join(name_of(path)).with_extension(extension)
    }

    /// The paths of its holder's volumes. `None`: an earlier release has started that container.
    pub fn paths(&self) -> Option<Vec<String>> {
        let text = fs::read_to_string(self.0.join(PATHS)).ok()?;
        Some(text.lines().map(str::to_owned).collect())
    }

    /// For whom it has to last. `None`: it expires.
    pub fn owner(&self) -> io::Result<Option<String>> {
        read_if_there(&self.0.join(OWNER))
    }

    /// Records for whom it has to last, or that it expires again.
    pub fn set_owner(&self, owner: Option<&str>) -> io::Result<()> {
        match owner {
            Some(owner) => replace(&self.0.join(OWNER), owner.as_bytes(), 0o600),
            None => fs::remove_file(self.0.join(OWNER)),
        }
    }

    /// Records that its volumes go to the trash when it expires.
    pub fn set_trash_name(&self, role: &str, label: &str) -> io::Result<()> {
        replace(&self.0.join(TRASH_AS), format!("{role}\n{label}").as_bytes(), 0o600)
    }

    /// That role and label. `None`: it never had to last.
    pub fn trash_name(&self) -> Option<(String, String)> {
        let text = fs::read_to_string(self.0.join(TRASH_AS)).ok()?;
        text.split_once('\n').map(|(role, label)| (role.to_owned(), label.to_owned()))
    }

    /// The directory for `path`. A new one has the image's files, or else belongs to `user`.
    pub fn directory(
        &self,
        image: &Image,
        path: &Path,
        user: Option<(u32, u32)>,
    ) -> io::Result<PathBuf> {
        let own = self.0.join(name_of(path));
        let data = own.join("data");
        if !data.try_exists()? {
            private::make_folder(&own)?;
            sync_folder(&own)?;
            Seed::expect(&data)?;
        }
        if let Some(seed) = Seed::begin(&data, HOLDER)? {
            seed.fill(Some((image, path)), user)?;
            seed.finish()?;
        }
        Ok(data)
    }

    /// The directories that may hold data, each with its path. That of an earlier image's `VOLUME` is empty.
    pub fn directories(&self) -> io::Result<Vec<(String, PathBuf)>> {
        let (paths, mut all) = (self.paths().unwrap_or_default(), Vec::new());
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            let (name, data) = (entry.file_name(), entry.path().join("data"));
            let path = paths.iter().find(|path| *name_of(Path::new(path)) == *name);
            if data.is_dir() && name.as_encoded_bytes().iter().all(u8::is_ascii_hexdigit) {
                all.push((path.cloned().unwrap_or_default(), data));
            } else if let Ok(target) = fs::read_to_string(entry.path().join(TARGET)) {
                all.push((target, entry.path()));
            }
        }
        Ok(all)
    }

    /// The directory for all changes to `image`. Those to another image would hide the wrong files.
    pub fn changes_to(&self, image: &Image) -> PathBuf {
        self.0.join(format!("{CHANGES}{}", &image.id.hex()[..16]))
    }

    /// Deletes the changes to images that containers of another revision have made.
    pub fn begin_revision(&self, revision: &str) -> io::Result<()> {
        let file = self.0.join(REVISION);
        match fs::read_to_string(&file) {
            Ok(earlier) if earlier == revision => return Ok(()),
            Ok(_) => {
                for entry in fs::read_dir(&self.0)? {
                    let entry = entry?;
                    if entry.file_name().as_encoded_bytes().starts_with(CHANGES.as_bytes()) {
                        tree::remove(&entry.path())?;
                    }
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        replace(&file, revision.as_bytes(), 0o600)
    }

    /// The directory for the copy of the sent files with this digest that a container has at `target`.
    pub fn copy_of_sent(&self, digest: &str, target: &str) -> PathBuf {
        self.0.join(format!(
            "sent-{}",
            name_of(&Path::new(digest).join(target.trim_start_matches('/')))
        ))
    }

    /// Records in a new `copy` of sent files that it may hold data, and where containers have it. `top` is in it.
    pub fn mark_as_data(copy: &Path, top: &Path, target: &str) -> io::Result<()> {
        if top.is_file() {
            let digest = HashingReader::new(fs::File::open(top)?).finish()?;
            fs::write(copy.join(ORIGINAL), digest.hex())?;
        }
        fs::write(copy.join(TARGET), target)
    }

    /// An earlier copy for `target` that began with the same bytes as the marked `copy`, as before a `chmod`.
    pub fn copy_of_same_file(&self, copy: &Path, target: &str) -> io::Result<Option<PathBuf>> {
        let original = |copy: &Path| fs::read(copy.join(ORIGINAL)).ok();
        let Some(wanted) = original(copy) else { return Ok(None) };
        let mut all = self.directories()?.into_iter().filter(|(path, _)| path == target);
        Ok(all.find(|(_, other)| original(other).as_ref() == Some(&wanted)).map(|found| found.1))
    }

    /// Deletes the marked copies for `target` that no container has changed. They can be downloaded again.
    pub fn delete_unchanged_copies(&self, target: &str) -> io::Result<()> {
        for (_, copy) in self.directories()?.into_iter().filter(|(path, _)| path == target) {
            let Ok(mark) = fs::metadata(copy.join(TARGET)) else { continue };
            let mut entries = fs::read_dir(&copy)?.flatten();
            if !entries.any(|entry| has_changed(&entry.path(), change_time(&mark))) {
                tree::remove(&copy)?;
            }
        }
        Ok(())
    }

    /// The name of the daemon's volume for `path`. It is on record before the daemon hears of it.
    pub fn docker_volume(&self, container: &ContainerId, path: &Path) -> io::Result<String> {
        let file = self.file_of(path, DOCKER);
        if !file.try_exists()? {
            replace(&file, format!("meros-{container}-{}", name_of(path)).as_bytes(), 0o600)?;
        }
        fs::read_to_string(file)
    }

    /// The path at which its holder has the daemon's volume with this name. That of an earlier image's is empty.
    pub fn path_of_docker_volume(&self, name: &str) -> String {
        let mut paths = self.paths().unwrap_or_default().into_iter();
        paths.find(|path| name.ends_with(&name_of(Path::new(path)))).unwrap_or_default()
    }

    /// The names of all its volumes in the daemon.
    pub fn docker_volumes(&self) -> io::Result<Vec<String>> {
        let all: Vec<_> =
            fs::read_dir(&self.0)?.map(|it| Ok(it?.path())).collect::<io::Result<_>>()?;
        let files = all.into_iter().filter(|it| it.extension().is_some_and(|it| it == DOCKER));
        files.map(fs::read_to_string).collect()
    }
}

fn read_if_there(file: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Unlike the time of modification, no program can set it.
fn change_time(metadata: &fs::Metadata) -> (i64, i64) {
    (metadata.ctime(), metadata.ctime_nsec())
}

/// Whether anything at or below `path` has changed after that time, or can't be read.
fn has_changed(path: &Path, since: (i64, i64)) -> bool {
    let Ok(metadata) = fs::symlink_metadata(path) else { return true };
    if change_time(&metadata) > since {
        return true;
    }
    let is_changed =
        |entry: io::Result<fs::DirEntry>| entry.map_or(true, |it| has_changed(&it.path(), since));
    metadata.is_dir() && fs::read_dir(path).map_or(true, |mut entries| entries.any(is_changed))
}

fn name_of(path: &Path) -> String {
    Digest::of(path.as_os_str().as_encoded_bytes()).hex()[..16].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_of_sent_files_that_a_container_has_changed_outlasts_its_version() {
        let top = tempfile::tempdir().unwrap();
        let folder = VolumeFolder(top.path().to_owned());
        let copies = [("one", "/db"), ("two", "/db"), ("one", "/other")].map(|(digest, target)| {
            let copy = folder.copy_of_sent(digest, target);
            fs::create_dir_all(copy.join("content")).unwrap();
            fs::write(copy.join("content/rows"), "sent").unwrap();
            VolumeFolder::mark_as_data(&copy, &copy.join("content"), target).unwrap();
            copy
        });
        let marked = change_time(&fs::metadata(copies[0].join(TARGET)).unwrap());
        // The clock of files has steps.
        while !has_changed(&copies[0].join("content"), marked) {
            fs::write(copies[0].join("content/rows"), "written").unwrap();
        }
        folder.delete_unchanged_copies("/db").unwrap();
        assert_eq!(copies.map(|copy| copy.exists()), [true, false, true]);
    }

    #[test]
    fn one_volume_takes_files_over_until_a_container_has_them_again() {
        let top = tempfile::tempdir().unwrap();
        let folder = VolumeFolder(top.path().to_owned());
        let [path, first, second] = ["/data", "/volumes/1", "/volumes/2"].map(Path::new);
        assert_eq!(folder.files_for(path, first).unwrap(), None);
        let name = folder.docker_volume(&ContainerId::parse("a").unwrap(), path).unwrap();
        folder.set_copied(path, first).unwrap();
        assert_eq!(folder.files_for(path, second).unwrap(), None);
        assert!(!folder.is_copy_outdated(path, first).unwrap());

        folder.add_path(path).unwrap();
        assert!(folder.is_copy_outdated(path, first).unwrap());
        assert_eq!(folder.files_for(path, second).unwrap(), Some(KeptFiles::InDaemon(name)));
    }

    #[test]
    fn the_stored_sample_names_its_holder_and_keeps_its_volume_for_the_next() {
        let sample =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.3.0/image-volumes");
        let (folder, next) = (VolumeFolder(sample), ContainerId::parse("next").unwrap());
        assert_eq!(folder.holder().unwrap().as_str(), "first");
        let name = folder.docker_volume(&next, Path::new("/data")).unwrap();
        assert!(name.starts_with("meros-first-"), "{name}");
        assert_eq!(folder.docker_volumes().unwrap(), [name]);
        assert_eq!((folder.paths(), folder.owner().unwrap()), (None, None));
    }

    #[test]
    fn the_stored_sample_of_a_lasting_folder_names_its_paths_and_its_owner() {
        let sample =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.5.0/image-volumes");
        let folder = VolumeFolder(sample);
        assert_eq!(folder.paths().unwrap(), ["/data"]);
        assert_eq!(folder.owner().unwrap().unwrap(), r#"["marathon","instance 1 db"]"#);
        assert_eq!(folder.trash_name().unwrap(), ("shop".to_owned(), "instance 1 db".to_owned()));
    }
}
