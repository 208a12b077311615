//! Runs a program of the agent on a folder that tasks write to.

use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::io::Errno;
use rustix::mount::{self, MountFlags, MountPropagationFlags};
use rustix::thread::{UnshareFlags, unshare_unsafe};

/// `ST_NOSYMFOLLOW`.
const FOLLOWS_NO_LINKS: u64 = 0x2000;

/// Gives `command` a mount namespace in which `folder` is read-only, and the kernel follows no links below it.
/// Before Linux 5.10 its start fails with [`io::ErrorKind::Unsupported`].
#[expect(unsafe_code, reason = "steps between fork and exec")]
pub fn follow_no_links(command: &mut Command, folder: &Path) {
    let folder = CString::new(folder.as_os_str().as_bytes());
    let prepare = move || {
        let folder = folder.as_deref().map_err(|_| Errno::INVAL)?;
        // SAFETY: descriptors stay as they are.
        unsafe { unshare_unsafe(UnshareFlags::NEWNS) }?;
        mount::mount_change(c"/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
        mount::mount_bind(folder, folder)?;
        // In a user namespace, none of these may be dropped if the host's mount has it.
        let kept = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        let flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSYMFOLLOW | kept;
        mount::mount_remount(folder, flags, c"")?;
        // An older kernel ignores the flag.
        match rustix::fs::statvfs(folder)?.f_flag.bits() & FOLLOWS_NO_LINKS {
            0 => Err(io::Error::from(Errno::NOSYS)),
            _ => Ok(()),
        }
    };
    // SAFETY: it only calls the kernel, and allocates nothing.
    unsafe { command.pre_exec(prepare) };
}
