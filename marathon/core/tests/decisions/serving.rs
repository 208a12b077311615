//! Reports to the master of which tasks may get connections.

use std::time::Duration;

use meros_marathon_core::apps::{Rollout, RunSpec};
use meros_marathon_core::input::Input;

use crate::readiness::ready_check;
use crate::world::{World, app, task_of};

/// After a minute, the last reports on the running tasks of `/a`, sorted.
fn reports(world: &mut World) -> Vec<Option<bool>> {
    world.run_for(Duration::from_secs(60));
    let all = world.running("/a").into_iter();
    let mut reports =
        Vec::from_iter(all.map(|it| world.master.readiness.get(&task_of(&it)).copied()));
    reports.sort();
    reports
}

#[test]
fn a_task_serves_once_it_is_ready_and_is_reported_again_after_a_failover() {
    let mut world = World::new(1, 3);
    world.services.manners.unready = 1.0;
    world.put(RunSpec { readiness_checks: vec![ready_check()], ..app("/a", 2) }).unwrap();
    assert_eq!(reports(&mut world), [Some(false); 2]);
    world.services.manners.unready = 0.0;
    assert_eq!(reports(&mut world), [Some(true); 2]);
    world.master.readiness.clear();
    world.restart();
    assert_eq!(reports(&mut world), [Some(true); 2]);
}

#[test]
fn new_instances_of_a_blue_green_update_serve_only_after_the_switch() {
    let mut world = World::new(1, 3);
    world.put(app("/a", 2)).unwrap();
    assert_eq!(reports(&mut world), [None; 2], "the master needs no report on plain apps");
    let rollout = Some(Rollout { blue_green: true, ..Rollout::default() });
    world.put(RunSpec { rollout, ..app("/a", 2) }).unwrap();
    assert_eq!(reports(&mut world), [None, None, Some(false), Some(false)]);
    let id = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::ResumeDeployment { reply, id });
    assert_eq!(reports(&mut world), [Some(true); 2]);
}
