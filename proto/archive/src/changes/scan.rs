//! Reads the listing of a tree: first the names, then the files with one chunk, then the chunks of the others.

use std::collections::{HashMap, HashSet};
use std::fs::{File, Metadata};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{self, AtFlags, FileType, OFlags, RawDir};
use rustix::io::Errno;
use twox_hash::XxHash3_128;

use super::listing::{
    Attributes, CHUNK_BYTES, Item, Kind, Listing, Name, Selection, bytes_of, split,
};
use super::tree::{Tree, naming, next_data, read_range};
use crate::extended::Extended;

/// Both sides keep the listings in memory.
const FILES_MAX: usize = 5_000_000;
/// A thread reads that many chunks of a file in a row.
const CHUNKS_IN_JOB: usize = 128;

static ZEROS: [u8; CHUNK_BYTES as usize] = [0; _];

/// The chunks of a file that are to be read.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    All,
    Only(&'a [u64]),
}

struct Found {
    item: Item,
    /// Device and inode, if it has several names.
    identity: Option<(u64, u64)>,
    unread: Vec<u64>,
}

/// All files, with the chunks of those that `has_chunks` selects. Sockets and devices are left out.
pub(super) fn list_all(tree: &Tree, has_chunks: impl Fn(&Name) -> bool) -> io::Result<Listing> {
    let job = |(name, is_file)| {
        let wanted = if has_chunks(&name) { Wanted::All } else { Wanted::Only(&[]) };
        (name, is_file, wanted)
    };
    list(tree, names(tree)?.into_iter().map(job).collect())
}

pub(super) fn list_selected(tree: &Tree, selection: &Selection) -> io::Result<Listing> {
    list(tree, selection.iter().map(|it| (it.0.clone(), false, Wanted::Only(it.1))).collect())
}

/// `jobs` are sorted, and say whether a name is known to be a regular file.
fn list(tree: &Tree, jobs: Vec<(Name, bool, Wanted<'_>)>) -> io::Result<Listing> {
    let found = tree.act_on_each(&jobs, |(name, is_file, wanted), buffer| {
        naming(name, describe(tree, name, *is_file, *wanted, buffer))
    })?;
    let (mut folders, mut first_names) = (HashSet::new(), HashMap::new());
    let (mut items, mut unread) = (Vec::with_capacity(jobs.len()), Vec::new());
    for ((name, ..), found) in jobs.into_iter().zip(found) {
        let has_folder = !tree.is_live || split(&name).is_none_or(|it| folders.contains(it.0));
        let Some(mut found) = found.filter(|_| has_folder) else { continue };
        if found.item.is_folder() {
            folders.insert(name.clone());
        }
        let first = found.identity.map(|it| first_names.entry(it).or_insert_with(|| name.clone()));
        if let Some(first) = first.filter(|it| **it != name) {
            let kind = Kind::Link(first.clone());
            found.item = Item { kind, attributes: Attributes::default(), chunks: Vec::new() };
        } else {
            unread.extend(found.unread.chunks(CHUNKS_IN_JOB).map(|it| (items.len(), it.to_vec())));
        }
        items.push((name, found.item));
    }
    let sums = tree.act_on_each(&unread, |(place, chunks), buffer| {
        let name = &items[*place].0;
        let Some(file) = naming(name, tree.read(name))? else { return Ok(Vec::new()) };
        naming(name, checksums(tree, &file, chunks, buffer))
    })?;
    for ((place, _), sums) in unread.iter().zip(sums) {
        items[*place].1.chunks.extend(sums);
    }
    Ok(items.into_iter().collect())
}

/// Sorted, each with whether it was a regular file.
pub(super) fn names(tree: &Tree) -> io::Result<Vec<(Name, bool)>> {
    let (mut all, mut folders) = (vec![(b".".to_vec(), false)], vec![b".".to_vec()]);
    while !folders.is_empty() {
        let next = folders.split_off(folders.len().saturating_sub(1_024));
        let entries = tree.act_on_each(&next, |name, _| naming(name, entries(tree, name)))?;
        for (name, kind) in entries.into_iter().flatten() {
            folders.extend((kind == FileType::Directory).then(|| name.clone()));
            all.push((name, kind == FileType::RegularFile));
        }
        if all.len() > FILES_MAX {
            return Err(io::Error::other(format!("it has more than {FILES_MAX} files")));
        }
    }
    all.sort();
    // A folder that changes may list a name twice.
    all.dedup_by(|one, other| one.0 == other.0);
    Ok(all)
}

fn entries(tree: &Tree, name: &[u8]) -> io::Result<Vec<(Name, FileType)>> {
    let Some(folder) = tree.find(name, OFlags::DIRECTORY)? else { return Ok(Vec::new()) };
    let (mut buffer, mut all) = (vec![MaybeUninit::uninit(); 32 << 10], Vec::new());
    let mut entries = RawDir::new(&folder, &mut buffer);
    while let Some(entry) = entries.next().filter(|_| all.len() <= FILES_MAX) {
        let entry = match entry {
            Err(Errno::NOENT) if tree.is_live => break,
            entry => entry?,
        };
        let child = entry.file_name().to_bytes();
        let kind = match entry.file_type() {
            _ if matches!(child, b"." | b"..") => continue,
            FileType::Unknown => match fs::statat(&folder, child, AtFlags::SYMLINK_NOFOLLOW) {
                Err(Errno::NOENT) if tree.is_live => continue,
                stat => FileType::from_raw_mode(stat?.st_mode),
            },
            kind => kind,
        };
        all.push(([name, b"/", child].concat(), kind));
    }
    all.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    Ok(all)
}

fn describe(
    tree: &Tree,
    name: &[u8],
    is_file: bool,
    wanted: Wanted<'_>,
    buffer: &mut Vec<u8>,
) -> io::Result<Option<Found>> {
    if is_file && !matches!(wanted, Wanted::Only([])) {
        return tree.read(name)?.map(|it| describe_file(tree, &it, wanted, buffer)).transpose();
    }
    let Some(found) = tree.find(name, OFlags::PATH)? else { return Ok(None) };
    let metadata = found.metadata()?;
    let kind = match FileType::from_raw_mode(metadata.mode()) {
        FileType::RegularFile if matches!(wanted, Wanted::Only([])) => {
            Kind::File { length: metadata.len() }
        }
        FileType::RegularFile => return describe(tree, name, true, wanted, buffer),
        FileType::Directory => Kind::Folder,
        FileType::Symlink => Kind::Symlink(fs::readlinkat(&found, "", Vec::new())?.into_bytes()),
        FileType::Fifo => Kind::Fifo,
        _ => return Ok(None),
    };
    let extended = (!metadata.is_symlink()).then(|| Extended::of_file(&found)).transpose()?;
    Ok(Some(Found::new(kind, &metadata, extended.unwrap_or_default())))
}

fn describe_file(
    tree: &Tree,
    opened: &(File, Metadata),
    wanted: Wanted<'_>,
    buffer: &mut Vec<u8>,
) -> io::Result<Found> {
    let ((file, metadata), length) = (opened, opened.1.len());
    let mut found = Found::new(Kind::File { length }, metadata, Extended::of_open_file(file)?);
    match wanted {
        Wanted::Only(chunks) => found.unread = chunks.to_vec(),
        Wanted::All if length <= CHUNK_BYTES => {
            found.item.chunks = checksums(tree, opened, &[0], buffer)?;
        }
        Wanted::All => {
            let mut next = 0;
            while next < length {
                let data = next_data(opened, next..length)?;
                found.unread.extend(data.start / CHUNK_BYTES..data.end.div_ceil(CHUNK_BYTES));
                next = data.end.next_multiple_of(CHUNK_BYTES);
            }
        }
    }
    Ok(found)
}

fn checksums(
    tree: &Tree,
    (file, metadata): &(File, Metadata),
    chunks: &[u64],
    buffer: &mut Vec<u8>,
) -> io::Result<Vec<(u64, u128)>> {
    let mut sums = Vec::with_capacity(chunks.len());
    for &number in chunks {
        let bytes = read_range(file, bytes_of(number, metadata.len()), buffer)?;
        if bytes != &ZEROS[..bytes.len()] {
            sums.push((number, XxHash3_128::oneshot_with_seed(tree.seed, bytes)));
        }
    }
    Ok(sums)
}

impl Found {
    fn new(kind: Kind, metadata: &Metadata, extended: Extended) -> Self {
        let attributes = Attributes {
            mode: metadata.mode() & 0o7777,
            owner: (metadata.uid(), metadata.gid()),
            seconds: metadata.mtime(),
            nanoseconds: metadata.mtime_nsec() as u32,
            extended,
        };
        let is_linked = !metadata.is_dir() && metadata.nlink() > 1;
        Self {
            item: Item { kind, attributes, chunks: Vec::new() },
            identity: is_linked.then(|| (metadata.dev(), metadata.ino())),
            unread: Vec::new(),
        }
    }
}
