//! The users of containers on an agent without root: its user's ranges in `/etc/subuid` and `/etc/subgid`.
//!
//! Root of a container is the agent's user, and ids 1 to 65535 are the beginning of the ranges, as in Podman.

use std::ffi::CString;
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::LazyLock;
use std::{fs, io, ptr, slice};

use meros_launcher::clone::{in_helper_process, in_helper_process_on};
use meros_launcher::pidfd;
use rustix::fs::{Mode, OFlags};
use rustix::process::{Signal, getegid, geteuid, set_parent_process_death_signal};
use rustix::thread::{
    ThreadNameSpaceType, move_into_link_name_space, move_into_thread_name_spaces,
};

use super::{Privileges, user_namespace};

const COUNT: u32 = 65_535;
/// Removal recurses as deep as a container has nested its directories. Only what is used takes memory.
const STACK_BYTES: usize = 256 << 20;
/// At least one page on every architecture.
const GUARD_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct SubordinateIds {
    /// The host's user and group id of a container's id 1.
    pub first: (u32, u32),
    pub(super) namespace: OwnedFd,
}

impl SubordinateIds {
    /// Blocks the first time. The error has the cause and the remedy.
    pub fn get() -> Result<&'static Self, &'static str> {
        static FOUND: LazyLock<Result<SubordinateIds, String>> = LazyLock::new(|| {
            SubordinateIds::map().inspect(|_| meros_images::owner::install(enter))
        });
        FOUND.as_ref().map_err(String::as_str)
    }

    /// Has `command` run as root of the namespace.
    #[expect(unsafe_code, reason = "a step between fork and exec")]
    pub fn run_inside(&'static self, command: &mut Command) {
        let enter = || Ok(move_into_link_name_space(self.namespace.as_fd(), None)?);
        // SAFETY: one system call, which leaves descriptors as they are.
        unsafe { command.pre_exec(enter) };
    }

    fn map() -> Result<Self, String> {
        let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
        let user = nix::unistd::User::from_uid(uid.into()).ok().flatten();
        let name = user.map_or_else(|| uid.to_string(), |user| user.name);
        let range = |file| {
            first_id(&fs::read_to_string(file).unwrap_or_default(), &name, uid).ok_or_else(|| {
                format!(
                    "the user {name} has no range of 65536 ids in {file}: add an unused one, as with `sudo usermod \
                     --add-subuids 1000000-1065535 --add-subgids 1000000-1065535 {name}`"
                )
            })
        };
        let first = (range("/etc/subuid")?, range("/etc/subgid")?);
        let namespace = user_namespace::create(|pid| {
            write_map("newuidmap", pid, uid, first.0)?;
            write_map("newgidmap", pid, gid, first.1)
        });
        Ok(Self { first, namespace: namespace.map_err(|error| error.to_string())? })
    }
}

/// Whether the user namespace of a running process has more users than root.
pub(crate) fn are_mapped_for(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/uid_map")).is_ok_and(|map| map.lines().count() > 1)
}

/// The environment of a process that has one of the subordinate ids, and which the agent's user can't read.
#[expect(unsafe_code, reason = "a helper process that shares our memory")]
pub(crate) fn environment_of(pid: i32) -> Option<Vec<u8>> {
    let first = Privileges::get().subordinate_ids()?.first.0;
    let path = format!("/proc/{pid}/environ");
    fs::metadata(&path).ok()?.uid().checked_sub(first).filter(|id| *id < COUNT)?;
    let (process, path) = (pidfd::open(pid).ok()?, CString::new(path).ok()?);
    // Its own namespace, which may be that of an earlier agent.
    let open = || {
        move_into_thread_name_spaces(process.as_fd(), ThreadNameSpaceType::USER)?;
        rustix::fs::open(&*path, OFlags::CLOEXEC, Mode::empty())
    };
    // SAFETY: two system calls.
    let mut file = fs::File::from(unsafe { in_helper_process(open) }.ok()?);
    let mut environment = Vec::new();
    file.read_to_end(&mut environment).ok().map(|_| environment)
}

/// The start of the user's first range that is large enough.
fn first_id(ranges: &str, name: &str, uid: u32) -> Option<u32> {
    ranges.lines().find_map(|line| {
        let [owner, first, count] = Vec::from_iter(line.trim().split(':')).try_into().ok()?;
        let is_own = owner == name || owner.parse() == Ok(uid);
        (is_own && count.parse::<u64>().ok()? >= COUNT.into()).then(|| first.parse().ok())?
    })
}

fn write_map(program: &str, pid: u32, own: u32, first: u32) -> io::Result<()> {
    let arguments = [pid, 0, own, 1, 1, first, COUNT].map(|number| number.to_string());
    let reason = match Command::new(program).args(arguments).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => format!(
            "{program} failed ({}): it needs its setuid bit, and doesn't work with NoNewPrivileges",
            String::from_utf8_lossy(&output.stderr).trim()
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            format!("the program {program} is missing: install the package uidmap or shadow-utils")
        }
        Err(error) => format!("run {program}: {error}"),
    };
    Err(io::Error::other(reason))
}

fn enter(work: &mut dyn FnMut()) -> io::Result<()> {
    in_user_namespace(SubordinateIds::get().map_err(io::Error::other)?.namespace.as_fd(), work)
}

/// Runs `work`, which must not start threads or processes, with all capabilities in a user namespace. Blocks.
///
/// A process with threads can't enter one, so a helper process takes the place of the calling thread.
#[expect(unsafe_code, reason = "a helper process that shares our memory")]
pub fn in_user_namespace(namespace: BorrowedFd<'_>, work: &mut dyn FnMut()) -> io::Result<()> {
    let run = || {
        move_into_link_name_space(namespace, None)?;
        // It shares the descriptors, and so the lock, of an agent that may be killed.
        set_parent_process_death_signal(Some(Signal::KILL))?;
        catch_unwind(AssertUnwindSafe(&mut *work)).map_err(|_| rustix::io::Errno::IO)
    };
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_STACK;
    // SAFETY: the mapping is new, aligned and zeroed, and is used only until the helper has ended. The helper
    // allocates and locks with the thread-local state of this thread, which is suspended meanwhile. It blocks the
    // signals that the agent handles, and the OOM killer ends all processes that share memory together.
    unsafe {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let stack = libc::mmap(ptr::null_mut(), STACK_BYTES, access, flags, -1, 0);
        if stack == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        libc::mprotect(stack, GUARD_BYTES, libc::PROT_NONE);
        let words = (STACK_BYTES - GUARD_BYTES) / size_of::<u128>();
        let usable = slice::from_raw_parts_mut(stack.byte_add(GUARD_BYTES).cast(), words);
        let result = with_signals_blocked(|| in_helper_process_on(usable, run));
        libc::munmap(stack, STACK_BYTES);
        result
    }
}

fn with_signals_blocked(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    use nix::sys::signal::{SigSet, SigmaskHow};
    let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let result = work();
    before.thread_set_mask()?;
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_large_range_of_the_user_is_taken() {
        for (ranges, first) in [
            ("bob:100000:65536\nann:165536:65536\n", Some(165_536)),
            ("1000:200000:65536", Some(200_000)),
            ("# ann\n\nann:5:10\r\nann:300000:1000000000\r\n", Some(300_000)),
            ("anne:100000:65536\nann:x:65536\nann:100000\nann:1:1000", None),
            ("", None),
        ] {
            assert_eq!(first_id(ranges, "ann", 1000), first, "{ranges:?}");
        }
    }
}
