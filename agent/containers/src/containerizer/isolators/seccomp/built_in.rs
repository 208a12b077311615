//! The profiles that need no file.

use meros_launcher::setup::Instruction;
use meros_proto::v1::capability_info::Capability;

use super::filter::{self, ALLOW, Comparison, Condition, fail_with};

/// The last call that was reviewed, `removexattrat`. Newer ones have the same number everywhere, and are refused.
const NEWEST: u32 = 466;

/// Obsolete, not confined by namespaces, or a frequent source of kernel exploits.
const REFUSED: &str = "_sysctl add_key afs_syscall bdflush break create_module ftime get_kernel_syms getpmsg gtty \
    idle io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load keyctl lock migrate_pages \
    move_pages mpx nfsservctl nice oldfstat oldlstat oldolduname oldstat olduname pivot_root prof profil putpmsg \
    query_module readdir request_key security sgetmask sigaction signal sigpending sigsuspend ssetmask stty swapoff \
    swapon sysfs tuxcall ulimit uprobe uselib userfaultfd ustat vm86 vm86old vserver";

const WITH_CAPABILITY: [(Capability, &str); 14] = [
    (
        Capability::SysAdmin,
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr \
         lsm_list_modules lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl \
         quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare",
    ),
    (Capability::Bpf, "bpf"),
    (Capability::DacReadSearch, "open_by_handle_at"),
    (Capability::Perfmon, "perf_event_open"),
    (Capability::SysBoot, "reboot"),
    (Capability::SysChroot, "chroot"),
    (Capability::Syslog, "syslog"),
    (Capability::SysModule, "delete_module finit_module init_module"),
    (Capability::SysNice, "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    (Capability::SysPacct, "acct"),
    (Capability::SysPtrace, "kcmp pidfd_getfd process_madvise"),
    (Capability::SysRawio, "ioperm iopl"),
    (Capability::SysTime, "clock_settime clock_settime64 settimeofday stime"),
    (Capability::SysTtyConfig, "vhangup"),
];

/// A builder makes a user namespace, and mounts the layers of an image in it.
const FOR_BUILDS: &str = "fsconfig fsmount fsopen mount mount_setattr move_mount open_tree pivot_root sethostname umount2";
/// User, mount and UTS namespaces. A network namespace would open the kernel's packet filter to a task.
const NAMESPACES_OF_BUILDS: u64 =
    (libc::CLONE_NEWUSER | libc::CLONE_NEWNS | libc::CLONE_NEWUTS) as u64;

const ALL_NEW_NAMESPACES: u64 = 0x7e02_0000;
/// Linux and Linux 32, each also with UNAME26; and the query.
const PERSONALITIES: [u64; 5] = [0, 8, 0x2_0000, 0x2_0008, 0xffff_ffff];

/// Allows what Docker's default profile allows.
pub(super) fn default(capabilities: u64) -> Result<Vec<Instruction>, String> {
    compile(capabilities, false)
}

/// Allows what a builder of images needs beside that.
pub(super) fn for_builds(capabilities: u64) -> Result<Vec<Instruction>, String> {
    compile(capabilities, true)
}

fn compile(capabilities: u64, is_for_builds: bool) -> Result<Vec<Instruction>, String> {
    let refuse = fail_with(libc::EPERM);
    let first = |op, value, value_two| vec![Condition { index: 0, op, value, value_two }];
    filter::compile(refuse, |name, number| {
        let needed = WITH_CAPABILITY
            .iter()
            .filter(|(_, calls)| lists(calls, name))
            .fold(0, |set, (it, _)| set | it.bit());
        match name {
            _ if needed & capabilities != 0 => vec![(Vec::new(), ALLOW)],
            "clone" | "unshare" if is_for_builds => {
                let others = ALL_NEW_NAMESPACES & !NAMESPACES_OF_BUILDS;
                vec![(first(Comparison::Masked, others, 0), ALLOW)]
            }
            _ if is_for_builds && lists(FOR_BUILDS, name) => vec![(Vec::new(), ALLOW)],
            "clone" => vec![(first(Comparison::Masked, ALL_NEW_NAMESPACES, 0), ALLOW)],
            // A filter can't read its flags.
            "clone3" => vec![(Vec::new(), fail_with(libc::ENOSYS))],
            "personality" => {
                PERSONALITIES.map(|it| (first(Comparison::Equal, it, 0), ALLOW)).into()
            }
            "socket" => {
                let family =
                    |it: i32| (first(Comparison::Masked, u32::MAX.into(), it as u64), refuse);
                vec![family(libc::AF_ALG), family(libc::AF_VSOCK), (Vec::new(), ALLOW)]
            }
            _ if needed != 0 || number > NEWEST || lists(REFUSED, name) => Vec::new(),
            _ => vec![(Vec::new(), ALLOW)],
        }
    })
}

/// With a single user, changes of owner and user would fail, and most servers with them. They succeed without effect.
pub(super) fn single_user() -> Result<Vec<Instruction>, String> {
    const CALLS: &str = "chown fchown fchownat lchown setgid setgroups setregid setresgid setresuid setreuid setuid";
    filter::compile(ALLOW, |name, _| {
        lists(CALLS, name).then(|| (Vec::new(), fail_with(0))).into_iter().collect()
    })
}

fn lists(names: &str, name: &str) -> bool {
    names.split(' ').any(|it| it == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containerizer::isolators::seccomp::filter::tests::run;

    #[test]
    fn a_build_may_mount_in_a_user_namespace_but_has_no_network_namespace() {
        let (refused, filter) = (fail_with(libc::EPERM), for_builds(0).expect("valid"));
        for (call, argument, expected) in [
            (libc::SYS_mount, 0, ALLOW),
            (libc::SYS_unshare, libc::CLONE_NEWUSER | libc::CLONE_NEWNS, ALLOW),
            (libc::SYS_unshare, libc::CLONE_NEWUSER | libc::CLONE_NEWNET, refused),
            (libc::SYS_clone, libc::CLONE_NEWNET, refused),
            (libc::SYS_bpf, 0, refused),
            (libc::SYS_keyctl, 0, refused),
        ] {
            assert_eq!(run(&filter, call, argument as u64), expected, "call {call}");
        }
    }

    #[test]
    fn the_default_profile_follows_capabilities_and_arguments() {
        let (refused, unknown, admin) =
            (fail_with(libc::EPERM), fail_with(libc::ENOSYS), Capability::SysAdmin.bit());
        for (capabilities, call, argument, expected) in [
            (0, libc::SYS_read, 0, ALLOW),
            (0, libc::SYS_mount, 0, refused),
            (admin, libc::SYS_mount, 0, ALLOW),
            (admin, libc::SYS_keyctl, 0, refused),
            (0, libc::SYS_clone, libc::CLONE_VM, ALLOW),
            (0, libc::SYS_clone, libc::CLONE_NEWUSER, refused),
            (0, libc::SYS_clone3, 0, unknown),
            (0, libc::SYS_socket, libc::AF_INET, ALLOW),
            (0, libc::SYS_socket, libc::AF_VSOCK, refused),
            (0, 467, 0, unknown),
            (0, 0x4000_0000, 0, unknown),
        ] {
            assert_eq!(
                run(&default(capabilities).expect("valid"), call, argument as u64),
                expected,
                "call {call}"
            );
        }
    }
}
