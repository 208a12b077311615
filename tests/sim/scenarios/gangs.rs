//! Gangs among small jobs: none runs in part, none that fits starves, and what fills the gaps delays none.

use meros_agent_core::input::Input;
use meros_batch_core::calendar::iso_text;
use meros_proto::containers::{Capabilities, Feature, RuntimeKind};
use rand::RngExt;
use serde_json::json;

use super::{run, start_all};
use crate::invariants::gangs::{Job, Watch, easy_backfilling};
use crate::seeds::{self, WITH_JOBS};
use crate::world::World;

struct Cluster {
    world: World,
    watch: Watch,
    cpus: u32,
}

impl Cluster {
    fn idle(seed: u64) -> Self {
        let mut world = World::calm(seeds::usual(WITH_JOBS + seed % WITH_JOBS));
        world.batches.iter_mut().for_each(|batch| batch.winding_down = true);
        run(&mut world, 20);
        for agent in &mut world.agents {
            let capabilities =
                Capabilities([Feature::Images, Feature::Networks, Feature::Hostname].into());
            agent.feed(
                &mut world.kernel,
                Input::Capabilities { runtime: RuntimeKind::Mesos, capabilities },
            );
        }
        world.jobs.as_mut().expect("the seed has jobs").request(&mut world.kernel, |core| {
            for id in Vec::from_iter(core.jobs_after("").map(|it| it.spec.id.clone())) {
                core.suspend_job(&id, true).expect("it exists");
            }
        });
        run(&mut world, 200);
        let cpus: f64 = world.agents.iter().map(|it| it.host.resources.cpus().as_f64()).sum();
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a few")]
        Self { world, watch: Watch::default(), cpus: cpus as u32 }
    }

    fn submit(&mut self, job: Job) {
        let task = json!({"cmd": format!("run {} 0", job.seconds * 1_000), "cpus": 1, "mem": 1,
            "timeLimitSeconds": job.limit, "timeLimitGraceSeconds": 0});
        let mut spec = json!({"id": job.name, "task": task, "completions": job.tasks});
        if job.is_gang {
            spec["gang"] = json!({});
            // In a network, its nodes may share an agent.
            spec["task"]["docker"] = json!({"image": "any", "networks": ["lan"]});
        }
        let jobs = self.world.jobs.as_mut().expect("the seed has jobs");
        jobs.request(&mut self.world.kernel, move |core| {
            spec["schedules"] =
                json!([{"repeat": format!("R1/{}/PT1H", iso_text(core.now() + 1))}]);
            let spec = serde_json::from_value(spec).expect("it has the fields of a job");
            core.put_job(spec, "".into()).expect("the job is valid");
        });
        self.watch.add(job);
        self.run(1);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            run(&mut self.world, 1);
            self.watch.look(&self.world);
        }
    }

    /// Returns the second in which all of a job's tasks first ran.
    fn wait_for(&mut self, name: &str, seconds: u64) -> Result<u64, String> {
        for _ in 0..seconds {
            if let Some(start) = self.watch.start_of(name) {
                return Ok(start);
            }
            self.run(1);
        }
        let core = self.world.jobs.as_ref().and_then(|it| it.core()).expect("it runs");
        let run = core.job(name).ok().and_then(|job| core.run(*job.active.first()?).ok());
        Err(format!("{name} starves: {:?}", run.map(|it| core.why_waiting(it))))
    }
}

fn gang(name: &str, tasks: u32, seconds: u64, limit: Option<u64>) -> Job {
    Job { name: name.into(), tasks, seconds, limit, is_gang: true }
}

fn array(name: &str, tasks: u32, seconds: u64, limit: Option<u64>) -> Job {
    Job { is_gang: false, ..gang(name, tasks, seconds, limit) }
}

#[test]
fn no_gang_runs_in_part_and_none_that_fits_starves() {
    for seed in seeds::chosen() {
        let mut cluster = Cluster::idle(seed);
        let (cpus, chance) = (cluster.cpus, &mut cluster.world.chance);
        let limit = chance.random_bool(0.5).then_some(40);
        let stream = array("stream", 1_000_000, chance.random_range(9..20), limit);
        // Any two of them would deadlock if each took what it could get.
        let sizes = [0; 3].map(|_| chance.random_range(cpus / 2 + 1..=cpus));
        cluster.submit(stream);
        cluster.submit(gang("toolarge", cpus + 1, 20, limit));
        for (number, size) in sizes.into_iter().enumerate() {
            cluster.submit(gang(&format!("gang{number}"), size, 20, limit));
        }
        let pause = cluster.world.chance.random_range(1..40);
        cluster.run(pause);
        let world = &mut cluster.world;
        let nodes =
            [None, world.leading().map(|it| it.0.node), world.jobs.as_ref().map(|it| it.node)];
        if let Some(node) = nodes[world.chance.random_range(0..nodes.len())] {
            world.kill(node, false);
            start_all(world);
        }
        for name in ["gang0", "gang1", "gang2"] {
            assert_eq!(cluster.wait_for(name, 150).err(), None, "seed {seed}");
        }
        cluster.run(45);
        assert_eq!(cluster.watch.find_partial(), None, "seed {seed}");
        assert!(
            cluster.watch.running("stream") > 0,
            "seed {seed}: a gang that can't fit is in the way"
        );
    }
}

#[test]
fn short_jobs_fill_the_gaps_and_delay_no_gang() {
    for seed in seeds::chosen() {
        let [(alone, _), (among_others, used)] = [false, true].map(|has_others| {
            let mut cluster = Cluster::idle(seed);
            let (cpus, chance) = (cluster.cpus, &mut cluster.world.chance);
            let (busy, short) = (chance.random_range(1..cpus), chance.random_range(5..30));
            cluster.submit(array("first", busy, 119, Some(120)));
            cluster.run(3);
            cluster.submit(gang("whole", cpus, 20, Some(30)));
            if has_others {
                cluster.submit(array("endless", 100, 500, None));
                cluster.submit(array("long", 100, 200, Some(201)));
                cluster.submit(array("short", 1_000, short, Some(short + 1)));
            }
            let start =
                cluster.wait_for("whole", 300).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            (start, cluster.watch.task_seconds("short") / u64::from(cpus - busy))
        });
        assert!(among_others <= alone + 2, "seed {seed}: after {among_others} s, not {alone} s");
        assert!(used >= 70, "seed {seed}: the idle CPUs were used for {used} of 120 s");
    }
}

#[test]
fn what_a_gang_leaves_at_its_start_goes_to_the_next_one() {
    // With 34, the first gang starts before the master has planned the second.
    for seed in seeds::chosen().chain([34]) {
        let mut cluster = Cluster::idle(seed);
        let cpus = cluster.cpus;
        cluster.submit(gang("whole", cpus, 30, Some(60)));
        cluster.submit(gang("first", cpus / 2, 100, Some(101)));
        cluster.submit(gang("second", cpus / 2, 100, Some(101)));
        cluster.submit(array("long", 100, 500, Some(501)));
        assert_eq!(cluster.wait_for("second", 70).err(), None, "seed {seed}");
    }
}

/// With `--nocapture` it prints the figures of `docs/benchmarks.md`.
#[test]
fn a_trace_uses_the_cluster_as_well_as_easy_backfilling() {
    let (mut ours, mut easy) = (Vec::new(), Vec::new());
    for seed in seeds::chosen().step_by(2) {
        let mut cluster = Cluster::idle(seed);
        // Their fair shares would come before the trace.
        for node in Vec::from_iter(cluster.world.batches.iter().map(|it| it.node)) {
            cluster.world.kill(node, false);
        }
        let (cpus, chance) = (cluster.cpus, &mut cluster.world.chance);
        let trace = Vec::from_iter((0..80).map(|number| {
            let (name, seconds) = (format!("job{number}"), chance.random_range(20..200));
            let limit = Some(seconds + chance.random_range(1..seconds));
            match chance.random_bool(0.3) {
                true => gang(&name, chance.random_range(2..=cpus), seconds, limit),
                false => array(&name, 1, seconds, limit),
            }
        }));
        trace.iter().for_each(|job| cluster.submit(job.clone()));
        for job in &trace {
            assert_eq!(cluster.wait_for(&job.name, 10_000).err(), None, "seed {seed}");
        }
        cluster.run(200);
        assert_eq!(cluster.watch.find_partial(), None, "seed {seed}");
        let work: u64 = trace.iter().map(|it| it.seconds * u64::from(it.tasks)).sum();
        let per_mille = |seconds: u64| 1_000 * work / (seconds * u64::from(cpus));
        ours.push(per_mille(cluster.watch.last_busy()));
        easy.push(per_mille(easy_backfilling(&trace, cpus)));
    }
    println!("utilisation in thousandths: {ours:?}, with EASY backfilling {easy:?}");
    assert!(
        ours.iter().map(|it| it + 30).sum::<u64>() >= easy.iter().sum(),
        "{ours:?} against {easy:?}"
    );
}
