//! After a restore of the masters, tasks that are newer than the backup run on until a user decides.

use std::time::Duration;

use meros_marathon_core::instances::InstanceId;
use meros_marathon_core::output::Call;
use meros_objects::Object;
use meros_objects::kinds::pause::Pause;
use meros_proto::ids::TaskId;

use crate::world::{World, app, changed, task_of};

const MINUTE: Duration = Duration::from_secs(60);

/// `/db` was updated after the backup, and `/late` created. Returns their tasks.
fn restored() -> (World, [TaskId; 2]) {
    let mut world = World::new(1, 3);
    world.put(app("/db", 1)).unwrap();
    world.run_until_deployed();
    let backup = world.store.clone();
    world.put(changed(app("/db", 1), 1)).unwrap();
    world.put(app("/late", 1)).unwrap();
    world.run_until_deployed();
    world.run_for(MINUTE);
    let tasks = ["/db", "/late"].map(|app| task_of(&world.only(app)));
    world.objects.put(Object { key: Pause::key(), ..Object::default() });
    world.store = backup;
    world.take_kills();
    world.restart();
    world.marathon.await_objects();
    world.run_for(20 * MINUTE);
    assert_eq!(world.take_kills(), []);
    assert_eq!(
        live_tasks(&world),
        2,
        "the restored definition doesn't start beside the newer task"
    );
    (world, tasks)
}

fn live_tasks(world: &World) -> usize {
    world.master.tasks.values().filter(|task| task.is_live()).count()
}

#[test]
fn the_end_of_the_pause_replaces_newer_tasks_by_the_restored_definitions() {
    let (mut world, tasks) = restored();
    let queue = world.blockers("/db")[0].to_string();
    assert!(queue.contains("meros app restart /db"), "{queue}");
    world.objects.remove_key(Pause::key());
    world.run_for(MINUTE);
    let prefix = format!("{} ", InstanceId::of_task(tasks[1].as_str()).unwrap().uuid());
    let is_discarded = |call: &Call| matches!(call, Call::KeepVolumes { order, .. } if order.discard && order.label == prefix);
    assert!(world.calls.iter().any(is_discarded), "the files of /late go to the trash");
    assert_eq!(world.take_kills(), tasks);
    assert_eq!((world.running("/db").len(), live_tasks(&world)), (1, 1));
}

#[test]
fn a_change_of_an_app_replaces_only_its_own_task() {
    let (mut world, [db, _]) = restored();
    let current = changed(app("/db", 1), 1);
    world.put(current.clone()).unwrap();
    world.run_for(MINUTE);
    assert_eq!(world.take_kills(), [db]);
    assert_eq!((&world.only("/db").spec.cmd, live_tasks(&world)), (&current.cmd, 2));
}
