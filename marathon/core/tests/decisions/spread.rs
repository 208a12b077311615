//! Instances spread over the agents that qualify, in whichever order offers arrive.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_placement::{Constraint, Operator, Strategy};
use meros_service_core::AgentState::{Active, Disconnected, Recovered, Unreachable};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::world::{World, app, changed, id};

const SECOND: Duration = Duration::from_secs(1);

/// How long it takes until so many more tasks are launched.
fn time_to_launch(world: &mut World, tasks: usize) -> Duration {
    let (began, wanted) = (world.now.mono, world.master.launched.len() + tasks);
    while world.master.launched.len() < wanted {
        assert!(world.step(began + 60 * SECOND), "{} of {wanted}", world.master.launched.len());
    }
    world.now.mono.since(began)
}

#[track_caller]
fn assert_even(world: &mut World, instances: u32) {
    let (counts, seed) = (world.counts("/a"), world.seed);
    assert_eq!(counts.iter().sum::<usize>(), instances as usize, "seed {seed}");
    let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
    assert!(most - least <= 1, "seed {seed}: {counts:?}");
}

#[test]
fn instances_stay_spread_while_other_frameworks_hold_offers() {
    for seed in 0..20 {
        let (mut rng, agents) = (StdRng::seed_from_u64(seed), 2 + seed as usize % 4);
        let mut world = World::with_feed(seed, agents);
        let mut spec = app("/a", 1);
        for step in 0..6 {
            match step % 3 {
                2 => spec = changed(spec, step),
                _ => spec.instances = rng.random_range(1..13),
            }
            (0..agents).for_each(|nth| world.lend(nth, rng.random_range(0..400)));
            world.put(spec.clone()).unwrap();
            world.run_until_deployed();
            assert_even(&mut world, spec.instances);
        }
    }
}

#[test]
fn instances_from_before_and_after_a_scaling_are_placed_as_one_app() {
    for seed in 0..20 {
        let (mut rng, mut world) = (StdRng::seed_from_u64(seed), World::with_feed(seed, 3));
        let mut instances = 0;
        for _ in 0..4 {
            instances += rng.random_range(1..5);
            world.put(app("/a", instances)).unwrap();
            world.run_until_deployed();
        }
        (0..3).for_each(|nth| _ = world.fail_on("/a", nth));
        (0..3).for_each(|nth| world.lend(nth, 1_000 + rng.random_range(0..2) * 100));
        world.run_for(10 * SECOND);
        assert_even(&mut world, instances);
    }
}

#[test]
fn each_offer_takes_its_whole_share_at_once() {
    let mut world = World::with_feed(1, 3);
    world.lend(1, 10);
    world.lend(2, 20);
    world.put(app("/a", 30)).unwrap();
    assert_eq!(time_to_launch(&mut world, 10), Duration::ZERO);
    assert_eq!(time_to_launch(&mut world, 20), Duration::from_millis(20));
}

#[test]
fn without_a_list_of_agents_nothing_waits() {
    let mut world = World::new(1, 3);
    world.lend(2, 100);
    world.put(app("/a", 4)).unwrap();
    assert_eq!(time_to_launch(&mut world, 4), Duration::ZERO);
    world.run_until_deployed();
    assert_eq!(world.counts("/a"), [2, 2, 0]);
}

#[test]
fn a_full_agent_delays_one_app_briefly_and_the_next_not_at_all() {
    let mut world = World::with_feed(1, 3);
    world.master.leave(2, "");
    world.put(app("/a", 6)).unwrap();
    assert_eq!(time_to_launch(&mut world, 4), Duration::ZERO);
    assert!(time_to_launch(&mut world, 2) < 6 * SECOND);
    world.run_until_deployed();
    assert_eq!(world.counts("/a"), [3, 3, 0]);
    world.put(app("/b", 6)).unwrap();
    assert_eq!(time_to_launch(&mut world, 6), Duration::ZERO);
}

#[test]
fn the_first_app_is_spread_although_the_offers_of_empty_agents_are_late() {
    let mut world = World::with_feed(1, 4);
    (1..4).for_each(|nth| world.lend(nth, 4_000));
    world.put(app("/a", 3)).unwrap();
    world.run_until_deployed();
    assert_even(&mut world, 3);
}

#[test]
fn an_agent_whose_offer_is_too_small_has_a_moment_to_offer_more() {
    let (all_that_is_free, freed_by_a_task) =
        ("cpus:0.01;mem:1;ports:[31000-31039]", "cpus:0.01;mem:1");
    for (offered, millis, counts) in [
        (all_that_is_free, 100, [2, 2]),
        (all_that_is_free, 300, [4, 0]),
        (freed_by_a_task, 1_400, [2, 2]),
        (freed_by_a_task, 2_000, [4, 0]),
    ] {
        let mut world = World::with_feed(1, 2);
        world.master.leave(1, offered);
        world.put(app("/a", 4)).unwrap();
        world.run_for(Duration::from_millis(millis));
        world.master.leave(1, crate::master::TOTAL);
        world.run_until_deployed();
        assert_eq!(world.counts("/a"), counts, "{offered} for {millis} ms");
    }
}

#[test]
fn agents_that_cannot_take_an_instance_are_not_waited_for() {
    let mut world = World::with_feed(1, 4);
    world.list_agents(&[Active, Active, Disconnected, Active]);
    world.lend(1, 1_000);
    world.lend(3, 1_000);
    let mut spec = app("/a", 3);
    let value = Some("r0".into());
    spec.constraints = vec![Constraint { field: "rack".into(), operator: Operator::Is, value }];
    world.put(spec).unwrap();
    assert_eq!(time_to_launch(&mut world, 3), Duration::ZERO);
}

#[test]
fn after_all_hosts_restart_the_first_one_takes_only_its_share() {
    for (absent, master_restarts) in
        [(Disconnected, false), (Unreachable, false), (Recovered, true)]
    {
        let mut world = World::with_feed(1, 3);
        world.put(app("/a", 6)).unwrap();
        world.run_until_deployed();
        (0..3).for_each(|nth| _ = world.fail_on("/a", nth));
        world.run_for(SECOND / 2);
        world.list_agents(&[absent; 3]);
        world.run_for(100 * SECOND);
        if master_restarts {
            world.restart();
        }
        for (states, counts) in [
            ([Active, absent, absent], [2, 0, 0]),
            ([Active, Active, absent], [2, 2, 0]),
            ([Active; 3], [2, 2, 2]),
        ] {
            world.list_agents(&states);
            world.run_for(5 * SECOND);
            assert_eq!(world.counts("/a"), counts, "{absent:?}");
        }
    }
}

#[test]
fn a_host_that_does_not_return_is_given_up_and_delays_no_new_app() {
    let mut world = World::new(1, 2);
    world.list_agents(&[Recovered; 2]);
    world.put(app("/a", 4)).unwrap();
    world.list_agents(&[Active, Recovered]);
    world.run_for(SECOND);
    world.put(app("/b", 4)).unwrap();
    assert_eq!(time_to_launch(&mut world, 4), Duration::ZERO);
    assert!(time_to_launch(&mut world, 2) <= 15 * SECOND);
}

#[test]
fn among_equal_agents_the_least_loaded_is_taken_or_the_most_loaded_when_packing() {
    for (strategy, counts) in [(Strategy::Spread, [0, 3, 1]), (Strategy::Pack, [4, 0, 0])] {
        let mut world = World::with_feed(1, 3);
        world.master.leave(0, "cpus:2;mem:4096;ports:[31000-31039]");
        world.master.leave(2, "cpus:4;mem:3840;ports:[31000-31039]");
        let mut total = [0; 3];
        let names = ["/a", "/b", "/c", "/d"];
        for name in names {
            let mut spec = app(name, 1);
            spec.placement.strategy = strategy;
            world.put(spec).unwrap();
        }
        world.run_until_deployed();
        for name in names {
            world.counts(name).iter().zip(&mut total).for_each(|(count, sum)| *sum += count);
        }
        assert_eq!(total, counts, "{strategy:?}");
    }
}

#[test]
fn a_packed_app_fills_one_agent_after_the_other_and_frees_whole_agents() {
    let mut world = World::with_feed(1, 3);
    let mut spec = app("/a", 6);
    (spec.cpus, spec.placement.strategy) = (1.0, Strategy::Pack);
    world.put(spec).unwrap();
    world.run_until_deployed();
    assert_eq!(world.counts("/a"), [4, 2, 0]);
    world.change(RootChange::ScaleApp { app: id("/a"), instances: 4 }, false).unwrap();
    world.run_until_deployed();
    assert_eq!(world.counts("/a"), [4, 0, 0]);
}

#[test]
fn an_agent_on_which_an_app_keeps_failing_is_used_last() {
    let mut world = World::with_feed(1, 3);
    world.put(app("/a", 3)).unwrap();
    world.run_until_deployed();
    for is_there in [1, 1, 1, 0] {
        assert_eq!(world.fail_on("/a", 0), is_there);
        // The other agents are offered later.
        (1..3).for_each(|nth| world.lend(nth, 1_800));
        world.run_for(10 * SECOND);
        assert_eq!(world.running("/a").len(), 3);
    }
    (1..3).for_each(|nth| world.master.set_reachable(nth, false));
    world.run_for(10 * SECOND);
    assert_eq!(world.counts("/a"), [3, 0, 0]);
}

#[test]
fn an_agent_with_a_nearly_full_disk_is_used_last() {
    for (features, counts) in [
        (["commands disk-low", "commands", "commands"], [0, 3, 3]),
        (["commands disk-low"; 3], [2, 2, 2]),
    ] {
        let mut world = World::with_feed(1, 3);
        crate::runtimes::announce(&mut world, features);
        world.deploy(&[app("/a", 6)]);
        assert_eq!(world.counts("/a"), counts);
        world.deploy(&[RunSpec { cpus: 3.0, ..app("/large", 3) }]);
        assert_eq!(world.counts("/large"), [1, 1, 1], "no other agent has room");
    }
}

#[test]
fn an_app_that_fails_everywhere_stays_spread() {
    let mut world = World::with_feed(1, 3);
    world.put(app("/a", 3)).unwrap();
    world.run_until_deployed();
    for nth in [0, 1, 2, 0, 1, 0, 1, 0] {
        world.fail_on("/a", nth);
        world.run_for(10 * SECOND);
        assert_eq!(world.counts("/a"), [1, 1, 1]);
    }
}

#[test]
fn an_instance_is_to_move_only_once_an_emptier_agent_has_shown_room() {
    let mut world = World::with_feed(1, 3);
    world.list_agents(&[Active, Active, Disconnected]);
    world.put(app("/a", 3)).unwrap();
    world.run_until_deployed();
    // This keeps offers coming between the calls.
    world.put(RunSpec { cpus: 100.0, ..app("/large", 1) }).unwrap();
    let to_move = |world: &mut World| {
        world.marathon.instance_to_move(world.now, &id("/a"));
        world.run_for(SECOND);
        world.marathon.instance_to_move(world.now, &id("/a"))
    };
    assert_eq!(to_move(&mut world), None, "2 and 1 are even");
    world.master.leave(2, "cpus:0.01;mem:1");
    world.list_agents(&[Active; 3]);
    assert_eq!(to_move(&mut world), None);
    world.master.leave(2, crate::master::TOTAL);
    let offers = world.hear();
    world.batch(offers);
    let moved = world.marathon.instance_to_move(world.now, &id("/a")).expect("there is room");
    let running = world.running("/a");
    let from = running.iter().find(|it| it.id == moved).unwrap().agent();
    assert_eq!(running.iter().filter(|it| it.agent() == from).count(), 2);
}

#[test]
fn apps_that_wait_for_a_survey_get_their_turn_and_are_spread() {
    for seed in 0..10 {
        let mut world = World::with(seed, 4, |config| config.surveyed_agents_max = 1);
        world.list_agents(&[Active; 4]);
        let (names, began) = (["/a", "/b", "/c", "/d", "/e"], world.now.mono);
        world.lend(0, 300);
        for name in names {
            world.put(app(name, 4)).unwrap();
        }
        world.run_until_deployed();
        assert_eq!(names.map(|it| world.counts(it)), [[1; 4]; 5], "seed {seed}");
        assert!(world.now.mono.since(began) < 3 * SECOND, "seed {seed}");
    }
}
