//! Carries out the sender's orders.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::num::NonZero;
use std::ops::Range;
use std::os::unix::fs::{FileExt, fchown};
use std::thread;

use rustix::fs::{
    self, Advice, AtFlags, FallocateFlags, FileType, Mode, OFlags, Timespec, Timestamps,
};
use rustix::io::Errno;

use super::listing::{Attributes, Kind, Listing, Selection, split};
use super::scan::{list_all, list_selected};
use super::tree::{Tree, naming};
use super::wire::{self, Change, Order, Part, broken};
use crate::extended::Extended;
use crate::root::{path_of, type_of};

/// Up to this number, changed files are synced singly. Syncing the file system also waits for other tasks' data.
const SINGLY_SYNCED_MAX: usize = 256;
/// After that many bytes of a file, the disk begins to write them.
const WRITE_BACK_BYTES: u64 = 8 << 20;

/// Changes a folder that nothing else uses. Returns when it equals the sender's, and is on the disk.
///
/// # Errors
/// They name the file. The next sender repairs what this one has left.
pub fn receive(mut tree: Tree, input: &mut dyn BufRead, out: &mut dyn Write) -> io::Result<()> {
    let (wire::VERSION, seed) = wire::read(input)? else {
        return Err(io::Error::other("the other agent is of a release that copies differently"));
    };
    (tree.seed, tree.is_live) = (seed, false);
    while let Order::List(selection) = tree.act(|| apply_changes(&tree, input))? {
        wire::write(out, &sync_and_list(&tree, selection.as_ref())?)?;
        out.flush().map_err(broken)?;
    }
    Ok(())
}

/// Returns the first order that is no change.
pub(super) fn apply_changes(tree: &Tree, input: &mut dyn BufRead) -> io::Result<Order> {
    loop {
        match wire::read(input)? {
            Order::Change(name, change) => naming(&name, apply(tree, &name, change, input))?,
            other => return Ok(other),
        }
    }
}

fn sync_and_list(tree: &Tree, selection: Option<&Selection>) -> io::Result<Listing> {
    thread::scope(|scope| {
        let syncing = thread::Builder::new().spawn_scoped(scope, || sync(tree, selection))?;
        let listing = match selection {
            Some(selection) => list_selected(tree, selection),
            None => list_all(tree, |_| true),
        };
        syncing.join().map_err(|_| io::Error::other("a thread has failed"))?.and(listing)
    })
}

fn sync(tree: &Tree, selection: Option<&Selection>) -> io::Result<()> {
    let sync_file = |name: &[u8]| match type_of(tree.open_at(name, OFlags::PATH)?)? {
        FileType::RegularFile | FileType::Directory => {
            tree.open_at(name, OFlags::RDONLY)?.sync_all().map(|()| true)
        }
        _ => Ok(false),
    };
    if let Some(few) = selection.filter(|it| it.len() <= SINGLY_SYNCED_MAX) {
        let names = Vec::from_iter(few.keys());
        if !tree.act_on_each(&names, |name, _| naming(name, sync_file(name)))?.contains(&false) {
            return Ok(());
        }
    }
    tree.act(|| Ok(fs::syncfs(tree.open_at(b".", OFlags::DIRECTORY)?)?))
}

fn apply(tree: &Tree, name: &[u8], change: Change, input: &mut dyn BufRead) -> io::Result<()> {
    match change {
        Change::Unlock => unlock(tree, name, FileType::Directory),
        Change::Lock(attributes) => describe(&tree.open_at(name, OFlags::DIRECTORY)?, attributes),
        Change::Remove => {
            let (folder, last) = place(tree, name)?;
            match fs::unlinkat(&folder, last, AtFlags::empty()) {
                Err(Errno::ISDIR) => Ok(fs::unlinkat(&folder, last, AtFlags::REMOVEDIR)?),
                removed => Ok(removed?),
            }
        }
        Change::Update(length, attributes) => {
            unlock(tree, name, FileType::RegularFile)?;
            let file = tree.open_at(name, OFlags::WRONLY)?;
            file.set_len(length)?;
            fill(&file, input)?;
            describe(&file, attributes)
        }
        Change::Create(Kind::File { length }, attributes) => {
            let file = tree.open_at(name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
            if fill(&file, input)? != length {
                file.set_len(length)?;
            }
            describe(&file, attributes)
        }
        Change::Create(Kind::Folder, _) => {
            let (folder, last) = place(tree, name)?;
            Ok(fs::mkdirat(folder, last, Mode::RWXU)?)
        }
        Change::Create(Kind::Link(first), _) => {
            let (first, new) = (place(tree, &first)?, place(tree, name)?);
            Ok(fs::linkat(first.0, first.1, new.0, new.1, AtFlags::empty())?)
        }
        Change::Create(Kind::Symlink(target), attributes) => {
            let ((folder, last), (user, group)) = (place(tree, name)?, attributes.owner);
            fs::symlinkat(target, &folder, last)?;
            let (user, group) =
                (fs::Uid::from_raw_unchecked(user), fs::Gid::from_raw_unchecked(group));
            fs::chownat(&folder, last, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW)?;
            Ok(fs::utimensat(&folder, last, &times(&attributes), AtFlags::SYMLINK_NOFOLLOW)?)
        }
        Change::Create(Kind::Fifo, attributes) => {
            let (folder, last) = place(tree, name)?;
            fs::mknodat(folder, last, FileType::Fifo, Mode::RWXU, 0)?;
            describe(&tree.open_at(name, OFlags::NONBLOCK)?, attributes)
        }
    }
}

/// The open folder of a name, and its last part.
fn place<'a>(tree: &Tree, name: &'a [u8]) -> io::Result<(File, &'a [u8])> {
    let parts = split(name).filter(|it| !matches!(it.1, b"" | b"." | b".."));
    let (folder, last) = parts.ok_or(Errno::INVAL)?;
    Ok((tree.open_at(folder, OFlags::PATH | OFlags::DIRECTORY)?, last))
}

fn unlock(tree: &Tree, name: &[u8], kind: FileType) -> io::Result<()> {
    let found = tree.open_at(name, OFlags::PATH)?;
    if type_of(&found)? != kind {
        return Err(Errno::INVAL.into());
    }
    fs::chmod(path_of(&found), Mode::RWXU)?;
    Ok(Extended::remove_all(found)?)
}

/// Writes the parts that follow. Returns the end of the last data.
fn fill(file: &File, input: &mut dyn BufRead) -> io::Result<u64> {
    let mut end = 0;
    loop {
        match wire::read(input)? {
            Part::End => return Ok(end),
            Part::Data(range) | Part::Hole(range) if range.is_empty() => {}
            Part::Data(range) => {
                end = range.end;
                write_range(file, range, input)?;
            }
            Part::Hole(range) => {
                let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                match fs::fallocate(file, punch, range.start, range.end - range.start) {
                    Err(Errno::NOTSUP) => {
                        write_range(file, range, &mut BufReader::new(io::repeat(0)))?;
                    }
                    punched => punched?,
                }
            }
        }
    }
}

fn write_range(file: &File, mut rest: Range<u64>, input: &mut dyn BufRead) -> io::Result<()> {
    let mut written_back = rest.start;
    while !rest.is_empty() {
        let bytes = input.fill_buf().map_err(wire::unreadable)?;
        let length = (rest.end - rest.start).min(bytes.len() as u64);
        if length == 0 {
            return Err(broken("a file is incomplete"));
        }
        file.write_all_at(&bytes[..length as usize], rest.start)?;
        input.consume(length as usize);
        rest.start += length;
        if rest.start - written_back >= WRITE_BACK_BYTES {
            // It is only advice.
            let _ =
                fs::fadvise(file, written_back, NonZero::new(WRITE_BACK_BYTES), Advice::DontNeed);
            written_back += WRITE_BACK_BYTES;
        }
    }
    Ok(())
}

/// In this order: a new owner ends capabilities and the setuid bit, and the mode may forbid attributes.
fn describe(file: &File, attributes: Attributes) -> io::Result<()> {
    let ((user, group), times) = (attributes.owner, times(&attributes));
    fchown(file, Some(user), Some(group))
        .map_err(|error| crate::root::about(format!("give it the owner {user}:{group}"), error))?;
    attributes.extended.apply(file)?;
    fs::fchmod(file, Mode::from(attributes.mode))?;
    Ok(fs::futimens(file, &times)?)
}

fn times(attributes: &Attributes) -> Timestamps {
    Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: fs::UTIME_OMIT },
        last_modification: Timespec {
            tv_sec: attributes.seconds,
            tv_nsec: attributes.nanoseconds.into(),
        },
    }
}
