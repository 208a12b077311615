//! Jobs wait for their secrets, claim them, and get none of another namespace.

use std::sync::Arc;

use meros_batch_core::run::RunResult;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::secret::Secret;
use meros_objects::{Event, Key, Object};
use meros_proto::v1::TaskState;
use serde_json::{Value, json};

use crate::world::{Crash, World};

fn job(id: &str, source: &str) -> Value {
    json!({"id": id, "task": {"cmd": "work", "secrets": [{"source": source, "env": "S"}]}})
}

fn create(world: &mut World, key: Key) {
    world.change_object(Event::Put(Arc::new(Object { key, ..Object::default() })));
    world.pass(1);
}

fn claimed(world: &World) -> Value {
    world.objects.list("secret-claim", None).map(|it| it.spec["references"].clone()).collect()
}

#[test]
fn a_run_waits_for_its_secret_and_keeps_its_claim_until_it_ends() {
    let mut world = World::with(&[job("a", "db")]);
    let run = world.start("a");
    assert_eq!(world.why(run), "it waits for a secret: there is no secret db in namespace default");
    assert_eq!((world.launched.len(), claimed(&world)), (0, json!([["db"]])));
    create(&mut world, Key::of::<Secret>("default", "db"));
    assert_eq!(world.running().len(), 1);

    world.put(job("a", "config:other")).unwrap();
    world.round(Some(Crash::BeforeEffects));
    world.pass(5);
    assert_eq!(claimed(&world), json!([["config:other", "db"]]));
    world.exit_all(0);
    assert_eq!(claimed(&world), json!([["config:other"]]));
    world.batch.delete_job("a", false).unwrap();
    world.round(Some(Crash::BeforeEffects));
    world.pass(5);
    assert_eq!(claimed(&world), json!([]));
}

#[test]
fn a_task_that_lacks_an_external_secret_is_no_failure() {
    let mut world = World::with(&[job("a", "vault:db")]);
    world.launches_as = TaskState::TaskStarting;
    let run = world.start("a");
    for _ in 0..3 {
        world.report(&world.running()[0], TaskState::TaskFailed, "Missing secret: Vault has no db");
        world.pass(1);
        assert!(world.why(run).starts_with("it waits for a secret: Vault has no db"));
        world.pass(5);
    }
    world.exit_all(0);
    assert_eq!(world.runs("a")[0].result, Some(RunResult::Succeeded));
}

#[test]
fn a_job_of_a_namespace_gets_no_secret_of_another() {
    let mut world = World::with(&[]);
    let (key, spec) = (Key::of::<Namespace>("", "shop"), json!({"privileges": ["host"]}));
    world.change_object(Event::Put(Arc::new(Object { key, spec, ..Object::default() })));
    create(&mut world, Key::of::<Secret>("default", "db"));
    world.put(job("shop.a", "db")).unwrap();
    let run = world.start("shop.a");
    assert!(world.launched.is_empty() && world.why(run).starts_with("it waits for a secret"));
    assert_eq!(world.objects.list("secret-claim", Some("default")).count(), 0);
    // This world makes offers only in the role `*`.
    create(&mut world, Key::of::<Secret>("shop", "db"));
    assert!(world.launched.is_empty());
    assert_eq!(world.why(run), "no offers for the role 'shop'");
}
