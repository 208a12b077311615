//! The messages. Each is its length in four bytes and its postcard encoding.

use std::fmt::Display;
use std::io::{self, BufRead, Read, Write};
use std::ops::Range;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::listing::{Attributes, Kind, Name, Selection};

/// The first message is this number and the seed of the checksums.
pub(super) const VERSION: u32 = 1;
const MESSAGE_BYTES_MAX: u32 = 1 << 30;

/// What the sender asks. The receiver answers only `List`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    Change(Name, Change),
    /// Sync and read these files, or all.
    List(Option<Selection>),
    /// The copy is complete.
    End,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Change {
    /// Makes a folder writable, and removes the ACL that new files would inherit.
    Unlock,
    /// A folder is empty by then.
    Remove,
    /// [`Part`]s follow for a file. A folder stays unlocked.
    Create(Kind, Attributes),
    /// Gives a file this length. [`Part`]s follow.
    Update(u64, Attributes),
    /// Gives a folder its attributes.
    Lock(Attributes),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Part {
    /// Its bytes follow.
    Data(Range<u64>),
    Hole(Range<u64>),
    End,
}

/// Whether the connection has failed, and not a file.
pub fn is_broken(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionAborted
}

pub(super) fn broken(why: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, format!("the connection broke: {why}"))
}

/// An input that refuses more data would do so again over another connection.
pub(super) fn unreadable(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::QuotaExceeded { error } else { broken(error) }
}

pub(super) fn write(out: &mut dyn Write, message: &impl Serialize) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(128);
    bytes.extend([0; 4]);
    postcard::to_extend(message, &mut bytes).map_err(io::Error::other)?;
    let length = checked(u32::try_from(bytes.len() - 4).unwrap_or(u32::MAX))?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    out.write_all(&bytes).map_err(broken)
}

pub(super) fn read<T: DeserializeOwned>(input: &mut dyn BufRead) -> io::Result<T> {
    let mut length = [0; 4];
    input.read_exact(&mut length).map_err(unreadable)?;
    let length = checked(u32::from_le_bytes(length))?;
    let mut bytes = Vec::with_capacity(length.min(1 << 20) as usize);
    if input.take(length.into()).read_to_end(&mut bytes).map_err(unreadable)? < length as usize {
        return Err(broken("a message is incomplete"));
    }
    postcard::from_bytes(&bytes).map_err(|_| io::Error::other("a message is invalid"))
}

fn checked(length: u32) -> io::Result<u32> {
    let too_long = || io::Error::other("the list of its files is too long");
    (length <= MESSAGE_BYTES_MAX).then_some(length).ok_or_else(too_long)
}
