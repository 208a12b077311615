//! Resources that are lent a second time: what runs on them is ended whenever the host needs them.
//!
//! How much that is, and when the host needs it, is decided by the shell. Here the master is informed, and
//! what holds revocable resources is ended at once, as Mesos does it.

use meros_proto::containers::RuntimeKind;
use meros_proto::resources::Resources;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::dispatch::{Agent, Out, info, warn};
use crate::effect::{Effect, ToMaster};
use crate::executors::ExecutorKey;
use crate::input::Room;
use crate::kill::Signals;
use crate::status::Status;
use crate::task::{TaskKey, Why};

impl Agent {
    /// What the agent has: its own, and what it lends beside that.
    pub(crate) fn resources(&self) -> Resources {
        self.holdings.total().clone() + &self.lent
    }

    /// Lends so much from now on, whatever is in use of it.
    pub(crate) fn lend(&mut self, revocable: Resources, out: &mut Out) {
        if revocable == self.lent {
            return;
        }
        info(out, format!("lending {revocable}"));
        self.lent = revocable;
        self.tell_use(out);
    }

    pub(crate) fn set_docker_inventory(&mut self, entries: Vec<String>, out: &mut Out) {
        if entries != self.runtimes.docker_inventory {
            self.runtimes.docker_inventory = entries;
            self.tell_use(out);
        }
    }

    pub(crate) fn set_network_outage(&mut self, entry: Option<String>, out: &mut Out) {
        if entry != self.runtimes.network_outage {
            self.runtimes.network_outage = entry;
            self.tell_use(out);
        }
    }

    pub(crate) fn set_csi_drivers(&mut self, entries: Vec<String>, out: &mut Out) {
        self.runtimes.csi_drivers = entries;
        self.tell_use(out);
    }

    pub(crate) fn set_disk_low(&mut self, is_low: bool, out: &mut Out) {
        self.runtimes.is_disk_low = is_low;
        self.tell_use(out);
    }

    /// Tells the master what has changed of what the agent is good for.
    pub(crate) fn tell_use(&self, out: &mut Out) {
        // A registration that is under way said what held before it.
        if let Some(session) = self.link.session() {
            let (revocable, disk_full) = (self.lent.clone(), self.room == Room::Reserve);
            let docker_down = self.runtimes.is_down(RuntimeKind::Docker);
            let docker_inventory = self.runtimes.changing_entries();
            let message = ToMaster::Lending { revocable, disk_full, docker_down, docker_inventory };
            out.effect(Effect::ToMaster { session, message });
        }
    }

    /// Ends all that holds revocable resources: the host needs them.
    pub(crate) fn preempt(&mut self, now: Now, why: &str, out: &mut Out) {
        let lent = |resources: &Resources| resources.iter().any(|one| one.is_revocable());
        let executors: Vec<ExecutorKey> = self
            .executors
            .iter()
            .filter(|(key, executor)| !executor.is_ending() && lent(&self.size_of(key)))
            .map(|(key, _)| key.clone())
            .collect();
        let tasks = self.tasks.iter().filter(|(_, task)| {
            task.has_container() && task.spec.executor.is_none() && lent(&task.spec.resources)
        });
        let tasks: Vec<TaskKey> = tasks.map(|(key, _)| key.clone()).collect();
        let mut ended = executors.len() as u64;
        for key in executors {
            self.give_up_executor(&key, Reason::ContainerPreempted, out);
        }
        for key in tasks {
            let is_new = self.end_container(now, &key, Why::Preempted, Signals::default(), out);
            ended += u64::from(is_new);
        }
        self.counters.preempted += ended;
        if ended > 0 {
            warn(out, format!("ending {ended} tasks and executors on lent resources: {why}"));
        }
    }

    /// The master needs what a task holds for others. The task has its own grace. One that is over is none.
    pub(crate) fn preempt_task(&mut self, now: Now, key: &TaskKey, out: &mut Out) {
        let Some(grace) = self.tasks.get(key).map(|task| task.spec.kill_grace) else { return };
        if !self.kill_in_executor(now, key, Why::Preempted, None, out) {
            self.stop_task(now, key, Why::Preempted, grace, out);
        }
    }

    /// What is said of a task whose resources were needed.
    pub(crate) fn preempted(&self, now: Now, key: &TaskKey) -> Status {
        let aware = self.is_partition_aware(&key.framework);
        let state = if aware { TaskState::TaskGone } else { TaskState::TaskLost };
        Status::of_agent(state, Reason::ContainerPreempted, now.wall).with_message(PREEMPTED)
    }
}

/// In Mesos's words.
pub(crate) const PREEMPTED: &str = "Container preempted by QoS correction";
