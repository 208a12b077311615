//! A restored cluster starts nothing by itself.

use std::sync::Arc;

use meros_objects::kinds::pause::Pause;
use meros_objects::{Event, Object};
use serde_json::json;

use crate::world::World;

fn pause(world: &mut World) {
    world.change_object(Event::Put(Arc::new(Object { key: Pause::key(), ..Object::default() })));
    world.pass(1);
}

#[test]
fn only_runs_by_hand_start_until_the_pause_ends() {
    let schedules = json!([{"cron": "* * * * *", "missed": "once"}]);
    let mut world = World::with(&[json!({"schedules": schedules}), json!({"id": "by-hand"})]);
    pause(&mut world);
    world.pass(150);
    world.restart();
    world.pass(60);
    assert!(world.runs("a").is_empty());
    world.start("by-hand");
    assert_eq!(world.launched.len(), 1);

    world.change_object(Event::Remove(Pause::key()));
    world.pass(1);
    assert_eq!((world.runs("a").len(), world.launched.len()), (1, 2));
}

#[test]
fn a_scheduled_run_from_before_the_pause_is_not_tried_again() {
    let job =
        json!({"schedules": [{"cron": "1 0 * * *"}], "retry": {"limit": 1, "delaySeconds": 5}});
    let mut world = World::with(&[job]);
    world.pass(61);
    pause(&mut world);
    world.exit_all(1);
    world.pass(120);
    assert_eq!(world.launched.len(), 1);
    assert!(world.why(world.runs("a")[0].id).contains("meros master resume"));

    world.change_object(Event::Remove(Pause::key()));
    world.pass(1);
    assert_eq!(world.launched.len(), 2);
}

#[test]
fn a_new_leader_fires_no_schedule_before_it_knows_the_objects() {
    let mut world = World::with(&[json!({"schedules": [{"cron": "* * * * *"}]})]);
    world.batch = world.recovered();
    world.batch.await_objects();
    world.pass(61);
    assert!(world.runs("a").is_empty());
    world.change_object(Event::All(Vec::new()));
    world.pass(1);
    assert_eq!(world.runs("a").len(), 1);
}
