//! A scheduled time runs once, through edits and wrong clocks.

use meros_batch_core::run::RunResult;
use meros_proto::v1::TaskState;
use serde_json::{Value, json};

use crate::world::{Crash, START, World};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const APIS: [&str; 3] = ["native", "chronos", "metronome"];

fn job(api: &str, schedule: Value) -> Value {
    json!({"api": api, "schedules": Value::Array(vec![schedule])})
}

/// The scheduled times of the runs, in units from the start.
fn times(world: &World, unit: i64) -> Vec<i64> {
    let mut times =
        Vec::from_iter(world.runs("a").iter().map(|it| (it.scheduled_at - START) / unit));
    times.sort_unstable();
    times
}

fn next(world: &World) -> Option<i64> {
    world.batch.job("a").unwrap().next_run().map(|time| time - START)
}

/// Lets time pass in steps, and each run end.
fn pass(world: &mut World, steps: i64, step: i64) {
    for _ in 0..steps {
        world.now += step;
        world.round(None);
        world.running().iter().for_each(|task| world.exit(task, 0));
        world.round(None);
    }
}

#[test]
fn no_edit_runs_a_time_again() {
    let daily = "R/2030-01-01T02:00:00Z/P1D";
    for api in APIS {
        // In the time's own second, and hours later.
        for waited in [2, 10] {
            let mut world = World::with(&[job(api, json!({"repeat": daily}))]);
            pass(&mut world, waited, HOUR);
            for edit in [
                job(api, json!({"repeat": daily, "timeZone": "UTC"})),
                job(api, json!({"repeat": daily, "id": "renamed"})),
                job(api, json!({"repeat": "R/2029-12-01T03:00:00+01:00/PT24H", "missed": "all"})),
                json!({"api": api}),
                job(api, json!({"cron": "0 2 * * *"})),
                job(api, json!({"repeat": "R9/2030-01-01T02:00:00Z/P1D"})),
            ] {
                world.put(edit.clone()).unwrap();
                world.round(Some(Crash::AfterEffects));
                assert_eq!(times(&world, HOUR), [2], "{edit}");
            }
            assert_eq!(next(&world), Some(DAY + 2 * HOUR), "{api}");
        }
    }
}

#[test]
fn two_schedules_with_the_same_time_make_one_run() {
    let schedules = json!([{"id": "a", "cron": "0 */2 * * *"}, {"id": "b", "cron": "0 */3 * * *"}]);
    let mut world = World::with(&[json!({"schedules": schedules})]);
    pass(&mut world, 6, HOUR);
    assert_eq!(times(&world, HOUR), [2, 3, 4, 6]);
}

#[test]
fn an_interval_without_a_start_keeps_its_times_when_its_zone_or_id_changes() {
    let mut world = World::with(&[job("native", json!({"repeat": "R3//PT2H"}))]);
    pass(&mut world, 1, HOUR);
    world.put(job("native", json!({"repeat": "R3//PT2H", "timeZone": "UTC", "id": "b"}))).unwrap();
    pass(&mut world, 9, HOUR);
    assert_eq!(times(&world, HOUR), [0, 2, 4]);
}

#[test]
fn only_chronos_runs_a_start_in_the_past_and_counts_runs_instead_of_times() {
    for (api, repeat, hours) in [
        ("native", "R/2029-12-22T02:00:00Z/P1D", &[2, 26, 50][..]),
        ("native", "R1/2020-01-01T02:00:00Z/P1D", &[]),
        ("native", "R3/2029-12-30T02:00:00Z/P1D", &[2]),
        // A client that writes the present time.
        ("native", "R1/2029-12-31T23:59:58Z/P1D", &[0]),
        ("chronos", "R1/2020-01-01T02:00:00Z/P1D", &[-22]),
        ("chronos", "R3/2029-12-30T02:00:00Z/P1D", &[-22, 2, 26]),
    ] {
        let missed = if api == "native" { "all" } else { "once" };
        let mut world = World::with(&[job(api, json!({"repeat": repeat, "missed": missed}))]);
        pass(&mut world, 60, HOUR);
        assert_eq!(times(&world, HOUR), hours, "{api} {repeat}");
    }
}

#[test]
fn missed_times_use_up_the_count_of_a_native_interval() {
    for (api, hours) in [("native", &[3, 4][..]), ("chronos", &[3, 4, 5, 6])] {
        let mut world = World::with(&[job(api, json!({"repeat": "R4/2030-01-01T01:00:00Z/PT1H"}))]);
        pass(&mut world, 1, 3 * HOUR);
        pass(&mut world, 9, HOUR);
        assert_eq!(times(&world, HOUR), hours, "{api}");
    }
}

#[test]
fn a_finished_chronos_job_that_is_posted_again_runs_only_for_a_new_time() {
    for (repeat, after_an_hour, after_a_day) in
        [("R1/2030-01-01T00:00:00Z/P1D", &[0][..], &[0, 24][..]), ("R1//P1D", &[0, 1], &[0, 1, 25])]
    {
        let job = job("chronos", json!({"repeat": repeat}));
        let mut world = World::with(std::slice::from_ref(&job));
        for (wait, hours) in [(HOUR, after_an_hour), (DAY, after_a_day)] {
            pass(&mut world, 1, wait);
            world.put(job.clone()).unwrap();
            pass(&mut world, 1, 1);
            assert_eq!((&*times(&world, HOUR), next(&world)), (hours, None), "{repeat}");
        }
    }
}

#[test]
fn an_edit_loses_no_time_that_is_due() {
    let mut world = World::with(&[job("native", json!({"cron": "0 2 * * *"}))]);
    world.now += 2 * HOUR + 1;
    world.restart();
    world.put(job("native", json!({"cron": "0 5 * * *"}))).unwrap();
    pass(&mut world, 3, HOUR);
    assert_eq!(times(&world, HOUR), [2, 5]);
}

#[test]
fn with_one_run_at_a_time_the_latest_missed_time_runs() {
    for overlap in ["forbid", "replace"] {
        let schedules = json!([{"cron": "@hourly", "missed": "all"}]);
        let mut world = World::with(&[json!({"overlap": overlap, "schedules": schedules})]);
        pass(&mut world, 1, 9 * HOUR + HOUR / 2);
        assert_eq!(times(&world, HOUR), [9], "{overlap}");
    }
}

#[test]
fn a_schedule_goes_on_after_a_clock_was_a_year_ahead() {
    let schedules = [
        json!({"cron": "* * * * *"}),
        json!({"repeat": "R/2030-01-01T00:01:00Z/PT1M"}),
        json!({"repeat": "R99/2030-01-01T00:01:00Z/PT1M"}),
    ];
    for (api, schedule) in APIS.iter().flat_map(|api| schedules.iter().map(move |it| (api, it))) {
        // The leader's own clock, or that of another leader.
        for fails_over in [false, true] {
            let mut world = World::with(&[job(api, schedule.clone())]);
            pass(&mut world, 2, MINUTE);
            world.set_clock(365 * DAY);
            pass(&mut world, 30, MINUTE);
            let early = world.runs("a").len();
            world.set_clock(-365 * DAY);
            if fails_over {
                world.restart();
            }
            world.round(None);
            pass(&mut world, 3, MINUTE);
            let mut times = times(&world, MINUTE);
            times.retain(|time| (3..99).contains(time));
            assert_eq!(times, [33, 34, 35], "{api} {schedule} {fails_over}");
            assert_eq!((world.runs("a").len(), world.clock_warnings), (early + 3, 1));
        }
    }
}

#[test]
fn a_schedule_that_was_added_under_a_clock_far_ahead_runs_after_the_correction() {
    for schedule in [json!({"cron": "@hourly"}), json!({"repeat": "R//PT1H"})] {
        let mut world = World::with(&[]);
        world.set_clock(365 * DAY);
        world.round(None);
        world.put(job("native", schedule.clone())).unwrap();
        pass(&mut world, 1, MINUTE);
        world.set_clock(-365 * DAY);
        world.round(None);
        assert_eq!(next(&world), Some(HOUR), "{schedule}");
    }
}

#[test]
fn a_clock_that_was_behind_repeats_no_time() {
    for behind in [10 * MINUTE, 2 * DAY, 400 * DAY] {
        let schedule = json!({"cron": "0 2 * * *", "missed": "all"});
        let mut world = World::with(&[job("native", schedule)]);
        pass(&mut world, 3 * 24 + 2, HOUR);
        for step in [-behind, behind] {
            world.set_clock(step);
            world.restart();
            pass(&mut world, 15, MINUTE);
        }
        pass(&mut world, 24, HOUR);
        assert_eq!(times(&world, HOUR), [2, 26, 50, 74, 98], "{behind}");
    }
}

#[test]
fn a_retry_that_was_planned_under_a_clock_far_ahead_does_not_block_the_job() {
    for fails_over in [false, true] {
        let mut world = World::with(&[json!({"retry": {"limit": 1, "maxDelaySeconds": 10}})]);
        world.set_clock(365 * DAY);
        world.round(None);
        world.start("a");
        world.exit_all(1);
        world.set_clock(-365 * DAY);
        if fails_over {
            world.restart();
        }
        world.pass(12);
        assert_eq!(world.launched.len(), 2, "{fails_over}");
    }
}

#[test]
fn the_deadline_for_a_start_counts_from_the_scheduled_time_except_in_metronome() {
    for (api, late, runs) in
        [("native", 9 * MINUTE, 1), ("native", 8 * HOUR, 0), ("metronome", 8 * HOUR, 1)]
    {
        let schedule = json!({"cron": "0 2 * * *", "startWithinSeconds": 600});
        let mut job = job(api, schedule);
        job["task"] = json!({"cmd": "x", "cpus": 9});
        let mut world = World::with(&[job]);
        world.now += 2 * HOUR + late;
        world.restart();
        world.pass(61);
        let results: Vec<_> = world.runs("a").iter().map(|run| run.result).collect();
        assert_eq!(results, vec![(api == "native").then_some(RunResult::Failed); runs], "{api}");
        assert_eq!(world.batch.job("a").unwrap().state.last_skipped.is_some(), runs == 0);
    }
}

#[test]
fn a_launch_that_never_arrived_is_not_repeated_after_the_deadline() {
    let mut world =
        World::with(&[job("native", json!({"cron": "0 2 * * *", "startWithinSeconds": 600}))]);
    world.now += 2 * HOUR;
    world.round(None);
    world.round(Some(Crash::BeforeEffects));
    assert!(world.runs("a")[0].started_at.is_some());
    world.now += 8 * HOUR;
    world.restart();
    world.pass(10);
    assert_eq!((world.launched.len(), world.runs("a")[0].result), (0, Some(RunResult::Failed)));
}

#[test]
fn a_time_limit_covers_downloads_except_in_chronos() {
    for (api, is_over) in [("native", true), ("chronos", false)] {
        let task = json!({"cmd": "x", "timeLimitSeconds": 5});
        let mut world = World::with(&[json!({"api": api, "task": task})]);
        world.launches_as = TaskState::TaskStarting;
        world.start("a");
        world.pass(3);
        world.restart();
        assert_eq!(world.runs("a")[0].result, None);
        world.pass(3);
        let run = world.runs("a")[0];
        assert_eq!(run.message == "it reached its time limit", is_over, "{api}");
        assert_eq!(run.result, is_over.then_some(RunResult::Failed));
    }
}

#[test]
fn an_attempt_on_a_dead_agent_fails_at_its_time_limit() {
    for api in ["native", "chronos"] {
        // The master may need more than a minute to find the agent unreachable.
        for (is_unreachable, seconds) in [(true, 6), (false, 12)] {
            let task = json!({"cmd": "x", "timeLimitSeconds": 5});
            let mut world = World::with(&[json!({"api": api, "task": task})]);
            world.start("a");
            world.drops_kills = true;
            if is_unreachable {
                world.report(&world.running()[0], TaskState::TaskUnreachable, "");
            }
            world.pass(seconds);
            let run = world.runs("a")[0];
            assert_eq!(
                (run.result, &*run.message),
                (Some(RunResult::Failed), "it reached its time limit"),
                "{api} {is_unreachable}"
            );
        }
    }
}

#[test]
fn a_task_that_ended_in_time_without_a_leader_or_under_a_clock_that_jumps_succeeds() {
    for jumps in [false, true] {
        let mut world = World::with(&[json!({"task": {"cmd": "x", "timeLimitSeconds": 60}})]);
        world.start("a");
        if jumps {
            world.set_clock(DAY);
            world.pass(10);
            world.exit_all(0);
        } else {
            world.exit(&world.running()[0], 0);
            world.now += HOUR;
            world.restart();
            world.pass(1);
        }
        assert_eq!(world.runs("a")[0].result, Some(RunResult::Succeeded), "{jumps}");
    }
}
