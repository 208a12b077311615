//! The PID namespace and `/proc`. As in Docker, the task itself is process 1.

use std::ffi::CStr;

use meros_launcher::setup::{Missing, MountSource};

use super::isolator::{Container, Isolator, Plan, c_text, file_system};
use super::privileges::Privileges;

/// Root could change the host through these without any capability.
const READ_ONLY: [&CStr; 5] =
    [c"/proc/bus", c"/proc/fs", c"/proc/irq", c"/proc/sys", c"/proc/sysrq-trigger"];
const MASKED_FILES: [&CStr; 7] = [
    c"/proc/kcore",
    c"/proc/keys",
    c"/proc/key-users",
    c"/proc/latency_stats",
    c"/proc/sched_debug",
    c"/proc/timer_list",
    c"/proc/timer_stats",
];
const MASKED_DIRECTORIES: [&CStr; 5] = [
    c"/proc/acpi",
    c"/proc/asound",
    c"/proc/scsi",
    c"/sys/firmware",
    c"/sys/devices/virtual/powercap",
];

#[derive(Debug)]
pub(super) struct Pid;

impl Isolator for Pid {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let flags = &container.config.flags;
        let for_all =
            flags.isolates("namespaces/pid") && Privileges::get() != Privileges::NoNamespaces;
        match container.request.linux.share_pid_namespace {
            Some(true)
                if flags.disallow_sharing_agent_pid_namespace
                    && !container.parent_has(libc::CLONE_NEWPID) =>
            {
                return Err("Sharing agent pid namespace with top-level container is not allowed"
                    .to_owned());
            }
            Some(false) => plan.create_namespace(libc::CLONE_NEWPID),
            None if for_all || plan.state.has_image => plan.create_namespace(libc::CLONE_NEWPID),
            _ => plan.share_namespaces(container, libc::CLONE_NEWPID),
        }
        if plan.state.has_image || plan.state.has(libc::CLONE_NEWPID) {
            plan.mount(file_system(c"proc", c""), c"/proc");
        }
        if plan.state.has_image {
            // A tmpfs for each would take several times as long.
            let empty = MountSource::Own(c_text(container.scaffold()?.join("proc"))?);
            for (source, paths) in [
                (MountSource::Target, &READ_ONLY[..]),
                (MountSource::Mask, &MASKED_FILES),
                (empty, &MASKED_DIRECTORIES),
            ] {
                for path in paths {
                    let mount = plan.mount(source.clone(), path);
                    (mount.missing_target, mount.read_only) = (Missing::Skip, true);
                }
            }
        }
        Ok(())
    }
}
