//! Extended attributes, as pax records.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use rustix::fs::{self, XattrFlags};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use tar::{Builder, Entry};

use crate::root::path_of;

/// As GNU tar writes them.
const PLAIN: &str = "SCHILY.xattr.";
/// As bsdtar does, in base64: the `tar` crate can't read a record with a line break.
const ENCODED: &str = "LIBARCHIVE.xattr.";
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%').add(b'=');
const CAPABILITIES: &[u8] = b"security.capability";
/// Linux's limit, for a value and for the list of names.
const BYTES_MAX: usize = 64 << 10;

/// Those of one file, with their names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extended(Vec<(Vec<u8>, Vec<u8>)>);

impl Extended {
    /// As [`Self::of_file`], but faster.
    pub(crate) fn of_open_file(file: &File) -> Result<Self, Errno> {
        match fs::flistxattr(file, &mut [0_u8; 1]) {
            Ok(0) => Ok(Self::default()),
            _ => Self::of_file(file),
        }
    }

    /// In the same order on every file system.
    pub(crate) fn of_file(file: impl AsFd) -> Result<Self, Errno> {
        let path = path_of(file);
        // Most files have none, and need no buffers. No name fits this one.
        match fs::listxattr(&path, &mut [0_u8; 1]) {
            Ok(_) | Err(Errno::NOTSUP) => return Ok(Self::default()),
            Err(Errno::RANGE) => {}
            Err(error) => return Err(error),
        }
        let (mut names, mut value, mut all) = (vec![0; BYTES_MAX], vec![0; BYTES_MAX], Vec::new());
        let length = fs::listxattr(&path, &mut names[..])?;
        for name in names[..length].split(|it| *it == 0).filter(|it| is_portable(it)) {
            match fs::getxattr(&path, name, &mut value[..]) {
                // A task has removed it meanwhile.
                Err(Errno::NODATA) => {}
                length => all.push((name.to_vec(), value[..length?].to_vec())),
            }
        }
        all.sort_unstable();
        Ok(Self(all))
    }

    /// Also refuses the records that would change the meaning of the entry's contents.
    pub(crate) fn of_entry(entry: &mut Entry<'_, impl Read>) -> io::Result<Self> {
        let mut all = Vec::new();
        for record in entry.pax_extensions()?.into_iter().flatten() {
            let record = record?;
            let (key, value) = (record.key_bytes(), record.value_bytes());
            if key.starts_with(b"GNU.sparse.") {
                return Err(io::Error::other(
                    "its holes are in the pax format: pack it without --sparse, or with --format=gnu",
                ));
            } else if let Some(name) = key.strip_prefix(PLAIN.as_bytes()) {
                all.push((Vec::from_iter(percent_decode(name)), value.to_vec()));
            } else if let Some(name) = key.strip_prefix(ENCODED.as_bytes()) {
                let unpadded = value.split(|it| *it == b'=').next().unwrap_or_default();
                let value = STANDARD_NO_PAD.decode(unpadded).map_err(io::Error::other)?;
                all.push((Vec::from_iter(percent_decode(name)), value));
            }
        }
        Ok(Self(all))
    }

    /// Only root can give them to a file.
    pub(crate) fn drop_capabilities(&mut self) {
        self.0.retain(|it| it.0 != CAPABILITIES);
    }

    /// They belong to the next entry.
    pub(crate) fn append(self, builder: &mut Builder<impl Write>) -> io::Result<()> {
        let record = |(name, value): (Vec<u8>, Vec<u8>)| {
            let escaped = percent_encode(&name, ESCAPED).to_string();
            match escaped.as_bytes() == name && !value.contains(&b'\n') {
                true => (format!("{PLAIN}{escaped}"), value),
                false => (format!("{ENCODED}{escaped}"), STANDARD_NO_PAD.encode(value).into()),
            }
        };
        match &Vec::from_iter(self.0.into_iter().map(record))[..] {
            [] => Ok(()),
            records => builder.append_pax_extensions(records.iter().map(|it| (&*it.0, &*it.1))),
        }
    }

    pub(crate) fn remove_all(file: impl AsFd) -> Result<(), Errno> {
        let path = path_of(&file);
        Self::of_file(&file)?.0.iter().try_for_each(|it| fs::removexattr(&path, &*it.0))
    }

    pub(crate) fn apply(&self, file: impl AsFd) -> Result<(), Errno> {
        let mut portable = self.0.iter().filter(|it| is_portable(&it.0));
        portable.try_for_each(|it| fs::setxattr(path_of(&file), &*it.0, &it.1, XattrFlags::empty()))
    }
}

/// The others, such as SELinux's labels and those of overlayfs, are the host's.
fn is_portable(name: &[u8]) -> bool {
    name.starts_with(b"user.")
        || matches!(name, CAPABILITIES | b"system.posix_acl_access" | b"system.posix_acl_default")
}
