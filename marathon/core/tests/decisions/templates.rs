//! Swarm's templates, and the slots that they name.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::output::Call;
use meros_proto::labels::TEMPLATES;
use meros_proto::v1::TaskState;

use crate::world::{World, app, changed, id, task_of};

fn numbered(instances: u32) -> RunSpec {
    let mut spec = app("/a", instances);
    spec.labels.insert(TEMPLATES.into(), "true".into());
    spec.env.insert("N".into(), "{{.Service.Name}}{{.Task.Slot}}".into());
    spec
}

/// The variable `N` of each running task, sorted.
fn values(world: &mut World) -> String {
    let mut of_task = BTreeMap::new();
    for call in &world.calls {
        let Call::Accept { launches, .. } = call else { continue };
        for task in launches {
            let all = &task.command.as_ref().unwrap().environment.as_ref().unwrap().variables;
            let value = all.iter().find(|it| it.name() == "N").unwrap().value().to_owned();
            of_task.insert(task.task_id.as_ref().unwrap().value().to_owned(), value);
        }
    }
    let running = world.running("/a");
    let mut all = Vec::from_iter(running.iter().map(|it| &*of_task[task_of(it).as_str()]));
    all.sort_unstable();
    all.join(" ")
}

#[test]
fn without_the_label_a_template_is_text() {
    let mut world = World::new(1, 1);
    world.put(RunSpec { labels: BTreeMap::new(), ..numbered(1) }).unwrap();
    world.run_until_deployed();
    assert_eq!(values(&mut world), "{{.Service.Name}}{{.Task.Slot}}");
}

#[test]
fn slots_outlast_restarts_failovers_updates_and_scaling() {
    let mut world = World::new(1, 4);
    world.put(numbered(3)).unwrap();
    world.run_until_deployed();
    world.restart();
    let (task, now) = (task_of(&world.running("/a")[0]), world.now);
    world.master.becomes(now, &task, TaskState::TaskFailed, None);
    world.run_for(Duration::from_secs(60));
    assert_eq!(values(&mut world), "a1 a2 a3");
    for (instances, wanted) in [(3, "a1 a2 a3"), (2, "a1 a2"), (4, "a1 a2 a3 a4")] {
        world.put(changed(numbered(instances), 1)).unwrap();
        world.run_until_deployed();
        assert_eq!(values(&mut world), wanted);
    }
}

#[test]
fn an_update_that_stops_first_never_runs_two_tasks_in_a_slot() {
    let mut spec = numbered(4);
    (spec.upgrade.minimum_health_capacity, spec.upgrade.maximum_over_capacity) = (0.5, 0.0);
    for seed in 0..5 {
        let mut world = World::new(seed, 4);
        world.put(spec.clone()).unwrap();
        world.run_until_deployed();
        world.put(changed(spec.clone(), 1)).unwrap();
        world.run_until("the update's end", |view| {
            let with_task = view.instances_of(&id("/a")).filter(|it| it.task.is_some());
            let mut slots = Vec::from_iter(with_task.map(|it| it.slot));
            slots.sort_unstable();
            assert!(slots.windows(2).all(|it| it[0] != it[1]), "seed {seed}: {slots:?}");
            view.deployments.is_empty()
        });
        assert_eq!(values(&mut world), "a1 a2 a3 a4");
    }
}
