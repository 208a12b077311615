//! Rows of each format are read, and their jobs go on.

use std::collections::BTreeMap;

use meros_batch_core::run::RunResult;
use serde_json::{Value, json};

use crate::world::{START, World};

const HOUR: i64 = 3_600_000;

#[test]
fn runs_of_format_1_give_up_their_copy_of_the_definition() {
    let mut world = World::with(&[json!({})]);
    world.start("a");
    let before = world.rows.clone();
    let body = |key: &str| serde_json::from_slice::<Value>(&before[key]).unwrap()[1].take();
    let mut run = body("run:1");
    run["spec"] = body("definition:1");
    run.as_object_mut().unwrap().remove("definition");
    world.rows.remove("definition:1");
    world.rows.insert("run:1".into(), json!([1, run]).to_string().into());
    world.restart();
    world.pass(1);
    assert_eq!(world.rows, before);
}

#[test]
fn a_state_of_format_2_keeps_its_parents_its_count_and_the_times_that_have_run() {
    let schedules = json!([{"repeat": "R/2030-01-01T00:00:00Z/PT1H"}]);
    let past = json!([{"repeat": "R3/2020-01-01T00:30:00Z/PT1H"}]);
    let mut world = World::with(&[
        json!({"schedules": schedules}),
        json!({"id": "b", "schedules": past}),
        json!({"id": "c", "after": {"jobs": ["a", "b"]}}),
    ]);
    world.exit_all(0);
    let cursor = |next| json!({"default": {"added": START, "next": next, "fired": 1}});
    for (job, cursors, parents) in [
        // A clock was ahead.
        ("a", cursor(START + 9_000 * HOUR), json!([])),
        ("b", cursor(START + HOUR / 2), json!([])),
        ("c", json!({}), json!(["a"])),
    ] {
        let state = json!({
            "cursors": cursors, "parents_done": parents, "successes": 0, "failures": 0,
            "failures_in_a_row": 0, "last_success": null, "last_failure": null, "last_skipped": null,
        });
        world.rows.insert(format!("state:{job}"), json!([2, state]).to_string().into());
    }
    world.restart();
    assert_eq!(world.batch.job("a").unwrap().next_run(), Some(START + HOUR));
    world.put(json!({"schedules": [{"repeat": "R1/2030-01-01T00:00:00Z/P1D"}]})).unwrap();
    for _ in 0..4 {
        world.now += HOUR;
        world.pass(1);
        world.exit_all(0);
    }
    assert_eq!(["a", "b", "c"].map(|job| world.runs(job).len()), [1, 2, 1]);
}

/// In the sample `start` has run at its first time, `quick` has succeeded, and `slow` waits for a retry.
#[test]
fn rows_of_format_3_keep_their_round_their_times_and_their_limits() {
    let sample = include_str!("../../../../../tests/formats/0.3.0/batch-rows.json");
    let rows: BTreeMap<String, Value> = serde_json::from_str(sample).unwrap();
    let mut world = World::with(&[]);
    world.rows = rows.into_iter().map(|(key, row)| (key, row.to_string().into())).collect();
    world.now += 20_000;
    world.restart();
    world
        .put(json!({"id": "start", "schedules": [{"repeat": "R/2030-01-01T00:00:00Z/PT2H"}]}))
        .unwrap();
    world.pass(10);
    assert_eq!(world.launched[0].limits["mem"].value(), 256.0);
    world.exit_all(0);
    world.exit_all(0);
    let (slow, end) = (world.runs("slow")[0], world.runs("end")[0]);
    assert_eq!((&end.round, end.result), (&slow.round, Some(RunResult::Succeeded)));
    assert_eq!((json!(end.round), world.runs("start").len()), (json!({"start": 1}), 1));
}
