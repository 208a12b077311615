//! The tasks of jobs go where the cluster's volumes are.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Event, Key, Object};
use meros_proto::cluster_version::ClusterVersion;
use serde_json::{Value, json};

use crate::world::World;

fn job(name: &str) -> Value {
    let volume = json!({"containerPath": "/data", "external": {"name": name, "provider": "meros"}});
    json!({"completions": 8, "task": {"cpus": 1, "docker": {"image": "i", "volumes": [volume]}}})
}

fn agents(world: &World) -> BTreeSet<&str> {
    world.launched.iter().map(|it| it.agent_id.as_ref().unwrap().value()).collect()
}

#[test]
fn a_run_waits_for_the_agent_that_has_its_volume() {
    let mut world = World::with(&[job("db")]);
    let status = json!({"agent": {"id": "agent2", "hostname": "host2"}});
    let key = Key::of::<Volume>("default", "db");
    world.change_object(Event::Put(Arc::new(Object { key, status, ..Object::default() })));
    let run = world.start("a");
    let why = "no agent fits: 1 without its volume; it needs the volume db on host2 (agent agent2)";
    assert_eq!(world.why(run), why);
    world.offered.push_back("agent2");
    world.pass(1);
    assert_eq!(agents(&world), ["agent2"].into());
}

#[test]
fn tasks_that_share_a_new_volume_go_to_one_agent() {
    let mut world = World::with(&[job("db")]);
    world.offered = ["agent", "agent2", "agent3"].into();
    world.start("a");
    for _ in 0..3 {
        world.exit(&world.running()[0], 0);
        world.pass(1);
    }
    assert_eq!((world.launched.len(), agents(&world).len()), (7, 1));
}

#[test]
fn a_bad_name_and_a_job_on_every_agent_are_refused() {
    let mut world = World::with(&[]);
    let refusal = |world: &mut World, job| format!("{:?}", world.put(job).unwrap_err());
    assert!(refusal(&mut world, job("../db")).contains("no valid name"));
    let everywhere = json!({"everyAgent": true, "task": job("db")["task"]});
    assert!(refusal(&mut world, everywhere).contains("named volume"));
}

#[test]
fn a_run_waits_while_the_name_leads_to_another_volume_until_a_user_accepts_that() {
    let mut world = World::with(&[job("data")]);
    let key = Key::of::<Volume>("default", "data");
    let put =
        |status| Event::Put(Arc::new(Object { key: key.clone(), status, ..Object::default() }));
    world.change_object(Event::Put(VersionOfCluster::object(ClusterVersion::LATEST).into()));
    world.change_object(put(json!({"id": "first", "generation": 1})));
    world.pass(1);
    let sample = include_str!("../../../../../tests/formats/0.4.0/remembered-volumes.json");
    let row: Value = serde_json::from_slice(&world.rows["state:a"]).unwrap();
    assert_eq!(row[1]["volumes"], serde_json::from_str::<Value>(sample).unwrap()["volumes"]);

    world.change_object(Event::Remove(key.clone()));
    world.restart();
    world.pass(1);
    let run = world.start("a");
    assert!(world.why(run).starts_with("its volume data no longer exists"), "{}", world.why(run));
    assert!(world.why(run).contains("meros volume reinstate"), "{}", world.why(run));
    world.change_object(put(json!({"id": "second", "generation": 1})));
    world.pass(1);
    assert!(world.why(run).ends_with("--replaces first`") && world.launched.is_empty());
    world.change_object(put(json!({"id": "second", "generation": 1, "replaces": ["first"]})));
    world.pass(1);
    assert!(!world.launched.is_empty());
}
