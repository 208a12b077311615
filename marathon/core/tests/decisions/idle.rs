//! Apps that fit nowhere cost nothing while nothing changes, and start when room appears.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::output::Call;
use meros_placement::{Constraint, Operator};
use meros_service_core::AgentState::{Active, Unreachable};

use crate::master::TOTAL;
use crate::world::{World, app, id};

const AGENTS: usize = 10;
const APPS: u64 = 20;
const MINUTE: Duration = Duration::from_secs(60);
const SMALL: &str = "cpus:1;mem:4096;ports:[31000-31039]";

/// A cluster on which apps have waited for a minute.
fn with_waiting_apps(has_feed: bool) -> World {
    let mut world = if has_feed { World::with_feed(1, AGENTS) } else { World::new(1, AGENTS) };
    (0..AGENTS).for_each(|nth| world.master.leave(nth, SMALL));
    for nth in 0..APPS {
        let global = nth % 5 == 0;
        world.put(RunSpec { cpus: 3.0, global, ..app(&format!("/large-{nth}"), 1) }).unwrap();
    }
    world.run_for(MINUTE);
    world.calls.clear();
    world
}

/// How often an app was compared with an offer.
fn comparisons(world: &mut World) -> u64 {
    world.view().queue.iter().map(|item| item.stats.processed).sum()
}

#[test]
fn nothing_is_compared_again_and_a_master_that_lists_agents_hardly_offers_them() {
    for has_feed in [true, false] {
        let mut world = with_waiting_apps(has_feed);
        assert_eq!(comparisons(&mut world), APPS * AGENTS as u64);
        world.run_for(50 * MINUTE);
        let is_for_offers =
            |call: &&Call| matches!(call, Call::Decline { .. } | Call::Revive { .. });
        assert_eq!(world.calls.iter().filter(is_for_offers).count() == 0, has_feed);
        world.run_for(120 * MINUTE);
        assert_eq!(comparisons(&mut world), APPS * AGENTS as u64);
    }
}

#[test]
fn a_new_app_has_the_others_compared_only_with_the_agent_that_it_changes() {
    let mut world = with_waiting_apps(true);
    let before = comparisons(&mut world);
    world.put(app("/small", 1)).unwrap();
    world.run_for(MINUTE);
    assert_eq!(world.running("/small").len(), 1);
    assert_eq!(comparisons(&mut world), before, "that agent only got smaller");
    world.change(RootChange::ScaleApp { app: id("/small"), instances: 0 }, false).unwrap();
    world.run_for(MINUTE);
    assert_eq!(comparisons(&mut world), before + APPS);
}

#[test]
fn a_waiting_app_starts_at_once_when_room_appears() {
    let mut world = with_waiting_apps(true);
    world.run_for(10 * MINUTE);
    world.master.leave(7, TOTAL);
    world.run_for(Duration::from_millis(1));
    assert_eq!(world.master.launched.len(), 1);
}

#[test]
fn an_instance_joins_another_one_at_once_if_the_emptier_agents_are_known_to_be_full() {
    let mut world = World::with_feed(1, 3);
    world.master.leave(0, "cpus:2;mem:4096;ports:[31000-31039]");
    world.master.leave(1, SMALL);
    world.master.leave(2, "");
    world.put(RunSpec { cpus: 2.0, ..app("/a", 2) }).unwrap();
    world.run_for(10 * MINUTE);
    world.master.leave(0, TOTAL);
    world.run_for(Duration::from_millis(1));
    assert_eq!(world.master.launched.len(), 2);
}

#[test]
fn a_constraint_that_stops_applying_is_noticed_as_soon_as_without_the_long_refusal() {
    let mut world = World::with_feed(1, 3);
    let mut spec = app("/a", 3);
    let unique = Constraint { field: "rack".into(), operator: Operator::Unique, value: None };
    spec.constraints = vec![unique];
    world.put(spec).unwrap();
    world.run_for(10 * MINUTE);
    assert_eq!(world.counts("/a"), [1, 1, 0]);
    world.list_agents(&[Unreachable, Active, Active]);
    world.run_for(2 * MINUTE);
    assert_eq!(world.counts("/a"), [0, 1, 1]);
}
