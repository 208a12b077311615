//! A container's setup as data. It is encoded with postcard: a change needs a new `SETUP_FORMAT` in the wire module,
//! except for a variant at the end of an enum. An older launcher fails only the starts that have it.

use std::ffi::CString;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Namespaces are sets of `CLONE_NEW*` flags.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setup {
    /// The file of a user namespace that is entered first, for the right to create the others.
    pub outer_user_namespace: Option<CString>,
    /// The file for [`SetupStep::EnterUserNamespace`].
    pub inner_user_namespace: Option<CString>,
    pub parent: Option<Parent>,
    pub new_namespaces: i32,
    /// Files in place of `/dev/null` and the sandbox's `stdout` and `stderr`, with flags for `open`.
    pub stdio: [Option<(CString, u32)>; 3],
    pub steps: Vec<SetupStep>,
}

/// The main process of the container that this one is nested in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    pub pid: i32,
    pub identity: u64,
    pub shared_namespaces: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetupStep {
    EnterNetwork(CString),
    /// Brings up the loopback device, and allows all users low ports and ping, as Docker does.
    InitNetwork,
    Hostname(CString),
    CgroupNamespace,
    /// Attaches an eBPF program to a v2 cgroup.
    RestrictDevices {
        cgroup: CString,
        program: Vec<u64>,
    },
    /// Keeps later mounts from reaching the host.
    DetachMounts,
    /// Lower directories in `options` are relative to `layers`.
    Overlay {
        layers: CString,
        target: CString,
        options: CString,
    },
    BindOntoItself(CString),
    /// Later targets are resolved inside this mount.
    SelectRoot(CString),
    /// Creates the standard nodes and links in `/dev`.
    PopulateDev,
    /// Later mounts reach the host's files only as far as this user does.
    LimitAccess {
        uid: u32,
    },
    Mount(Mount),
    MakeDirectory(CString),
    PivotRoot {
        read_only: bool,
    },
    ChangeDirectory(CString),
    /// Makes standard input the controlling terminal.
    TakeTerminal,
    Rlimit {
        resource: u32,
        soft: u64,
        hard: u64,
    },
    EnterUserNamespace,
    SetGroups {
        gid: u32,
        groups: Vec<u32>,
    },
    NoNewPrivileges,
    Seccomp(Vec<Instruction>),
    SetUser {
        uid: u32,
        capabilities: Option<CapabilitySets>,
    },
    DomainName(CString),
    /// Writes to a file of `/proc`, which means that of the child's namespaces.
    Configure {
        path: CString,
        value: String,
    },
    /// Joins a cgroup of another task, which keeps the processes that this one leaves.
    JoinCgroup(CString),
    /// Later mounts have root's rights, but create mount points as this user, whom an id-mapped mount translates.
    CreateAs {
        uid: u32,
    },
    /// A mount whose files may belong to other ids than the container's.
    MountWithOwners(Mount, Owners),
}

/// The two kinds of owners on a host with remapped containers: the host's ids, and 65,536 remapped ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owners {
    /// The host's id of a remapped root.
    pub first_remapped: u32,
    /// Which kind the container has.
    pub is_remapped: bool,
    /// The file of a user namespace that exchanges the kinds. Without one, no mount is id-mapped.
    pub exchange: Option<CString>,
    /// For the task's standard error, if owners of the other kind remain that may keep it out.
    pub notice: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub source: MountSource,
    /// Absolute, inside the selected root.
    pub target: CString,
    pub missing_target: Missing,
    pub read_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountSource {
    /// A path that the agent chose.
    Own(CString),
    /// A path that the task chose.
    Host(CString),
    /// A path without links below a directory that tasks write to.
    Beneath {
        base: CString,
        path: CString,
    },
    /// A path in the parent's mount namespace.
    OfParent(CString),
    FileSystem {
        kind: CString,
        flags: u32,
        options: CString,
    },
    /// The target itself.
    Target,
    /// Something empty that hides the target.
    Mask,
    /// A tmpfs with the mode of the directory that it hides, if there is one.
    TmpfsLikeTarget {
        flags: u32,
        options: CString,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missing {
    Create,
    Skip,
    Fail,
}

/// One bit for each capability.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CapabilitySets {
    pub bounding: u64,
    pub effective: u64,
}

/// `struct sock_filter`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[repr(C)]
pub struct Instruction {
    pub code: u16,
    pub if_true: u8,
    pub if_false: u8,
    pub value: u32,
}

impl fmt::Display for SetupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EnterNetwork(_) | Self::InitNetwork => write!(f, "set up its network"),
            Self::Hostname(name) => write!(f, "set the host name {name:?}"),
            Self::CgroupNamespace => write!(f, "create a cgroup namespace"),
            Self::RestrictDevices { .. } => write!(f, "restrict its devices"),
            Self::DetachMounts | Self::LimitAccess { .. } | Self::CreateAs { .. } => {
                write!(f, "set up its mount namespace")
            }
            Self::Overlay { .. } | Self::BindOntoItself(_) | Self::SelectRoot(_) => {
                write!(f, "mount its image")
            }
            Self::PopulateDev => write!(f, "create its devices"),
            Self::Mount(mount) | Self::MountWithOwners(mount, _) => match &mount.source {
                MountSource::Host(path) | MountSource::Beneath { path, .. } => {
                    write!(f, "mount {path:?} at {:?}", mount.target)
                }
                _ => write!(f, "mount {:?}", mount.target),
            },
            Self::PivotRoot { .. } => write!(f, "change its root directory"),
            Self::MakeDirectory(path) | Self::ChangeDirectory(path) => write!(f, "enter {path:?}"),
            Self::TakeTerminal => write!(f, "take its terminal"),
            Self::Rlimit { hard: u64::MAX, .. } => {
                write!(f, "lift an rlimit, for which the agent needs CAP_SYS_RESOURCE")
            }
            Self::Rlimit { soft, hard, .. } => write!(f, "set an rlimit to {soft} and {hard}"),
            Self::EnterUserNamespace => write!(f, "enter its user namespace"),
            Self::SetGroups { gid, groups } if groups.iter().any(|it| it != gid) => {
                write!(f, "join the group {gid} and the further groups {groups:?}")
            }
            Self::SetGroups { gid, .. } => write!(f, "join the group {gid}"),
            Self::NoNewPrivileges | Self::Seccomp(_) => write!(f, "restrict its system calls"),
            Self::SetUser { uid, .. } => write!(f, "become user {uid}"),
            Self::DomainName(name) => write!(f, "set the domain name {name:?}"),
            Self::Configure { path, value } => write!(f, "set {path:?} to {value:?}"),
            Self::JoinCgroup(_) => write!(f, "join its cgroups"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It has the last variant that each enum had in release 0.2.0, whose number changes when one is inserted.
    #[test]
    fn the_bytes_of_format_1_are_these() {
        let mount = Mount {
            source: MountSource::Mask,
            target: c"/".into(),
            missing_target: Missing::Fail,
            read_only: true,
        };
        let steps =
            vec![SetupStep::Mount(mount), SetupStep::SetUser { uid: 7, capabilities: None }];
        let bytes = postcard::to_vec(&Setup { steps, ..Setup::default() }).expect("encodable");
        assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 0, 2, 11, 6, 1, b'/', 2, 1, 21, 7, 0]);
    }
}
