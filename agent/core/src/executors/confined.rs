//! What the executor of a namespace without the privilege `host` may report. Masters trust the statuses of agents.

use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::v1::TaskState::{TaskKilling, TaskRunning, TaskStarting};
use meros_proto::wire::{self, Encoding};

use crate::status::Update;
use crate::task::Task;

/// Of an update's message, data and labels together, and of a message for the scheduler.
pub(super) const CALL_BYTES_MAX: usize = 1 << 20;
/// Of the updates that the agent keeps for one task.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// What an update takes without its texts.
const UPDATE_BYTES: usize = 512;

/// Takes from an update what only the agent may say: addresses, and the labels that Meros reads.
///
/// # Errors
/// Why the executor has to end.
pub(super) fn restrict(task: &Task, mut update: Update) -> Result<Update, &'static str> {
    let (state, size) = (update.status.state, size_of(&update));
    // A quota doesn't count a task that is unreachable or unknown.
    if !is_terminal(state) && ![TaskStarting, TaskRunning, TaskKilling].contains(&state) {
        return Err("has reported a state that only masters know");
    }
    let kept: usize = task.updates.said().iter().map(|update| size_of(update)).sum();
    if size > CALL_BYTES_MAX || !is_terminal(state) && kept + size > KEPT_BYTES_MAX {
        return Err("has sent too many or too large updates");
    }
    update.status.more = update.status.more.and_then(|more| {
        let mut more: v1::TaskStatus = wire::decode(Encoding::Protobuf, &more).ok()?;
        more.container_status = None;
        for labels in more.labels.iter_mut().map(|it| &mut it.labels) {
            labels.retain(|label| {
                !["MEROS_", "Docker."].iter().any(|it| label.key().starts_with(it))
            });
        }
        Some(wire::encode(Encoding::Protobuf, &more).into())
    });
    update.status.limitation = None;
    Ok(update)
}

fn size_of(update: &Update) -> usize {
    let (message, more) = (update.status.message.as_ref(), update.status.more.as_ref());
    UPDATE_BYTES + message.map_or(0, String::len) + more.map_or(0, |it| it.len())
}
