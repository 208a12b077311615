//! Once faults end, an app with rebalancing is spread evenly over the agents that have room for it.
//!
//! Judged by the master's tasks and resources. Of Marathon, only the definitions are read.

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::InstanceId;
use meros_marathon_core::view::View;
use meros_master_core::{AgentView, Snapshot};

/// An app that has two instances more on one agent than on another that could take one.
pub(super) fn find_uneven(marathon: &View, master: &Snapshot) -> Option<String> {
    let movable = |it: &&std::sync::Arc<RunSpec>| !it.global && !it.is_resident();
    marathon.root.apps.values().filter(|it| it.placement.rebalance).filter(movable).find_map(
        |spec| {
            let count = |agent: &AgentView| instances_on(master, spec, agent);
            let fullest = master.agents.iter().max_by_key(|it| count(it))?;
            let emptiest =
                master.agents.iter().filter(|it| has_room(it)).min_by_key(|it| count(it))?;
            let (most, fewest) = (count(fullest), count(emptiest));
            (most > fewest + 1).then(|| {
                format!(
                    "{} is uneven: {most} on {}, {fewest} on {}",
                    spec.id, fullest.id, emptiest.id
                )
            })
        },
    )
}

fn instances_on(master: &Snapshot, spec: &RunSpec, agent: &AgentView) -> usize {
    let tasks = master.frameworks.iter().flat_map(|framework| framework.tasks.iter());
    let instances = tasks
        .filter(|it| it.agent == agent.id)
        .filter_map(|it| InstanceId::of_task(it.id.as_str()));
    // A pod has several tasks.
    std::collections::BTreeSet::from_iter(instances.filter(|it| *it.app() == spec.id)).len()
}

/// Generous: any app or pod of the simulation fits into one CPU and 512 MB.
fn has_room(agent: &AgentView) -> bool {
    let (total, used) = (agent.spec.resources.unreserved(), agent.used.clone().unallocated());
    total.cpus().as_f64() - used.cpus().as_f64() >= 1.0
        && total.mem().as_f64() - used.mem().as_f64() >= 512.0
}
