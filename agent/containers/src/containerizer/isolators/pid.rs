//! The PID namespace and `/proc`. As in Docker, the task itself is process 1, unless it asks for `init`.

use std::ffi::{CStr, CString};
use std::sync::LazyLock;

use meros_launcher::setup::{Missing, MountSource};

use super::isolator::{Container, Isolator, Plan, c_text, kernel_view};
use super::privileges::Privileges;

/// Root could change the host through these without any capability.
const READ_ONLY: [&CStr; 5] =
    [c"/proc/bus", c"/proc/fs", c"/proc/irq", c"/proc/sys", c"/proc/sysrq-trigger"];
const MASKED_FILES: [&CStr; 8] = [
    c"/proc/interrupts",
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

/// Their counters tell what other containers compute. Only physical hosts have them.
static THERMAL_COUNTERS: LazyLock<Vec<CString>> = LazyLock::new(|| {
    let cpus = std::fs::read_dir("/sys/devices/system/cpu").into_iter().flatten().flatten();
    let all = cpus.map(|cpu| cpu.path().join("thermal_throttle"));
    all.filter(|it| it.exists()).filter_map(|it| c_text(it).ok()).collect()
});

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
            plan.mount(kernel_view(c"proc"), c"/proc");
        }
        if plan.state.has_image {
            // A tmpfs for each would take several times as long.
            let empty = MountSource::Own(c_text(container.scaffold()?.join("proc"))?);
            let counters: Vec<&CStr> = THERMAL_COUNTERS.iter().map(|it| &**it).collect();
            for (source, paths) in [
                (MountSource::Target, &READ_ONLY[..]),
                (MountSource::Mask, &MASKED_FILES),
                (empty.clone(), &MASKED_DIRECTORIES),
                (empty, &counters),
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
