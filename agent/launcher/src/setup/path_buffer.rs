//! Paths on the stack, since a new process must not allocate.

use std::ffi::CStr;
use std::ops::Range;
use std::os::fd::OwnedFd;

use rustix::io::{Errno, Result};

const CAPACITY: usize = libc::PATH_MAX as usize;

pub(super) struct PathBuffer {
    buffer: [u8; CAPACITY],
    length: usize,
}

impl Default for PathBuffer {
    fn default() -> Self {
        Self { buffer: [0; CAPACITY], length: 0 }
    }
}

impl PathBuffer {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    pub(super) fn splice(&mut self, place: Range<usize>, text: &[u8]) -> Result<()> {
        let (length, end) = (self.length - place.len() + text.len(), place.start + text.len());
        if length > CAPACITY {
            return Err(Errno::NAMETOOLONG);
        }
        self.buffer.copy_within(place.end..self.length, end);
        self.buffer[place.start..end].copy_from_slice(text);
        self.length = length;
        Ok(())
    }

    /// Replaces the name of a link in `parent` by the link's text.
    pub(super) fn follow_link(&mut self, parent: &OwnedFd, name: Range<usize>) -> Result<()> {
        let (mut buffer, mut text) = ([0; CAPACITY], [0; CAPACITY]);
        let link = terminate(&mut buffer, &self.buffer[name.clone()])?;
        let length = rustix::fs::readlinkat_raw(parent, link, &mut text)?;
        let start = if text.starts_with(b"/") { 0 } else { name.start };
        self.splice(start..name.end, &text[..length])
    }
}

pub(super) fn terminate<'a>(buffer: &'a mut [u8], text: &[u8]) -> Result<&'a CStr> {
    *buffer.get_mut(text.len()).ok_or(Errno::NAMETOOLONG)? = 0;
    buffer[..text.len()].copy_from_slice(text);
    CStr::from_bytes_until_nul(buffer).map_err(|_| Errno::INVAL)
}
