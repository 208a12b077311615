//! Mount, IPC and UTS namespaces for containers that need them.

use std::ffi::CString;
use std::path::Path;
use std::sync::LazyLock;

use meros_launcher::setup::SetupStep;
use meros_proto::containers::{Capabilities, Feature};
use meros_proto::v1;
use meros_proto::v1::linux_info::IpcMode;

use super::mounts::{self, Mount};

/// Root is not enough within most containers, so a thread tries it. That affects no other thread.
pub fn are_available() -> bool {
    static AVAILABLE: LazyLock<bool> = LazyLock::new(|| {
        let probe = std::thread::Builder::new().spawn(|| SetupStep::MountNamespace.execute());
        probe.is_ok_and(|probe| probe.join().unwrap_or(false))
    });
    *AVAILABLE
}

/// What the built-in runtime can do on this host.
pub fn capabilities() -> Capabilities {
    let privileged =
        [Feature::HostVolumes, Feature::SandboxVolumes, Feature::Hostname, Feature::PrivateIpc];
    Capabilities(
        privileged.into_iter().filter(|_| are_available()).chain([Feature::Rlimits]).collect(),
    )
}

/// # Errors
/// For the user.
pub fn steps(
    info: &v1::ContainerInfo,
    mounts: &[Mount],
    sandbox: &Path,
    owner: Option<(u32, u32)>,
) -> Result<Vec<SetupStep>, String> {
    let mut steps = Vec::new();
    match info.linux_info.as_ref().map(|linux| (linux.ipc_mode(), linux.shm_size)) {
        Some((IpcMode::Private, size)) => {
            let size = size
                .filter(|size| *size > 0)
                .map(|size| format!(",size={size}m"))
                .unwrap_or_default();
            let options = CString::new(format!("mode=1777{size}")).expect("digits have no NUL");
            steps.extend([
                SetupStep::IpcNamespace,
                SetupStep::Tmpfs { target: c"/dev/shm".into(), options },
            ]);
        }
        Some((_, Some(_))) => return Err("shm_size needs the IPC mode PRIVATE".to_owned()),
        _ => {}
    }
    steps.extend(mounts::steps(mounts, sandbox, owner)?);
    if !steps.is_empty() {
        steps.insert(0, SetupStep::MountNamespace);
    }
    if let Some(name) = &info.hostname {
        steps.push(SetupStep::Hostname(
            CString::new(&**name).map_err(|_| "the host name has a NUL byte")?,
        ));
    }
    Ok(steps)
}
