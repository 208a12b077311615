//! Where things lie in the agent's work directory.

use std::os::unix::fs::lchown;
use std::path::Path;

use meros_runtime::private;
use meros_runtime::work_dir::{WorkDir, WorkDirError};

use crate::sandbox::access::PASSABLE;
use crate::sandbox::paths::NESTED;

/// The directory in it below which all sandboxes lie, under the name that Mesos gave it.
pub const SANDBOXES: &str = "slaves";

/// The file in it that the agent's records are in.
pub const LOG: &str = "agent.log";

/// The file in it that says how the agent described itself last.
pub const DESCRIPTION: &str = "agent.info";

/// The file in it with the agent's certificate, if its cluster has some.
pub const IDENTITY: &str = "identity.pem";

/// The file in it with the key of executors' tokens, under `--access cluster`.
pub const EXECUTORS_KEY: &str = "executors.key";

/// The file in it with the containers of the executors that are older than that key.
pub const TOKENLESS_EXECUTORS: &str = "executors.tokenless";

/// The file in it that says where the masters were last.
pub const MASTERS: &str = "masters";

/// The file in it with the ids of the host's latest boots.
pub const BOOTS: &str = "boots-v1";

/// The file in it with the last agent's runtimes beside the built-in one.
pub const RUNTIMES: &str = "runtimes-v1";

/// The empty file in it that exists while the cluster enforces quotas.
pub const ENFORCES_QUOTAS: &str = "enforces-quotas-v1";

/// The file in it with the containers on which quotas aren't enforced.
pub const SPARED_CONTAINERS: &str = "spared-containers-v1";

/// The file in it with the endpoints for DNS and load balancing.
pub const ENDPOINTS: &str = "endpoints";

/// The directory in it with this host's part of the cluster's networks.
pub const NETWORK: &str = "network";

/// The directory in it with the attachments of containers to CNI networks.
pub const CNI: &str = "cni-v1";

/// The file in it with the program that Docker's containers wait in until they have their network.
pub const GATE: &str = "await-network";

/// The directory in it with files that were fetched ahead of a launch.
pub const FETCHED_AHEAD: &str = "fetched-ahead";

/// The directory in it with the tasks that plugins have yet to release.
pub const PLUGIN_TASKS: &str = "plugin-tasks-v1";

/// The directory in it with the data and the mounts of the cluster's volumes.
pub const VOLUMES: &str = "cluster-volumes-v1";

/// The directory in it with the `VOLUME`s of images that are kept for restarts.
pub const IMAGE_VOLUMES: &str = "image-volumes-v1";
/// For each container, the device files of its GPUs.
pub const GPUS: &str = "gpus-v1";

/// Each container's copy of the files that were sent to the cluster for it.
pub const SENT_FILES: &str = "sent-files-v1";

/// What releases before 0.3.0 left open to other users, apart from sandboxes and volumes.
const FORMERLY_OPEN: [&str; 8] = [
    LOG,
    DESCRIPTION,
    MASTERS,
    "launcher.pid",
    "launcher.instance",
    "api-containers-v1",
    "fetched",
    "volumes/.destroyed",
];

/// Takes the directory, and makes the one for the sandboxes in it. Tasks of any user pass both.
pub fn take(path: &Path) -> Result<WorkDir, WorkDirError> {
    // If this fails, taking it does too, and says why.
    let _ = private::make_folder_with_mode(path, 0o755);
    let work_dir = WorkDir::take(path)?;
    work_dir.make_folder(SANDBOXES, PASSABLE)?;
    FORMERLY_OPEN.iter().for_each(|name| private::restrict(&work_dir.file(name)));
    // Its owner could let others in: earlier releases gave it to the user of the first container.
    let _ = lchown(work_dir.file(NESTED), Some(rustix::process::geteuid().as_raw()), None);
    Ok(work_dir)
}
