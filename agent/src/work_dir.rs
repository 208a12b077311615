//! Where things lie in the agent's work directory.

use std::path::Path;

use meros_runtime::work_dir::{WorkDir, WorkDirError};

/// The directory in it below which all sandboxes lie, under the name that Mesos gave it.
pub(crate) const SANDBOXES: &str = "slaves";

/// The file in it that the agent's records are in.
pub(crate) const LOG: &str = "agent.log";

/// The file in it that says how the agent described itself last.
pub(crate) const DESCRIPTION: &str = "agent.info";

/// The file in it with the agent's certificate, if its cluster has some.
pub(crate) const IDENTITY: &str = "identity.pem";

/// The file in it that says where the masters were last.
pub(crate) const MASTERS: &str = "masters";

/// The file in it with the endpoints for DNS and load balancing.
pub(crate) const ENDPOINTS: &str = "endpoints";

/// Takes the directory, and makes the one for the sandboxes in it.
pub(crate) fn take(path: &Path) -> Result<WorkDir, WorkDirError> {
    let work_dir = WorkDir::take(path)?;
    work_dir.make_folder(SANDBOXES)?;
    Ok(work_dir)
}
