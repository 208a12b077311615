//! Makes a folder equal to one elsewhere, in rounds. A file that differs is sent whole.
//!
//! In a round, the sender names the copy and sends its [`listing`](crate::listing). The receiver removes what differs,
//! and answers with a byte for each item that says whether it is wanted. The sender ends with an archive of those.
//!
//! Invariant: the receiver opens no path from the sender's listing. It removes only what it has found itself.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::OFlags;

use crate::extended::Extended;
use crate::listing::{Item, list};
use crate::pack::{Listed, pack_selected};
use crate::root::{Root, about};
use crate::unpack_exactly;

/// The number is the version of this exchange.
const GREETING: &[u8] = b"meros-changes-1 ";
/// The memory for the sender's listing.
const LISTING_BYTES_MAX: usize = 1 << 30;

/// What the sender says of a round.
#[derive(Debug, Clone, Copy)]
pub struct Round<'a> {
    /// The receiver must expect this name.
    pub copy: &'a str,
    /// Nothing changes the folder any more, so the copy has to be equal afterwards.
    pub is_last: bool,
}

/// Sends what the receiver lacks. Tasks may change the folder meanwhile.
///
/// # Errors
/// They name the file.
pub fn send_changes(
    folder: &Path,
    round: Round<'_>,
    mut input: impl Read,
    mut out: impl Write,
) -> io::Result<()> {
    let items = list(folder)?;
    write_field(&mut out, &[GREETING, round.copy.as_bytes()].concat())?;
    out.write_all(&[round.is_last.into()])?;
    for Item { name, is_folder, digest } in &items {
        write_field(&mut out, name.as_os_str().as_bytes())?;
        out.write_all(&[(*is_folder).into()])?;
        out.write_all(digest)?;
    }
    write_field(&mut out, &[])?;
    out.flush()?;
    let mut wanted = vec![0; items.len()];
    input.read_exact(&mut wanted)?;
    let listed = |(item, wanted): (Item, u8)| match (item.is_folder, wanted) {
        (true, _) => (item.name, Listed::Folder),
        (false, 0) => (item.name, Listed::Present),
        (false, _) => (item.name, Listed::Wanted),
    };
    pack_selected(folder, &items.into_iter().zip(wanted).map(listed).collect(), out)
}

/// Changes a folder that nothing else uses. Returns whether the round was the last: then the folder was read again,
/// and equals the sender's. It isn't synced.
///
/// # Errors
/// They name the file. The next round repairs what this one has left.
pub fn receive_changes(
    folder: &Path,
    copy: &str,
    mut input: impl Read,
    mut out: impl Write,
) -> io::Result<bool> {
    let own = list(folder)?;
    if read_field(&mut input)? != [GREETING, copy.as_bytes()].concat() {
        return Err(io::Error::other("the data is not that of this move"));
    }
    let is_last = read_bytes(&mut input)? == [1];
    let theirs = read_listing(&mut input)?;
    out.write_all(&remove_differing(folder, &own, &theirs)?)?;
    out.flush()?;
    drop(own);
    unpack_exactly(folder, &mut input)?;
    io::copy(&mut input, &mut io::sink())?;
    if is_last {
        compare(&list(folder)?, &theirs)?;
    }
    Ok(is_last)
}

/// Returns a 1 for each of `theirs` that is wanted.
fn remove_differing(folder: &Path, own: &[Item], theirs: &[Item]) -> io::Result<Vec<u8>> {
    // Each gets its attributes again. Until then, new files must not inherit an ACL.
    for item in own.iter().filter(|it| it.is_folder) {
        let path = folder.join(&item.name);
        let opened = fs::set_permissions(&path, Permissions::from_mode(0o700))
            .and_then(|()| Ok(Extended::remove_all(Root::Own.find(&path, OFlags::DIRECTORY)?)?));
        opened.map_err(|error| about(item.name.display(), error))?;
    }
    let places: HashMap<_, _> = theirs.iter().enumerate().map(|it| (&it.1.name, it)).collect();
    let mut wanted = vec![1; theirs.len()];
    // The first is the folder itself.
    for item in own.iter().skip(1).rev() {
        let removed = match places.get(&item.name) {
            Some(&(place, other)) if other == item || other.is_folder && item.is_folder => {
                wanted[place] = 0;
                Ok(())
            }
            _ if item.is_folder => fs::remove_dir(folder.join(&item.name)),
            _ => fs::remove_file(folder.join(&item.name)),
        };
        removed.map_err(|error| about(item.name.display(), error))?;
    }
    Ok(wanted)
}

fn compare(own: &[Item], theirs: &[Item]) -> io::Result<()> {
    let place = own.iter().zip(theirs).take_while(|(own, other)| own == other).count();
    let why = "the copy differs from the original in contents, owner or attributes";
    match theirs.get(place).or(own.get(place)) {
        Some(item) => Err(about(item.name.display(), io::Error::other(why))),
        None => Ok(()),
    }
}

fn read_listing(input: &mut impl Read) -> io::Result<Vec<Item>> {
    let (mut items, mut bytes) = (Vec::new(), 0);
    loop {
        let name = read_field(input)?;
        if name.is_empty() {
            return Ok(items);
        }
        bytes += name.len() + size_of::<Item>();
        if bytes > LISTING_BYTES_MAX {
            return Err(io::Error::other("it has too many files"));
        }
        let (is_folder, digest) = (read_bytes(input)? == [1], read_bytes(input)?);
        items.push(Item { name: OsString::from_vec(name).into(), is_folder, digest });
    }
}

fn write_field(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).map_err(|_| io::Error::other("a path is too long"))?;
    out.write_all(&length.to_le_bytes())?;
    out.write_all(bytes)
}

fn read_field(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; u16::from_le_bytes(read_bytes(input)?).into()];
    input.read_exact(&mut bytes).map(|()| bytes)
}

fn read_bytes<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}
