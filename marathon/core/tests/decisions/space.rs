//! What is stored for a namespace stays within its limit `store-bytes`.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Expect, Input, PutApp, RootChange};
use meros_marathon_core::output::{Answer, ChangeDone, ChangeError};
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object};
use meros_proto::caller::Caller;

use crate::world::{World, app, changed, id, put};

const LIMIT: usize = 200_000;
/// About the size of a definition.
const SIZE: usize = 20_000;

pub(crate) fn shop() -> World {
    let mut world = World::with(1, 3, |config| config.role = "shop".into());
    world.master.role = "shop";
    set_limit(&mut world, LIMIT);
    world
}

pub(crate) fn set_limit(world: &mut World, bytes: usize) {
    put_namespace(world, "shop", bytes);
}

fn put_namespace(world: &mut World, name: &str, bytes: usize) {
    let spec = serde_json::json!({"privileges": ["host"], "limits": {"store-bytes": bytes}});
    world.objects.put(Object { key: Key::of::<Namespace>("", name), spec, ..Object::default() });
    world.run_for(Duration::from_secs(1));
}

fn large(name: &str, instances: u32) -> RunSpec {
    let mut spec = RunSpec { role: "shop".into(), ..app(name, instances) };
    spec.env.insert("FILL".into(), "x".repeat(SIZE));
    spec
}

fn stored(world: &World) -> usize {
    world.store.iter().map(|(key, value)| key.len() + value.len()).sum()
}

#[track_caller]
fn deploy(world: &mut World, change: RootChange) {
    world.change(change, false).unwrap();
    world.run_until_deployed();
}

pub(crate) fn scale(name: &str, instances: u32) -> RootChange {
    RootChange::ScaleApp { app: id(name), instances }
}

pub(crate) fn restore(spec: RunSpec) -> RootChange {
    RootChange::RestoreApp(PutApp { spec: spec.into(), expect: Expect::Any })
}

#[track_caller]
fn refusal(result: Result<ChangeDone, ChangeError>) -> String {
    let Err(ChangeError::Invalid(violations)) = result else { panic!("it wasn't refused") };
    let message = violations[0].message.clone();
    assert!(message.contains("the namespace shop has the limit store-bytes:"), "{message}");
    message
}

#[test]
fn old_versions_make_room_and_other_apps_keep_theirs() {
    let mut world = shop();
    for nth in 0..20 {
        world.put(changed(large("/shop/a", 1), nth)).unwrap();
        assert!(stored(&world) <= LIMIT, "{} after {nth}", stored(&world));
        world.run_until_deployed();
    }
    for nth in 0..20 {
        deploy(&mut world, put(changed(large("/other/a", 1), nth)));
    }
    world.restart();
    let view = world.view();
    let kept = view.versions[&id("/shop/a")].values().rev().map(|it| &*it.env["CHANGE"]);
    assert_eq!(Vec::from_iter(kept.take(2)), ["19", "18"]);
    assert_eq!(view.versions[&id("/other/a")].len(), 20);
}

#[test]
fn a_full_namespace_takes_no_more_until_an_app_is_removed() {
    let mut world = shop();
    set_limit(&mut world, 8 * 7 * SIZE);
    for nth in 0..8 {
        deploy(&mut world, put(large(&format!("/shop/a{nth}"), 0)));
    }
    let before = world.store.clone();
    let why = refusal(world.put(large("/shop/more", 0)));
    assert!(world.store == before, "a refused change stores nothing");
    world.restart();
    world.run_for(Duration::from_secs(1));
    assert_eq!(refusal(world.put(large("/shop/more", 0))), why);

    deploy(&mut world, RootChange::DeleteApp(id("/shop/a0")));
    deploy(&mut world, put(large("/shop/more", 0)));
}

#[test]
fn beyond_the_limit_apps_shrink_and_roll_back_without_piling_up() {
    let mut world = shop();
    let revision = |nth| changed(large("/shop/a", 12), nth);
    deploy(&mut world, put(revision(0)));
    deploy(&mut world, put(revision(1)));
    set_limit(&mut world, 100);
    refusal(world.put(revision(1_000)));
    refusal(world.change(scale("/shop/a", 13), false));

    for nth in 0..10 {
        deploy(&mut world, restore(revision(nth % 2)));
    }
    let id_of_plan = world.change(restore(revision(0)), false).unwrap().plan.id.clone();
    let caller = Caller::default();
    let undo = |reply| Input::CancelDeployment { caller, reply, id: id_of_plan, force: false };
    assert!(matches!(world.ask(undo), Answer::Changed(Ok(_))));
    world.run_until_deployed();
    for instances in (0..12).rev() {
        deploy(&mut world, scale("/shop/a", instances));
        assert!(stored(&world) < 5 * SIZE, "{} with {instances}", stored(&world));
    }
    deploy(&mut world, RootChange::DeleteApp(id("/shop/a")));
    assert!(stored(&world) < SIZE);
}

#[test]
fn at_the_limit_the_instances_of_a_revision_share_its_last_version_and_keep_running() {
    let mut world = shop();
    for instances in 1..=12 {
        deploy(&mut world, put(large("/shop/a", instances)));
        assert!(stored(&world) <= LIMIT);
    }
    set_limit(&mut world, SIZE);
    deploy(&mut world, scale("/shop/a", 11));
    world.restart();
    assert!(world.view().versions[&id("/shop/a")].len() <= 4);
    assert_eq!((world.running("/shop/a").len(), world.master.launched.len()), (11, 12));
}

#[test]
fn full_namespaces_leave_the_others_their_shares_and_stay_within_their_part_of_the_store() {
    const WHOLE: usize = 4 << 20;
    let mut world = World::with(1, 1, |config| config.namespaces_bytes = WHOLE as u64);
    let names = ["a", "b", "c", "d"];
    names.iter().for_each(|name| put_namespace(&mut world, name, 64 << 20));
    let fill = |world: &mut World, name: &str| {
        (0..).find_map(|nth| {
            let spec = RunSpec { role: name.into(), ..large(&format!("/{name}/{nth}"), 0) };
            let why = format!("{:?}", world.put(spec).err()?);
            assert!(why.contains(&format!("the namespace {name} has room for")), "{why}");
            Some(nth)
        })
    };
    let mut counts = Vec::new();
    for name in names {
        counts.extend(fill(&mut world, name));
        world.restart();
        world.run_for(Duration::from_secs(1));
    }
    // A share is an eighth of the whole, and an app takes 6.5 times `SIZE`.
    assert!(counts[0] > 10 && counts.iter().all(|it| *it >= 3), "{counts:?}");
    assert!(counts.iter().sum::<usize>() * 6 * SIZE < WHOLE, "{counts:?}");
    deploy(&mut world, put(RunSpec { role: "*".into(), ..large("/other", 0) }));

    for nth in 0..2 {
        deploy(&mut world, RootChange::DeleteApp(id(&format!("/a/{nth}"))));
    }
    assert!(fill(&mut world, "d") > Some(counts[3]), "it gets what another gives up");
}
