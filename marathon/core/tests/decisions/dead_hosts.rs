//! Hosts that the master presumes dead, while it still lists their tasks as running.

use std::time::Duration;

use meros_marathon_core::apps::{RunSpec, UnreachableStrategy};
use meros_marathon_core::input::{Input, MasterEvent};
use meros_marathon_core::instances::Condition;
use meros_service_core::{AgentState, ExtensionEvent};

use crate::agent_feed::snapshot;
use crate::world::{World, app, id};

/// An instance of `/a` runs on the first of two agents, whose host is then presumed dead.
fn with_dead_host(spec: RunSpec, has_room: bool) -> World {
    let mut world = World::with_feed(1, 2);
    world.list_agents(&[AgentState::Active, AgentState::Deactivated]);
    world.put(spec).unwrap();
    world.run_until_deployed();
    world.master.set_reachable(1, has_room);
    world.lend(0, 1_000_000_000);
    tell(&mut world, AgentState::Disconnected, true);
    world
}

fn tell(world: &mut World, first: AgentState, is_host_dead: bool) {
    let mut input = snapshot(world.master.described().into_iter().zip([first, AgentState::Active]));
    if let Input::Master(MasterEvent::Extension(ExtensionEvent::Agents(changes))) = &mut input {
        changes.agents[0].1.as_mut().unwrap().is_host_dead = is_host_dead;
    }
    world.batch(vec![input]);
    // Past the first reconciliation, which finds the task running.
    world.run_for(Duration::from_secs(30));
}

fn conditions(world: &mut World) -> Vec<Condition> {
    let mut all = Vec::from_iter(world.view().instances_of(&id("/a")).map(|it| it.condition()));
    all.sort_unstable();
    all
}

#[test]
fn an_instance_is_replaced_and_given_up_with_its_agent() {
    let mut world = with_dead_host(app("/a", 1), true);
    assert_eq!(conditions(&mut world), [Condition::Running, Condition::UnreachableInactive]);
    assert_eq!((world.counts("/a"), world.take_kills()), (vec![0, 1], Vec::new()));
    world.master.set_reachable(0, false);
    tell(&mut world, AgentState::Unreachable, false);
    assert_eq!(conditions(&mut world), [Condition::Running]);
}

#[test]
fn a_host_that_returns_costs_a_task_only_if_its_replacement_runs() {
    for (has_room, kills) in [(true, 1), (false, 0)] {
        let mut world = with_dead_host(app("/a", 1), has_room);
        tell(&mut world, AgentState::Active, false);
        assert_eq!(conditions(&mut world), [Condition::Running]);
        assert_eq!(world.take_kills().len(), kills);
    }
}

#[test]
fn an_instance_with_a_strategy_of_its_own_is_waited_for() {
    let (inactive, expunge) = (Duration::from_secs(1), Duration::from_secs(2));
    for unreachable in
        [UnreachableStrategy::Disabled, UnreachableStrategy::After { inactive, expunge }]
    {
        let mut world = with_dead_host(RunSpec { unreachable, ..app("/a", 1) }, true);
        assert_eq!(conditions(&mut world), [Condition::Running]);
        assert_eq!(world.counts("/a"), [1, 0]);
    }
}
