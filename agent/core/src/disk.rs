//! A full disk: what runs goes on and its end is recorded, nothing new is started, and the master is told, so
//! that it doesn't offer what can't be used. And who takes up more of it than it asked for is ended.

use meros_proto::ids::ContainerId;
use meros_proto::resources::{Name, Resources};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::dispatch::{Agent, Out, info, warn};
use crate::input::Room;
use crate::kill::Signals;
use crate::run::dropped_or_lost;
use crate::status::Status;
use crate::task::{FrameworkSpec, Why};

impl Agent {
    /// The log has come to its reserve, or has room again.
    pub(crate) fn room_changed(&mut self, room: Room, out: &mut Out) {
        if room == self.room {
            return;
        }
        self.room = room;
        self.tell_use(out);
        match room {
            Room::Reserve => warn(
                out,
                "the disk that holds the agent's log is full: no task is started until there is \
                 room; the ends of those that run are still recorded"
                    .to_owned(),
            ),
            Room::Plenty => {
                info(out, "the agent's log has room again: tasks are started".to_owned());
            }
        }
    }

    /// A container holds too much: it is ended at once.
    pub(crate) fn over_disk(
        &mut self,
        now: Now,
        container: &ContainerId,
        used_bytes: u64,
        out: &mut Out,
    ) {
        let megabytes = used_bytes.div_ceil(1 << 20);
        let words =
            format!("takes up {megabytes} MB of the disk, more than it asked for: ending it");
        let mut executors = self.executors.iter();
        let executor = executors.find(|(_, executor)| executor.container == *container);
        let executor = executor.map(|(key, _)| key.clone());
        drop(executors);
        if let Some(key) = executor {
            info(out, format!("executor {key} {words}"));
            self.give_up_executor(&key, Reason::ContainerLimitationDisk, out);
        } else if let Some(key) = self.containers.get(container).cloned() {
            info(out, format!("task {key} {words}"));
            self.end_container(now, &key, Why::OverDisk, Signals::default(), out);
        }
    }

    /// What is said of a task for which the log has no room. It is said from memory.
    pub(crate) fn no_room(&self, now: Now, framework: &FrameworkSpec) -> Option<Status> {
        if self.room == Room::Plenty {
            return None;
        }
        let state = dropped_or_lost(framework.partition_aware);
        let status = Status::of_agent(state, Reason::ContainerLaunchFailed, now.wall);
        Some(status.with_message("The disk that holds the agent's log is full: no task is started"))
    }
}

/// What is said of a task that was ended since it took up too much.
pub(crate) fn over_disk(now: Now, resources: &Resources) -> Status {
    let asked = resources.named(&Name::Disk);
    let message = format!("Disk usage exceeds quota ({}MB)", asked.disk());
    let reason = Reason::ContainerLimitationDisk;
    let status = Status::of_agent(TaskState::TaskFailed, reason, now.wall).with_message(message);
    Status { limitation: Some(asked), ..status }
}
