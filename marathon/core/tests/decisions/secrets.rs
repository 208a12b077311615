//! New values of secrets, rollbacks, claims, and secrets that are missing.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Rollout, RunSpec, SecretSource, Share, UpgradeStrategy};
use meros_marathon_core::input::{Expect, Input, MasterEvent, PutApp, RootChange};
use meros_marathon_core::instances::TaskUpdate;
use meros_marathon_core::output::{ChangeDone, ChangeError};
use meros_proto::caller::Caller;
use meros_proto::v1::TaskState;
use meros_service_core::ObjectEvent;

use crate::world::{Crash, World, app, changed, id, put, task_of};

const A_WHILE: Duration = Duration::from_secs(60);

/// The same app with a variable from `source`.
pub(crate) fn with_secret(mut spec: RunSpec, source: &str) -> RunSpec {
    spec.secrets.sources.insert("s".into(), SecretSource { source: source.into(), key: None });
    spec.secrets.variables.insert("S".into(), "s".into());
    spec
}

/// Repeats a change until its secrets are claimed, as the shell does.
pub(crate) fn send(
    world: &mut World,
    change: &RootChange,
    force: bool,
) -> Result<ChangeDone, ChangeError> {
    for _ in 0..3 {
        match world.change(change.clone(), force) {
            Err(ChangeError::Unclaimed(_)) => world.run_for(Duration::from_millis(1)),
            result => return result,
        }
    }
    world.change(change.clone(), force)
}

/// `spec` runs, with the first version of the secret `db`.
fn running(spec: &RunSpec) -> World {
    let mut world = World::new(1, 3);
    world.objects.store("db");
    world.run_for(Duration::from_secs(1));
    send(&mut world, &put(spec.clone()), false).unwrap();
    world.run_until_deployed();
    world
}

fn web() -> RunSpec {
    with_secret(app("/a", 2), "db")
}

fn with_canary(spec: RunSpec) -> RunSpec {
    RunSpec {
        rollout: Some(Rollout { steps: vec![Share::Count(1)], ..Rollout::default() }),
        ..spec
    }
}

/// The references with which the running tasks were launched, after a while.
fn references(world: &mut World) -> Vec<String> {
    world.run_for(A_WHILE);
    let running = Vec::from_iter(world.running("/a").iter().map(|it| task_of(it).to_proto()));
    let launches = world.calls.iter().flat_map(|call| call.tasks());
    let launches = launches.filter(|it| running.iter().any(|id| it.task_id.as_ref() == Some(id)));
    let secrets = launches.flat_map(meros_secrets::places::of_task);
    let mut all =
        Vec::from_iter(secrets.map(|it| it.1.reference.as_ref().unwrap().name().to_owned()));
    all.sort();
    all
}

fn undo(world: &mut World) {
    let id = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::CancelDeployment {
        caller: Caller::default(),
        reply,
        id,
        force: false,
    });
}

#[test]
fn a_new_value_rolls_out_in_steps_and_a_rollback_stays_with_the_old_one() {
    let spec = with_canary(web());
    let mut world = running(&spec);
    for _ in 0..4 {
        world.objects.store("db");
        world.run_for(A_WHILE);
    }
    assert_eq!(references(&mut world), ["db@1", "db@5"]);
    assert_eq!(world.objects.claimed(), ["db@1", "db@5"]);

    undo(&mut world);
    world.restart();
    assert_eq!(references(&mut world), ["db@1", "db@1"]);
    let launched = world.master.launched.len();
    send(&mut world, &put(spec), false).unwrap();
    assert_eq!(references(&mut world), ["db@1", "db@1"]);
    assert_eq!(
        (world.master.launched.len(), world.objects.claimed()),
        (launched, vec!["db@1".into()])
    );

    world.objects.store("db");
    assert_eq!(references(&mut world), ["db@1", "db@6"]);
}

#[test]
fn a_revision_returns_with_its_value_as_long_as_that_is_kept() {
    let mut world = running(&web());
    let spec = Arc::clone(&world.view().root.apps[&id("/a")]);
    let restore = RootChange::RestoreApp(PutApp { spec, expect: Expect::Any });
    world.objects.store("db");
    assert_eq!(references(&mut world), ["db@2", "db@2"]);
    send(&mut world, &restore, false).unwrap();
    assert_eq!(references(&mut world), ["db@1", "db@1"]);
    for _ in 0..2 {
        world.objects.store("db");
        world.run_for(A_WHILE);
    }
    let refusal = format!("{:?}", send(&mut world, &restore, false));
    assert!(refusal.contains("there is no version 1 of the secret db"), "{refusal}");
}

#[test]
fn a_new_value_waits_for_a_users_update_and_locks_no_user_out() {
    let mut world = running(&web());
    send(&mut world, &put(with_canary(web())), false).unwrap();
    world.objects.store("db");
    assert_eq!(references(&mut world), ["db@1", "db@1"]);
    let id = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::ResumeDeployment { reply, id });
    assert_eq!(references(&mut world), ["db@1", "db@2"]);
    send(&mut world, &put(changed(web(), 1)), false).unwrap();
    assert_eq!(references(&mut world), ["db@2", "db@2"]);
}

#[test]
fn no_revision_is_stored_before_its_claim_and_no_claim_outlives_a_crash() {
    let mut world = running(&app("/other", 0));
    world.objects.drops_claims = true;
    assert!(matches!(send(&mut world, &put(web()), false), Err(ChangeError::Unclaimed(_))));
    assert!(world.store.keys().all(|key| !key.contains("/a")));
    world.objects.drops_claims = false;
    for crashes in [false, true] {
        world.run_for(A_WHILE);
        world.put(web()).unwrap_err();
        assert!(!world.objects.remove("db"));
        if crashes {
            world.crash = Some(Crash::BeforeStoring);
        }
        world.run_for(A_WHILE);
        assert_eq!(world.objects.claimed(), [""; 0]);
    }
    send(&mut world, &put(web()), false).unwrap();
    world.run_until_deployed();
    world.change(RootChange::DeleteApp(id("/a")), false).unwrap();
    assert!(!world.objects.remove("db"), "its tasks still run, and the removal can be undone");
    world.run_for(A_WHILE);
    assert!(world.objects.remove("db"));
}

#[test]
fn an_app_waits_for_its_secret_within_one_deployment() {
    let mut world = running(&app("/other", 0));
    let deployment =
        send(&mut world, &put(with_secret(app("/a", 1), "late")), false).unwrap().deployment;
    world.run_for(A_WHILE);
    let view = world.view();
    let why = "it waits for a secret: there is no secret late in namespace default";
    assert_eq!((view.queue[0].blockers[0].to_string(), view.queue[0].delay), (why.into(), None));
    assert!(world.master.launched.is_empty());
    world.objects.store("late");
    world.step(world.now.mono + A_WHILE);
    assert_eq!(world.view().deployments[0].plan.id, deployment);
    assert_eq!(references(&mut world), ["late@1"]);
    assert_eq!(
        (world.view().history_of(&id("/a")).len(), world.objects.claimed()),
        (1, vec!["late@1".into()])
    );
}

#[test]
fn no_instance_stops_for_a_revision_that_lacks_its_secret() {
    let upgrade = UpgradeStrategy { minimum_health_capacity: 0.0, maximum_over_capacity: 0.0 };
    let mut world = running(&web());
    send(&mut world, &put(RunSpec { upgrade, ..with_secret(app("/a", 2), "late") }), false)
        .unwrap();
    assert_eq!(references(&mut world), ["db@1", "db@1"]);
    assert!(world.view().fetches[&id("/a")].to_string().contains("there is no secret late"));
    world.objects.store("late");
    assert_eq!(references(&mut world), ["late@1", "late@1"]);
    assert!(world.objects.remove("db"));
}

#[test]
fn a_task_that_lacks_an_external_secret_uses_up_no_attempt() {
    let mut spec = with_secret(app("/a", 1), "vault:db");
    spec.labels.insert("MEROS_RESTART_MAX_ATTEMPTS".into(), "1".into());
    let mut world = World::new(1, 1);
    world.run_for(Duration::from_secs(1));
    world.put(spec).unwrap();
    for _ in 0..4 {
        world
            .run_until("a launch", |view| view.instances_of(&id("/a")).any(|it| it.task.is_some()));
        let task = task_of(world.view().instances_of(&id("/a")).next().unwrap());
        world.master.tasks.remove(&task);
        let update =
            TaskUpdate::new(task, TaskState::TaskFailed, "Missing secret: Vault has no db".into());
        world.batch(vec![MasterEvent::Status(update).into()]);
        let view = world.view();
        assert_eq!(view.queue[0].blockers[0].to_string(), "it waits for a secret: Vault has no db");
        assert_eq!(view.queue[0].delay, None);
    }
    assert_eq!(references(&mut world), ["vault:db"]);
}

#[test]
fn mesos_gets_references_as_they_were_written() {
    let mut world = World::new(1, 1);
    world.run_for(Duration::from_secs(1));
    let spec = with_secret(app("/a", 1), "/db@password");
    assert!(matches!(world.put(spec.clone()), Err(ChangeError::Invalid(_))));
    world.batch(vec![MasterEvent::Objects(ObjectEvent::Absent).into()]);
    world.put(spec).unwrap();
    assert_eq!(references(&mut world), ["/db@password"]);
}
