//! What was last merged into a folder. It is a file there, so that it moves and is restored with the folder.
//!
//! The first line is the version. Each further one is `MODE BYTES HASH PATH`, with the path percent-encoded.
//! The folder's users can change it, which misleads only about their own files.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::BorrowedFd;

use percent_encoding::{CONTROLS, percent_decode_str, percent_encode};
use rustix::fs::FileType;

use crate::DEPTH_MAX;
use crate::root::{find_in, path_of, type_of};
use crate::unpack::NewFile;

const NAME: &str = ".meros-merged-v1";
/// Enough for the most files that are sent.
const RECORD_BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    /// Empty while a merge is unfinished.
    pub(super) version: String,
    pub(super) files: BTreeMap<Vec<u8>, Sent>,
}

/// A file, link or folder as it was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sent {
    /// With the type. Without permissions while the file is being replaced.
    pub(super) mode: u32,
    pub(super) bytes: u64,
    pub(super) hash: u128,
}

impl Record {
    /// One that is missing or damaged has nothing, so that no file is taken for unchanged.
    pub(super) fn read(folder: BorrowedFd<'_>) -> Self {
        let text = read_text(folder, RECORD_BYTES_MAX);
        let mut lines = text.lines();
        let version = lines.next().unwrap_or_default().to_owned();
        Self { version, files: lines.filter_map(parse_line).collect() }
    }

    /// Reads only the beginning.
    pub(super) fn version_in(folder: BorrowedFd<'_>) -> Option<String> {
        read_text(folder, 256).split_once('\n').map(|it| it.0.to_owned())
    }

    pub(super) fn write(&self, folder: BorrowedFd<'_>, owner: Option<u32>) -> io::Result<()> {
        let (mut text, special) = (format!("{}\n", self.version), &const { CONTROLS.add(b'%') });
        for (path, Sent { mode, bytes, hash }) in &self.files {
            let path = percent_encode(path, special);
            writeln!(text, "{mode:o} {bytes} {hash:032x} {path}").expect("it is a string");
        }
        let new = NewFile::in_folder(folder);
        let file = new.fill(&mut text.as_bytes())?;
        std::os::unix::fs::fchown(&file, owner, owner)?;
        file.sync_all()?;
        new.rename(NAME.as_bytes())?;
        File::open(path_of(folder))?.sync_all()
    }
}

fn read_text(folder: BorrowedFd<'_>, most: u64) -> String {
    let file = find_in(folder, NAME.as_bytes()).ok();
    let file = file.filter(|it| type_of(it) == Ok(FileType::RegularFile));
    let mut text = String::new();
    let read = file.map(|it| File::open(path_of(&it))?.take(most).read_to_string(&mut text));
    if matches!(read, Some(Ok(_))) { text } else { String::new() }
}

fn parse_line(line: &str) -> Option<(Vec<u8>, Sent)> {
    let mut fields = line.splitn(4, ' ');
    let sent = Sent {
        mode: u32::from_str_radix(fields.next()?, 8).ok()?,
        bytes: fields.next()?.parse().ok()?,
        hash: u128::from_str_radix(fields.next()?, 16).ok()?,
    };
    let path = Vec::from_iter(percent_decode_str(fields.next()?));
    let mut parts = path.split(|byte| *byte == b'/');
    let stays_inside = parts.by_ref().take(DEPTH_MAX).all(|it| !matches!(it, b"" | b"." | b".."));
    (stays_inside && parts.next().is_none()).then_some((path, sent))
}
