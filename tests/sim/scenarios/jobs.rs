//! `meros batch` dies at each point where Chronos or Metronome lost or repeated work: before its id
//! is stored, with a slot due, around a launch, while a task runs or ends, during a retry's delay,
//! between two parents, and with a child queued.

use super::{is_at_rest, run, start_all};
use crate::invariants::jobs::find_difference;
use crate::processes::jobs::JobsProcess;
use crate::seeds;
use crate::seeds::WITH_JOBS;
use crate::world::{RunOptions, World};

fn cluster() -> World {
    let mut world =
        World::calm(RunOptions { seed: WITH_JOBS, shown: false, masters: Some(1), look_every: 64 });
    world.batches.iter_mut().for_each(|batch| batch.winding_down = true);
    world
}

fn jobs(world: &mut World) -> &mut JobsProcess {
    world.jobs.as_mut().expect("the seed has jobs")
}

#[test]
fn a_crash_before_any_commit_or_call_starts_each_task_once() {
    // By then every job has run.
    let mut undisturbed = cluster();
    run(&mut undisturbed, 55);
    let points = jobs(&mut undisturbed).crash_points;
    assert!(points > 50, "{points}");
    // As many as there are seeds, evenly spread. The run with many seeds has them all.
    for point in (1..=points).step_by((points as usize).div_ceil(seeds::chosen().count())) {
        let mut world = cluster();
        jobs(&mut world).crash_at = Some(point);
        run(&mut world, 420);
        let (core, truth) = (
            world.jobs.as_ref().and_then(JobsProcess::core).expect("it is back"),
            &world.kernel.truth.tasks,
        );
        assert_eq!(find_difference(core, truth), None, "point {point}");
        assert_eq!(
            truth.results_of(core.framework().expect("it subscribed")).len(),
            6 * 4 + 1 + 3 + 1,
            "point {point}"
        );
    }
}

#[test]
fn tasks_of_agents_that_were_lost_without_a_leader_are_replaced() {
    let mut world = cluster();
    run(&mut world, 12);
    let nodes: Vec<_> = world.agents.iter().map(|agent| agent.node).collect();
    for node in nodes.into_iter().chain([jobs(&mut world).node]) {
        world.kill(node, true);
    }
    run(&mut world, 200);
    start_all(&mut world);
    run(&mut world, 300);
    is_at_rest(&mut world);
}
