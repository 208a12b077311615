//! Writes a file with holes as a sparse entry of GNU tar.

use std::fs::File;
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tar::{Builder, EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

/// Only the last part of a file may be no multiple of it.
const BLOCK_BYTES: u64 = 512;
/// Their list has to fit the limit of an entry's headers. Later holes are written as zeros.
const PARTS_MAX: usize = 20_000;
pub(crate) const SHORTENED: &str = "it was shortened while it was read";

/// `header` has the file's length.
pub(crate) fn append_sparse(
    builder: &mut Builder<impl Write>,
    mut header: Header,
    name: &Path,
    file: &File,
) -> io::Result<()> {
    let length = header.size()?;
    let parts = parts_with_data(file, length)?;
    header.set_entry_type(EntryType::GNUSparse);
    header.set_size(parts.iter().map(|it| it.end - it.start).sum());
    let gnu = header.as_gnu_mut().expect("we write GNU's headers");
    gnu.set_real_size(length);
    let (mut unlisted, mut lists) = (list(&parts, &mut gnu.sparse), Vec::new());
    gnu.set_is_extended(!unlisted.is_empty());
    while !unlisted.is_empty() {
        let mut more = GnuExtSparseHeader::new();
        unlisted = list(unlisted, more.sparse_mut());
        more.set_is_extended(!unlisted.is_empty());
        lists.extend_from_slice(more.as_bytes());
    }
    let data = Data { file, parts: parts.into_iter(), current: 0..0 };
    builder.append_data(&mut header, name, lists.chain(data))
}

/// The last one ends at `length`, and may be empty.
fn parts_with_data(file: &File, length: u64) -> io::Result<Vec<Range<u64>>> {
    let find = |what| match seek(file, what) {
        Err(Errno::NXIO) => Ok(length),
        found => found.map(|it| it.min(length)),
    };
    let (mut parts, mut end) = (Vec::new(), 0);
    while end < length {
        let found = find(SeekFrom::Data(end))?;
        let start = if found < length { found - found % BLOCK_BYTES } else { length };
        end = match parts.len() < PARTS_MAX {
            true => find(SeekFrom::Hole(found))?.next_multiple_of(BLOCK_BYTES).min(length),
            false => length,
        };
        parts.push(start..end);
    }
    Ok(parts)
}

/// Returns those that don't fit.
fn list<'a>(parts: &'a [Range<u64>], places: &mut [GnuSparseHeader]) -> &'a [Range<u64>] {
    for (place, part) in places.iter_mut().zip(parts) {
        place.set_offset(part.start);
        place.set_length(part.end - part.start);
    }
    parts.get(places.len()..).unwrap_or_default()
}

/// The parts, one after the other.
struct Data<'a> {
    file: &'a File,
    parts: std::vec::IntoIter<Range<u64>>,
    current: Range<u64>,
}

impl Read for Data<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.parts.next() else { return Ok(0) };
            self.current = next;
        }
        let wanted = (self.current.end - self.current.start).min(buffer.len() as u64) as usize;
        match self.file.read_at(&mut buffer[..wanted], self.current.start)? {
            0 if wanted > 0 => Err(io::Error::other(SHORTENED)),
            length => {
                self.current.start += length as u64;
                Ok(length)
            }
        }
    }
}
