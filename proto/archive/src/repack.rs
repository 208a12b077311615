//! Rewrites an archive for, or from, a program that only packs a path and unpacks into a folder, such as Docker.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use tar::{Archive, Builder, Entry, EntryType, Header};

use crate::destination::Renaming;
use crate::pack::append_symlink;
use crate::reader::Allowance;
use crate::root::about;
use crate::unpack::{mode_of, unreadable};

/// What to change in an archive.
#[derive(Debug, Clone, Default)]
pub struct Repacking {
    /// The name of its top entry, and the new one. `.` stands for a folder's contents.
    pub names: [String; 2],
    /// Otherwise files belong to root, and lose their setuid and setgid bits.
    pub keeps_owners: bool,
    /// The error if the top entry is a folder.
    pub refuses_folder: Option<String>,
    /// The error if it is none.
    pub refuses_file: Option<String>,
}

/// Copies an archive with these changes. Devices are left out.
///
/// # Errors
/// They name the file. The new archive then lacks its end.
pub fn repack(repacking: &Repacking, input: impl Read, mut out: impl Write) -> io::Result<()> {
    let allowance = Allowance::new();
    let mut archive = Archive::new(allowance.reader(input));
    let renaming = Renaming::new(&repacking.names[0], repacking.names[1].as_bytes());
    // A builder that is dropped writes the end of the archive.
    let mut builder = ManuallyDrop::new(Builder::new(&mut out));
    for (index, entry) in archive.entries()?.enumerate() {
        let mut entry = entry.map_err(unreadable)?;
        let is_folder = entry.header().entry_type().is_dir();
        let refusal = if is_folder { &repacking.refuses_folder } else { &repacking.refuses_file };
        if let (0, Some(why)) = (index, refusal) {
            return Err(io::Error::other(why.clone()));
        }
        let written = allowance.lifted(|| {
            append(&mut builder, &mut entry, &renaming, repacking.keeps_owners)?;
            io::copy(&mut entry, &mut io::sink())
        });
        written.map_err(|error| about(String::from_utf8_lossy(&entry.path_bytes()), error))?;
    }
    builder.finish()?;
    out.flush()
}

fn append(
    builder: &mut Builder<impl Write>,
    entry: &mut Entry<'_, impl Read>,
    renaming: &Renaming,
    keeps_owners: bool,
) -> io::Result<()> {
    let (old, mut header) = (entry.header(), Header::new_gnu());
    let kind = match old.entry_type() {
        EntryType::XGlobalHeader | EntryType::Char | EntryType::Block => return Ok(()),
        EntryType::Continuous | EntryType::GNUSparse => EntryType::Regular,
        kind => kind,
    };
    header.set_entry_type(kind);
    header.set_mode(mode_of(old, keeps_owners)?);
    header.set_uid(if keeps_owners { old.uid()? } else { 0 });
    header.set_gid(if keeps_owners { old.gid()? } else { 0 });
    header.set_mtime(old.mtime()?);
    header.set_size(if kind.is_file() { entry.size() } else { 0 });
    let renamed = |name: &[u8]| -> io::Result<PathBuf> {
        Ok(renaming.place_of(name)?.iter().map(|part| OsStr::from_bytes(part)).collect())
    };
    let (name, target) =
        (renamed(&entry.path_bytes())?, entry.link_name_bytes().unwrap_or_default().into_owned());
    match kind {
        EntryType::Directory if name.as_os_str().is_empty() => {
            builder.append_data(&mut header, "./", io::empty())
        }
        EntryType::Directory => builder.append_data(&mut header, name.join(""), io::empty()),
        EntryType::Regular => builder.append_data(&mut header, name, entry),
        EntryType::Fifo => builder.append_data(&mut header, name, io::empty()),
        EntryType::Symlink => append_symlink(builder, header, &name, &target),
        EntryType::Link => builder.append_link(&mut header, name, renamed(&target)?),
        _ => Err(io::Error::other("its type is unknown")),
    }
}
