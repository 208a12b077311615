//! Instances go where the cluster's volumes are. The tests bind the volumes, as agents would.

use std::time::Duration;

use meros_marathon_core::apps::{
    Container, NamedVolume, Ordered, RunSpec, UpgradeStrategy, Volume, VolumeSource,
};
use meros_marathon_core::input::{Expect, Input, MasterEvent, PutApp, RootChange};
use meros_marathon_core::output::Call;
use meros_objects::kinds::volume::Volume as VolumeObject;
use meros_objects::{Key, Object};
use meros_service_core::AgentState::{Active, Draining, Unreachable};
use meros_service_core::{EvictionReason, ObjectEvent};
use serde_json::json;

use crate::agent_feed::snapshot;
use crate::world::{World, app, changed, id, task_of};

const MINUTE: Duration = Duration::from_secs(60);

pub(crate) fn with_volumes(id: &str, instances: u32, names: &[&str]) -> RunSpec {
    let volume = |name: &&str| {
        let named =
            NamedVolume { name: (*name).into(), options: Vec::new(), shared: false, written: None };
        let source = VolumeSource::Named(named);
        Volume { container_path: format!("/{name}"), read_only: false, source }
    };
    RunSpec {
        container: Some(Container {
            volumes: names.iter().map(volume).collect(),
            ..Container::plain()
        }),
        upgrade: UpgradeStrategy { minimum_health_capacity: 0.5, maximum_over_capacity: 0.0 },
        ..app(id, instances)
    }
}

fn bind(world: &mut World, name: &str, agent: usize) {
    let status =
        json!({"agent": {"id": format!("agent-{agent}"), "hostname": format!("h{agent}")}});
    let key = Key::of::<VolumeObject>("default", name);
    world.objects.put(Object { key, status, ..Object::default() });
    world.run_for(Duration::from_millis(1));
}

pub(crate) fn why(world: &mut World, app: &str) -> String {
    Vec::from_iter(world.blockers(app).iter().map(ToString::to_string)).join("\n")
}

/// The first volume and the agent of each launch so far.
fn launches(world: &mut World) -> Vec<String> {
    let tasks = world.calls.drain(..).flat_map(|call| match call {
        Call::Accept { launches, .. } => launches,
        _ => Vec::new(),
    });
    let mut all = Vec::from_iter(tasks.map(|task| {
        let source = task.container.as_ref().unwrap().volumes[0].source.as_ref().unwrap();
        let volume = source.docker_volume.as_ref().unwrap();
        assert_eq!(volume.driver(), "meros");
        format!("{}@{}", volume.name(), task.agent_id.as_ref().unwrap().value())
    }));
    all.sort();
    all
}

#[test]
fn apps_that_volumes_connect_go_to_one_agent_before_any_is_bound() {
    for seed in 0..10 {
        let mut world = World::with_feed(seed, 4);
        let apps = [("/a", 3, &["x"][..]), ("/b", 1, &["y"]), ("/c", 1, &["y", "x"])];
        let apps = apps.map(|it| with_volumes(it.0, it.1, it.2).into());
        let apps = apps.map(|spec| PutApp { spec, expect: Expect::Any });
        world.change(RootChange::PutApps(apps.into()), false).unwrap();
        world.run_until_deployed();
        let at = world.counts("/a").iter().position(|it| *it == 3).expect("all are together");
        assert_eq!([world.counts("/b")[at], world.counts("/c")[at]], [1, 1], "seed={seed}");
    }
}

#[test]
fn an_instance_is_not_replaced_while_unreachable_and_then_waits_for_its_volume() {
    let mut world = World::with_feed(1, 3);
    bind(&mut world, "x", 2);
    world.deploy(&[with_volumes("/a", 1, &["x"])]);
    let first = world.only("/a");
    world.list_agents(&[Active, Active, Unreachable]);
    world.run_for(60 * MINUTE);
    assert_eq!(Vec::from_iter(world.view().instances_of(&id("/a")).map(|it| &it.id)), [&first.id]);

    world.put(with_volumes("/b", 1, &["x"])).unwrap();
    world.run_for(MINUTE);
    world.restart();
    world.list_agents(&[Active, Active, Unreachable]);
    world.run_for(MINUTE);
    let expected = "it needs the volume x on h2 (agent agent-2), which is unreachable; to give";
    assert!(why(&mut world, "/b").starts_with(expected), "{}", why(&mut world, "/b"));
    world.list_agents(&[Active; 3]);
    world.run_until_deployed();
    assert_eq!(launches(&mut world), ["x@agent-2"; 2]);
}

#[test]
fn an_instance_starts_again_when_its_host_is_back_as_a_new_agent() {
    let mut world = World::with_feed(1, 3);
    bind(&mut world, "x", 2);
    world.deploy(&[with_volumes("/a", 1, &["x"])]);
    world.master.set_reachable(2, false);
    world.list_agents(&[Active, Active]);
    world.run_for(60 * MINUTE);
    assert_eq!(launches(&mut world), ["x@agent-2"]);

    let mut agents = world.master.described();
    agents[1].hostname = agents.pop().unwrap().hostname;
    bind(&mut world, "x", 1);
    world.batch(vec![snapshot(agents.into_iter().zip([Active; 2]))]);
    world.run_for(MINUTE);
    assert_eq!(launches(&mut world), ["x@agent-1"]);
}

#[test]
fn nothing_starts_without_the_list_of_volumes_or_with_volumes_on_two_agents() {
    let mut world = World::with_feed(1, 2);
    bind(&mut world, "x", 0);
    bind(&mut world, "y", 1);
    world.batch(vec![Input::Master(MasterEvent::Objects(ObjectEvent::Absent))]);
    world.put(with_volumes("/a", 1, &["x", "y"])).unwrap();
    world.run_for(MINUTE);
    assert!(why(&mut world, "/a").starts_with("it waits for the volume x: the masters have no"));
    world.objects.connect();
    world.run_for(MINUTE);
    assert_eq!(why(&mut world, "/a"), "no agent has all of its volumes: x is on h0, and y on h1");
    bind(&mut world, "x", 1);
    world.run_for(Duration::from_secs(10));
    assert_eq!(launches(&mut world), ["x@agent-1"]);
}

#[test]
fn an_update_and_a_drain_stop_the_instance_first_and_start_none_elsewhere() {
    let (mut world, spec) = (World::with_feed(1, 2), with_volumes("/a", 1, &["x"]));
    bind(&mut world, "x", 1);
    world.deploy(std::slice::from_ref(&spec));
    world.put(changed(spec, 1)).unwrap();
    let until = world.now.mono + MINUTE;
    while world.step(until) {
        assert!(world.master.tasks.values().filter(|it| it.is_live()).count() <= 1);
    }
    assert_eq!(launches(&mut world), ["x@agent-1"; 2]);

    let instance = world.only("/a");
    world.set_states(&[Active, Draining]);
    world.request_all(&[&instance], EvictionReason::Drain);
    world.run_for(10 * MINUTE);
    assert!(!world.master.tasks.contains_key(&task_of(&instance)));
    assert!(why(&mut world, "/a").ends_with("which is drained until `meros agent reactivate`"));
    world.set_states(&[Active, Active]);
    world.run_for(MINUTE);
    assert_eq!(launches(&mut world), ["x@agent-1"]);
}

#[test]
fn each_number_has_its_own_volume_and_waits_for_no_other() {
    let mut world = World::with_feed(1, 3);
    bind(&mut world, "x-0", 2);
    bind(&mut world, "x-1", 0);
    bind(&mut world, "x-2", 0);
    world.list_agents(&[Active, Active, Unreachable]);
    let ordered = Some(Ordered { is_parallel: true, ..Ordered::default() });
    world.put(RunSpec { ordered, ..with_volumes("/a", 4, &["x"]) }).unwrap();
    world.run_for(MINUTE);
    assert_eq!(launches(&mut world), ["x-1@agent-0", "x-2@agent-0", "x-3@agent-1"]);
    assert!(why(&mut world, "/a").starts_with("it needs the volume x-0 on h2"));
    world.list_agents(&[Active; 3]);
    world.run_until_deployed();
    assert_eq!(launches(&mut world), ["x-0@agent-2"]);
}
