//! The one system call that starts a child, in its two forms.
//!
//! A process that writes itself into a v2 cgroup waits for a lock on all processes of the host, now
//! and then 20 ms long (`cgroup_threadgroup_rwsem` and its RCU grace period). One that is born in the
//! group (`CLONE_INTO_CGROUP`, Linux 5.7) doesn't, but the C library has no function for it.

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd},
    ptr,
    sync::atomic::AtomicI32,
};

/// What a child runs; it never returns.
pub(crate) type Child = extern "C" fn(*mut libc::c_void) -> libc::c_int;

/// Our memory is the child's, and this thread waits, until the child has executed a program or ended.
const FLAGS: libc::c_int = libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_PARENT_SETTID;

/// Enough for the setup steps in an unoptimised build.
pub(crate) const STACK_WORDS: usize = 8192;

/// Runs `work` in a process that shares our memory and descriptors. Unlike a thread, it can enter a user namespace.
///
/// # Safety
/// `work` only calls the kernel: it neither allocates nor locks nor panics.
#[expect(unsafe_code, reason = "a child that shares our memory")]
pub unsafe fn in_helper_process<T>(work: impl Fn() -> rustix::io::Result<T>) -> io::Result<T> {
    // SAFETY: the caller's promise.
    unsafe { in_helper_process_on(&mut vec![0; STACK_WORDS], work) }
}

/// The same on the caller's stack.
///
/// # Safety
/// `work` fits the stack and doesn't unwind. If it allocates or locks, no signal may end it.
#[expect(unsafe_code, reason = "a child that shares our memory")]
pub unsafe fn in_helper_process_on<T>(
    stack: &mut [u128],
    mut work: impl FnMut() -> rustix::io::Result<T>,
) -> io::Result<T> {
    extern "C" fn helper(run: *mut libc::c_void) -> libc::c_int {
        // SAFETY: the closure below, whose thread is suspended until this process has ended.
        unsafe {
            (*run.cast::<&mut dyn FnMut()>())();
            libc::_exit(0)
        }
    }
    let mut result = Err(rustix::io::Errno::INTR);
    let mut run: &mut dyn FnMut() = &mut || result = work();
    // SAFETY: the caller's promise.
    let pid = unsafe {
        vfork(stack, libc::CLONE_FILES, None, helper, (&raw mut run).cast(), &AtomicI32::new(0))?
    };
    let pid = rustix::process::Pid::from_raw(pid);
    rustix::io::retry_on_intr(|| {
        rustix::process::waitpid(pid, rustix::process::WaitOptions::empty())
    })?;
    Ok(result?)
}

/// Starts `child` with further `CLONE_*` flags
/// on `stack`, in the v2 cgroup whose directory is `group` if one is given. `pid` is
/// set before its first instruction.
///
/// # Errors
/// `Unsupported` if this kernel, or a system call filter, has no support for creating children in a
/// group.
///
/// # Safety
/// `child` keeps to what may be done between vfork and exec, and never returns; `plan` is what it
/// takes.
#[expect(unsafe_code, reason = "a child that shares our memory until it executes its program")]
pub(crate) unsafe fn vfork(
    stack: &mut [u128],
    flags: libc::c_int,
    group: Option<BorrowedFd<'_>>,
    child: Child,
    plan: *mut libc::c_void,
    pid: &AtomicI32,
) -> io::Result<i32> {
    let Some(group) = group else {
        let top = stack.as_mut_ptr_range().end;
        // SAFETY: the stack is the caller's alone, aligned to 16 bytes, and grows down from `top`.
        // The kernel writes the child's number to `pid`, which is atomic, so that others may look at
        // it meanwhile. The rest is the caller's promise.
        let number = unsafe {
            libc::clone(child, top.cast(), FLAGS | flags | libc::SIGCHLD, plan, pid.as_ptr())
        };
        return if number < 0 { Err(io::Error::last_os_error()) } else { Ok(number) };
    };
    let arguments = Arguments {
        flags: u64::from((FLAGS | flags).cast_unsigned()) | INTO_CGROUP,
        parent_tid: pid.as_ptr().expose_provenance() as u64,
        exit_signal: u64::from(libc::SIGCHLD.cast_unsigned()),
        stack: stack.as_mut_ptr().expose_provenance() as u64,
        stack_size: size_of_val(stack) as u64,
        cgroup: u64::from(group.as_raw_fd().cast_unsigned()),
        ..Arguments::default()
    };
    // SAFETY: as above.
    let result = unsafe { clone3(&arguments, child, plan) };
    match i32::try_from(result) {
        Ok(number) if number > 0 => Ok(number),
        _ => Err(unsupported_or(result)),
    }
}

fn unsupported_or(result: i64) -> io::Error {
    let errno = i32::try_from(-result).unwrap_or(libc::EIO);
    match errno {
        // Unknown to the kernel, unknown flag or size, or rejected by a filter as container engines
        // install it.
        libc::ENOSYS | libc::EINVAL | libc::E2BIG | libc::EPERM => {
            io::ErrorKind::Unsupported.into()
        }
        errno => io::Error::from_raw_os_error(errno),
    }
}

/// Not in the C library's headers, and above the 32 bits that `clone` takes.
const INTO_CGROUP: u64 = 0x2_0000_0000;

/// `struct clone_args` of clone3(2), as of Linux 5.7.
#[repr(C)]
#[derive(Debug, Default)]
struct Arguments {
    flags: u64,
    pidfd: u64,
    child_tid: u64,
    parent_tid: u64,
    exit_signal: u64,
    stack: u64,
    stack_size: u64,
    tls: u64,
    set_tid: u64,
    set_tid_size: u64,
    cgroup: u64,
}

/// The system call, and in the child the step onto its own stack, which only assembly can do. The
/// child's number, or an error's, negative.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "clone3(2) returns twice, the second time on another stack")]
unsafe fn clone3(arguments: &Arguments, child: Child, plan: *mut libc::c_void) -> i64 {
    let result: i64;
    // SAFETY: the child leaves this block by the call only, which never returns. Its stack pointer
    // is the top of the stack in `arguments`, aligned as the calling convention requires. The
    // parent finds all registers unchanged except the three that a system call overwrites.
    unsafe {
        std::arch::asm!(
            "syscall",
            "test rax, rax",
            "jnz 2f",
            "xor ebp, ebp",
            "mov rdi, r13",
            "call r12",
            "ud2",
            "2:",
            inlateout("rax") libc::SYS_clone3 => result,
            in("rdi") ptr::from_ref(arguments),
            in("rsi") size_of::<Arguments>(),
            in("r12") child,
            in("r13") plan,
            out("rcx") _,
            out("r11") _,
        );
    }
    result
}

/// As for `x86_64`.
#[cfg(target_arch = "aarch64")]
#[expect(unsafe_code, reason = "clone3(2) returns twice, the second time on another stack")]
unsafe fn clone3(arguments: &Arguments, child: Child, plan: *mut libc::c_void) -> i64 {
    let result: i64;
    // SAFETY: as for `x86_64`; a system call changes the register of its result only.
    unsafe {
        std::arch::asm!(
            "svc 0",
            "cbnz x0, 2f",
            "mov x29, xzr",
            "mov x0, x10",
            "blr x9",
            "brk 1",
            "2:",
            in("x8") libc::SYS_clone3,
            inlateout("x0") ptr::from_ref(arguments) => result,
            in("x1") size_of::<Arguments>(),
            in("x9") child,
            in("x10") plan,
        );
    }
    result
}

/// Elsewhere children write themselves into their groups.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
#[expect(unsafe_code, reason = "what it stands in for is unsafe")]
unsafe fn clone3(_: &Arguments, _: Child, _: *mut libc::c_void) -> i64 {
    -i64::from(libc::ENOSYS)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::fd::AsFd, path::Path, sync::atomic::Ordering};

    use super::*;

    #[expect(unsafe_code, reason = "between vfork and exit only the kernel may be called")]
    extern "C" fn end(code: *mut libc::c_void) -> libc::c_int {
        // SAFETY: `code` is an `i32` that outlives this child; ends without running anything.
        unsafe { libc::_exit(*code.cast::<i32>()) }
    }

    #[expect(unsafe_code, reason = "the function under test is unsafe")]
    fn run(group: Option<BorrowedFd<'_>>) -> io::Result<i32> {
        let (mut stack, pid, mut code) = (vec![0_u128; 1024], AtomicI32::new(0), 7_i32);
        let plan = ptr::from_mut(&mut code).cast();
        // SAFETY: the child only ends, and `code` outlives it.
        let number = unsafe { vfork(&mut stack, 0, group, end, plan, &pid)? };
        assert_eq!(pid.load(Ordering::SeqCst), number);
        let waited = rustix::process::waitpid(
            rustix::process::Pid::from_raw(number),
            rustix::process::WaitOptions::empty(),
        );
        Ok(waited?.and_then(|(_, status)| status.exit_status()).expect("it exited"))
    }

    #[test]
    fn a_child_runs_on_its_own_stack_and_can_be_born_in_a_group() {
        assert_eq!(run(None).expect("a child"), 7);
        let name = format!("meros-clone-{}", std::process::id());
        for mount in ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"] {
            let dir = Path::new(mount).join(&name);
            if Path::new(mount).join("cgroup.procs").exists() && fs::create_dir(&dir).is_ok() {
                let open = fs::File::open(&dir).expect("it was just made");
                let outcome = run(Some(open.as_fd()));
                fs::remove_dir(&dir).expect("nobody is in it");
                assert_eq!(outcome.expect("Linux 5.7 or later"), 7);
                return;
            }
        }
    }

    #[test]
    fn what_is_no_group_is_an_error() {
        let null = fs::File::open("/dev/null").expect("it is there");
        assert!(run(Some(null.as_fd())).is_err());
    }
}
