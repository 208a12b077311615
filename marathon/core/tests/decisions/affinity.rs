//! Apps that run near other apps, or away from them.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::offers::blockers::Blocker;
use meros_placement::Affinity;

use crate::world::{World, app, id};

const SECOND: Duration = Duration::from_secs(1);

/// `rule` has the words `near` or `away`, `must` or `may`, the other app, and optionally a field.
fn related(name: &str, instances: u32, rule: &str) -> RunSpec {
    let words: Vec<_> = rule.split(' ').collect();
    let mut spec = app(name, instances);
    spec.placement.affinities.push(Affinity {
        is_anti: words[0] == "away",
        is_required: words[1] == "must",
        app: words[2].into(),
        field: words.get(3).map(|field| (*field).into()),
    });
    spec
}

#[test]
fn instances_follow_their_rule_and_spread_within_it() {
    for (rule, counts) in [
        ("near must /db", [6, 0, 0, 0]),
        ("near may /db", [6, 0, 0, 0]),
        ("near must /db rack", [3, 0, 3, 0]),
        ("away must /db", [0, 2, 2, 2]),
        ("away may /db rack", [0, 3, 0, 3]),
        ("near must /db @zone", [0, 0, 0, 0]),
    ] {
        // Each agent in turn is offered before the others.
        for first in 0..4 {
            let mut world = World::with_feed(1, 4);
            world.put(app("/db", 1)).unwrap();
            world.run_until_deployed();
            assert_eq!(world.counts("/db"), [1, 0, 0, 0]);
            (0..4).filter(|nth| *nth != first).for_each(|nth| world.lend(nth, 100));
            world.put(related("/web", 6, rule)).unwrap();
            world.run_for(SECOND);
            assert_eq!(world.counts("/web"), counts, "{rule}, agent {first} first");
        }
    }
}

#[test]
fn a_preference_gives_way_and_a_requirement_waits() {
    for (rule, running) in
        [("near may /db", 6), ("near must /db", 3), ("away may /db", 6), ("away must /db", 4)]
    {
        let mut world = World::with_feed(1, 2);
        world.put(app("/db", 1)).unwrap();
        world.run_until_deployed();
        world.put(RunSpec { cpus: 1.0, ..related("/web", 6, rule) }).unwrap();
        world.run_for(2 * SECOND);
        assert_eq!(world.running("/web").len(), running, "{rule}");
    }
}

#[test]
fn an_app_starts_as_soon_as_the_other_one_comes_or_goes() {
    for has_feed in [true, false] {
        let mut world = if has_feed { World::with_feed(1, 1) } else { World::new(1, 1) };
        world.put(related("/near", 1, "near must /db")).unwrap();
        world.run_for(30 * SECOND);
        assert_eq!(world.blockers("/near"), [Blocker::Absent(id("/db"))]);
        world.put(app("/db", 1)).unwrap();
        world.run_for(SECOND);
        assert_eq!(world.counts("/near"), [1]);

        world.put(related("/away", 1, "away must /db")).unwrap();
        world.run_for(30 * SECOND);
        assert_eq!(world.counts("/away"), [0]);
        world.change(RootChange::ScaleApp { app: id("/db"), instances: 0 }, false).unwrap();
        world.run_for(SECOND);
        assert_eq!(world.counts("/away"), [1]);
        assert_eq!(world.counts("/near"), [1], "running instances stay");
    }
}

#[test]
fn apps_that_start_together_keep_apart() {
    for seed in 0..10 {
        let mut world = World::with_feed(seed, 2);
        world.put(related("/web", 1, "away must /db")).unwrap();
        world.put(app("/db", 1)).unwrap();
        world.put(app("/other", 1)).unwrap();
        world.run_until_deployed();
        assert_ne!(world.counts("/web"), world.counts("/db"), "seed {seed}");
    }
}

#[test]
fn a_required_anti_affinity_repels_the_other_app_only_in_its_own_top_level_group() {
    for (web, rule, db_counts) in [
        ("/shop/front/web", "away must /shop/db", [0, 2]),
        ("/shop/web", "away may /shop/db", [1, 1]),
        ("/blog/web", "away must /shop/db", [1, 1]),
    ] {
        let mut world = World::with_feed(1, 2);
        world.put(related(web, 1, rule)).unwrap();
        world.run_until_deployed();
        world.restart();
        world.put(app("/shop/db", 2)).unwrap();
        world.run_until_deployed();
        assert_eq!(world.counts("/shop/db"), db_counts, "{web} {rule}");
    }
}
