//! The room on agents that is kept for apps which need GPUs (`--gpu_scheduling_behavior`).

use meros_placement::{ignores_gpus, strands_gpus};
use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;

use crate::Marathon;
use crate::apps::RunSpec;
use crate::config::GpuScheduling;

/// Whether an app has to leave what is `free` on an agent.
pub(super) fn is_kept(
    marathon: &Marathon,
    agent: &AgentId,
    free: &Resources,
    spec: &RunSpec,
) -> bool {
    let total = marathon.agents.get(agent).map_or(free, |it| &it.total);
    let others = marathon.instances.all_of_agent(agent).map(|it| &*it.spec);
    objects(marathon.config.gpu_scheduling, (total, free), others, spec)
        // An instance whose data is there can't run anywhere else, and the host may have got its GPUs later.
        && !marathon.next_instances(spec).bound.contains_key(agent)
}

/// Whether that holds even while the agent is empty.
pub(super) fn is_always_kept(marathon: &Marathon, agent: &AgentId, spec: &RunSpec) -> bool {
    marathon.agents.get(agent).is_some_and(|it| {
        objects(marathon.config.gpu_scheduling, (&it.total, &it.total), std::iter::empty(), spec)
    })
}

fn objects<'a>(
    scheduling: GpuScheduling,
    (total, free): (&Resources, &Resources),
    others: impl Iterator<Item = &'a RunSpec>,
    spec: &'a RunSpec,
) -> bool {
    let tasks = |spec: &'a RunSpec| spec.containers().iter().map(|it| &it.task).chain([spec]);
    if free.gpus().is_zero()
        || ignores_gpus(&spec.labels)
        || spec.global
        || tasks(spec).any(|it| it.gpus > 0)
    {
        return false;
    }
    match scheduling {
        GpuScheduling::Restricted => true,
        GpuScheduling::Unrestricted => false,
        GpuScheduling::Sparing => {
            let all = others.chain([spec]).flat_map(tasks);
            let used = all.fold([0.0; 2], |[cpus, mem], it| [cpus + it.cpus, mem + it.mem]);
            strands_gpus(total, free.gpus(), used)
        }
    }
}
