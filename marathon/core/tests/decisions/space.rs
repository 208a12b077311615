//! What is stored for a namespace stays within its limit `store-bytes`.

use std::time::Duration;

use meros_marathon_core::apps::{RunSpec, UnreachableStrategy};
use meros_marathon_core::input::{Expect, Input, PutApp, RootChange};
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::output::{Answer, ChangeDone, ChangeError};
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object};
use meros_proto::caller::Caller;
use meros_service_core::AgentState::Active;

use crate::world::{World, app, changed, id, put};

const LIMIT: usize = 200_000;
/// About the size of a definition.
const SIZE: usize = 20_000;

pub(crate) fn shop() -> World {
    shop_on(3)
}

fn shop_on(agents: usize) -> World {
    let mut world = World::with(1, agents, |config| config.role = "shop".into());
    world.master.role = "shop";
    set_limit(&mut world, LIMIT);
    world
}

pub(crate) fn set_limit(world: &mut World, bytes: usize) {
    put_namespace(world, "shop", bytes);
}

pub(crate) fn put_namespace(world: &mut World, name: &str, bytes: usize) {
    let spec = serde_json::json!({"privileges": ["host"], "limits": {"store-bytes": bytes}});
    world.objects.put(Object { key: Key::of::<Namespace>("", name), spec, ..Object::default() });
    world.run_for(Duration::from_secs(1));
}

fn large(name: &str, instances: u32) -> RunSpec {
    let mut spec = RunSpec { role: "shop".into(), ..app(name, instances) };
    spec.env.insert("FILL".into(), "x".repeat(SIZE));
    spec
}

pub(crate) fn stored(world: &World) -> usize {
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
fn a_namespace_that_comes_after_full_ones_has_its_whole_share() {
    let mut world = World::new(1, 1);
    for name in ["a", "b", "c", "d"] {
        put_namespace(&mut world, name, 8 * 7 * SIZE);
        let fits = |nth: &usize| {
            world.put(RunSpec { role: name.into(), ..large(&format!("/{name}/{nth}"), 0) }).is_ok()
        };
        assert_eq!((0..20).take_while(fits).count(), 8, "{name}");
    }
}

/// The values of `CHANGE` that an app has in the kept versions of a group, the newest first.
fn history(world: &mut World, group: &str, app: &str) -> Vec<String> {
    let (view, group) = (world.view(), id(group));
    let versions = view.root_history.versions_of(&view.root, &group).into_iter();
    let roots = versions.map(|it| view.root_history.at(&view.root, &group, it).unwrap());
    roots.filter_map(|it| Some(it.apps.get(&id(app))?.env["CHANGE"].to_string())).collect()
}

#[test]
fn no_change_of_a_namespace_drops_the_history_of_other_groups() {
    let mut world = shop();
    put_namespace(&mut world, "blog", LIMIT);
    let own =
        |name: &str, role: &str, nth| changed(RunSpec { role: role.into(), ..app(name, 0) }, nth);
    for nth in 0..3 {
        deploy(&mut world, put(own("/other/a", "*", nth)));
        deploy(&mut world, put(own("/blog/a", "blog", nth)));
    }
    // More changes than are kept, some without effect, some in two namespaces, and more bytes than fit.
    for nth in 0..120 {
        deploy(&mut world, put(own("/shop/a", "shop", nth / 2)));
    }
    assert_eq!(history(&mut world, "/shop", "/shop/a").len(), 50);
    let both = [own("/shop/a", "shop", 60), own("/blog/a", "blog", 3)];
    let both = both.map(|it| PutApp { spec: it.into(), expect: Expect::Any });
    deploy(&mut world, RootChange::PutApps(both.into()));
    for nth in 61..80 {
        deploy(&mut world, put(changed(large("/shop/a", 0), nth)));
    }
    world.restart();
    world.run_for(Duration::from_secs(1));
    assert!((1..10).contains(&history(&mut world, "/shop", "/shop/a").len()));
    assert_eq!(history(&mut world, "/blog", "/blog/a"), ["3", "2", "1", "0"]);
    assert_eq!(history(&mut world, "/other", "/other/a"), ["2", "1", "0"]);
    assert_eq!(history(&mut world, "/", "/other/a"), ["2", "1", "0"]);
    assert_eq!(history(&mut world, "/", "/blog/a"), ["3"; 4]);

    world.objects.put(Object::held_name(Key::of::<Namespace>("", "blog")));
    world.run_for(Duration::from_secs(1));
    assert!(!world.store.keys().any(|it| it.starts_with("root:") && it.ends_with("/blog")));
}

#[test]
fn a_global_app_covers_joining_agents_only_as_far_as_its_namespace_has_space() {
    const SMALL: usize = 25_000;
    let mut world = shop_on(60);
    set_limit(&mut world, SMALL);
    (1..60).for_each(|nth| world.master.set_reachable(nth, false));
    world.list_agents(&[Active]);
    deploy(&mut world, put(RunSpec { global: true, role: "shop".into(), ..app("/shop/g", 1) }));
    world.list_agents(&[Active; 60]);
    world.run_for(Duration::from_secs(30));
    let count = world.running("/shop/g").len();
    assert!((2..25).contains(&count) && stored(&world) <= SMALL, "{count}: {}", stored(&world));
    assert_eq!(world.blockers("/shop/g"), [Blocker::Space]);

    assert_eq!(world.fail_on("/shop/g", 0), 1);
    world.run_for(Duration::from_secs(30));
    assert_eq!(world.counts("/shop/g")[0], 1, "an agent keeps its place");
    world.restart();
    world.list_agents(&[Active; 60]);
    world.run_for(Duration::from_secs(30));
    assert_eq!(world.running("/shop/g").len(), count);

    set_limit(&mut world, LIMIT);
    world.run_for(Duration::from_secs(30));
    assert_eq!((world.running("/shop/g").len(), world.blockers("/shop/g")), (60, vec![]));
}

#[test]
fn replacements_of_unreachable_instances_wait_for_space() {
    let mut world = shop_on(8);
    let (inactive, expunge) = (Duration::from_secs(1), Duration::from_secs(600));
    let unreachable = UnreachableStrategy::After { inactive, expunge };
    deploy(&mut world, put(RunSpec { unreachable, role: "shop".into(), ..app("/shop/a", 1) }));
    set_limit(&mut world, 100);
    while let Some(nth) = world.counts("/shop/a").iter().position(|it| *it > 0) {
        world.master.set_reachable(nth, false);
        world.run_for(Duration::from_secs(20));
    }
    world.restart();
    world.run_for(Duration::from_secs(20));
    assert_eq!(world.view().instances_of(&id("/shop/a")).count(), 3, "so many are reserved");
    assert_eq!(world.blockers("/shop/a"), [Blocker::Space]);
    world.run_for(expunge);
    assert_eq!((world.running("/shop/a").len(), world.blockers("/shop/a")), (1, vec![]));
}
