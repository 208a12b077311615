//! Apps stay spread beside busy batch frameworks, and after all hosts restart together.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, Input, PutApp, RootChange};
use meros_proto::caller::Caller;
use rand::RngExt;

use super::run;
use crate::invariants::spread::find_uneven;
use crate::network::Node;
use crate::schedule::Event;
use crate::seeds::{self, WITH_JOBS};
use crate::users::plain_app;
use crate::world::{RunOptions, World};

const APPS: [&str; 3] = ["one", "two", "three"];

fn cluster(seed: u64) -> World {
    let seed = WITH_JOBS + seed % WITH_JOBS;
    let mut world = World::calm(RunOptions { masters: Some(1), ..seeds::usual(seed) });
    run(&mut world, 5);
    world
}

/// Scales or updates all apps at the same time. They need no CPUs, of which batch tasks may take
/// all, so every agent has room.
fn change_apps(world: &mut World, config: u32) -> [u32; 3] {
    APPS.map(|name| {
        let instances = world.chance.random_range(1..10);
        let mut spec = RunSpec { instances, cpus: 0.0, mem: 1.0, ..plain_app(&format!("/{name}")) };
        spec.ports.clear();
        spec.env.insert("CHANGE".into(), config.to_string());
        let change =
            RootChange::PutApps(vec![PutApp { spec: Arc::new(spec), expect: Expect::Any }]);
        let caller = Caller::default();
        world.marathon.ask(&mut world.kernel, |reply| Input::Change {
            caller,
            reply,
            force: false,
            change,
        });
        instances
    })
}

#[track_caller]
fn assert_spread(world: &World, wanted: [u32; 3], case: &str) {
    for (name, wanted) in APPS.into_iter().zip(wanted) {
        assert_eq!(find_uneven(world, name, wanted), None, "{case}");
    }
}

#[test]
fn apps_that_are_created_scaled_and_updated_together_differ_by_at_most_one() {
    for seed in seeds::chosen() {
        let mut world = cluster(seed);
        for step in 0..5 {
            let wanted = change_apps(&mut world, step / 2);
            run(&mut world, 60);
            assert_spread(&world, wanted, &format!("seed {seed}, step {step}"));
        }
    }
}

#[test]
fn apps_are_spread_again_after_all_hosts_restart_together() {
    for seed in seeds::chosen() {
        let mut world = cluster(seed);
        let wanted = change_apps(&mut world, 0);
        run(&mut world, 30);
        // In every other run the master stays, and gives the agents up meanwhile.
        let mut nodes: Vec<Node> = world.agents.iter().map(|agent| agent.node).collect();
        nodes.extend([world.masters[0].node, world.marathon.node].iter().filter(|_| seed % 2 == 0));
        nodes.iter().for_each(|node| world.kill(*node, true));
        run(&mut world, 150);
        for node in nodes {
            let at =
                world.kernel.now() + Duration::from_millis(world.chance.random_range(0..5_000));
            world.kernel.schedule.at(at, Event::Start { node });
        }
        run(&mut world, 120);
        assert_spread(&world, wanted, &format!("seed {seed}"));
    }
}
