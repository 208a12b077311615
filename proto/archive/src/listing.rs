//! Describes each file of a tree by a digest of all that an exact archive keeps of it.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};
use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::DEPTH_MAX;
use crate::extended::Extended;
use crate::holes::parts_with_data;
use crate::pack::entry_type;
use crate::root::{Root, about, find_in, path_of, refuse_kernel};

const BLOCK_BYTES: usize = 4 << 10;
const READ_BYTES: usize = 32 * BLOCK_BYTES;

pub(crate) type Digest = [u8; 32];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    /// As in an archive.
    pub(crate) name: PathBuf,
    pub(crate) is_folder: bool,
    pub(crate) digest: Digest,
}

/// In the order of an archive. Files that change meanwhile are no error.
pub(crate) fn list(folder: &Path) -> io::Result<Vec<Item>> {
    let mut lister =
        Lister { items: Vec::new(), linked: HashMap::new(), buffer: vec![0; READ_BYTES] };
    lister.add(&Root::Own.find(folder, OFlags::DIRECTORY)?.into(), ".".as_ref(), 0)?;
    Ok(lister.items)
}

struct Lister {
    items: Vec<Item>,
    /// The first item of each file that has several names, by device and inode.
    linked: HashMap<(u64, u64), usize>,
    buffer: Vec<u8>,
}

impl Lister {
    fn add(&mut self, found: &File, name: &Path, depth: usize) -> io::Result<()> {
        for child in self.add_item(found, name, depth).map_err(|it| about(name.display(), it))? {
            let name = name.join(&child);
            match find_in(found, child.as_os_str().as_bytes()) {
                Ok(child) => self.add(&child.into(), &name, depth + 1)?,
                Err(Errno::NOENT) => {}
                Err(error) => return Err(about(name.display(), error)),
            }
        }
        Ok(())
    }

    /// Returns the names in it, if it is a folder.
    fn add_item(&mut self, found: &File, name: &Path, depth: usize) -> io::Result<Vec<PathBuf>> {
        if depth >= DEPTH_MAX {
            return Err(io::Error::other(format!("it is more than {DEPTH_MAX} folders deep")));
        }
        let metadata = found.metadata()?;
        if entry_type(&metadata).is_none() {
            return Ok(Vec::new());
        }
        refuse_kernel(found)?;
        let digest = self.digest(found, &metadata)?.finish();
        let digest = digest.as_ref().try_into().expect("SHA-256 has 32 bytes");
        self.items.push(Item { name: name.to_owned(), is_folder: metadata.is_dir(), digest });
        let entries = metadata.is_dir().then(|| std::fs::read_dir(path_of(found))).transpose()?;
        let names = entries.into_iter().flatten().map(|entry| Ok(entry?.file_name().into()));
        let mut names: Vec<PathBuf> = names.collect::<io::Result<_>>()?;
        names.sort_unstable();
        Ok(names)
    }

    fn digest(&mut self, found: &File, metadata: &Metadata) -> io::Result<Context> {
        let mut digest = Context::new(&SHA256);
        if metadata.is_file() && metadata.nlink() > 1 {
            let first = self.linked.entry((metadata.dev(), metadata.ino()));
            let first = *first.or_insert(self.items.len());
            if let Some(first) = self.items.get(first) {
                feed(&mut digest, first.name.as_os_str().as_bytes());
                feed(&mut digest, &first.digest);
                return Ok(digest);
            }
        }
        let owned = [metadata.mode(), metadata.uid(), metadata.gid()];
        feed(&mut digest, owned.map(u32::to_le_bytes).as_flattened());
        feed(&mut digest, &metadata.mtime().max(0).to_le_bytes());
        if metadata.is_symlink() {
            feed(&mut digest, rustix::fs::readlinkat(found, "", Vec::new())?.as_bytes());
            return Ok(digest);
        }
        let attributes = Extended::of_file(found)?.sorted();
        feed(&mut digest, &(attributes.len() as u64).to_le_bytes());
        for (name, value) in attributes {
            feed(&mut digest, &name);
            feed(&mut digest, &value);
        }
        if metadata.is_file() {
            self.feed_contents(&mut digest, &File::open(path_of(found))?, metadata.len())?;
        }
        Ok(digest)
    }

    /// Blocks of zeros are left out, since file systems differ in which of them are holes.
    fn feed_contents(&mut self, digest: &mut Context, file: &File, length: u64) -> io::Result<()> {
        feed(digest, &length.to_le_bytes());
        let mut next = 0;
        for part in parts_with_data(file, length)? {
            next = next.max(part.start - part.start % BLOCK_BYTES as u64);
            while next < part.end {
                let piece = &mut self.buffer[..(length - next).min(READ_BYTES as u64) as usize];
                match file.read_exact_at(piece, next) {
                    // A task has shortened it.
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                    read => read?,
                }
                for block in piece.chunks(BLOCK_BYTES) {
                    if block != &[0; BLOCK_BYTES][..block.len()] {
                        digest.update(&next.to_le_bytes());
                        digest.update(block);
                    }
                    next += block.len() as u64;
                }
            }
        }
        Ok(())
    }
}

fn feed(digest: &mut Context, bytes: &[u8]) {
    digest.update(&(bytes.len() as u64).to_le_bytes());
    digest.update(bytes);
}
