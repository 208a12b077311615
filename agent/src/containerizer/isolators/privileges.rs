//! What this host lets the agent do. Root is not enough within most containers, so a helper process tries it.

use std::ffi::CString;
use std::sync::LazyLock;

use meros_proto::containers::{Capabilities, Feature};
use rustix::fs::{Mode, OFlags};
use rustix::process::{getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use crate::launcher::clone::in_helper_process;
use crate::launcher::setup::{Child, Missing, Mount, MountSource, SetupStep};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privileges {
    Root,
    /// Namespaces inside a user namespace with a single user.
    Rootless,
    NoNamespaces,
}

impl Privileges {
    pub(crate) fn get() -> Self {
        static FOUND: LazyLock<Privileges> = LazyLock::new(|| {
            // A read-only mount needs the newest calls that are used.
            let mount = Mount {
                source: MountSource::Target,
                target: c"/dev/null".into(),
                missing_target: Missing::Fail,
                read_only: true,
            };
            match Privileges::allow(&[SetupStep::SelectRoot(c"/".into()), SetupStep::Mount(mount)])
            {
                true if geteuid().is_root() => Privileges::Root,
                true => Privileges::Rootless,
                false => Privileges::NoNamespaces,
            }
        });
        *FOUND
    }

    /// Tries steps in a mount namespace that ends with them.
    #[expect(unsafe_code, reason = "a helper process that shares our memory")]
    pub(crate) fn allow(steps: &[SetupStep]) -> bool {
        let maps = id_maps("self", geteuid().as_raw(), getegid().as_raw(), 1);
        // SAFETY: steps only call the kernel, and descriptors stay shared.
        let tried = unsafe {
            in_helper_process(|| {
                if !geteuid().is_root() {
                    unshare_unsafe(UnshareFlags::NEWUSER)?;
                    write_id_maps(&maps)?;
                }
                unshare_unsafe(UnshareFlags::NEWNS)?;
                let mut child = Child::default();
                [SetupStep::DetachMounts]
                    .iter()
                    .chain(steps)
                    .try_for_each(|step| child.execute(step))
            })
        };
        tried.is_ok()
    }

    /// What tasks may ask of the built-in runtime.
    pub(crate) fn capabilities(self) -> Capabilities {
        let of_namespaces = [
            Feature::Images,
            Feature::HostVolumes,
            Feature::SandboxVolumes,
            Feature::PersistentVolumesAnywhere,
            Feature::Networks,
            Feature::Hostname,
            Feature::PrivateIpc,
        ];
        let of_namespaces = of_namespaces.into_iter().filter(|_| self != Self::NoNamespaces);
        Capabilities(
            of_namespaces.chain([Feature::LinuxOptions, Feature::Rlimits, Feature::Tty]).collect(),
        )
    }

    /// For the operator.
    pub(crate) fn notice(self) -> Option<&'static str> {
        match self {
            Self::Root => None,
            Self::Rootless => Some(
                "not running as root: images have a single user, and bridged containers can only answer on their published TCP ports",
            ),
            Self::NoNamespaces => Some(
                "can't create namespaces, or Linux is older than 5.12: only Docker containers can have images, mounts and networks",
            ),
        }
    }
}

/// The files of a process that make `count` ids from these on its ids from 0 on.
pub(super) fn id_maps(process: &str, uid: u32, gid: u32, count: u32) -> [(CString, String); 3] {
    let groups = if count == 1 { "deny" } else { "allow" };
    [
        ("setgroups", groups.to_owned()),
        ("uid_map", format!("0 {uid} {count}")),
        ("gid_map", format!("0 {gid} {count}")),
    ]
    .map(|(file, text)| {
        (CString::new(format!("/proc/{process}/{file}")).expect("there is no NUL"), text)
    })
}

pub(super) fn write_id_maps(maps: &[(CString, String)]) -> rustix::io::Result<()> {
    maps.iter().try_for_each(|(file, text)| {
        let file = rustix::fs::open(&**file, OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())?;
        rustix::io::write(file, text.as_bytes()).map(drop)
    })
}
