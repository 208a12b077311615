//! Updates pull their images ahead, and instances prefer agents that have them.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_marathon_core::apps::{Engine, Rollout, RunSpec};
use meros_marathon_core::input::RootChange;
use meros_marathon_core::output::Call;
use meros_proto::extension::Feature;
use meros_proto::extension::call::Message;
use meros_proto::extension::fetched::Outcome;
use meros_service_core::ExtensionEvent;

use crate::containers::docker;
use crate::world::{World, app, changed, id};

const MOMENT: Duration = Duration::from_secs(3);

fn with_image(name: &str, instances: u32, image: &str) -> RunSpec {
    let mut container = docker(Vec::new()).unwrap();
    let Engine::Docker(engine) = &mut container.engine else { unreachable!() };
    engine.image = image.into();
    let rollout = Rollout { parallelism: Some(1), delay: MOMENT, ..Rollout::default() };
    RunSpec { container: Some(container), rollout: Some(rollout), ..app(name, instances) }
}

fn world(seed: u64, agents: usize) -> World {
    let mut world = World::with_feed(seed, agents);
    world.tell(ExtensionEvent::Hello { features: vec![Feature::Fetch, Feature::Agents] });
    world
}

fn hosts(world: &mut World, app: &str) -> BTreeSet<String> {
    world.running(app).iter().map(|it| it.agent().unwrap().id.to_string()).collect()
}

fn asked(world: &World) -> Vec<String> {
    let agent = |call: &Call| match call {
        Call::Extension(Message::Fetch(request)) => Some(request.agent_id.clone()),
        _ => None,
    };
    world.calls.iter().filter_map(agent).collect()
}

#[test]
fn later_waves_go_to_the_agents_that_have_pulled_during_the_first() {
    for seed in 0..10 {
        let mut world = world(seed, 12);
        world.deploy(&[with_image("/a", 4, "a:1")]);
        let before = hosts(&mut world, "/a");
        world.put(with_image("/a", 4, "a:2")).unwrap();
        assert_eq!(asked(&world), Vec::from_iter(before.clone()));
        world.answer_fetches(Some(Outcome::Succeeded));
        world.run_until_deployed();
        let after = hosts(&mut world, "/a");
        assert!(after.len() == 4 && after.difference(&before).count() <= 1, "{seed}: {after:?}");
        assert!(asked(&world).is_empty());
    }
}

#[test]
fn an_update_neither_waits_for_these_pulls_nor_fails_by_them() {
    for outcome in [None, Some(Outcome::Failed)] {
        let mut world = world(1, 3);
        world.deploy(&[with_image("/a", 3, "a:1")]);
        let mut second = with_image("/a", 3, "a:2");
        second.rollout.as_mut().unwrap().max_failure_ratio = Some(0.0);
        world.put(second).unwrap();
        assert_eq!(world.answer_fetches(outcome), 3);
        world.run_until_deployed();
        let images = Vec::from_iter(world.running("/a").iter().map(|it| it.spec.container.clone()));
        assert_eq!(images, vec![with_image("/a", 3, "a:2").container; 3]);
    }
}

#[test]
fn an_update_with_the_same_image_pulls_nothing() {
    let mut world = world(1, 3);
    world.deploy(&[changed(with_image("/a", 3, "a:1"), 1)]);
    world.put(changed(with_image("/a", 3, "a:1"), 2)).unwrap();
    world.run_until_deployed();
    assert_eq!(world.revisions("/a"), "222");
    assert!(asked(&world).is_empty());
}

#[test]
fn an_agent_pulls_for_one_update_at_a_time() {
    let (mut world, names) = (world(1, 1), ["/a", "/b", "/c"]);
    world.deploy(&names.map(|name| with_image(name, 2, "a:1")));
    for name in names {
        world.put(with_image(name, 2, &format!("{}:2", &name[1..]))).unwrap();
    }
    let answered = [(); 4].map(|()| world.answer_fetches(Some(Outcome::Succeeded)));
    assert_eq!(answered, [1, 1, 1, 0]);
}

#[test]
fn a_pull_ends_with_its_update_and_the_next_one_begins() {
    let mut world = world(1, 1);
    let slow = |name, image| {
        let mut spec = with_image(name, 2, image);
        spec.rollout.as_mut().unwrap().delay = Duration::from_secs(600);
        spec
    };
    world.deploy(&[slow("/a", "a:1"), slow("/b", "a:1")]);
    world.put(slow("/a", "a:2")).unwrap();
    world.put(slow("/b", "b:2")).unwrap();
    world.change(RootChange::DeleteApp(id("/a")), true).unwrap();
    let requests = Vec::from_iter(world.calls.iter().filter_map(|call| match call {
        Call::Extension(Message::Fetch(it)) => {
            Some((&*it.request_id, it.container_info.is_empty()))
        }
        _ => None,
    }));
    assert_eq!(requests, [("ahead 1", false), ("ahead 1", true), ("ahead 2", false)]);
}

#[test]
fn an_image_decides_only_among_equal_agents() {
    for seed in 0..10 {
        let mut world = world(seed, 8);
        // The first choices are taken, so the image is on an agent that no other rule prefers later.
        world.deploy(&[app("/others", 5)]);
        world.deploy(&[with_image("/a", 1, "a:1")]);
        let first = hosts(&mut world, "/a");
        world.deploy(&[app("/others", 0), with_image("/a", 0, "a:1")]);
        world.run_for(MOMENT);
        world.deploy(&[with_image("/b", 1, "a:1")]);
        assert_eq!(hosts(&mut world, "/b"), first, "{seed}");
        world.deploy(&[with_image("/c", 1, "a:1")]);
        assert_ne!(hosts(&mut world, "/c"), first, "{seed}: it is no longer empty");
    }
}
