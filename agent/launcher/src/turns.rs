//! Requests short time slices from the scheduler.
//!
//! The kernel's scheduler lets a thread that wakes preempt another one if its own time slice is
//! shorter (from Linux 6.12; earlier versions ignore it). A task that was just started computes at
//! once, and would otherwise delay the threads that report its start by one to three milliseconds.

use std::{ptr, time::Duration};

/// The shortest time slice that the kernel grants.
const TURN: Duration = Duration::from_micros(100);

/// Requests short time slices for this thread. Processes that it starts have the usual ones.
pub(crate) fn take() {
    ask(libc::SCHED_FLAG_RESET_ON_FORK);
}

/// Requests short time slices for this thread and for every thread and process that it starts from
/// now on, except tasks. Call it before other threads exist.
pub fn take_with_heirs() {
    ask(0);
}

fn ask(flags: libc::c_int) {
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER.cast_unsigned(),
        sched_flags: u64::from(flags.cast_unsigned()),
        sched_nice: rustix::process::getpriority_process(None).unwrap_or(0),
        sched_priority: 0,
        sched_runtime: TURN.as_nanos() as u64,
        sched_deadline: 0,
        sched_period: 0,
    };
    #[expect(unsafe_code, reason = "sched_setattr(2) has no safe wrapper among our dependencies")]
    // SAFETY: the kernel reads `size` bytes. A refusal has no effect.
    unsafe {
        libc::syscall(libc::SYS_sched_setattr, 0, ptr::from_ref(&attributes), 0);
    }
}
