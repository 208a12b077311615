//! The spread of an app, judged by the tasks that really run on each host.

use crate::world::World;

/// How the `wanted` tasks of the top-level app `name` differ from an even spread over all hosts.
pub(crate) fn find_uneven(world: &World, name: &str, wanted: u32) -> Option<String> {
    let prefix = format!("{name}.");
    let counts = world.agents.iter().map(|agent| {
        agent.launcher.running().filter(|key| key.task.as_str().starts_with(&prefix)).count()
    });
    let counts: Vec<usize> = counts.collect();
    let is_even = counts.iter().max()? - counts.iter().min()? <= 1;
    let is_complete = counts.iter().sum::<usize>() == wanted as usize;
    (!is_even || !is_complete).then(|| format!("the {wanted} tasks of {name} are {counts:?}"))
}
