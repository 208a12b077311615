//! Executes setup steps in the child.

use std::ffi::CStr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::ptr;

use rustix::fs::{self, CWD, Mode, OFlags, ResolveFlags, Uid};
use rustix::io::{Errno, Result};
use rustix::mount::{self, MountFlags, MountPropagationFlags};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{chdir, fchdir};
use rustix::thread::{self, CapabilitySet, move_into_link_name_space};

use super::mounts::{self, Root};
use super::steps::{CapabilitySets, Instruction, Missing, Mount, Owners, SetupStep};
use crate::sys::check;

/// What a child carries from one step to the next.
#[derive(Default)]
pub struct Child<'a> {
    parent: Option<BorrowedFd<'a>>,
    user_namespace: Option<BorrowedFd<'a>>,
    root: Option<Root>,
    /// Mounts move the working directory, and may hide its path.
    working_directory: Option<OwnedFd>,
}

impl<'a> Child<'a> {
    pub fn new(parent: Option<BorrowedFd<'a>>, user_namespace: Option<BorrowedFd<'a>>) -> Self {
        Self { parent, user_namespace, ..Self::default() }
    }

    /// Groups and limits are set by system call: the C library would change all threads of the launcher.
    #[expect(
        unsafe_code,
        reason = "calls whose safe wrappers need other types, and so an allocation"
    )]
    pub fn execute(&mut self, step: &SetupStep) -> Result<()> {
        match step {
            SetupStep::EnterNetwork(path) => move_into_link_name_space(
                fs::open(&**path, OFlags::CLOEXEC, Mode::empty())?.as_fd(),
                None,
            ),
            SetupStep::InitNetwork => init_network(),
            SetupStep::Hostname(name) => rustix::system::sethostname(name.to_bytes()),
            // SAFETY: descriptors stay as they are.
            SetupStep::CgroupNamespace => unsafe {
                thread::unshare_unsafe(thread::UnshareFlags::NEWCGROUP)
            },
            // Done before the first step.
            SetupStep::RestrictDevices { .. } | SetupStep::JoinCgroup(_) => Ok(()),
            SetupStep::DomainName(name) => rustix::system::setdomainname(name.to_bytes()),
            SetupStep::Configure { path, value } => configure(path, value),
            SetupStep::DetachMounts => mount::mount_change(
                c"/",
                MountPropagationFlags::REC | MountPropagationFlags::DOWNSTREAM,
            ),
            SetupStep::Overlay { layers, target, options } => {
                chdir(&**layers)?;
                mount::mount(c"overlay", &**target, c"overlay", MountFlags::NODEV, &**options)
            }
            SetupStep::BindOntoItself(path) => mount::mount_bind(&**path, &**path),
            SetupStep::SelectRoot(path) => Root::open(path).map(|root| self.root = Some(root)),
            SetupStep::PopulateDev => self.root()?.populate_dev(),
            SetupStep::LimitAccess { uid } => self.root().map(|root| root.user = Some(*uid)),
            SetupStep::CreateAs { uid } => {
                self.root().map(|root| (root.user, root.keeps_rights) = (Some(*uid), true))
            }
            SetupStep::Mount(mount) => self.mount(mount, None),
            SetupStep::MountWithOwners(mount, owners) => self.mount(mount, Some(owners)),
            SetupStep::MakeDirectory(path) => {
                self.root()?.target(path, true, Missing::Create).map(drop)
            }
            SetupStep::PivotRoot { read_only } => self.root()?.pivot(*read_only),
            // `/proc/self/fd/N` would be a directory of the host.
            SetupStep::ChangeDirectory(path) => self.enter(path),
            SetupStep::TakeTerminal => rustix::process::ioctl_tiocsctty(rustix::stdio::stdin()),
            // SAFETY: the kernel reads two numbers.
            SetupStep::Rlimit { resource, soft, hard } => check(unsafe {
                libc::syscall(
                    libc::SYS_prlimit64,
                    0,
                    *resource,
                    [*soft, *hard].as_ptr(),
                    ptr::null::<u8>(),
                )
            })
            .map(drop),
            SetupStep::EnterUserNamespace => {
                move_into_link_name_space(self.user_namespace.ok_or(Errno::BADF)?, None)
            }
            // SAFETY: the kernel reads the array within its length.
            SetupStep::SetGroups { gid, groups } => unsafe {
                check(libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()))?;
                check(libc::syscall(libc::SYS_setresgid, *gid, *gid, *gid)).map(drop)
            },
            SetupStep::NoNewPrivileges => thread::set_no_new_privs(true),
            SetupStep::Seccomp(filter) => load_filter(filter),
            SetupStep::SetUser { uid, capabilities } => {
                set_user(Uid::from_raw_unchecked(*uid), *capabilities)
            }
        }
    }

    fn mount(&mut self, mount: &Mount, owners: Option<&Owners>) -> Result<()> {
        let parent = self.parent;
        self.root()?.mount(mount, owners, parent)?;
        self.working_directory.as_ref().map_or(Ok(()), fchdir)
    }

    fn enter(&mut self, path: &CStr) -> Result<()> {
        let directory = match mounts::open(CWD, path, ResolveFlags::NO_MAGICLINKS) {
            // A seccomp profile lacks the call. The path was checked before that was loaded.
            Err(Errno::NOSYS | Errno::PERM) if self.working_directory.is_some() => {
                return rustix::fs::stat(path).map(drop);
            }
            opened => opened?,
        };
        fchdir(self.working_directory.insert(directory))
    }

    fn root(&mut self) -> Result<&mut Root> {
        self.root.as_mut().ok_or(Errno::BADF)
    }
}

fn set_user(uid: Uid, capabilities: Option<CapabilitySets>) -> Result<()> {
    let Some(wanted) = capabilities else { return thread::set_thread_res_uid(uid, uid, uid) };
    let each = |set: u64| {
        (0..64)
            .map(|bit| 1 << bit)
            .filter(move |it| set & it != 0)
            .map(CapabilitySet::from_bits_retain)
    };
    for capability in each(!wanted.bounding) {
        match thread::remove_capability_from_bounding_set(capability) {
            // Beyond those that the kernel knows.
            Err(Errno::INVAL) => break,
            removed => removed?,
        }
    }
    thread::set_keep_capabilities(true)?;
    thread::set_thread_res_uid(uid, uid, uid)?;
    let effective =
        thread::capabilities(None)?.permitted & CapabilitySet::from_bits_retain(wanted.effective);
    // Other users than root keep only ambient capabilities when they execute a program.
    let inheritable = if uid.is_root() { CapabilitySet::empty() } else { effective };
    thread::set_capabilities(
        None,
        thread::CapabilitySets { effective, permitted: effective, inheritable },
    )?;
    each(inheritable.bits())
        .try_for_each(|it| thread::configure_capability_in_ambient_set(it, true))
}

#[expect(unsafe_code, reason = "SIOCSIFFLAGS has no safe wrapper among our dependencies")]
fn init_network() -> Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    // SAFETY: all zeros is a valid `ifreq`, and the kernel only reads it.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[..2].copy_from_slice(&[b'l' as _, b'o' as _]);
        request.ifr_ifru.ifru_flags = libc::IFF_UP as _;
        check(libc::syscall(
            libc::SYS_ioctl,
            socket.as_raw_fd(),
            libc::SIOCSIFFLAGS,
            &raw const request,
        ))?;
    }
    // Both are read-only if the agent is in a container itself.
    let _ = configure(c"/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
    // In a user namespace, the last group must be one that it has.
    let ping = |range| configure(c"/proc/sys/net/ipv4/ping_group_range", range).is_ok();
    let _ = ["0 2147483647", "0 65535", "0 0"].into_iter().any(ping);
    Ok(())
}

fn configure(path: &CStr, value: &str) -> Result<()> {
    let file = fs::open(path, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
    rustix::io::write(file, value.as_bytes()).map(drop)
}

#[expect(unsafe_code, reason = "seccomp(2) has no safe wrapper among our dependencies")]
fn load_filter(filter: &[Instruction]) -> Result<()> {
    let len = filter.len().try_into().map_err(|_| Errno::TOOBIG)?;
    let program = libc::sock_fprog { len, filter: filter.as_ptr().cast_mut().cast() };
    // SAFETY: `Instruction` has the layout of `sock_filter`, and the kernel only reads it.
    check(unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, 0, &raw const program)
    })
    .map(drop)
}
