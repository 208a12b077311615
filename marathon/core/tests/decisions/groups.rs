//! Many groups, and those that removed apps leave behind.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::output::ChangeError;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object};

use crate::space::{put_namespace, shop};
use crate::world::{World, app, changed, id, put};

fn idle(name: &str) -> RunSpec {
    RunSpec { role: "shop".into(), ..app(name, 0) }
}

#[track_caller]
fn restart_and_compare(world: &mut World) {
    let before = world.view().root.clone();
    world.restart();
    let after = world.view().root.clone();
    assert_eq!((after.version, &after.groups), (before.version, &before.groups));
    world.run_until_deployed();
}

#[test]
fn the_versions_of_many_groups_outlast_the_history_of_their_namespace() {
    let ends: [fn(&mut World); 2] = [
        |world| {
            put_namespace(world, "shop", 1);
            world.change(RootChange::DeleteApp(id("/shop/g8/web")), true).unwrap();
        },
        |world| world.objects.remove_namespace("shop"),
    ];
    for end_history in ends {
        let mut world = shop();
        put_namespace(&mut world, "shop", 16 << 20);
        for n in 0..40 {
            world.put(idle(&format!("/shop/g{n}/web"))).unwrap();
        }
        world.change(put(changed(idle("/shop/g7/web"), 1)), true).unwrap();
        let undos = |world: &World| {
            let is_undo = |key: &&String| key.starts_with("root:") && key.ends_with("/shop");
            world.store.keys().filter(is_undo).count()
        };
        assert_ne!(undos(&world), 0);
        end_history(&mut world);
        world.run_for(Duration::from_secs(1));
        assert_eq!(undos(&world), 0);
        restart_and_compare(&mut world);
    }
}

#[test]
fn a_change_of_an_app_seldom_rewrites_many_groups_and_their_versions_survive_a_restart() {
    let mut world = shop();
    put_namespace(&mut world, "shop", 16 << 20);
    let names = Vec::from_iter((0..60).map(|n| format!("/{}/g{n}/web", ["shop", "own"][n % 2])));
    for name in &names {
        let row = world.store.get("root").cloned();
        world.put(idle(name)).unwrap();
        assert_ne!(world.store.get("root"), row.as_ref(), "a new group is stored at once");
    }
    let mut written = 0;
    for step in 1..=240 {
        let row = world.store["root"].clone();
        world.change(put(changed(idle(&names[step * 7 % names.len()]), step)), true).unwrap();
        written += usize::from(world.store["root"] != row);
        if step % 3 == 0 {
            restart_and_compare(&mut world);
        }
    }
    assert!((1..=6).contains(&written), "{written}");
}

#[test]
fn a_refusal_for_the_limit_of_apps_names_empty_groups() {
    let mut world = shop();
    let spec = serde_json::json!({"privileges": ["host"], "limits": {"apps": 1}});
    world.objects.put(Object { key: Key::of::<Namespace>("", "shop"), spec, ..Object::default() });
    world.run_for(Duration::from_secs(1));
    world.put(idle("/shop/one/web")).unwrap();
    world.change(RootChange::DeleteApp(id("/shop/one/web")), true).unwrap();
    let refused = world.put(idle("/shop/two/web"));
    let Err(ChangeError::Invalid(why)) = refused else { panic!("{refused:?}") };
    assert!(why[0].message.contains("Empty groups count too, and it has 1"), "{why:?}");

    let spec = serde_json::json!({"privileges": ["host"], "limits": {"apps": 1}, "removing": true});
    world.objects.put(Object { key: Key::of::<Namespace>("", "shop"), spec, ..Object::default() });
    world.run_for(Duration::from_secs(1));
    let refused = world.put(idle("/shop/two/web"));
    let Err(ChangeError::Invalid(why)) = refused else { panic!("{refused:?}") };
    assert_eq!(why[0].message, "the namespace shop is being removed");
}
