//! Brings a new version of sent files into a folder that containers write to, and keeps what they have written.
//!
//! Only what differs from the last version is touched. Where a container has changed the same file, the sent one
//! wins, and the other moves to [`REPLACED`]. An SQLite database that a container has changed stays.

mod record;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;
use twox_hash::XxHash3_128;

use self::record::{Record, Sent};
use crate::Selection;
use crate::extended::Extended;
use crate::folders::{Attributes, open_folder};
use crate::root::{Root, about, find_in, path_of, type_of};
use crate::unpack::NewFile;

/// Below it, a folder for each merge that had a conflict, named by the milliseconds since 1970.
const REPLACED: &str = ".meros-replaced";
const SQLITE_HEADER: &[u8; 16] = b"SQLite format 3\0";
const TYPE_BITS: u32 = 0o170_000;

/// Whether `folder` has this version.
pub fn is_merged(folder: &Path, version: &str) -> bool {
    let folder = Root::Own.find(folder, OFlags::DIRECTORY);
    folder.is_ok_and(|it| Record::version_in(it.as_fd()).as_deref() == Some(version))
}

/// Merges `source`, which nothing else changes, into `folder`. New files get `owner` as user and group, and anyone
/// may write to new folders. The caller rules out a second merge into the same folder.
///
/// # Errors
/// They name the file. The next merge, of any version, completes an interrupted one.
pub fn merge(source: &Path, version: &str, folder: &Path, owner: Option<u32>) -> io::Result<()> {
    let top = Root::Own.find(folder, OFlags::DIRECTORY)?;
    let (earlier, files) = (Record::read(top.as_fd()).files, describe_all(source)?);
    // Some programs insist on an empty folder.
    if earlier.is_empty() && files.is_empty() {
        return Ok(());
    }
    let changed = Vec::from_iter(files.iter().filter(|it| earlier.get(it.0) != Some(it.1)));
    let removed = Vec::from_iter(earlier.iter().filter(|it| !files.contains_key(it.0)));
    let mut unfinished = Record { version: String::new(), files: earlier.clone() };
    for &(path, sent) in changed.iter().chain(&removed) {
        unfinished.files.entry(path.clone()).or_insert(*sent).mode &= TYPE_BITS;
    }
    unfinished.write(top.as_fd(), owner)?;

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let merge = Merge { source, top: top.as_fd(), owner, began_ms: now.as_millis() };
    let failed = |path: &[u8], error| about(String::from_utf8_lossy(path), error);
    for (path, sent) in removed {
        merge.remove(path, sent).map_err(|error| failed(path, error))?;
    }
    for (path, sent) in changed {
        merge.replace(path, sent, earlier.get(path)).map_err(|error| failed(path, error))?;
    }
    rustix::fs::syncfs(File::open(path_of(&top))?)?;
    Record { version: version.to_owned(), files }.write(top.as_fd(), owner)
}

struct Merge<'a> {
    source: &'a Path,
    top: BorrowedFd<'a>,
    owner: Option<u32>,
    began_ms: u128,
}

impl Merge<'_> {
    /// Folders stay: one may be a mount point of a running container.
    fn remove(&self, path: &[u8], sent: &Sent) -> io::Result<()> {
        let (parents, name) = split(path);
        let Ok(folder) = parents.into_iter().try_fold(self.top.try_clone_to_owned()?, open_folder)
        else {
            return Ok(());
        };
        if kind_of(sent) != FileType::Directory && is_as_sent(folder.as_fd(), name, sent) {
            rustix::fs::unlinkat(&folder, name, AtFlags::empty())?;
        }
        Ok(())
    }

    fn replace(&self, path: &[u8], sent: &Sent, earlier: Option<&Sent>) -> io::Result<()> {
        let (mut parents, name) = split(path);
        if kind_of(sent) == FileType::Directory {
            parents.push(name);
            return self.enter(&parents).map(drop);
        }
        let folder = self.enter(&parents)?;
        let is_known = |it: &Sent| is_as_sent(folder.as_fd(), name, it);
        let earlier = earlier.filter(|it| kind_of(it) != FileType::Directory);
        if let Ok(found) = find_in(&folder, name)
            && !earlier.is_some_and(is_known)
            && !is_known(sent)
        {
            if is_sqlite(&found) {
                return Ok(());
            }
            self.set_aside(folder.as_fd(), &parents, name)?;
        }
        let source = self.source.join(OsStr::from_bytes(path));
        let (new, mut mode) = (NewFile::in_folder(folder.as_fd()), sent.mode & 0o777);
        let file = match kind_of(sent) {
            FileType::Symlink => new.link(fs::read_link(source)?.as_os_str().as_bytes())?,
            _ => new.fill(&mut File::open(source)?)?.into(),
        };
        if is_sqlite(&file) {
            mode |= 0o666;
        }
        self.attributes(mode).apply(file)?;
        new.rename(name)
    }

    /// Opens a folder, and makes those on the way that are missing or something else.
    fn enter(&self, parts: &[&[u8]]) -> io::Result<OwnedFd> {
        let mut folder = self.top.try_clone_to_owned()?;
        for (depth, name) in parts.iter().enumerate() {
            if find_in(&folder, name).and_then(type_of).is_ok_and(|it| it != FileType::Directory) {
                self.set_aside(folder.as_fd(), &parts[..depth], name)?;
            }
            folder = self.make_folder(&folder, name, 0o777)?;
        }
        Ok(folder)
    }

    fn make_folder(&self, parent: impl AsFd, name: &[u8], mode: u32) -> io::Result<OwnedFd> {
        let made = rustix::fs::mkdirat(&parent, name, Mode::RWXU);
        let folder = match made {
            Ok(()) | Err(Errno::EXIST) => open_folder(parent, name)?,
            Err(error) => return Err(error.into()),
        };
        if made.is_ok() {
            self.attributes(mode).apply(&folder)?;
        }
        Ok(folder)
    }

    fn set_aside(&self, folder: BorrowedFd<'_>, parents: &[&[u8]], name: &[u8]) -> io::Result<()> {
        let (time, top) = (self.began_ms.to_string(), self.top.try_clone_to_owned()?);
        let mut way = [REPLACED.as_bytes(), time.as_bytes()].into_iter().chain(parents.to_vec());
        let place = way.try_fold(top, |parent, name| self.make_folder(parent, name, 0o700))?;
        Ok(rustix::fs::renameat(folder, name, place, name)?)
    }

    /// The time is new, so that caches and build tools notice the change.
    fn attributes(&self, mode: u32) -> Attributes {
        Attributes {
            mode: Mode::from(mode),
            owner: self.owner.map(|id| (Uid::from_raw(id), Gid::from_raw(id))),
            modified: (self.began_ms / 1000).try_into().unwrap_or(0),
            extended: Extended::default(),
        }
    }
}

fn split(path: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut parts = Vec::from_iter(path.split(|byte| *byte == b'/'));
    let name = parts.pop().unwrap_or_default();
    (parts, name)
}

fn kind_of(sent: &Sent) -> FileType {
    FileType::from_raw_mode(sent.mode)
}

fn describe_all(source: &Path) -> io::Result<BTreeMap<Vec<u8>, Sent>> {
    let mut all = BTreeMap::new();
    for path in Selection::all(source).list(source)? {
        let file = Root::Own.find(&source.join(&path), OFlags::NOFOLLOW)?;
        let found = File::from(file.try_clone()?).metadata()?;
        if found.is_dir() || found.is_file() || found.is_symlink() {
            let bytes = if found.is_dir() { 0 } else { found.len() };
            let sent = Sent { mode: found.mode(), bytes, hash: hash(&file, bytes)? };
            all.insert(path.as_os_str().as_bytes().to_vec(), sent);
        }
    }
    Ok(all)
}

/// Permissions don't count. The changes of a database may still be in its log.
fn is_as_sent(folder: BorrowedFd<'_>, name: &[u8], sent: &Sent) -> bool {
    let Ok(file) = find_in(folder, name) else { return false };
    let has_log = || find_in(folder, &[name, b"-wal"].concat()).is_ok();
    type_of(&file) == Ok(kind_of(sent))
        && rustix::fs::fstat(&file).is_ok_and(|it| u64::try_from(it.st_size) == Ok(sent.bytes))
        && hash(&file, sent.bytes).is_ok_and(|it| it == sent.hash)
        && !(is_sqlite(&file) && has_log())
}

fn hash(file: &OwnedFd, bytes: u64) -> io::Result<u128> {
    let mut hasher = XxHash3_128::new();
    match type_of(file)? {
        FileType::Symlink => hasher.write(rustix::fs::readlinkat(file, "", [])?.as_bytes()),
        FileType::RegularFile => {
            let (mut content, mut buffer) = (File::open(path_of(file))?.take(bytes), [0; 16 << 10]);
            while let length @ 1.. = content.read(&mut buffer)? {
                hasher.write(&buffer[..length]);
            }
        }
        _ => {}
    }
    Ok(hasher.finish_128())
}

fn is_sqlite(file: &OwnedFd) -> bool {
    let mut header = [0; SQLITE_HEADER.len()];
    type_of(file) == Ok(FileType::RegularFile)
        && File::open(path_of(file)).and_then(|mut it| it.read_exact(&mut header)).is_ok()
        && header == *SQLITE_HEADER
}
