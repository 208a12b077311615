//! System calls without a safe wrapper among our dependencies, each made safe here.

use std::{
    ffi::{CStr, CString},
    io,
    mem::MaybeUninit,
    os::fd::{FromRawFd, OwnedFd, RawFd},
    ptr,
};

use meros_proto::signals;

use super::wire::End;

/// Gives every signal its default action and blocks all of them in this thread and in the threads
/// it will start; [`signal_fd`] reports those that matter.
///
/// That way children inherit default actions, without a system call for each of them. Call it
/// before any other thread exists.
pub(crate) fn hold_signals() {
    // The kernel's own structure: handler, flags, restorer, mask. The C library's call would skip
    // the signals that it reserves for itself, and a parent may have left those ignored.
    let default = [0_u64; 4];
    for signal in signals::NUMBERS {
        #[expect(unsafe_code, reason = "sigaction(2) has no safe wrapper among our dependencies")]
        // SAFETY: no handler of ours is installed; a fault has to end the process at once, whatever
        // handler the runtime has installed. Signals 9 and 19 are refused with an error, which is
        // fine.
        unsafe {
            let (action, size) = (default.as_ptr(), 8_usize);
            libc::syscall(libc::SYS_rt_sigaction, signal, action, ptr::null::<u64>(), size);
        }
    }
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    #[expect(unsafe_code, reason = "sigprocmask(2) has no safe wrapper among our dependencies")]
    // SAFETY: `sigfillset` initialises the set; the old mask is not requested.
    unsafe {
        libc::sigfillset(set.as_mut_ptr());
        for fault in [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGABRT] {
            libc::sigdelset(set.as_mut_ptr(), fault);
        }
        libc::pthread_sigmask(libc::SIG_SETMASK, set.as_ptr(), ptr::null_mut());
    }
}

/// A descriptor that is readable when a child ended or SIGTERM was received.
pub(crate) fn signal_fd() -> io::Result<OwnedFd> {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    #[expect(unsafe_code, reason = "signalfd(2) has no safe wrapper among our dependencies")]
    // SAFETY: `sigemptyset` initialises the set; the descriptor is new and has no other owner.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGCHLD);
        libc::sigaddset(set.as_mut_ptr(), libc::SIGTERM);
        let fd = libc::signalfd(-1, set.as_ptr(), libc::SFD_NONBLOCK | libc::SFD_CLOEXEC);
        if fd < 0 { Err(io::Error::last_os_error()) } else { Ok(OwnedFd::from_raw_fd(fd)) }
    }
}

/// Reads all pending signals from a [`signal_fd`]. True if SIGTERM was among them.
pub(crate) fn take_signals(fd: &OwnedFd) -> bool {
    const INFO_BYTES: usize = size_of::<libc::signalfd_siginfo>();
    let mut asked_to_end = false;
    let mut buffer = [0_u8; INFO_BYTES * 8];
    while let Ok(length @ 1..) = rustix::io::read(fd, &mut buffer) {
        for info in buffer[..length].as_chunks::<INFO_BYTES>().0 {
            // `ssi_signo` is the first field.
            let signal = info.first_chunk().map_or(0, |bytes| u32::from_ne_bytes(*bytes));
            asked_to_end |= signal == libc::SIGTERM.cast_unsigned();
        }
    }
    asked_to_end
}

/// A child that ended and is not reaped yet, so that its number can't be reused.
pub(crate) fn ended_child() -> Option<(i32, End)> {
    wait(libc::P_ALL, 0, libc::WNOWAIT)
}

/// Reaps a child that ended.
pub(crate) fn collect(pid: i32) {
    wait(libc::P_PID, pid.cast_unsigned(), 0);
}

fn wait(kind: libc::idtype_t, id: u32, flags: libc::c_int) -> Option<(i32, End)> {
    let mut info = MaybeUninit::<libc::siginfo_t>::zeroed();
    #[expect(unsafe_code, reason = "the safe wrappers of waitid(2) don't tell which child it was")]
    // SAFETY: `info` outlives the call, and all zeros is a valid value of it. The fields read are
    // those that waitid fills in for every child.
    unsafe {
        if libc::waitid(kind, id, info.as_mut_ptr(), libc::WEXITED | libc::WNOHANG | flags) != 0 {
            return None;
        }
        let info = info.assume_init_ref();
        let value = u8::try_from(info.si_status()).unwrap_or(u8::MAX);
        match (info.si_pid(), info.si_code) {
            (0, _) => None,
            (pid, libc::CLD_EXITED) => Some((pid, End::Exit(value))),
            (pid, _) => Some((pid, End::Signal(value))),
        }
    }
}

/// Closes descriptors that were inherited.
pub(crate) fn close_range(first: u32, last: u32) {
    #[expect(unsafe_code, reason = "close_range(2) has no safe wrapper among our dependencies")]
    // SAFETY: called before we opened any descriptor of our own, or in a child that uses none again.
    unsafe {
        libc::syscall(libc::SYS_close_range, first, last, 0);
    }
}

/// Replaces the program of this process. Returns only if that failed.
///
/// Doesn't use the standard library, which unblocks signals before it tries: a signal that arrives
/// then, with its default action, would end the process.
pub(crate) fn execute(program: &CStr, argv: &[CString], env: &[CString]) -> io::Error {
    let pointers = |strings: &[CString]| -> Vec<*const libc::c_char> {
        strings.iter().map(|string| string.as_ptr()).chain([ptr::null()]).collect()
    };
    let (argv, env) = (pointers(argv), pointers(env));
    #[expect(unsafe_code, reason = "execve(2) has no safe wrapper that leaves signals alone")]
    // SAFETY: NUL-terminated strings, and NULL-terminated arrays of such, that outlive the call.
    unsafe {
        libc::execve(program.as_ptr(), argv.as_ptr(), env.as_ptr());
    }
    io::Error::last_os_error()
}

/// A descriptor that the previous program, in this same process, left open under its number.
pub(crate) fn inherited(fd: RawFd) -> io::Result<OwnedFd> {
    #[expect(unsafe_code, reason = "a number becomes a descriptor")]
    // SAFETY: only its flags are requested; a number that is no descriptor is an error. Each is
    // taken once, before we opened anything that could have got the number by chance.
    unsafe {
        if libc::fcntl(fd, libc::F_GETFD) < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(OwnedFd::from_raw_fd(fd))
    }
}

/// Keeps the allocator small: one arena for all threads.
pub(crate) fn use_one_arena() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "mallopt(3) has no safe wrapper")]
    // SAFETY: it sets a number; called before other threads exist.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Returns unused memory to the system, after a burst of starts.
pub(crate) fn trim_memory() {
    #[cfg(target_env = "gnu")]
    #[expect(unsafe_code, reason = "malloc_trim(3) has no safe wrapper")]
    // SAFETY: it may be called at any time, and touches only what is free.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The result of a system call that was made through the C library.
pub fn check(result: libc::c_long) -> rustix::io::Result<libc::c_long> {
    match result {
        -1 => Err(rustix::io::Errno::from_raw_os_error(nix::errno::Errno::last_raw())),
        _ => Ok(result),
    }
}

/// The signal with this number, also a real-time one.
#[expect(unsafe_code, reason = "rustix names no real-time signals")]
pub(crate) fn signal(number: i32) -> Option<rustix::process::Signal> {
    // SAFETY: it is a signal's number, and only sent to tasks, whose C library isn't ours.
    signals::NUMBERS
        .contains(&number)
        .then(|| unsafe { rustix::process::Signal::from_raw_unchecked(number) })
}
