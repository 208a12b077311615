//! Arrays, retries, lost agents, and the reasons for waiting.

use meros_batch_core::Input;
use meros_batch_core::run::RunResult::{Failed, Succeeded};
use meros_proto::v1::TaskState;
use meros_service_core::{AgentChanges, AgentState, ExtensionEvent, KnownAgent, MasterEvent};
use serde_json::json;

use crate::world::World;

#[test]
fn an_array_has_rows_only_for_indexes_that_have_started() {
    let mut world = World::with(&[json!({"completions": 1_000_000, "parallelism": 3})]);
    world.start("a");
    assert_eq!((world.running().len(), world.rows.len()), (3, 6 + 3));
    world.batch.suspend_job("a", true).unwrap();
    world.exit_all(0);
    assert_eq!((world.running().len(), &*world.why(1)), (0, "the job is suspended"));
    world.batch.suspend_job("a", false).unwrap();
    world.pass(1);
    assert!(world.running()[2].as_str().ends_with(".1.5.0"));
}

#[test]
fn a_failed_index_stops_the_others_only_beyond_the_limit() {
    let mut world = World::with(&[json!({"completions": 9, "maxFailedIndexes": 1})]);
    world.start("a");
    for (running, result) in [(4, None), (0, Some(Failed))] {
        world.exit(&world.running()[0], 1);
        world.pass(1);
        assert_eq!((world.running().len(), world.runs("a")[0].result), (running, result));
    }
}

#[test]
fn retries_back_off_up_to_their_limit() {
    let retry = json!({"limit": 3, "maxDelaySeconds": 30, "jitter": 0, "notOnExitCodes": [42]});
    let mut world = World::with(&[json!({"retry": retry})]);
    world.start("a");
    for delay in [10, 20, 30] {
        world.exit_all(1);
        world.pass(delay - 1);
        assert!(world.why(1).starts_with("index 0 is tried again at 2030-01-01T00:"));
        world.pass(1);
        assert_eq!(world.running().len(), 1);
    }
    world.exit_all(1);
    world.start("a");
    world.exit_all(42);
    assert!(world.runs("a").iter().all(|run| run.result == Some(Failed)));
    assert_eq!(world.launched.len(), 5);
}

#[test]
fn an_unreachable_task_is_replaced_after_the_wait_and_killed_if_it_returns() {
    let mut world = World::with(&[json!({"unreachableSeconds": 60})]);
    world.start("a");
    let first = world.running().remove(0);
    world.report(&first, TaskState::TaskUnreachable, "");
    world.pass(59);
    assert!(world.why(1).starts_with("host is unreachable"));
    world.pass(4);
    let second = world.running();
    world.report(&first, TaskState::TaskRunning, "");
    world.pass(1);
    assert_eq!((world.running(), world.launched.len()), (second, 2));
    world.exit_all(0);
    assert_eq!(world.runs("a")[0].result, Some(Succeeded));
}

#[test]
fn runs_that_fit_nowhere_say_why_and_let_others_pass_by_priority() {
    let mut world = World::with(&[
        json!({"id": "large", "task": {"cmd": "x", "cpus": 5}}),
        json!({"id": "picky", "task": {"cmd": "x", "constraints": [["rack", "IS", "r1"]]}}),
        json!({"completions": 8}),
        json!({"id": "urgent", "priority": 1}),
    ]);
    for job in ["large", "picky", "a", "urgent"] {
        world.start(job);
    }
    assert_eq!(world.why(1), "no agent fits: 1 with too few CPUs");
    assert_eq!(world.why(2), "no agent fits: 1 excluded by rack IS r1");
    world.exit_all(0);
    assert_eq!(world.launched[4].name(), "urgent");
}

#[test]
fn a_run_on_every_agent_retries_in_place_and_waits_for_full_agents_until_they_leave() {
    let task = json!({"cmd": "x", "constraints": [["hostname", "UNLIKE", "excluded"]]});
    let mut world = World::with(&[
        json!({"everyAgent": true, "task": task, "parallelism": 1, "retry": {"limit": 1}}),
    ]);
    world.listed = vec!["full", "excluded", "agent"];
    world.start("a");
    for code in [1, 0] {
        assert_eq!(world.running().len(), 1);
        world.exit_all(code);
        world.restart();
        world.pass(20);
    }
    assert_eq!((world.launched.len(), world.runs("a")[0].result), (2, None));
    world.listed = vec!["excluded"];
    world.pass(16);
    let run = world.runs("a")[0];
    assert_eq!((run.completions(), run.succeeded, run.result), (2, 1, Some(Failed)));
    world.start("a");
    assert_eq!(world.runs("a")[1].message, "no agent meets its constraints");
}

#[test]
fn a_run_waits_for_an_agent_whose_runtime_can_run_it() {
    let announce = |world: &mut World, feature: &str| {
        let runtimes = meros_placement::Runtimes::parse(&[feature.to_owned()]).map(Into::into);
        let agent = meros_placement::Agent { runtimes, ..crate::world::agent("agent") };
        let (id, state) = (agent.id.clone(), AgentState::Active);
        let known = KnownAgent {
            state,
            agent: Some(agent),
            total: Default::default(),
            is_host_dead: false,
        };
        let changes = AgentChanges {
            agents: vec![(id, Some(known))],
            begins_snapshot: true,
            ends_snapshot: true,
        };
        world.handle(Input::Master(MasterEvent::Extension(ExtensionEvent::Agents(changes))));
    };
    let mut world = World::with(&[json!({"task": {"docker": {"image": "a", "privileged": true}}})]);
    announce(&mut world, "images");
    let run = world.start("a");
    let why = "no agent fits: 1 unable to run it (a privileged container needs a Docker daemon)";
    assert_eq!(world.why(run), why);
    announce(&mut world, "docker");
    world.pass(1);
    assert_eq!(world.running().len(), 1);
}

#[test]
fn a_reported_result_counts_before_and_after_the_task_has_ended() {
    for (early, late, result) in [
        (Some(0), None, Succeeded),
        (None, Some(0), Succeeded),
        (None, Some(4), Failed),
        (None, None, Failed),
    ] {
        let mut world = World::with(&[json!({"task": {"cmd": "x", "reportWithinSeconds": 60}})]);
        world.start("a");
        let task = world.running().remove(0);
        for (code, seconds) in [(early, 10), (late, 60)] {
            code.into_iter()
                .for_each(|code| world.batch.report_result(task.as_str(), code).unwrap());
            world.exit_all(0);
            world.restart();
            world.pass(seconds);
        }
        assert_eq!((world.launched.len(), world.runs("a")[0].result), (1, Some(result)));
    }
}

#[test]
fn resource_limits_reach_the_task_and_are_at_least_the_requests() {
    let job = |limits| json!({"task": {"cmd": "x", "cpus": 1, "resourceLimits": limits}});
    let mut world = World::with(&[job(json!({"cpus": 1.5, "mem": "unlimited"}))]);
    world.restart();
    world.start("a");
    let limits = &world.launched[0].limits;
    assert_eq!((limits["cpus"].value(), limits["mem"].value()), (1.5, f64::INFINITY));
    let refusal = world.put(job(json!({"mem": 64}))).unwrap_err().to_string();
    assert!(refusal.starts_with("/task/resourceLimits/mem: ") && refusal.ends_with("(128.0)"));
}

#[test]
fn a_prefix_leaves_the_variable_host_to_the_job() {
    let task = json!({"cmd": "x", "env": {"HOST": "db"}});
    let mut world = World::with(&[json!({"task": task, "labels": {"MEROS_ENV_PREFIX": "MY_"}})]);
    world.start("a");
    let command = world.launched[0].command.clone().unwrap();
    let variables = command.environment.unwrap().variables;
    let value = |name| variables.iter().find(|it| it.name() == name).map(|it| it.value());
    assert_eq!(value("HOST"), Some("db"));
    assert!(value("MY_HOST").is_some_and(|host| host != "db"));
}

/// The agent of the last launch.
fn last_agent(world: &World) -> String {
    world.launched.last().unwrap().agent_id.as_ref().unwrap().value().to_owned()
}

#[test]
fn retries_prefer_agents_on_which_the_job_has_not_failed() {
    // Each delay lets another agent's offer come first.
    for delay in [1, 2, 3] {
        let retry = json!({"limit": 9, "delaySeconds": delay, "factor": 1, "jitter": 0});
        let task = json!({"cmd": "x", "constraints": [["hostname", "UNLIKE", "d"]]});
        let mut world = World::with(&[json!({"retry": retry, "task": task})]);
        world.offered = ["a", "b", "c", "d"].into();
        world.start("a");
        let mut agents = Vec::new();
        for _ in 0..4 {
            agents.push(last_agent(&world));
            world.exit_all(1);
            world.pass(6);
        }
        agents[..3].sort();
        assert_eq!(agents[..3], ["a", "b", "c"], "{delay}");
        assert_eq!(world.launched.len(), 5, "in the end any agent will do");
    }
}

#[test]
fn new_runs_take_an_agent_with_a_nearly_full_disk_only_if_no_other_is_offered() {
    let mut world = World::with(&[json!({})]);
    let agents = [("full", "disk-low"), ("roomy", "images")].map(|(name, feature)| {
        let features = ["commands", feature].map(str::to_owned);
        let runtimes = meros_placement::Runtimes::parse(&features).map(Into::into);
        let agent = meros_placement::Agent { runtimes, ..crate::world::agent(name) };
        let (id, state, total) = (agent.id.clone(), AgentState::Active, Default::default());
        (id, Some(KnownAgent { state, agent: Some(agent), total, is_host_dead: false }))
    });
    let changes =
        AgentChanges { agents: agents.into(), begins_snapshot: true, ends_snapshot: true };
    world.handle(Input::Master(MasterEvent::Extension(ExtensionEvent::Agents(changes))));
    for (offered, taken) in [(&["full", "roomy"][..], "roomy"), (&["full"], "full")] {
        world.offered = offered.iter().copied().collect();
        for wait in 0..4 {
            world.start("a");
            world.pass(3 + wait);
            assert_eq!(last_agent(&world), taken);
            world.exit_all(0);
        }
    }
}

#[test]
fn new_runs_avoid_an_agent_on_which_the_job_keeps_failing() {
    let mut world = World::with(&[json!({})]);
    world.offered = ["bad", "b", "c"].into();
    let mut failures = 0;
    for wait in 0..30 {
        world.pass(wait % 4);
        world.start("a");
        let is_bad = last_agent(&world) == "bad";
        world.exit_all(is_bad.into());
        failures += usize::from(is_bad);
    }
    assert_eq!((failures, world.launched.len()), (3, 30));
}
