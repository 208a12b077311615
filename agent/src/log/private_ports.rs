//! Finds the private ports of tasks in the agent's records, before a task starts and after a restart.

use std::collections::HashSet;

use meros_agent_core::Record;
use meros_agent_core::task::TaskSpec;
use meros_agent_services::PrivatePorts;
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

/// Assigns the ports of the tasks that `records` accept and don't end.
pub(super) fn assign(private_ports: &PrivatePorts, records: &[Record]) {
    let (mut ended, mut live) = (HashSet::new(), Vec::<&TaskSpec>::new());
    // Backwards, because the id of an ended task may be used again.
    for record in records.iter().rev() {
        match record {
            Record::Update { task, update } if is_terminal(update.status.state) => {
                _ = ended.insert(task);
            }
            Record::Accepted { task, .. } => {
                live.extend((!ended.remove(&task.key)).then_some(&**task));
            }
            Record::AcceptedGroup(tasks) => {
                live.extend(
                    tasks.iter().map(|(task, _)| &**task).filter(|it| !ended.remove(&it.key)),
                );
            }
            _ => {}
        }
    }
    for task in live.into_iter().rev().filter(|task| task.has_ports) {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
        private_ports.assign(&task.resources.ports(), meros_services::task::private_ports(&info));
    }
}
