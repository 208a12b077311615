//! Reaps children that ended: main processes, failed starts, and orphans of all tasks.

use std::time::Instant;

use rustix::process::{Pid, Signal};

use super::{sys, tasks::Tasks};

/// Reaps every child that has ended by now.
pub(crate) fn reap(tasks: &mut Tasks, now: Instant) {
    while let Some((pid, end)) = sys::ended_child() {
        // Until it is reaped, its number and that of its process group can't be reused: what is
        // left in the group can be killed without the risk of hitting another process.
        if tasks.ends_its_group(pid, now)
            && let Some(group) = Pid::from_raw(pid)
        {
            let _ = rustix::process::kill_process_group(group, Signal::KILL);
        }
        sys::collect(pid);
        tasks.child_ended(pid, end, now);
    }
    tasks.settle_in_grace(now);
}
