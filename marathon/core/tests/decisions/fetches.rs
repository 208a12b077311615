//! Updates that stop an instance first have its agent fetch the successor's images and URIs before.

use std::time::Duration;

use meros_marathon_core::apps::{Fetch, Ordered, Rollout, RunSpec, Share, UpgradeStrategy};
use meros_marathon_core::input::{Input, MasterEvent};
use meros_marathon_core::output::{Call, ChangeError};
use meros_marathon_core::reconciler::Reason;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object};
use meros_proto::extension::call::Message;
use meros_proto::extension::fetched::Outcome;
use meros_proto::extension::{Feature, Fetched};
use meros_proto::machine::Outputs;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_service_core::ExtensionEvent;

use crate::containers::docker;
use crate::runtimes::announce;
use crate::world::{World, app, changed, id};

const MOMENT: Duration = Duration::from_secs(3);

fn stop_first(instances: u32, revision: usize, over_capacity: f64) -> RunSpec {
    let uri = format!("http://files/{revision}");
    let fetch = Fetch { uri, extract: false, executable: false, cache: false, dest_path: None };
    let upgrade =
        UpgradeStrategy { minimum_health_capacity: 0.0, maximum_over_capacity: over_capacity };
    RunSpec { fetch: vec![fetch], upgrade, ..changed(app("/a", instances), revision) }
}

impl World {
    /// Runs `first`, and has begun the update to `second`.
    fn updating(features: &[Feature], first: RunSpec, second: RunSpec) -> Self {
        let mut world = Self::with_feed(1, 2);
        let features = [features, &[Feature::Agents]].concat();
        world.tell(ExtensionEvent::Hello { features });
        world.deploy(&[first]);
        world.take_kills();
        world.put(second).unwrap();
        world
    }

    pub(crate) fn tell(&mut self, event: ExtensionEvent) {
        self.batch(vec![Input::Master(MasterEvent::Extension(event))]);
    }

    /// Answers the requests since the last call, and returns their number.
    pub(crate) fn answer_fetches(&mut self, outcome: Option<Outcome>) -> usize {
        let is_fetch = |call: &mut Call| matches!(call, Call::Extension(Message::Fetch(_)));
        let calls = Vec::from_iter(self.calls.extract_if(.., is_fetch));
        for call in &calls {
            let (Call::Extension(Message::Fetch(request)), Some(outcome)) = (call, outcome) else {
                continue;
            };
            self.tell(ExtensionEvent::Fetched(Fetched {
                request_id: request.request_id.clone(),
                agent_id: request.agent_id.clone(),
                outcome: outcome.into(),
                message: "404".into(),
            }));
        }
        calls.len()
    }
}

#[test]
fn nothing_stops_until_its_agent_has_the_files() {
    for global in [false, true] {
        let spec = |revision| RunSpec { global, ..stop_first(1, revision, 0.0) };
        let mut world = World::updating(&[Feature::Fetch], spec(1), spec(2));
        world.run_for(Duration::from_secs(20));
        assert_eq!(world.answer_fetches(None), 1);
        world.run_for(Duration::from_secs(20));
        assert_eq!(
            world.answer_fetches(Some(Outcome::Failed)),
            1,
            "a lost answer is asked for again"
        );
        assert!(world.view().fetches[&id("/a")].to_string().ends_with(": 404"));
        assert!(world.take_kills().is_empty());
        world.run_for(MOMENT);
        while world.answer_fetches(Some(Outcome::Succeeded)) > 0 {
            world.run_for(MOMENT);
        }
        assert_eq!(world.revisions("/a"), if global { "22" } else { "2" });
        assert!(world.view().deployments.is_empty() && world.view().fetches.is_empty());
    }
}

#[test]
fn an_old_instance_stays_while_successors_start_beside_it() {
    let mut world =
        World::updating(&[Feature::Fetch], stop_first(2, 1, 1.0), stop_first(2, 2, 1.0));
    assert_eq!(world.answer_fetches(Some(Outcome::Failed)), 2);
    assert!(world.take_kills().is_empty());
    assert_eq!(world.revisions("/a"), "22", "they came up, so nothing needs to be fetched ahead");
}

#[test]
fn an_instance_that_leaves_while_the_files_are_missing_comes_back_with_the_stable_revision() {
    for (instances, global) in [(1, false), (3, false), (1, true)] {
        let spec = |revision| RunSpec { global, ..stop_first(instances, revision, 0.0) };
        let mut world = World::updating(&[Feature::Fetch], spec(1), spec(2));
        world.run_for(MOMENT);
        let count = world.running("/a").len();
        assert!(world.answer_fetches(Some(Outcome::Failed)) > 0);
        let (mut out, first) = (Outputs::default(), world.running("/a")[0].id.clone());
        world.marathon.replace_instance(world.now, &first, Reason::Drain, &mut out).unwrap();
        world.end_batch(out);
        for _ in 0..100 {
            world.run_for(MOMENT);
            world.answer_fetches(Some(Outcome::Failed));
        }
        assert_eq!(world.revisions("/a"), "1".repeat(count), "{instances} {global}");
        assert_eq!(world.master.launched.len(), count + 1, "{instances} {global}");

        for _ in 0..50 {
            world.run_for(MOMENT);
            world.answer_fetches(Some(Outcome::Succeeded));
        }
        assert_eq!(world.revisions("/a"), "2".repeat(count), "{instances} {global}");
    }
}

#[test]
fn a_failed_fetch_is_rolled_back_without_touching_an_instance() {
    let rollout = Rollout { max_failure_ratio: Some(0.0), rolls_back: true, ..Rollout::default() };
    let second = RunSpec { rollout: Some(rollout), ..stop_first(1, 2, 0.0) };
    let mut world = World::updating(&[Feature::Fetch], stop_first(1, 1, 0.0), second);
    assert_eq!(world.answer_fetches(Some(Outcome::Failed)), 1);
    assert_eq!(world.revisions("/a"), "1");
    assert!(world.take_kills().is_empty() && world.view().deployments.is_empty());
}

#[test]
fn one_agent_that_keeps_failing_holds_up_no_revision_that_runs_elsewhere() {
    let spec = |revision| {
        let upgrade = UpgradeStrategy { minimum_health_capacity: 0.5, maximum_over_capacity: 0.0 };
        RunSpec { upgrade, ..stop_first(2, revision, 0.0) }
    };
    let mut world = World::updating(&[Feature::Fetch], spec(1), spec(2));
    assert_eq!(world.answer_fetches(Some(Outcome::Succeeded)), 1);
    for _ in 0..3 {
        world.run_for(Duration::from_secs(10));
        assert_eq!(world.answer_fetches(Some(Outcome::Failed)), 1);
    }
    assert_eq!(world.revisions("/a"), "22");
}

#[test]
fn masters_and_agents_that_cannot_fetch_ahead_hold_nothing_up() {
    for (features, requests) in [(&[][..], 0), (&[Feature::Fetch], 1)] {
        let mut world = World::updating(features, stop_first(1, 1, 0.0), stop_first(1, 2, 0.0));
        assert_eq!(world.answer_fetches(Some(Outcome::Unavailable)), requests);
        assert_eq!(world.revisions("/a"), "2");
    }
}

#[test]
fn an_update_that_cannot_fetch_is_failing_and_gives_way_only_to_a_correction() {
    let canary = Rollout { steps: vec![Share::Count(1)], ..Rollout::default() };
    let pausing = Rollout { max_failure_ratio: Some(0.0), ..Rollout::default() };
    let plain = stop_first(2, 0, 0.0);
    for (kind, base) in [
        ("stop first", plain.clone()),
        ("global", RunSpec { global: true, instances: 1, ..plain.clone() }),
        ("ordered", RunSpec { ordered: Some(Ordered::default()), ..plain.clone() }),
        ("canary", RunSpec { rollout: Some(canary), ..plain.clone() }),
        ("paused by its failure", RunSpec { rollout: Some(pausing), ..plain }),
    ] {
        let spec = |revision| changed(base.clone(), revision);
        let mut world = World::updating(&[Feature::Fetch], spec(1), spec(2));
        let failure = |world: &mut World| {
            let view = world.view();
            view.progress_of(&view.root.apps[&id("/a")]).and_then(|it| it.failure)
        };
        world.run_for(MOMENT);
        assert_eq!(failure(&mut world), None, "{kind}");
        assert!(
            matches!(world.put(spec(3)), Err(ChangeError::Locked(_))),
            "{kind}: it may succeed"
        );

        assert!(world.answer_fetches(Some(Outcome::Failed)) > 0, "{kind}");
        assert!(failure(&mut world).is_some_and(|it| it.message.ends_with(": 404")), "{kind}");
        let scaled = RunSpec { instances: 0, ..spec(2) };
        assert!(matches!(world.put(scaled), Err(ChangeError::Locked(_))), "{kind}");
        assert!(world.take_kills().is_empty(), "{kind}");

        world.put(spec(3)).expect(kind);
        assert_eq!(failure(&mut world), None, "{kind}");
        for _ in 0..10 {
            world.answer_fetches(Some(Outcome::Succeeded));
            world.run_for(MOMENT);
        }
        let revisions = world.revisions("/a");
        assert_eq!(revisions, if kind == "canary" { "13" } else { "33" }, "{kind}");
    }
}

#[test]
fn an_update_that_one_agent_holds_up_for_good_is_failing() {
    let spec = |revision| RunSpec { global: true, ..stop_first(1, revision, 0.0) };
    let mut world = World::updating(&[Feature::Fetch], spec(1), spec(2));
    world.run_for(MOMENT);
    assert_eq!(world.answer_fetches(Some(Outcome::Succeeded)), 1);
    for is_failing in [false, false, true] {
        world.run_for(Duration::from_secs(10));
        assert_eq!(world.answer_fetches(Some(Outcome::Failed)), 1);
        assert_eq!(world.view().fetches[&id("/a")].is_failing, is_failing);
    }
    world.put(spec(3)).unwrap();
}

#[test]
fn a_namespaces_image_is_fetched_ahead_only_by_an_agent_that_confines_that() {
    for (runtimes, is_asked) in [("docker confines", true), ("docker", false)] {
        let mut world = World::with(1, 3, |config| config.role = "shop".into());
        world.master.role = "shop";
        let (key, spec) =
            (Key::of::<Namespace>("", "shop"), serde_json::json!({"privileges": ["host-network"]}));
        world.objects.put(Object { key, spec, ..Object::default() });
        world.run_for(MOMENT);
        world.tell(ExtensionEvent::Hello { features: vec![Feature::Fetch, Feature::Agents] });
        announce(&mut world, ["docker confines"; 3]);
        let spec = |revision| RunSpec {
            id: id("/shop/a"),
            role: "shop".into(),
            container: docker(Vec::new()),
            ..stop_first(1, revision, 0.0)
        };
        world.deploy(&[spec(1)]);
        announce(&mut world, [runtimes; 3]);
        world.put(spec(2)).unwrap();
        world.run_for(MOMENT);
        let request = world.calls.iter().find_map(|call| match call {
            Call::Extension(Message::Fetch(request)) => Some(request.clone()),
            _ => None,
        });
        assert_eq!((request.is_some(), world.take_kills().is_empty()), (is_asked, is_asked));
        let Some(request) = request else { continue };
        let command = wire::decode(Encoding::Protobuf, &request.command_info).unwrap();
        let container: v1::ContainerInfo =
            wire::decode(Encoding::Protobuf, &request.container_info).unwrap();
        assert_eq!(meros_namespaces::of_confined_fetch(&command), Some("shop"));
        assert!(container.docker.unwrap().force_pull_image());
    }
}
