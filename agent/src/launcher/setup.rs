//! Steps that a child takes before it becomes the task's user: namespaces, mounts and limits.
//!
//! Isolators choose them, and the launcher only executes them. Paths are resolved with the file
//! permissions of the task's user, so a mount shows nothing that the task couldn't open anyway.

use std::ffi::{CStr, CString};
use std::{fmt, ptr};

use super::codec::{Reader, WireError, Writer};

/// Relative paths begin at the sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SetupStep {
    /// Enters a copy of the host's mounts, and gives up setuid programs, which mounts could deceive.
    MountNamespace,
    Bind {
        source: CString,
        target: CString,
    },
    ReadOnly {
        target: CString,
    },
    Tmpfs {
        target: CString,
        options: CString,
    },
    IpcNamespace,
    /// In a new UTS namespace.
    Hostname(CString),
    Rlimit {
        resource: u32,
        soft: u64,
        hard: u64,
    },
}

impl SetupStep {
    /// Returns false with `errno` set. Calls only the kernel, as a child of `vfork` must.
    #[expect(unsafe_code, reason = "between vfork and exec only the kernel may be called")]
    pub(crate) fn execute(&self) -> bool {
        // SAFETY: all pointers are to NUL-terminated strings or to arrays of the size that the call takes.
        unsafe {
            let mount = |source: &CStr, target: &CStr, flags| {
                libc::mount(source.as_ptr(), target.as_ptr(), ptr::null(), flags, ptr::null()) == 0
            };
            match self {
                Self::MountNamespace => {
                    libc::unshare(libc::CLONE_NEWNS) == 0
                        && mount(c"none", c"/", libc::MS_REC | libc::MS_SLAVE)
                        && libc::prctl(
                            libc::PR_SET_NO_NEW_PRIVS,
                            1_usize,
                            0_usize,
                            0_usize,
                            0_usize,
                        ) == 0
                }
                Self::Bind { source, target } => {
                    mount(source, target, libc::MS_BIND | libc::MS_REC)
                }
                Self::ReadOnly { target } => {
                    // `struct mount_attr` that sets MOUNT_ATTR_RDONLY.
                    let attributes: [u64; 4] = [1, 0, 0, 0];
                    let remount =
                        libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY | libc::MS_NODEV;
                    let set = libc::syscall(
                        libc::SYS_mount_setattr,
                        libc::AT_FDCWD,
                        target.as_ptr(),
                        libc::AT_RECURSIVE,
                        attributes.as_ptr(),
                        size_of_val(&attributes),
                    );
                    // Before Linux 5.12, mounts below the target stay writable.
                    set == 0
                        || (*libc::__errno_location() == libc::ENOSYS
                            && mount(c"none", target, remount))
                }
                Self::Tmpfs { target, options } => {
                    let (tmpfs, flags) = (c"tmpfs".as_ptr(), libc::MS_NOSUID | libc::MS_NODEV);
                    libc::mount(tmpfs, target.as_ptr(), tmpfs, flags, options.as_ptr().cast()) == 0
                }
                Self::IpcNamespace => libc::unshare(libc::CLONE_NEWIPC) == 0,
                Self::Hostname(name) => {
                    libc::unshare(libc::CLONE_NEWUTS) == 0
                        && libc::sethostname(name.as_ptr(), name.count_bytes()) == 0
                }
                Self::Rlimit { resource, soft, hard } => {
                    libc::syscall(
                        libc::SYS_prlimit64,
                        0,
                        *resource,
                        [*soft, *hard].as_ptr(),
                        ptr::null::<u8>(),
                    ) == 0
                }
            }
        }
    }

    pub(super) fn encode(&self, w: &mut Writer<'_>) {
        let (tag, texts): (u8, &[&CString]) = match self {
            Self::MountNamespace => (1, &[]),
            Self::Bind { source, target } => (2, &[source, target]),
            Self::ReadOnly { target } => (3, &[target]),
            Self::Tmpfs { target, options } => (4, &[target, options]),
            Self::IpcNamespace => (5, &[]),
            Self::Hostname(name) => (6, &[name]),
            Self::Rlimit { .. } => (7, &[]),
        };
        w.u8(tag);
        texts.iter().for_each(|text| w.bytes(text.as_bytes()));
        if let Self::Rlimit { resource, soft, hard } = self {
            w.u32(*resource);
            w.u64(*soft);
            w.u64(*hard);
        }
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<Self, WireError> {
        let text = |r: &mut Reader<'_>| CString::new(r.bytes()?).map_err(|_| WireError::Invalid);
        Ok(match r.u8()? {
            1 => Self::MountNamespace,
            2 => Self::Bind { source: text(r)?, target: text(r)? },
            3 => Self::ReadOnly { target: text(r)? },
            4 => Self::Tmpfs { target: text(r)?, options: text(r)? },
            5 => Self::IpcNamespace,
            6 => Self::Hostname(text(r)?),
            7 => Self::Rlimit { resource: r.u32()?, soft: r.u64()?, hard: r.u64()? },
            tag => return Err(WireError::UnknownTag(tag)),
        })
    }
}

impl fmt::Display for SetupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MountNamespace => write!(f, "create a mount namespace"),
            Self::Bind { source, target } => write!(f, "mount {source:?} at {target:?}"),
            Self::ReadOnly { target } => write!(f, "make {target:?} read-only"),
            Self::Tmpfs { target, .. } => write!(f, "mount a tmpfs at {target:?}"),
            Self::IpcNamespace => write!(f, "create an IPC namespace"),
            Self::Hostname(name) => write!(f, "set the host name {name:?}"),
            Self::Rlimit { soft, hard, .. } => write!(f, "set an rlimit to {soft} and {hard}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::launcher::wire::{Order, Start};

    #[test]
    fn a_launcher_that_lacks_a_step_does_not_run_the_program() {
        let setup = vec![
            SetupStep::MountNamespace,
            SetupStep::Bind { source: c"/a".into(), target: c"b".into() },
            SetupStep::ReadOnly { target: c"b".into() },
            SetupStep::Tmpfs { target: c"c".into(), options: c"d".into() },
            SetupStep::Hostname(c"e".into()),
            SetupStep::Rlimit { resource: 1, soft: 2, hard: 3 },
            SetupStep::IpcNamespace,
        ];
        let order =
            Order::Start(Box::new(Start { program: b"real".into(), setup, ..Start::default() }));
        let mut frame = Vec::new();
        order.encode(&mut frame);
        assert_eq!(Order::decode(&frame[4..]).as_ref(), Ok(&order));

        // The first release stops reading before the steps; a later one may add a kind of step.
        let appended = frame.windows(4).position(|it| it == b"real").expect("the program") - 4;
        *frame.last_mut().expect("a tag") = 200;
        for known in [&frame[4..appended], &frame[4..]] {
            let Ok(Order::Start(start)) = Order::decode(known) else { panic!("a start") };
            assert!(start.program.ends_with(b"too old for this container"));
        }
    }
}
