//! Keeps containers from changing the host's copy of our program.
//!
//! An image can name `/proc/self/exe` as its entry point or interpreter, which until then is the launcher's
//! file. Its root could then change that file's owner and mode, and its contents once nothing runs it.
//! The launcher therefore runs from a read-only mount of the file, which is attached nowhere.

use std::convert::Infallible;
use std::ffi::{CStr, CString, OsString};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use rustix::fs::StatVfsMountFlags;

use super::{setup, sys};

const OWN: &CStr = c"/proc/self/exe";

/// Starts this program again from a read-only mount. Returns if it has one, or can't make one.
///
/// Call it before anything is opened or changed. Descriptors keep their numbers.
pub(crate) fn run_read_only() {
    let Ok(mount) = rustix::fs::statvfs(OWN) else { return };
    if mount.f_flag.contains(StatVfsMountFlags::RDONLY) {
        restore_name();
    } else {
        // Without the privilege to mount, the file is protected only by its owner and mode.
        let _ = execute_again();
    }
}

/// The environment of this process, as `execve` takes it.
pub(crate) fn environment() -> io::Result<Vec<CString>> {
    let variable = |(name, value): (OsString, OsString)| {
        CString::new([name.as_bytes(), b"=", value.as_bytes()].concat())
    };
    Ok(std::env::vars_os().map(variable).collect::<Result<_, _>>()?)
}

fn execute_again() -> io::Result<Infallible> {
    let file = setup::read_only_view(OWN)?;
    let program = CString::new(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let argv = std::env::args_os().map(|argument| CString::new(argument.into_vec()));
    Err(sys::execute(&program, &argv.collect::<Result<Vec<_>, _>>()?, &environment()?))
}

/// The kernel has named the process after the descriptor's number.
fn restore_name() {
    let program = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&program).file_name().and_then(|it| CString::new(it.as_bytes()).ok());
    // Only process lists show it.
    let _ = rustix::thread::set_name(name.as_deref().unwrap_or(c"meros"));
}
