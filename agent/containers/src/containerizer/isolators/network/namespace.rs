//! Creates network namespaces.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use rustix::thread::{UnshareFlags, unshare_unsafe};

/// A new network namespace, which lasts as long as the descriptor or a process in it.
#[expect(unsafe_code, reason = "unshare(2) is unsafe for other flags")]
pub(crate) fn create() -> io::Result<OwnedFd> {
    let create = || {
        // SAFETY: descriptors stay shared, and the thread ends.
        unsafe { unshare_unsafe(UnshareFlags::NEWNET)? };
        File::open("/proc/thread-self/ns/net").map(OwnedFd::from)
    };
    std::thread::Builder::new().spawn(create)?.join().map_err(|_| io::ErrorKind::Other)?
}
