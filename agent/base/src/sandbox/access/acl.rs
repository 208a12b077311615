//! The POSIX access control list of a directory, as the kernel has it in an extended attribute.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;

const ATTRIBUTE: &str = "system.posix_acl_access";
const VERSION: u32 = 2;

/// A kind of entry and an id. The kernel wants entries in this order.
type Key = (u16, u32);
const NO_ID: u32 = u32::MAX;
const OWNER: Key = (0x01, NO_ID);
const USER: u16 = 0x02;
const GROUP: Key = (0x04, NO_ID);
const MASK: Key = (0x10, NO_ID);
const OTHERS: Key = (0x20, NO_ID);

/// The rights of each entry, as a digit of a mode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Acl(BTreeMap<Key, u16>);

impl Acl {
    /// `None`: the file system has no such lists.
    pub(super) fn read(path: &Path) -> io::Result<Option<Self>> {
        let mut bytes = Vec::with_capacity(1 << 16);
        match getxattr(path, ATTRIBUTE, rustix::buffer::spare_capacity(&mut bytes)) {
            Ok(_) => {}
            Err(Errno::NODATA) => {
                let mode = fs::metadata(path)?.mode();
                let digit = |shift: u32| ((mode >> shift) & 7) as u16;
                return Ok(Some(Self(
                    [(OWNER, digit(6)), (GROUP, digit(3)), (OTHERS, digit(0))].into(),
                )));
            }
            Err(Errno::NOTSUP) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let entry = |&[a, b, c, d, ref id @ ..]: &[u8; 8]| {
            ((u16::from_le_bytes([a, b]), u32::from_le_bytes(*id)), u16::from_le_bytes([c, d]))
        };
        let entries = bytes.get(size_of_val(&VERSION)..).unwrap_or_default();
        Ok(Some(Self(entries.as_chunks().0.iter().map(entry).collect())))
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        let mut bytes = VERSION.to_le_bytes().to_vec();
        for ((kind, id), rights) in &self.0 {
            bytes.extend([kind.to_le_bytes(), rights.to_le_bytes()].as_flattened());
            bytes.extend(id.to_le_bytes());
        }
        Ok(setxattr(path, ATTRIBUTE, &bytes, XattrFlags::empty())?)
    }

    /// The users that have an entry.
    pub(super) fn users(&self) -> impl Iterator<Item = u32> {
        self.0.keys().filter(|(kind, _)| *kind == USER).map(|(_, uid)| *uid)
    }

    pub(super) fn rights_of(&self, uid: u32) -> Option<u16> {
        self.0.get(&(USER, uid)).copied()
    }

    pub(super) fn allow(&mut self, uid: u32, rights: u16) {
        *self.0.entry((USER, uid)).or_default() |= rights;
        let group = self.0.get(&GROUP).copied().unwrap_or(0);
        *self.0.entry(MASK).or_insert(group) |= rights;
    }

    /// Keeps a user out, unless that user is the owner or has an entry.
    pub(super) fn deny(&mut self, uid: u32) {
        self.0.entry((USER, uid)).or_default();
        if !self.0.contains_key(&MASK) {
            // From now on chmod sets the mask and not the group's entry, which must not limit it.
            let group = self.0.insert(GROUP, 7).unwrap_or(0);
            self.0.insert(MASK, group);
        }
    }

    /// Undoes [`deny`](Self::deny).
    pub(super) fn stop_denying(&mut self, uid: u32) {
        if self.rights_of(uid) == Some(0) {
            self.0.remove(&(USER, uid));
        }
    }

    /// Leaves rights only to the owner and to named entries.
    pub(super) fn close(&mut self) {
        self.0.extend([(GROUP, 0), (OTHERS, 0)]);
        let named = self.0.iter().filter(|(key, _)| ![OWNER, MASK].contains(key));
        let needed = named.fold(0, |all, (_, rights)| all | rights);
        self.0.entry(MASK).and_modify(|mask| *mask = needed);
    }
}
