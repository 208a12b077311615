//! From the log of an earlier life to the state in which the agent goes on, and back.
//!
//! What became of the tasks meanwhile is not in the log: see [`Input::Start`](crate::Input::Start).

use meros_proto::ids::FrameworkId;
use meros_proto::task_state::is_terminal;
use meros_proto::time::Mono;
use meros_proto::v1::TaskState;

use crate::dispatch::{Agent, Config};
use crate::operations::Ended;
use crate::record::Record;
use crate::task::{Phase, Stop, Task, TaskKey};

impl Agent {
    /// The agent as its log leaves it. `seed` as for [`Agent::new`].
    pub fn recover(config: Config, seed: [u8; 32], records: Vec<Record>) -> Self {
        let mut agent = Self::new(config, seed);
        for record in records {
            let before = matches!(record, Record::Operation { .. }).then(|| agent.holdings.clone());
            agent.replay(record);
            if let Some(before) = before {
                agent.holdings.follow(&before);
            }
        }
        let live = agent.tasks.iter().filter(|(_, task)| task.has_container());
        agent.containers.extend(live.map(|(key, task)| (task.container.clone(), key.clone())));
        agent
    }

    /// The shortest log that leads to the state as it is: what a log is compacted to.
    pub fn records(&self) -> Vec<Record> {
        let mut records: Vec<Record> = self.boot_id.iter().cloned().map(Record::Booted).collect();
        records.extend(self.id.iter().cloned().map(Record::Admitted));
        records.extend(self.records_of_operations());
        let tasks = || self.tasks.iter().filter(|(_, task)| task.recorded);
        let used = |id: &FrameworkId| {
            self.executors.work_for(id) || tasks().any(|(key, _)| key.framework == *id)
        };
        let frameworks = self.frameworks.values().filter(|framework| used(&framework.id));
        records.extend(frameworks.cloned().map(Record::Framework));
        records.extend(self.records_of_executors());
        // The removal silences what was there before it, and nothing that comes later.
        let mut removed: Vec<&FrameworkId> = Vec::new();
        for (key, task) in tasks().filter(|(_, task)| task.silent) {
            self.tell_accepted(key, task, &mut records);
            tell(key, task, &mut records);
            removed.push(&key.framework);
        }
        removed.dedup();
        records.extend(removed.into_iter().cloned().map(Record::FrameworkRemoved));
        for (key, task) in tasks().filter(|(_, task)| !task.silent) {
            self.tell_accepted(key, task, &mut records);
            tell(key, task, &mut records);
        }
        records
    }

    /// Takes in one record of the log. Those of what is no longer there change nothing: a log may
    /// be cut after any of them.
    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Admitted(id) => self.id = Some(id),
            Record::Booted(boot_id) => self.boot_id = Some(boot_id),
            Record::Framework(framework) => {
                self.frameworks.insert(framework.id.clone(), framework);
            }
            Record::Accepted { task, container } => {
                self.replay_accepted(vec![(task, container)], None);
            }
            Record::AcceptedGroup(tasks) => {
                let group = self.executors.next_group();
                self.replay_accepted(tasks, Some(group));
            }
            Record::Executor { executor, container } => self.replay_executor(executor, container),
            Record::Entrusted(task) => self.replay_given(&task),
            Record::Prepared(key) => {
                self.replay_given(&key);
                if let Some(task) = self.tasks.get_mut(&key)
                    && let Phase::Preparing = task.phase
                {
                    task.phase = Phase::Launching;
                }
            }
            Record::ExecutorPrepared(key) => self.replay_executor_prepared(&key),
            Record::ExecutorEnding(key) => self.replay_ending(&key),
            Record::ExecutorEnded(key) => drop(self.executors.remove(&key)),
            Record::Update { task, update } => {
                self.replay_given(&task);
                let ends = is_terminal(update.status.state);
                if ends {
                    self.replay_left_executor(&task);
                }
                if let Some(task) = self.tasks.get_mut(&task) {
                    if ends {
                        task.phase = Phase::Ended;
                    } else if let (Phase::Preparing, TaskState::TaskRunning) =
                        (task.phase, update.status.state)
                    {
                        // Release 0.4.0 has started tasks with host paths without a preparation.
                        task.phase = Phase::Launching;
                    }
                    task.updates.push(update);
                }
            }
            Record::Acknowledged { task: key, uuid } => {
                if let Some(task) = self.tasks.get_mut(&key) {
                    task.updates.acknowledge(&uuid);
                    // Its name may be given to another task from here on.
                    if !task.is_live() && !task.updates.are_owed() {
                        self.retire(&key);
                    }
                }
            }
            Record::Stopping { task, stop } => {
                self.replay_given(&task);
                match self.tasks.get_mut(&task).map(|task| &mut task.phase) {
                    None | Some(Phase::Ended) => {}
                    Some(Phase::Entrusted { kill }) => *kill = Some(stop),
                    Some(phase) => *phase = will_stop(stop),
                }
            }
            Record::FrameworkRemoved(id) => {
                let keys: Vec<TaskKey> = self.tasks_of(&id).cloned().collect();
                for key in keys {
                    let Some(task) = self.tasks.get_mut(&key) else { continue };
                    task.silent = true;
                    if !task.is_live() {
                        self.retire(&key);
                    }
                }
                for executor in self.executors_of(&id) {
                    self.replay_ending(&executor);
                }
            }
            Record::Forgotten(key) => {
                self.replay_left_executor(&key);
                self.retire(&key);
            }
            Record::Operation { made, end } => {
                self.holdings.set_made(made);
                if let Some(end) = end {
                    self.operations.insert(end.key.clone(), Ended::new(end));
                }
            }
            Record::VolumeMade { volume, mark } => self.holdings.mark(volume, mark),
            Record::OperationHeard(key) => drop(self.operations.remove(&key)),
            Record::Left => {
                // Reservations and volumes stay: they are the host's, whatever the agent is called.
                self.id = None;
                self.operations.clear();
                self.tasks.clear();
                self.executors.clear();
                self.frameworks.clear();
                self.completed.clear();
            }
        }
    }
}

/// What followed on a task's being accepted. It has begun to end if its phase says so.
fn tell(key: &TaskKey, task: &Task, records: &mut Vec<Record>) {
    // Before its end, if that was recorded too: what has ended isn't stopped any more.
    match task.phase {
        Phase::Entrusted { kill } => {
            records.push(Record::Entrusted(key.clone()));
            records.extend(kill.map(|stop| Record::Stopping { task: key.clone(), stop }));
        }
        Phase::Stopping { stop, .. } => {
            records.push(Record::Stopping { task: key.clone(), stop });
        }
        Phase::Launching | Phase::Running { .. } if task.spec.needs_preparation => {
            records.push(Record::Prepared(key.clone()));
        }
        Phase::Queued
        | Phase::Preparing
        | Phase::Launching
        | Phase::Running { .. }
        | Phase::Ended => {}
    }
    let said = task.updates.said();
    let key = || key.clone();
    records
        .extend(said.iter().map(|update| Record::Update { task: key(), update: update.clone() }));
    let heard = &said[..task.updates.acknowledged()];
    records
        .extend(heard.iter().map(|update| Record::Acknowledged { task: key(), uuid: update.uuid }));
}

fn will_stop(stop: Stop) -> Phase {
    // The clock of these is known once the agent has started.
    let (since, kill_at) = (Mono::default(), Mono::default());
    Phase::Stopping { stop, pid: None, since, kill_at }
}
