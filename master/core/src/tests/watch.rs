//! Watchers always know the current state.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::task_state::holds_resources;
use meros_proto::v1::TaskState;

use crate::testing::{Cluster, agent_spec, aware, reported};
use crate::{Change, Effect, Snapshot, Status, Task};

/// The cluster as a watcher knows it.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Mirror {
    agents: BTreeSet<AgentId>,
    /// Whether each framework is connected.
    frameworks: BTreeMap<FrameworkId, bool>,
    /// Tasks that use resources. Without their states: the master may learn a state from a
    /// registering agent before the update with that state, which watchers get.
    tasks: BTreeSet<(FrameworkId, TaskId)>,
}

impl Mirror {
    fn of(snapshot: &Snapshot) -> Self {
        let mut mirror = Self {
            agents: snapshot.agents.iter().map(|agent| agent.id.clone()).collect(),
            ..Self::default()
        };
        for framework in &snapshot.frameworks {
            mirror.frameworks.insert(framework.id.clone(), framework.connected);
            framework.tasks.iter().for_each(|task| mirror.see(task));
        }
        mirror
    }

    fn see(&mut self, task: &Task) {
        let key = (task.framework.clone(), task.id.clone());
        match holds_resources(task.state) {
            true => drop(self.tasks.insert(key)),
            false => drop(self.tasks.remove(&key)),
        }
    }

    /// Applies changes.
    pub(crate) fn observe(&mut self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Watching { snapshot, .. } => *self = Self::of(snapshot),
                Effect::Changed(change) => self.follow(change),
                _ => {}
            }
        }
    }

    fn follow(&mut self, change: &Change) {
        match change {
            Change::TaskAdded { task, .. } | Change::TaskUpdated { task, .. } => self.see(task),
            Change::TaskStateLearned(task) => self.see(task),
            Change::AgentSettled(_) => {}
            Change::AgentAdded(agent) => drop(self.agents.insert(agent.id.clone())),
            Change::AgentRemoved(agent) => drop(self.agents.remove(agent)),
            Change::FrameworkAdded(framework) => {
                let known = self.frameworks.insert(framework.id.clone(), framework.connected);
                assert_eq!(known, None, "{} was added before", framework.id);
            }
            Change::FrameworkUpdated(framework) => {
                let known = self.frameworks.insert(framework.id.clone(), framework.connected);
                assert!(known.is_some(), "{} was never added", framework.id);
            }
            Change::FrameworkRemoved(framework) => drop(self.frameworks.remove(&framework.id)),
        }
    }

    /// Returns a difference to the actual state.
    pub(crate) fn is_wrong(&self, truth: &Snapshot) -> Option<String> {
        let truth = Self::of(truth);
        (*self != truth).then(|| format!("{self:#?} is believed, and {truth:#?} true"))
    }
}

fn changes(seen: &crate::testing::Effects) -> Vec<String> {
    let name = |change: &Change| match change {
        Change::TaskAdded { task, .. } => format!("task {} added", task.id),
        Change::TaskUpdated { task, status, .. } => {
            format!("task {} {}: {}", task.id, task.state.as_str_name(), kind(status))
        }
        Change::TaskStateLearned(task) => {
            format!("task {} is {}", task.id, task.state.as_str_name())
        }
        Change::AgentSettled(_) => "agent settled".to_owned(),
        Change::AgentAdded(_) => "agent added".to_owned(),
        Change::AgentRemoved(_) => "agent removed".to_owned(),
        Change::FrameworkAdded(_) => "framework added".to_owned(),
        Change::FrameworkUpdated(one) => format!("framework updated: {}", one.connected),
        Change::FrameworkRemoved(_) => "framework removed".to_owned(),
    };
    let changed = seen.0.iter().filter_map(|effect| match effect {
        Effect::Changed(change) => Some(name(change)),
        _ => None,
    });
    changed.collect()
}

fn kind(status: &Status) -> &'static str {
    match status {
        Status::Forwarded { .. } => "told by its agent",
        Status::Generated(_) => "told by the master",
    }
}

#[test]
fn changes_are_sent_once_and_only_to_watchers() {
    let (_, seen) = Cluster::new().agent("cpus:1;mem:32");
    assert_eq!(changes(&seen), [""; 0]);
    let mut cluster = Cluster::new();
    cluster.watch();
    let (scheduler, agent) = cluster.running(aware());
    let again = cluster.update(&agent, &scheduler.id, "t", TaskState::TaskRunning);
    assert_eq!(changes(&again), [""; 0], "the agent repeats itself");
    let ended = cluster.update(&agent, &scheduler.id, "t", TaskState::TaskFinished);
    assert_eq!(changes(&ended), ["task t TASK_FINISHED: told by its agent"]);
    let closed = cluster.input(crate::Input::StreamClosed { stream: scheduler.stream });
    assert_eq!(changes(&closed)[0], "framework updated: false");
}

#[test]
fn watchers_learn_of_a_reported_framework_before_its_tasks() {
    let mut cluster = Cluster::new();
    cluster.watch();
    let (framework, agent) = ("m-0000", AgentId::parse("m-S7").expect("a valid id"));
    let framework = FrameworkId::parse(framework).expect("a valid id");
    let task = reported(&framework, "t", "cpus:1;mem:32", TaskState::TaskRunning);
    let report = crate::FrameworkReport { id: framework, spec: aware() };
    let spec = agent_spec("cpus:4;mem:1024");
    let (_, seen) = cluster.register(Some(&agent), spec, vec![task], vec![report]);
    assert_eq!(changes(&seen), ["agent added", "framework added", "task t added"]);
    let view = cluster.view();
    assert_eq!(cluster.watched.as_ref().and_then(|mirror| mirror.is_wrong(&view)), None);
}

#[test]
fn an_awaited_agent_is_settled_after_its_tasks_or_when_it_is_given_up() {
    let mut cluster = Cluster::new();
    let [back, gone, _silent] = [(); 3].map(|()| cluster.agent("cpus:4;mem:1024").0.id);
    cluster.restart();
    cluster.watch();
    let framework = FrameworkId::parse("m-0000").expect("a valid id");
    let mut register = |state| {
        let task = reported(&framework, "t", "cpus:1;mem:32", state);
        let report = crate::FrameworkReport { id: framework.clone(), spec: aware() };
        let spec = agent_spec("cpus:4;mem:1024");
        changes(&cluster.register(Some(&back), spec, vec![task], vec![report]).1)
    };
    assert_eq!(register(TaskState::TaskRunning)[2..], ["task t added", "agent settled"]);
    assert_eq!(register(TaskState::TaskKilling), ["agent added", "task t is TASK_KILLING"]);
    assert_eq!(changes(&cluster.order(&gone, crate::AgentOrder::MarkGone).1), ["agent settled"]);
    let later = changes(&cluster.wait(crate::testing::config().agent_reregister_timeout));
    assert_eq!(later.iter().filter(|change| *change == "agent settled").count(), 1);
}
