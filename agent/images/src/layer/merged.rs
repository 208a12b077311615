//! Finds paths in a stack of unpacked layers as a container would, without a mount.
//!
//! Invariant: the kernel follows no link. Each is read and resolved here, with the image's root as `/`.

use std::collections::{BTreeSet, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::tree::{self, OPAQUE, OPAQUE_ATTRIBUTES, WHITEOUT};

/// As in Linux.
const LINKS_MAX: usize = 40;
/// The most components of a path and its links together.
const STEPS_MAX: usize = 512;

/// The directories that make up one directory of the image, the uppermost first.
pub(crate) struct Merged(Vec<PathBuf>);

/// A file in one of the layers.
type Found = (PathBuf, Metadata);

/// What is done with a link at the end of a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastLink {
    Follow,
    Keep,
}

/// Where a path leads.
pub(crate) struct Resolved {
    /// Relative to the image's root, without `..`. No directory in it is a link.
    pub(crate) path: PathBuf,
    /// The file in the layer that provides it, if it exists.
    pub(crate) found: Option<Found>,
}

impl Merged {
    /// The root of `layers`, lowest first. Like overlayfs, it ignores an opaque mark on their roots.
    pub(crate) fn new<'a>(layers: impl DoubleEndedIterator<Item = &'a Path>) -> Self {
        Self(layers.rev().map(Path::to_owned).collect())
    }

    /// Missing directories on the way count as empty ones.
    pub(crate) fn resolve(&self, path: &Path, last: LastLink) -> io::Result<Resolved> {
        let mut ahead: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
        let mut walked: Vec<(OsString, Self, Option<Found>)> = Vec::new();
        let (mut links, mut steps) = (0, 0);
        while let Some(name) = ahead.pop() {
            steps += 1;
            match name.as_bytes() {
                _ if links > LINKS_MAX || steps > STEPS_MAX => {
                    return Err(rustix::io::Errno::LOOP.into());
                }
                b"/" => walked.clear(),
                b"." => {}
                b".." => drop(walked.pop()),
                // A layer without overlayfs would take it for a deletion.
                mark if mark.starts_with(WHITEOUT) => {
                    return Err(io::Error::other("its path leads through a whiteout"));
                }
                _ => match walked.last().map_or(self, |it| &it.1).find(&name) {
                    (_, Some((link, kind)))
                        if kind.is_symlink() && (last == LastLink::Follow || !ahead.is_empty()) =>
                    {
                        ahead.extend(fs::read_link(link)?.iter().rev().map(OsStr::to_owned));
                        links += 1;
                    }
                    (_, Some((_, kind))) if !kind.is_dir() && !ahead.is_empty() => {
                        return Err(rustix::io::Errno::NOTDIR.into());
                    }
                    (directory, found) => walked.push((name, directory, found)),
                },
            }
        }
        let path = walked.iter().map(|it| &it.0).collect();
        Ok(Resolved { path, found: walked.pop().and_then(|it| it.2) })
    }

    /// Copies a directory into the empty `target`, with its owners. Returns false if there is none at `path`.
    pub(crate) fn copy_directory(self, path: &Path, target: &Path) -> io::Result<bool> {
        let Resolved { path, found } = self.resolve(path, LastLink::Follow)?;
        let Some((_, metadata)) = found.filter(|it| it.1.is_dir()) else { return Ok(false) };
        let top = path.iter().fold(self, |above, name| above.find(name).0);
        let mut directories = vec![(top, target.to_owned(), metadata)];
        let (mut hard_links, mut next) = (HashMap::<u64, PathBuf>::new(), 0);
        while let Some((directory, to, _)) = directories.get(next) {
            let mut below = Vec::new();
            for name in directory.names()? {
                let (parts, Some((from, metadata))) = directory.find(&name) else { continue };
                let to = to.join(name);
                if metadata.is_dir() {
                    fs::create_dir(&to)?;
                    below.push((parts, to, metadata));
                } else if let Some(first) = hard_links.get(&metadata.ino()) {
                    fs::hard_link(first, &to)?;
                } else {
                    tree::copy_file(&from, &to, &metadata)?;
                    hard_links.extend((metadata.nlink() > 1).then_some((metadata.ino(), to)));
                }
            }
            directories.append(&mut below);
            next += 1;
        }
        directories.iter().rev().try_for_each(|it| tree::copy_attributes(&it.2, &it.1))?;
        Ok(true)
    }

    /// With those that were deleted.
    fn names(&self) -> io::Result<BTreeSet<OsString>> {
        let mut names = BTreeSet::new();
        for directory in &self.0 {
            for entry in fs::read_dir(directory)? {
                names.insert(entry?.file_name());
            }
        }
        names.retain(|it| !it.as_bytes().starts_with(WHITEOUT));
        Ok(names)
    }

    /// The uppermost entry of this name, and its parts if it is a directory.
    fn find(&self, name: &OsStr) -> (Self, Option<Found>) {
        let (mut parts, mut uppermost) = (Vec::new(), None);
        let whiteout = [WHITEOUT, name.as_bytes()].concat();
        for directory in &self.0 {
            let path = directory.join(name);
            match path.symlink_metadata() {
                Ok(found) if found.file_type().is_char_device() => break,
                Ok(found) => {
                    let is_last = !found.is_dir() || is_opaque(&path);
                    parts.extend(found.is_dir().then(|| path.clone()));
                    uppermost.get_or_insert((path, found));
                    if is_last {
                        break;
                    }
                }
                Err(_) => {}
            }
            if directory.join(OsStr::from_bytes(&whiteout)).symlink_metadata().is_ok() {
                break;
            }
        }
        (Self(parts), uppermost)
    }
}

/// No image can set these marks in another format's way, so the format needn't be known.
fn is_opaque(directory: &Path) -> bool {
    let is_set = |name: &&str| rustix::fs::lgetxattr(directory, *name, &mut [0; 1]).is_ok();
    OPAQUE_ATTRIBUTES.iter().any(is_set) || directory.join(OPAQUE).symlink_metadata().is_ok()
}
