//! Global apps treat each agent by itself.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::Input;
use meros_marathon_core::offers::blockers::Blocker;
use meros_placement::{Constraint, Operator};
use meros_proto::caller::Caller;
use meros_proto::v1::TaskState;
use meros_service_core::AgentState::{Active, Disconnected, Gone};

use crate::agent_feed::snapshot;
use crate::master::TOTAL;
use crate::world::{World, app, id, task_of};

const SECOND: Duration = Duration::from_secs(1);

fn global() -> RunSpec {
    RunSpec { global: true, ..app("/g", 1) }
}

#[test]
fn a_full_agent_is_reported_and_does_not_keep_the_deployment_open() {
    for (has_feed, left) in [(true, ""), (true, "cpus:0.01;mem:1"), (false, "cpus:0.01;mem:1")] {
        let mut world = if has_feed { World::with_feed(1, 3) } else { World::new(1, 3) };
        world.master.leave(1, left);
        world.put(global()).unwrap();
        world.run_for(2 * SECOND);
        assert!(world.view().deployments.is_empty());
        world.run_for(1_000 * SECOND);
        assert_eq!(world.counts("/g"), [1, 0, 1]);
        assert_eq!(world.blockers("/g"), [Blocker::Full(world.master.described().remove(1))]);
        assert_eq!(world.view().queue[0].count, 1);
        world.master.leave(1, TOTAL);
        world.run_for(SECOND);
        assert_eq!(world.counts("/g"), [1, 1, 1]);
        assert!(world.view().queue.is_empty());
    }
}

#[test]
fn a_deployment_ends_as_soon_as_all_listed_agents_are_covered() {
    let mut world = World::with_feed(1, 3);
    world.lend(2, 300);
    world.put(global()).unwrap();
    world.run_until_deployed();
    assert_eq!(world.counts("/g"), [1, 1, 1]);
    assert!(world.since_start() < SECOND);
}

#[test]
fn a_full_agent_is_reported_from_when_it_joins_until_it_is_gone() {
    let mut world = World::new(1, 2);
    world.master.set_reachable(1, false);
    world.list_agents(&[Active]);
    world.put(global()).unwrap();
    world.run_until_deployed();
    world.master.leave(1, "");
    world.list_agents(&[Active, Active]);
    world.run_for(2 * SECOND);
    assert_eq!(world.blockers("/g"), [Blocker::Full(world.master.described().remove(1))]);
    world.list_agents(&[Active, Gone]);
    assert!(world.view().queue.is_empty());
}

#[test]
fn an_instance_ends_when_its_agent_stops_qualifying_even_if_it_is_not_offered() {
    let mut world = World::with_feed(1, 2);
    let rack =
        Constraint { field: "rack".into(), operator: Operator::Like, value: Some("r.".into()) };
    world.put(RunSpec { constraints: vec![rack], ..global() }).unwrap();
    world.run_until_deployed();
    world.lend(1, 1_000_000);
    let mut agents = world.master.described();
    agents[1].attributes.clear();
    world.batch(vec![snapshot(agents.into_iter().map(|agent| (agent, Active)))]);
    world.run_for(20 * SECOND);
    assert_eq!(world.counts("/g"), [1, 0]);
    assert!(world.view().queue.is_empty());
}

#[test]
fn an_old_instance_stays_on_an_agent_without_room_and_is_replaced_when_there_is() {
    // The old instance takes all of the first, and leaves a little of the second.
    let full = "cpus:0.1;mem:32;ports:[31000-31000]";
    let tight = "cpus:0.2;mem:64;ports:[31000-31001]";
    for (has_feed, left) in [(true, full), (true, tight), (false, full), (false, tight)] {
        let mut world = if has_feed { World::with_feed(1, 3) } else { World::new(1, 3) };
        world.master.leave(1, left);
        world.put(global()).unwrap();
        world.run_until_deployed();
        world.put(RunSpec { cpus: 1.0, ..global() }).unwrap();
        world.run_until_deployed();
        if has_feed {
            for state in [Disconnected, Active] {
                let agents = world.master.described().into_iter();
                world.batch(vec![snapshot(agents.zip([Active, state, Active]))]);
            }
        }
        let updated = |world: &mut World| {
            world.running("/g").iter().filter(|instance| instance.spec.cpus > 0.5).count()
        };
        world.run_for(1_000 * SECOND);
        assert_eq!((updated(&mut world), world.counts("/g")), (2, vec![1, 1, 1]));
        if has_feed || left == tight {
            let outdated = Blocker::Outdated(world.master.described().remove(1));
            assert_eq!(world.blockers("/g"), [outdated], "{has_feed} {left}");
        }
        world.master.leave(1, TOTAL);
        world.run_for(2 * SECOND);
        assert_eq!(updated(&mut world), 3, "{has_feed} {left}");
        assert!(world.view().queue.is_empty());
    }
}

#[test]
fn each_agent_has_a_back_off_of_its_own() {
    for has_feed in [true, false] {
        let mut world = if has_feed { World::with_feed(1, 3) } else { World::new(1, 3) };
        let mut spec = global();
        (spec.backoff.initial, spec.backoff.factor) = (20 * SECOND, 2.0);
        world.put(spec).unwrap();
        world.run_until_deployed();
        world.fail_on("/g", 0);
        world.run_for(21 * SECOND);
        world.fail_on("/g", 0);
        world.fail_on("/g", 1);
        let (third, running) = (world.master.described().remove(2), world.running("/g"));
        let killed = running.iter().find(|it| it.agent() == Some(&third)).unwrap();
        world.master.becomes(world.now, &task_of(killed), TaskState::TaskKilled, None);
        for (seconds, counts) in [(1, [0, 0, 1]), (18, [0, 0, 1]), (2, [0, 1, 1]), (18, [0, 1, 1])]
        {
            world.run_for(seconds * SECOND);
            assert_eq!(world.counts("/g"), counts);
        }
        assert!(matches!(world.blockers("/g")[..], [Blocker::Backoff(..)]));
        world.run_for(2 * SECOND);
        assert_eq!(world.counts("/g"), [1, 1, 1]);

        world.fail_on("/g", 0);
        world.run_for(SECOND);
        world.ask(|reply| Input::ResetDelay { caller: Caller::default(), reply, app: id("/g") });
        world.run_for(SECOND);
        assert_eq!(world.counts("/g"), [1, 1, 1]);
    }
}
