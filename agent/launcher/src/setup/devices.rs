//! Attaches the eBPF programs that restrict a cgroup's devices.

use std::ffi::CStr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::Mutex;

use meros_runtime::sync::lock;
use rustix::fs::{self, Mode, OFlags};
use rustix::io::Result;

use crate::sys::check;

const PROG_LOAD: i32 = 5;
const PROG_ATTACH: i32 = 8;
const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
const CGROUP_DEVICE: i32 = 6;
const ALLOW_MULTI: i32 = 2;

/// Keeps the last program loaded: nearly all containers have the same, and the kernel takes long to
/// verify and compile it.
#[derive(Debug, Default)]
pub struct DevicePrograms(Mutex<Option<(Vec<u64>, OwnedFd)>>);

impl DevicePrograms {
    pub fn attach(&self, cgroup: &CStr, program: &[u64]) -> Result<()> {
        let cgroup = fs::open(cgroup, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        match &mut *lock(&self.0) {
            Some((known, loaded)) if known == program => attach(&cgroup, loaded),
            last => attach(&cgroup, &last.insert((program.to_vec(), load(program)?)).1),
        }
    }

    /// Whether this kernel takes such a program from this process.
    pub fn can_load(program: &[u64]) -> bool {
        load(program).is_ok()
    }
}

#[expect(unsafe_code, reason = "bpf(2) has no safe wrapper among our dependencies")]
fn load(program: &[u64]) -> Result<OwnedFd> {
    #[repr(C)]
    struct Load {
        kind: u32,
        length: u32,
        instructions: u64,
        license: u64,
    }

    let load = Load {
        kind: PROG_TYPE_CGROUP_DEVICE,
        length: program.len() as u32,
        instructions: program.as_ptr().expose_provenance() as u64,
        license: c"Apache-2.0".as_ptr().expose_provenance() as u64,
    };
    // SAFETY: the argument is a prefix of `union bpf_attr`, with its size. The result is a new descriptor.
    unsafe {
        check(libc::syscall(libc::SYS_bpf, PROG_LOAD, &raw const load, size_of::<Load>()))
            .map(|loaded| OwnedFd::from_raw_fd(loaded as i32))
    }
}

#[expect(unsafe_code, reason = "bpf(2) has no safe wrapper among our dependencies")]
fn attach(cgroup: &OwnedFd, program: &OwnedFd) -> Result<()> {
    let attach = [cgroup.as_raw_fd(), program.as_raw_fd(), CGROUP_DEVICE, ALLOW_MULTI];
    // SAFETY: the argument is a prefix of `union bpf_attr`, with its size.
    check(unsafe {
        libc::syscall(libc::SYS_bpf, PROG_ATTACH, attach.as_ptr(), size_of_val(&attach))
    })
    .map(drop)
}
