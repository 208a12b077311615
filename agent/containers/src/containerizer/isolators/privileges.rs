//! What this host lets the agent do. Root is not enough within most containers, so a helper process tries it.

use std::ffi::CString;
use std::sync::LazyLock;
use std::{fs, io};

use meros_launcher::clone::in_helper_process;
use meros_launcher::setup::{Child, Missing, Mount, MountSource, SetupStep};
use meros_proto::containers::{Capabilities, Feature};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};
use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::obstacle;
use super::subordinate_ids::SubordinateIds;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Privileges {
    Root,
    /// Namespaces inside a user namespace.
    Rootless,
    NoNamespaces,
}

/// The error says why there are no namespaces.
static FOUND: LazyLock<Result<Privileges, String>> = LazyLock::new(|| {
    // A read-only mount needs the newest calls that are used.
    let mount = Mount {
        source: MountSource::Target,
        target: c"/dev/null".into(),
        missing_target: Missing::Fail,
        read_only: true,
    };
    let is_root = geteuid().is_root();
    if let Err(error) = attempt(&[SetupStep::SelectRoot(c"/".into()), SetupStep::Mount(mount)]) {
        let setting = |name: &str| fs::read_to_string(format!("/proc/sys/{name}")).ok();
        return Err(obstacle::explain(Errno::from_io_error(&error), is_root, setting));
    }
    if is_root {
        return Ok(Privileges::Root);
    }
    // From here on, files that earlier containers left can be removed.
    let _ = SubordinateIds::get();
    Ok(Privileges::Rootless)
});

impl Privileges {
    pub fn get() -> Self {
        FOUND.as_ref().map_or(Self::NoNamespaces, |found| *found)
    }

    /// Why there are no namespaces, with the remedy.
    pub fn obstacle() -> Option<&'static str> {
        FOUND.as_ref().err().map(String::as_str)
    }

    /// The further users of an agent without root, if it has any.
    pub fn subordinate_ids(self) -> Option<&'static SubordinateIds> {
        (self == Self::Rootless).then(|| SubordinateIds::get().ok())?
    }

    /// Why containers have only the user root, with the remedy.
    pub(crate) fn single_user(self) -> Option<&'static str> {
        (self == Self::Rootless).then(|| SubordinateIds::get().err())?
    }

    /// Tries steps in a mount namespace that ends with them.
    pub fn allow(steps: &[SetupStep]) -> bool {
        attempt(steps).is_ok()
    }

    /// What tasks may ask of the built-in runtime.
    pub fn capabilities(self) -> Capabilities {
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
    pub(crate) fn notices(self) -> impl Iterator<Item = String> {
        let rootless = (self == Self::Rootless).then(|| {
            "not running as root: bridged containers can only answer on their published TCP ports"
                .to_owned()
        });
        let single_user = self.single_user().map(|why| {
            format!("not running as root: images such as redis and postgres can't switch users, because {why}")
        });
        let no_namespaces = Self::obstacle().map(|why| {
            format!("can't create namespaces, so only Docker containers can have images, mounts and networks: {why}")
        });
        [rootless, single_user, no_namespaces].into_iter().flatten()
    }
}

#[expect(unsafe_code, reason = "a helper process that shares our memory")]
fn attempt(steps: &[SetupStep]) -> io::Result<()> {
    let maps = id_maps("self", geteuid().as_raw(), getegid().as_raw(), 1);
    // SAFETY: steps only call the kernel, and descriptors stay shared.
    unsafe {
        in_helper_process(|| {
            if !geteuid().is_root() {
                unshare_unsafe(UnshareFlags::NEWUSER)?;
                write_id_maps(&maps)?;
            }
            unshare_unsafe(UnshareFlags::NEWNS)?;
            let mut child = Child::default();
            [SetupStep::DetachMounts].iter().chain(steps).try_for_each(|step| child.execute(step))
        })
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
