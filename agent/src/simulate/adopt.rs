//! Pretended containers outlive their process: what a log says to run is found running.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meros_agent_base::mailbox::Member;
use meros_agent_core::input::Found;
use meros_agent_core::task::{TaskKey, TaskSpec};
use meros_agent_core::{Agent, Record};
use meros_proto::ids::ContainerId;
use meros_proto::task_state::is_terminal;
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;
use meros_runtime::clock::Clock;

use super::containers::Containers;
use crate::simulation::terms::Terms;

/// A task that was started and has not ended.
struct Left {
    container: ContainerId,
    encoded: Bytes,
    launched: bool,
    needs_preparation: bool,
    /// When it was said to run.
    since: Option<Timestamp>,
}

/// Takes up what each of `agents` left running; what each finds.
pub(super) fn adopt(
    agents: &[Agent],
    terms: &Terms,
    containers: &mut Containers,
) -> Vec<Vec<(ContainerId, Found)>> {
    let (now, wall) = (Instant::now(), Clock::start().now().wall);
    let members = (0..).map(Member).zip(agents);
    let found = members.map(|(member, agent)| {
        let launched = left(agent).into_values().filter(|left| left.launched);
        let adopted = launched.filter_map(|left| {
            // A task whose labels make no sense was not launched.
            let terms = terms.of_task(&left.encoded).ok()?;
            let ran = left.since.map_or(Duration::ZERO, |since| passed(since, wall));
            let pid = containers.adopt(now, member, left.container.clone(), terms, ran);
            Some((left.container, Found::Running { pid }))
        });
        let mut found: Vec<_> = adopted.collect();
        for container in executors(agent) {
            let (terms, ran) = (Terms::default(), Duration::ZERO);
            let pid = containers.adopt(now, member, container.clone(), terms, ran);
            found.push((container, Found::Running { pid }));
        }
        found
    });
    found.collect()
}

/// What has not ended by the agent's log.
fn left(agent: &Agent) -> BTreeMap<TaskKey, Left> {
    let mut left = BTreeMap::new();
    for record in agent.records() {
        match record {
            Record::Accepted { task, container } => add(&mut left, &task, container),
            Record::AcceptedGroup(tasks) => {
                tasks.into_iter().for_each(|(task, container)| add(&mut left, &task, container));
            }
            Record::Update { task, update } if is_terminal(update.status.state) => {
                left.remove(&task);
            }
            Record::Update { task, update } => {
                if let Some(left) = left.get_mut(&task) {
                    // A task is launched once this is on record, or all is there that it brings along.
                    left.launched |= !left.needs_preparation;
                    if update.status.state == TaskState::TaskRunning {
                        left.since = Some(update.status.timestamp);
                    }
                }
            }
            Record::Prepared(task) => {
                left.entry(task).and_modify(|left| left.launched = true);
            }
            _ => {}
        }
    }
    left
}

fn add(left: &mut BTreeMap<TaskKey, Left>, task: &TaskSpec, container: ContainerId) {
    let encoded = task.encoded.clone();
    let needs_preparation = task.needs_preparation;
    let new = Left { container, encoded, launched: false, needs_preparation, since: None };
    left.insert(task.key.clone(), new);
}

/// The containers of default executors, which are there as long as they are on record.
fn executors(agent: &Agent) -> impl Iterator<Item = ContainerId> {
    agent.records().into_iter().filter_map(|record| match record {
        Record::Executor { container, .. } => Some(container),
        _ => None,
    })
}

fn passed(since: Timestamp, now: Timestamp) -> Duration {
    Duration::from_nanos(now.as_nanos().saturating_sub(since.as_nanos()))
}
