//! An app has one writer where its volume needs that, and goes on only with the data that it had.

use std::time::Duration;

use meros_marathon_core::apps::{KillSelection, Ordered, RunSpec, UpgradeStrategy};
use meros_marathon_core::input::{Expect, PutApp, PutGroup, RootChange};
use meros_marathon_core::instances::{Goal, InstanceId};
use meros_marathon_core::output::{ChangeDone, ChangeError, EmptyStart};
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Object};
use meros_placement::{Constraint, Operator};
use meros_proto::v1::TaskState;
use meros_service_core::AgentState::Active;
use serde_json::{Value, json};

use crate::containers::docker;
use crate::named_volumes::{why, with_volumes};
use crate::secrets::{send, with_secret};
use crate::space::{put_namespace, scale};
use crate::world::{World, app, changed, id, put, task_of};

const MINUTE: Duration = Duration::from_secs(60);
const START_FIRST: UpgradeStrategy =
    UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 1.0 };

/// Puts a volume with data on the first agent. `status` has further fields.
pub(crate) fn put_volume(world: &mut World, (namespace, name): (&str, &str), mut status: Value) {
    status["agent"] = json!({"id": "agent-0", "hostname": "h0", "disk": "d"});
    status["claims"] = json!([{"disk": "d"}]);
    status["generation"] = 1.into();
    let key = Key::of::<Volume>(namespace, name);
    world.objects.put(Object { key, status, ..Object::default() });
    world.run_for(Duration::from_millis(1));
}

const DATA: (&str, &str) = ("default", "data");

#[track_caller]
fn refusal(result: Result<ChangeDone, ChangeError>) -> String {
    let Err(ChangeError::Invalid(violations)) = result else { panic!("{result:?}") };
    format!("{}: {}", violations[0].path, violations[0].message)
}

/// The most tasks that run at once within a minute.
fn most_tasks(world: &mut World) -> usize {
    let (until, mut most) = (world.now.mono + MINUTE, 0);
    loop {
        most = most.max(world.master.tasks.values().filter(|task| task.is_live()).count());
        if !world.step(until) {
            return most;
        }
    }
}

fn crash(world: &mut World, app: &str) {
    for instance in world.running(app) {
        world.master.becomes(world.now, &task_of(&instance), TaskState::TaskFailed, None);
    }
    world.run_for(MINUTE);
}

#[test]
fn an_update_stops_a_database_first_unless_its_volume_is_shared_by_hand() {
    for (status, most) in [
        (json!({"database": "Redis"}), 1),
        (json!({"mode": "single-writer"}), 1),
        (json!({"database": "Redis", "mode": "shared"}), 2),
        (json!({}), 2),
    ] {
        let mut world = World::with_feed(1, 2);
        put_volume(&mut world, DATA, status.clone());
        let spec = RunSpec { upgrade: START_FIRST, ..with_volumes("/db", 1, &["data"]) };
        world.deploy(std::slice::from_ref(&spec));
        world.put(changed(spec, 2)).unwrap();
        assert_eq!(most_tasks(&mut world), most, "{status}");
        assert_eq!(world.revisions("/db"), "2", "{status}");
    }
}

#[test]
fn a_second_writer_is_refused_and_one_from_before_the_limit_runs_until_it_ends() {
    let mut world = World::with_feed(1, 2);
    world.deploy(&[with_volumes("/db", 2, &["data"])]);
    put_volume(&mut world, DATA, json!({"mode": "single-writer"}));
    world.put(with_volumes("/db", 2, &["data"])).unwrap();
    world.run_for(MINUTE);
    assert_eq!(world.running("/db").len(), 2);
    for refused in
        [world.change(scale("/db", 3), false), world.put(with_volumes("/b", 1, &["data"]))]
    {
        assert!(refusal(refused).contains("single-writer, and /db writes to it"));
    }
    let preview = PutApp { spec: with_volumes("/b", 1, &["data"]).into(), expect: Expect::Any };
    world.change(RootChange::PreviewApps(vec![preview]), false).expect("/db may be removed first");
    let mut reader = with_volumes("/reader", 1, &["data"]);
    reader.container.as_mut().unwrap().volumes[0].read_only = true;
    world.deploy(&[reader]);

    crash(&mut world, "/db");
    assert_eq!(world.running("/db").len(), 1);
    assert!(why(&mut world, "/db").starts_with("it waits for the volume data: it has the mode"));
    put_volume(&mut world, DATA, json!({"mode": "shared"}));
    world.run_for(MINUTE);
    assert_eq!(world.running("/db").len(), 2);
}

#[test]
fn a_new_database_with_two_instances_is_scaled_back_without_force() {
    let mut world = World::with_feed(1, 2);
    world.put(with_volumes("/db", 2, &["data"])).unwrap();
    put_volume(&mut world, DATA, json!({"database": "Redis"}));
    assert_eq!(most_tasks(&mut world), 1);
    let running = task_of(&world.running("/db")[0]);
    world.change(scale("/db", 1), false).unwrap();
    world.run_until_deployed();
    assert_eq!(task_of(&world.only("/db")), running);
}

#[test]
fn an_instance_waits_for_the_end_of_a_job_that_writes_to_its_volume() {
    let mut world = World::with_feed(1, 2);
    let writers = json!([{"instance": "c", "app": "repair", "disk": "d"}]);
    put_volume(&mut world, DATA, json!({"mode": "single-writer", "writers": writers}));
    world.put(with_volumes("/db", 1, &["data"])).unwrap();
    assert_eq!(most_tasks(&mut world), 0);
    assert!(why(&mut world, "/db").contains("and repair writes to it"));
    put_volume(&mut world, DATA, json!({"mode": "single-writer"}));
    world.run_until_deployed();
}

#[test]
fn an_app_follows_a_move_and_waits_for_any_other_volume_until_a_user_accepts_it() {
    let mut world = World::with_feed(1, 2);
    let spec = with_volumes("/db", 1, &["data"]);
    world.deploy(std::slice::from_ref(&spec));
    put_volume(&mut world, DATA, json!({"id": "first"}));
    let sample = include_str!("../../../../tests/formats/0.4.0/remembered-volumes.json");
    let row: Value = serde_json::from_slice(&world.store["current:/db"]).unwrap();
    assert_eq!(row["revisions"], serde_json::from_str::<Value>(sample).unwrap());
    put_volume(&mut world, DATA, json!({"id": "copy", "lineage": "first"}));
    crash(&mut world, "/db");
    let running = world.only("/db");

    world.stop();
    put_volume(&mut world, DATA, json!({"id": "second"}));
    world.restart();
    world.list_agents(&[Active; 2]);
    world.run_for(MINUTE);
    assert!(refusal(world.put(changed(spec, 1))).contains("not the one that it had"));
    assert_eq!(task_of(&world.only("/db")), task_of(&running));
    crash(&mut world, "/db");
    assert!(world.running("/db").is_empty());
    let command = "`meros volume accept data --namespace default --replaces first`";
    assert!(why(&mut world, "/db").ends_with(command), "{}", why(&mut world, "/db"));
    put_volume(&mut world, DATA, json!({"id": "second", "replaces": ["first"]}));
    world.run_for(MINUTE);
    assert_eq!(world.running("/db").len(), 1);

    put_volume(&mut world, DATA, json!({"id": "first"}));
    crash(&mut world, "/db");
    assert!(why(&mut world, "/db").ends_with("--replaces second`"), "older data is other data");
    world.change(RootChange::DeleteApp(id("/db")), true).unwrap();
    world.deploy(&[with_volumes("/db", 1, &["data"])]);
}

#[test]
fn neither_a_new_role_nor_a_new_namespace_leaves_a_volume_behind() {
    let mut world = World::with(1, 2, |config| config.role = "shop".into());
    world.master.role = "shop";
    put_volume(&mut world, ("default", "data-0"), json!({"id": "numbered"}));
    put_volume(&mut world, DATA, json!({"id": "plain"}));
    let ordered =
        RunSpec { ordered: Some(Ordered::default()), ..with_volumes("/shop/db", 0, &["data"]) };
    let in_shop = |spec| RunSpec { role: "shop".into(), ..spec };
    world.deploy(&[ordered.clone(), in_shop(with_volumes("/shop/web", 0, &["data"]))]);
    put_namespace(&mut world, "shop", 1 << 20);

    world.change(scale("/shop/web", 1), false).unwrap();
    assert_eq!(most_tasks(&mut world), 0);
    assert!(
        why(&mut world, "/shop/web").starts_with("its volume data is in the namespace default")
    );
    let refused = refusal(world.put(in_shop(ordered.clone())));
    assert!(
        refused.starts_with("/role: can't be changed yet: its volume data-0 is in"),
        "{refused}"
    );
    put_volume(&mut world, ("shop", "data-0"), json!({"id": "copy", "replaces": ["numbered"]}));
    world.put(in_shop(ordered)).unwrap();
}

#[test]
fn an_update_whose_constraints_exclude_the_agent_of_its_volume_stops_nothing() {
    let mut world = World::with_feed(1, 2);
    put_volume(&mut world, DATA, json!({}));
    world.deploy(&[with_volumes("/db", 1, &["data"])]);
    let on = |host: &str| {
        let (field, value) = ("hostname".into(), Some(host.into()));
        let constraints = vec![Constraint { field, operator: Operator::Is, value }];
        RunSpec { constraints, ..with_volumes("/db", 1, &["data"]) }
    };
    let host = world.only("/db").agent().unwrap().hostname.clone();
    let refused = refusal(world.put(on("other")));
    assert!(refused.starts_with(&format!("/constraints: they exclude {host}")), "{refused}");
    world.deploy(&[on(&host)]);
}

/// The instances with data that are to run after `change`, among four that have started one after the other.
fn kept_by(
    seed: u64,
    selection: KillSelection,
    change: fn(&mut World, RunSpec),
) -> Vec<InstanceId> {
    let mut world = World::with_feed(seed, 4);
    let upgrade = UpgradeStrategy { minimum_health_capacity: 0.0, maximum_over_capacity: 0.0 };
    for count in 1..=4 {
        world.deploy(&[RunSpec { kill_selection: selection, upgrade, ..app("/db", count) }]);
    }
    let spec = world.give_volumes("/db");
    world.list_agents(&[Active; 4]);
    world.run_for(MINUTE);
    change(&mut world, RunSpec { instances: 2, ..spec });
    world.run_for(MINUTE);
    let view = world.view();
    let kept = view.instances_of(&id("/db")).filter(|it| it.goal == Goal::Running && it.has_data());
    kept.map(|instance| instance.id.clone()).collect()
}

#[test]
fn every_way_to_fewer_instances_keeps_the_persistent_volumes_that_scaling_keeps() {
    let ways: [fn(&mut World, RunSpec); 3] = [
        |world, spec| _ = world.put(changed(spec, 1)).unwrap(),
        |world, spec| {
            world.deploy(&[RunSpec { instances: 0, ..spec.clone() }]);
            world.restart();
            world.put(spec).unwrap();
        },
        |world, spec| {
            world.put(changed(RunSpec { instances: 4, ..spec.clone() }, 1)).unwrap();
            world.change(crate::world::put(changed(spec, 1)), true).unwrap();
        },
    ];
    for seed in 0..8 {
        for selection in [KillSelection::YoungestFirst, KillSelection::OldestFirst] {
            let expected = kept_by(seed, selection, |world, spec| _ = world.put(spec).unwrap());
            assert_eq!(expected.len(), 2);
            for (number, way) in ways.into_iter().enumerate() {
                assert_eq!(
                    kept_by(seed, selection, way),
                    expected,
                    "{seed} {selection:?} {number}"
                );
            }
        }
    }
}

#[test]
fn a_change_names_the_apps_that_lose_the_volumes_of_their_images() {
    let mut world = World::with_feed(1, 2);
    for (name, expected) in [
        ("/with-volume", vec![EmptyStart::ImageVolume { app: id("/with-volume") }]),
        ("/plain", Vec::new()),
    ] {
        let spec = RunSpec { container: docker(Vec::new()), ..app(name, 1) };
        world.deploy(std::slice::from_ref(&spec));
        assert_eq!(world.change(scale(name, 2), false).unwrap().empty_starts, []);
        world.run_until_deployed();
        assert_eq!(world.put(changed(spec, 1)).unwrap().empty_starts, expected);
        world.run_until_deployed();
        assert_eq!(world.change(scale(name, 0), false).unwrap().empty_starts, expected);
    }
}

fn mounting(name: &str, path: &str) -> RunSpec {
    let mut spec = with_volumes("/db", 1, &[name]);
    spec.container.as_mut().unwrap().volumes[0].container_path = path.into();
    spec
}

fn with_next_image(mut spec: RunSpec) -> RunSpec {
    spec.container.as_mut().unwrap().engine = docker(Vec::new()).unwrap().engine;
    spec
}

#[test]
fn each_change_that_hides_data_from_its_app_is_warned_of_or_refused() {
    let left = EmptyStart::LeftDatabase { app: id("/db"), volume: "data".into() };
    let moved = EmptyStart::MovedDatabase { app: id("/db"), volume: "data".into() };
    let renamed = EmptyStart::NewVolume { app: id("/db"), from: "data".into(), to: "new".into() };
    let (first, redis) = (mounting("data", "/data"), Some("Redis"));
    for (database, next, warnings) in [
        (redis, changed(mounting("data", "/data/"), 1), Some(vec![])),
        (redis, mounting("new", "/data"), None),
        (redis, mounting("new", "/other"), None),
        (redis, mounting("existing", "/data"), Some(vec![left.clone()])),
        (redis, with_volumes("/db", 1, &[]), Some(vec![left])),
        (redis, with_next_image(mounting("data", "/other")), Some(vec![moved])),
        (None, mounting("new", "/data"), Some(vec![renamed])),
        (None, mounting("existing", "/data"), Some(vec![])),
        (None, mounting("data", "/other"), Some(vec![])),
    ] {
        let mut world = World::with_feed(1, 2);
        put_volume(&mut world, DATA, json!({"database": database}));
        put_volume(&mut world, ("default", "existing"), json!({}));
        world.deploy(std::slice::from_ref(&first));
        let result = world.put(next);
        match warnings {
            Some(warnings) => assert_eq!(result.unwrap().empty_starts, warnings),
            None => assert!(refusal(result).contains("volume create new --namespace default")),
        }
    }
}

#[test]
fn the_same_program_keeps_the_place_of_its_database_in_the_volume() {
    const USUAL: &str = "/var/lib/postgresql/data";
    let database = |(path, directory): (&str, Option<&str>)| RunSpec {
        env: directory.map(|it| ("PGDATA".into(), it.into())).into_iter().collect(),
        ..mounting("data", path)
    };
    for (old, new, is_refused) in [
        ((USUAL, None), ("/var/lib/postgresql", None), true),
        ((USUAL, None), ("/data", None), true),
        ((USUAL, None), (USUAL, Some("/var/lib/postgresql/data/pgdata")), true),
        (("/pg", Some("/pg/data")), ("/pg", None), true),
        (("/pg", Some("/pg/data")), ("/srv", Some("/pg/data")), true),
        ((USUAL, None), (USUAL, Some("/var/lib/postgresql/data/")), false),
        ((USUAL, None), ("/pg", Some("/pg")), false),
        (("/pg", Some("/pg/data")), ("/srv", Some("/srv/data")), false),
        (("/pg", Some("/pg")), (USUAL, None), false),
        (("/mistake", None), (USUAL, None), false),
    ] {
        let mut world = World::with_feed(1, 2);
        put_volume(&mut world, DATA, json!({"database": "PostgreSQL"}));
        world.deploy(&[database(old)]);
        let result = world.put(database(new));
        assert_eq!(result.is_err(), is_refused, "{old:?} {new:?}: {result:?}");
        match is_refused {
            true => assert!(refusal(result).contains("without the files of its database")),
            false => assert_eq!(result.unwrap().empty_starts, [], "{old:?} {new:?}"),
        }
        world.run_until_deployed();
        world.change(scale("/db", 0), false).unwrap();
        world.run_until_deployed();
        world.put(RunSpec { instances: 0, ..database(new) }).unwrap();
    }
}

#[test]
fn no_rollback_leaves_a_database_without_a_volume() {
    for (database, earlier, is_refused) in [
        (Some("Redis"), with_volumes("/db", 1, &[]), true),
        (Some("Redis"), mounting("existing", "/logs"), true),
        (Some("Redis"), mounting("existing", "/data"), false),
        (None, with_volumes("/db", 1, &[]), false),
    ] {
        let mut world = World::with_feed(1, 2);
        put_volume(&mut world, DATA, json!({"database": database}));
        put_volume(&mut world, ("default", "existing"), json!({}));
        world.deploy(&[mounting("data", "/data")]);
        let mut group = PutGroup {
            is_rollback: true,
            dry_run: true,
            ..PutGroup::of(&world.view().root, id("/"))
        };
        group.apps.insert(id("/db"), earlier.clone().into());
        assert_eq!(world.change(RootChange::PutGroup(group), false).is_err(), is_refused);
        let earlier = PutApp { spec: earlier.into(), expect: Expect::Any };
        let result = world.change(RootChange::RestoreApp(earlier), false);
        assert_eq!(
            format!("{result:?}").contains("lacks the volume data"),
            is_refused,
            "{result:?}"
        );
        assert_eq!(result.is_ok(), !is_refused);
    }
}

#[test]
fn a_renamed_database_is_refused_for_each_number_and_after_an_update_that_never_ran() {
    let mut world = World::with_feed(1, 2);
    for name in ["data", "data-0", "data-1", "new-0"] {
        put_volume(&mut world, ("default", name), json!({"database": "Redis"}));
    }
    let ordered = |name| RunSpec {
        ordered: Some(Ordered::default()),
        ..with_volumes("/ordered", 0, &[name])
    };
    world.deploy(&[ordered("data"), mounting("data", "/data")]);
    assert!(refusal(world.put(ordered("new"))).contains("volume create new-1 "));

    world.put(RunSpec { upgrade: START_FIRST, ..app("/db", 1) }).unwrap();
    let forced = world.change(put(mounting("new", "/data")), true);
    assert!(refusal(forced).contains("volume create new "));
}

#[test]
fn an_app_that_is_created_again_with_or_without_numbers_does_not_start_empty() {
    for (with_data, wanted, ordered) in
        [("data", "data-0", Some(Ordered::default())), ("data-0", "data", None)]
    {
        let mut world = World::with_feed(1, 2);
        put_volume(&mut world, ("default", with_data), json!({}));
        let spec = RunSpec { ordered, ..with_volumes("/db", 1, &["data"]) };
        assert!(refusal(world.put(spec.clone())).contains(&format!("volume create {wanted} ")));
        put_volume(&mut world, ("default", wanted), json!({}));
        world.put(spec).unwrap();
    }
}

#[test]
fn an_app_gets_a_role_in_another_namespace_only_with_its_secrets() {
    let mut world = World::with_feed(1, 2);
    world.objects.store("pw");
    world.run_for(MINUTE);
    let spec = with_secret(app("/shop/db", 1), "pw");
    send(&mut world, &put(spec.clone()), false).unwrap();
    world.run_until_deployed();
    put_namespace(&mut world, "shop", 1 << 20);
    let adopted = put(RunSpec { role: "shop".into(), ..spec });
    let why = refusal(send(&mut world, &adopted, false));
    assert!(why.contains("meros secret create pw FILE --namespace shop"), "{why}");
    assert_eq!(world.running("/shop/db").len(), 1);
}
