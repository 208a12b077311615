//! Access to files whose owners are subordinate ids of the agent's user.
//!
//! Only root of a user namespace with these ids can create, read and delete such files. The ids belong to the user
//! and not to an agent, so there is one way into that namespace for the whole process.

use std::io;
use std::sync::OnceLock;

/// Runs a function as root of the user namespace, and returns when it has ended.
pub type Enter = fn(&mut dyn FnMut()) -> io::Result<()>;

static ENTER: OnceLock<Enter> = OnceLock::new();

/// Makes [`act`] use the namespace from now on.
pub fn install(enter: Enter) {
    ENTER.get_or_init(|| enter);
}

/// Runs `work` with access to all files of containers. Ids are those of the namespace, if there is one. Blocks.
///
/// `work` may use files and memory. It must not start threads or processes.
///
/// # Errors
/// That of `work`, or the namespace can't be entered.
pub fn act<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    // Root is inside already.
    let Some(enter) = ENTER.get().filter(|_| !rustix::process::geteuid().is_root()) else {
        return work();
    };
    let (mut work, mut result) = (Some(work), None);
    enter(&mut || result = work.take().map(|work| work()))?;
    result.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()))
}
