//! What an agent's log says it has, for commands on its host.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use meros_agent_base::work_dir;
use meros_agent_core::Record;
use meros_proto::task_state::is_terminal;

use crate::log::AgentLog;

/// What would be lost with an agent's work directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The agent's id, while it has one.
    pub id: Option<String>,
    /// The number of tasks that haven't ended.
    pub tasks: usize,
    /// The number of persistent volumes.
    pub volumes: usize,
    /// The names of the cluster's volumes whose data is in it.
    pub named_volumes: Vec<String>,
    /// The instances that have state in it outside of volumes, as in the `VOLUME` of an image.
    pub instances_with_state: Vec<String>,
    /// Whether the host's kernel may have its part of the cluster's networks.
    pub has_networks: bool,
}

impl Inventory {
    /// Reads a copy of the log in the folder `scratch`, so the agent may be running.
    ///
    /// # Errors
    /// The log can't be read, which may be because the agent was writing it.
    pub fn read(work_dir: &Path, scratch: &Path) -> io::Result<Self> {
        let (log, copy) = (work_dir.join(work_dir::LOG), scratch.join(work_dir::LOG));
        if !log.exists() {
            return Ok(Self::default());
        }
        fs::copy(log, &copy)?;
        let (mut inventory, mut live) = (Self::default(), BTreeSet::new());
        for record in AgentLog::open(&copy).map_err(io::Error::other)?.0.present() {
            match record {
                Record::Admitted(id) => inventory.id = Some(id.to_string()),
                Record::Accepted { task, .. } => live.extend([task.key.clone()]),
                Record::AcceptedGroup(tasks) => {
                    live.extend(tasks.iter().map(|it| it.0.key.clone()));
                }
                Record::Update { task, update } if is_terminal(update.status.state) => {
                    live.remove(&task);
                }
                Record::Operation { made, .. } => {
                    inventory.volumes = made.iter().filter(|it| it.is_persistent_volume()).count();
                }
                _ => {}
            }
        }
        let has_networks = work_dir.join(work_dir::NETWORK).exists();
        let named_volumes = meros_agent_storage::volumes::kept_in(work_dir.join(work_dir::VOLUMES));
        let instances_with_state = meros_agent_storage::image_volumes::owned_in(work_dir);
        Ok(Self {
            tasks: live.len(),
            has_networks,
            named_volumes,
            instances_with_state,
            ..inventory
        })
    }
}
