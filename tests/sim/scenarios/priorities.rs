//! Random apps on a cluster that jobs keep full, with restarts of tasks and processes.

use std::sync::Arc;

use meros_batch_core::calendar::iso_text;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, Input, KillMode, KillTargets, PutApp, RootChange};
use meros_master_core::registry::PriorityClass;
use meros_proto::caller::Caller;
use rand::RngExt;
use serde_json::json;

use super::run;
use crate::invariants::priorities::{Kind, START_WITHIN, Workload, find_starved};
use crate::seeds::{self, WITH_JOBS};
use crate::users::{path, plain_app};
use crate::world::World;

/// The name, the priority, and whether it preempts.
const CLASSES: [(&str, i32, bool); 3] = [("", 0, false), ("middle", 50, false), ("high", 99, true)];

fn full_cluster(seed: u64) -> (World, Vec<Workload>) {
    let mut world = World::calm(seeds::usual(WITH_JOBS + seed % WITH_JOBS));
    world.batches.iter_mut().for_each(|batch| batch.winding_down = true);
    run(&mut world, 20);
    for (name, priority, preempts) in &CLASSES[1..] {
        let (leads, kernel) = world.leading().expect("a master leads");
        let class = PriorityClass { priority: *priority, preempts: *preempts, roles: [].into() };
        leads.set_priority_class(kernel, name, class);
    }
    let long = world.chance.random_range(1..8);
    let jobs = [("long", Kind::LongJob, long), ("stream", Kind::ShortJobs, 1_000_000)];
    let all = jobs.map(|(name, kind, completions)| {
        let millis = if kind == Kind::LongJob {
            90_000_000
        } else {
            world.chance.random_range(9_000..20_000)
        };
        let (cpus, jobs) = (0.5, world.jobs.as_mut().expect("the seed has jobs"));
        jobs.request(&mut world.kernel, move |core| {
            let once = format!("R1/{}/PT1H", iso_text(core.now() + 1_000));
            let task = json!({"cmd": format!("run {millis} 0"), "cpus": cpus, "mem": 1});
            let job = json!({"id": name, "task": task, "completions": completions,
                "schedules": [{"repeat": once}], "retry": {"limit": 0, "countLost": true}});
            let spec = serde_json::from_value(job).expect("it has the fields of a job");
            core.put_job(spec, "".into()).expect("the job is valid");
        });
        run(&mut world, 5);
        Workload { name: name.into(), cpus, priority: 0, preempts: false, kind }
    });
    (world, all.into())
}

fn add_app(world: &mut World, name: String) -> Workload {
    let (class, priority, preempts) = CLASSES[world.chance.random_range(0..CLASSES.len())];
    let cpus = [1.0, 1.5, 2.0, 3.0, 4.0, 7.0][world.chance.random_range(0..6)];
    let mut spec = RunSpec { cpus, instances: 1, ..plain_app(&format!("/{name}")) };
    spec.labels.extend((!class.is_empty()).then(|| ("MEROS_PRIORITY_CLASS".into(), class.into())));
    let change = RootChange::PutApps(vec![PutApp { spec: Arc::new(spec), expect: Expect::Any }]);
    let caller = Caller::default();
    world.marathon.ask(&mut world.kernel, |reply| Input::Change {
        caller,
        reply,
        force: false,
        change,
    });
    Workload { name, cpus, priority, preempts, kind: Kind::App }
}

#[test]
fn the_demand_with_the_highest_priority_that_can_fit_starts_in_bounded_time() {
    let (mut started, mut preempted) = (0, 0);
    for seed in seeds::chosen() {
        let (mut world, mut all) = full_cluster(seed);
        for step in 0..2 {
            for number in 0..2 {
                all.push(add_app(&mut world, format!("app{step}{number}")));
            }
            let pause = world.chance.random_range(1..5);
            run(&mut world, pause);
            let jobs = world.jobs.as_ref().map(|jobs| jobs.node);
            let crashing =
                [None, world.leading().map(|it| it.0.node), Some(world.marathon.node), jobs];
            if let Some(node) = crashing[world.chance.random_range(0..crashing.len())] {
                world.kill(node, false);
                super::start_all(&mut world);
            }
            let waiting = all.iter().filter(|it| it.kind == Kind::App && !it.runs(&world)).count();
            for _ in 0..waiting as u64 * START_WITHIN.as_secs() / 10 {
                run(&mut world, 10);
                if find_starved(&world, &all).is_none() {
                    break;
                }
            }
            assert_eq!(find_starved(&world, &all), None, "seed {seed}, step {step}");
            run(&mut world, 20);
        }

        // An app that restarts has its place back before a job can end, unless one waits that may
        // take it over.
        let apps = all.iter().filter(|it| it.kind == Kind::App);
        let (mut running, waiting): (Vec<_>, Vec<_>) = apps.partition(|it| it.runs(&world));
        running.retain(|app| !waiting.iter().any(|it| it.preempts && it.priority > app.priority));
        for app in &running {
            let targets = KillTargets::App { app: path(&format!("/{}", app.name)), host: None };
            let (caller, mode) = (Caller::default(), KillMode::Relaunch);
            world.marathon.ask(&mut world.kernel, |reply| Input::Kill {
                caller,
                reply,
                targets,
                mode,
            });
        }
        run(&mut world, 8);
        let lost = running.iter().find(|app| !app.runs(&world));
        assert!(lost.is_none(), "seed {seed}: {lost:?} has lost its place");
        started += running.len();

        let core = world.jobs.as_ref().and_then(|jobs| jobs.core()).expect("it runs");
        for name in ["long", "stream"] {
            let run = core.job(name).ok().and_then(|job| core.run(*job.active.first()?).ok());
            let run = run.expect("it is still active");
            assert_eq!(run.info.failed, 0, "seed {seed}: a preemption has counted as a failure");
            preempted += run.attempts().iter().filter(|attempt| attempt.preempted).count();
        }
    }
    if seeds::chosen().count() >= 10 {
        assert!(started > 10 && preempted > 0, "{started} apps started, {preempted} preemptions");
    }
}
