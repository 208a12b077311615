//! The time from SIGTERM to SIGKILL at a time limit.

use meros_batch_core::run::RunResult;
use meros_proto::v1::TaskState;
use serde_json::{Value, json};

use crate::world::World;

#[test]
fn only_a_new_time_limit_gets_a_grace_period() {
    let world = World::with(&[
        json!({"id": "old", "task": {"cmd": "x", "timeLimitSeconds": 5}}),
        json!({"id": "own", "task": {"cmd": "x", "timeLimitSeconds": 5, "timeLimitGraceSeconds": 7}}),
        json!({"id": "endless"}),
    ]);
    for (id, task, grace) in [
        ("new", json!({"timeLimitSeconds": 9}), Some(30.0)),
        ("new", json!({"timeLimitSeconds": 9, "killGraceSeconds": 2}), Some(2.0)),
        ("new", json!({}), None),
        ("endless", json!({"timeLimitSeconds": 9}), Some(30.0)),
        ("old", json!({"timeLimitSeconds": 9}), None),
        ("old", json!({"timeLimitSeconds": 9, "timeLimitGraceSeconds": 1}), Some(1.0)),
        ("own", json!({"timeLimitSeconds": 9}), Some(7.0)),
    ] {
        let spec = serde_json::from_value(json!({"id": id, "task": task})).unwrap();
        assert_eq!(
            world.batch.with_grace(spec).task.time_limit_grace_seconds,
            grace,
            "{id} {task}"
        );
    }
}

/// In the sample the limit of 60 s is reached after a failover, and the grace period is 20 s.
#[test]
fn a_task_of_format_4_has_its_grace_period_and_fails_whatever_it_exits_with() {
    for exits in [true, false] {
        let mut world = World::with(&[]);
        let sample = include_str!("../../../../../tests/formats/0.4.0/batch-job-4.json");
        let row: Value = serde_json::from_str(sample).unwrap();
        world.rows.insert("job:a".into(), row.to_string().into());
        world.restart();
        assert_eq!(world.batch.job("a").unwrap().spec.task.gpus, 1);
        world.gpus = 1;
        world.start("a");
        world.drops_kills = true;
        world.restart();
        world.pass(60);
        world.report(&world.running()[0].clone(), TaskState::TaskKilling, "");
        world.pass(15);
        assert_eq!(world.runs("a")[0].result, None);
        if exits {
            let task = world.launched[0].task_id.as_ref().unwrap().value().parse().unwrap();
            world.exit(&task, 0);
        }
        world.pass(if exits { 1 } else { 15 });
        let run = world.runs("a")[0];
        assert_eq!(
            (run.result, &*run.message),
            (Some(RunResult::Failed), "it reached its time limit")
        );
    }
}
