//! Instances with persistent volumes, whose agent is lost or whose needs change. The tests play the master themselves.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Input, MasterEvent, RootChange};
use meros_marathon_core::instances::Instance;
use meros_marathon_core::offers::Offer;
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::offers::explain::NoMatch;
use meros_marathon_core::output::{Answer, Call};
use meros_placement::Agent;
use meros_proto::ids::OfferId;
use meros_proto::labels::RESTART;
use meros_proto::resources::{Resources, Role};
use meros_proto::v1::TaskState;
use meros_service_core::AgentState::{self, Active, Draining, Gone, Unreachable};

use crate::agent_feed::snapshot;
use crate::master::TOTAL;
use crate::removals::with_volume;
use crate::space::{put_namespace, stored};
use crate::wire::{update, wire_offer};
use crate::world::{World, app, changed, id, task_of};

fn database() -> RunSpec {
    with_volume(RunSpec { role: "db".into(), ..app("/db", 1) })
}

/// Offers resources of an agent, and returns what is then reserved there.
fn offer(world: &mut World, agent: &Agent, resources: &Resources) -> Resources {
    let wire = wire_offer(&OfferId::parse("offer").unwrap(), &agent.id, "r0", resources);
    let resources = resources.allocated_to(&Role::parse("db").unwrap());
    let offer = Offer { role: "db".into(), resources, ..Offer::parse(&wire).unwrap() };
    world.calls.clear();
    world.batch(vec![Input::Master(MasterEvent::Offers(vec![offer]))]);
    let mut reserved = Resources::new();
    for call in &world.calls {
        let Call::Operate { operations, .. } = call else { continue };
        for operation in operations {
            let plain = operation.reserve.iter().map(|it| Resources::from_protos(&it.resources));
            plain.for_each(|it| reserved += it.unwrap().filter(|it| it.name().as_str() != "disk"));
            let volumes = operation.create.iter().map(|it| Resources::from_protos(&it.volumes));
            volumes.for_each(|it| reserved += it.unwrap());
        }
    }
    reserved.unallocated()
}

fn first_instance(world: &mut World) -> Instance {
    Instance::clone(world.view().instances_of(&id("/db")).next().unwrap())
}

fn start_on(world: &mut World, agent: &Agent) -> Instance {
    let reserved = offer(world, agent, &Resources::parse(TOTAL, &Role::star()).unwrap());
    offer(world, agent, &reserved);
    let instance = first_instance(world);
    report(world, &instance, TaskState::TaskRunning);
    Instance::clone(&world.only("/db"))
}

fn report(world: &mut World, instance: &Instance, state: TaskState) {
    world.batch(vec![Input::Master(MasterEvent::Status(update(&task_of(instance), state, None)))]);
}

fn set_first_agent(world: &mut World, state: AgentState) {
    let agents = world.master.described().into_iter().zip([state, Active]);
    world.batch(vec![snapshot(agents)]);
}

/// The database runs on the first of two agents.
fn running_database() -> (World, Instance) {
    let mut world = World::with_feed(1, 2);
    world.master.connected = false;
    world.put(database()).unwrap();
    let agent = world.master.described().remove(0);
    let instance = start_on(&mut world, &agent);
    (world, instance)
}

#[track_caller]
fn assert_starts_elsewhere(world: &mut World, old: &Instance) {
    let other = world.master.described().remove(1);
    let new = start_on(world, &other);
    assert!(new.id != old.id && new.agent().is_some_and(|agent| agent.id == other.id));
    assert_eq!(world.view().instances_of(&id("/db")).count(), 1);
}

#[test]
fn an_instance_waits_for_its_agent_and_says_so_until_that_is_gone() {
    let (mut world, old) = running_database();
    report(&mut world, &old, TaskState::TaskKilled);
    assert_eq!(world.blockers("/db"), [], "an ordinary restart suggests no wipe");
    for state in [Draining, Unreachable] {
        set_first_agent(&mut world, state);
        let agent = old.agent().unwrap().clone();
        let wipe_path = format!("/v2/apps/db/tasks/{}", task_of(&old));
        let blocker = Blocker::Volume { agent, state: Some(state), wipe_path };
        assert_eq!(world.blockers("/db"), [blocker]);
    }
    set_first_agent(&mut world, Gone);
    assert_starts_elsewhere(&mut world, &old);
}

#[test]
fn a_task_that_ends_after_its_agent_is_gone_leaves_its_volume_too() {
    let (mut world, old) = running_database();
    set_first_agent(&mut world, Gone);
    report(&mut world, &old, TaskState::TaskKilled);
    assert_starts_elsewhere(&mut world, &old);
}

#[test]
fn the_master_is_asked_at_once_for_a_task_whose_agent_is_gone() {
    let (mut world, old) = running_database();
    world.calls.clear();
    set_first_agent(&mut world, Gone);
    let asks = |it: &Call| matches!(it, Call::Reconcile { tasks } if tasks.iter().any(|it| it.0 == task_of(&old)));
    assert!(world.calls.iter().any(asks), "{:?}", world.calls);
}

#[test]
fn a_parked_volume_on_a_gone_agent_is_not_used_again_even_if_marathon_was_down() {
    let (mut world, old) = running_database();
    world.change(RootChange::ScaleApp { app: id("/db"), instances: 0 }, true).unwrap();
    report(&mut world, &old, TaskState::TaskKilled);
    world.restart();
    world.master.connected = false;
    set_first_agent(&mut world, Gone);
    world.change(RootChange::ScaleApp { app: id("/db"), instances: 1 }, true).unwrap();
    assert_starts_elsewhere(&mut world, &old);
}

#[test]
fn a_volume_that_its_agent_lacks_is_created_again_unless_a_task_has_run_on_it() {
    let total = Resources::parse(TOTAL, &Role::star()).unwrap();
    for (has_run, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = World::with_feed(1, 2);
        world.master.connected = false;
        world.put(database()).unwrap();
        let [agent, other] = world.master.described().try_into().unwrap();
        let reserved = offer(&mut world, &agent, &total);
        offer(&mut world, &agent, &reserved);
        let old = first_instance(&mut world);
        if has_run {
            report(&mut world, &old, TaskState::TaskRunning);
        }
        report(&mut world, &old, TaskState::TaskUnknown);
        if restarts {
            world.master.role = "db";
            world.restart();
            world.master.connected = false;
        }
        world.run_for(Duration::from_secs(60));
        assert!(offer(&mut world, &other, &total).is_empty(), "the data may be on the first");
        let again = offer(&mut world, &agent, &total);
        if has_run {
            assert!(again.is_empty(), "an empty volume would hide the loss");
            continue;
        }
        assert_eq!(again.persistent_volumes(), reserved.persistent_volumes());
        offer(&mut world, &agent, &again);
        let new = first_instance(&mut world);
        assert!(new.id == old.id && new.task.is_some());
    }
}

#[test]
fn an_instance_that_is_not_restarted_keeps_its_volume_for_the_next_revision() {
    for state in [TaskState::TaskFailed, TaskState::TaskFinished] {
        let (mut world, mut spec) = (World::with_feed(1, 2), database());
        world.master.connected = false;
        spec.labels.insert(RESTART.into(), "never".into());
        (spec.upgrade.minimum_health_capacity, spec.upgrade.maximum_over_capacity) = (0.5, 0.0);
        world.put(spec.clone()).unwrap();
        let agent = world.master.described().remove(0);
        let reserved = offer(&mut world, &agent, &Resources::parse(TOTAL, &Role::star()).unwrap());
        for nth in 1..=2 {
            offer(&mut world, &agent, &reserved);
            let instance = first_instance(&mut world);
            assert_eq!((instance.incarnation, instance.end), (nth, None));
            report(&mut world, &instance, TaskState::TaskRunning);
            report(&mut world, &instance, state);
            offer(&mut world, &agent, &reserved);
            let ended = first_instance(&mut world);
            assert!(ended.task.is_none() && ended.end.is_some() && ended.has_data(), "{ended:?}");
            world.put(changed(spec.clone(), nth as usize)).unwrap();
            assert_eq!(world.view().instances_of(&id("/db")).count(), 1);
        }
    }
}

#[test]
fn a_reservation_follows_the_resources_of_its_app_and_keeps_its_volume() {
    let (mut world, mut spec) = (World::with_feed(1, 2), database());
    world.master.connected = false;
    (spec.upgrade.minimum_health_capacity, spec.upgrade.maximum_over_capacity) = (0.5, 0.0);
    world.put(spec.clone()).unwrap();
    let agent = world.master.described().remove(0);
    let parse = |text| Resources::parse(text, &Role::star()).unwrap();
    let reserved = offer(&mut world, &agent, &parse(TOTAL));
    offer(&mut world, &agent, &reserved);
    let old = first_instance(&mut world);
    report(&mut world, &old, TaskState::TaskRunning);
    world.put(RunSpec { cpus: 1.0, mem: 16.0, ..spec }).unwrap();
    report(&mut world, &old, TaskState::TaskKilled);

    assert!(offer(&mut world, &agent, &(reserved.clone() + parse("cpus:0.8"))).is_empty());
    let view = world.view();
    assert_eq!(view.queue[0].stats.last_unused[&agent.id].reasons, [NoMatch::InsufficientCpus]);

    let more = offer(&mut world, &agent, &(reserved.clone() + parse("cpus:2;mem:64")));
    assert_eq!(more.without_last_reservation(), parse("cpus:0.9"));
    let Some(Call::Operate { operations, .. }) =
        world.calls.iter().find(|it| matches!(it, Call::Operate { .. }))
    else {
        panic!("{:?}", world.calls);
    };
    let read = |all| Resources::from_protos(all).unwrap().unallocated();
    let less = read(&operations[1].unreserve.as_ref().unwrap().resources);
    assert_eq!(less.without_last_reservation(), parse("mem:16"));
    let expected = reserved + more - &less;
    assert_eq!(read(&operations[2].launch.as_ref().unwrap().task_infos[0].resources), expected);
    assert_eq!(first_instance(&mut world).id, old.id);
}

#[test]
fn volumes_that_await_their_destruction_count_toward_the_space_of_their_namespace() {
    const LIMIT: usize = 40_000;
    let mut world = World::with_feed(1, 2);
    put_namespace(&mut world, "db", LIMIT);
    world.master.connected = false;
    let spec = RunSpec { id: id("/db/a"), ..database() };
    world.put(spec.clone()).unwrap();
    let agent = world.master.described().remove(0);
    let total = Resources::parse(TOTAL, &Role::star()).unwrap();
    let releases =
        |world: &World| world.store.keys().filter(|it| it.starts_with("release:")).count();
    // No reservation is ever offered, so each instance is replaced and leaves a release.
    while !offer(&mut world, &agent, &total).is_empty() {
        world.run_for(Duration::from_secs(25));
        assert!(stored(&world) <= LIMIT && releases(&world) < 30, "{}", releases(&world));
    }
    let count = releases(&world);
    assert!(count > 3, "{count}");
    assert_eq!(world.blockers("/db/a"), [Blocker::Space]);

    // An offer without them, long after the first one, ends the releases.
    world.run_for(Duration::from_secs(3_600));
    offer(&mut world, &agent, &total);
    assert_eq!(releases(&world), 0);
    assert!(!offer(&mut world, &agent, &total).is_empty(), "the instance has space again");

    world.change(RootChange::DeleteApp(spec.id), true).unwrap();
    world.run_for(Duration::from_secs(5));
    assert_eq!(releases(&world), 1);
    let with_release = used(&mut world);
    for _ in 0..2 {
        offer(&mut world, &agent, &total);
        world.run_for(Duration::from_secs(3_600));
    }
    assert!(used(&mut world) + 200 < with_release, "it counts after its app is gone");
}

fn used(world: &mut World) -> u64 {
    let answer = world.ask(|reply| Input::Space { reply, namespace: "db".into() });
    let Answer::Space(Some(space)) = answer else { panic!("another answer") };
    space.used
}
