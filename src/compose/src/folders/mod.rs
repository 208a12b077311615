//! What becomes of the files and folders that services mount, since a task may run on any host.
//!
//! A Compose file doesn't say where a service keeps data. So whatever it may write to has to outlast its task. The
//! [`Plan`] decides once for each path, from all its `binds` and its `content`, and `folder_mounts` carries that out. A choice
//! is stored in a label and stays, so that a file that appears in `./data` never detaches a database from its volume.

mod binds;
pub(crate) mod content;
mod plan;

pub(crate) use binds::{volume_name, volume_names};
pub(crate) use plan::{Decision, Plan};
