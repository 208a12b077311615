//! An update of an app without checks keeps the old instance until the new one listens and has stayed up.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::deployment::Pause;
use meros_marathon_core::reconciler::history::RevisionState::{self, Stable, Superseded, Updating};
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::TaskId;
use meros_proto::v1::TaskState;

use crate::routes::{resume, routed};
use crate::world::{World, app, changed, id, task_of};

const SECOND: Duration = Duration::from_secs(1);

fn published() -> RunSpec {
    let mut spec = app("/a", 1);
    spec.ports[0].labels.insert("MEROS_PUBLISH".into(), "8000".into());
    spec
}

/// Begins an update, in which nothing but the old instance listens, if that does. Returns its task.
fn updating(version: ClusterVersion, spec: RunSpec, old_listens: bool) -> (World, TaskId) {
    let mut world = World::new(1, 3);
    world.objects.put(VersionOfCluster::object(version));
    world.put(spec.clone()).unwrap();
    world.run_until_deployed();
    let old = task_of(&world.only("/a"));
    world.services.manners.failing = if old_listens { 0.0 } else { 1.0 };
    world.put(changed(spec, 1)).unwrap();
    world.services.manners.failing = 1.0;
    (world, old)
}

fn tasks(world: &mut World) -> Vec<TaskId> {
    world.running("/a").iter().map(|instance| task_of(instance)).collect()
}

fn states(world: &mut World) -> Vec<RevisionState> {
    world.view().history_of(&id("/a")).iter().map(|revision| revision.state).collect()
}

fn failure(world: &mut World) -> Option<String> {
    match world.view().revisions_of(&id("/a")).pause() {
        Some(Pause::Failure(why)) => Some(why.clone()),
        _ => None,
    }
}

#[test]
fn the_old_instance_stays_until_the_new_one_listens_and_has_stayed_up() {
    for spec in [published(), routed("a.test", 1)] {
        let (mut world, old) = updating(ClusterVersion::LATEST, spec, true);
        world.run_for(60 * SECOND);
        assert_eq!(tasks(&mut world).len(), 2);
        world.restart();
        world.services.manners.failing = 0.0;
        world.run_for(4 * SECOND);
        assert!(tasks(&mut world).contains(&old));
        assert_eq!(states(&mut world), [Stable, Updating]);
        world.run_until_deployed();
        assert_ne!(task_of(&world.only("/a")), old);
        assert_eq!(states(&mut world), [Superseded, Stable]);
    }
}

#[test]
fn an_instance_that_never_listens_pauses_the_update() {
    let (mut world, old) = updating(ClusterVersion::LATEST, published(), true);
    world.run_for(310 * SECOND);
    assert!(failure(&mut world).unwrap().contains("has not listened"));
    assert!(tasks(&mut world).contains(&old));
    resume(&mut world);
    world.run_for(60 * SECOND);
    assert_eq!(failure(&mut world), None);
    world.services.manners.failing = 0.0;
    world.run_until_deployed();
}

#[test]
fn a_crashing_revision_never_becomes_stable_and_can_be_corrected() {
    let (mut world, old) = updating(ClusterVersion::LATEST, published(), true);
    world.services.manners.failing = 0.0;
    for _ in 0..30 {
        world.run_for(2 * SECOND);
        for task in tasks(&mut world).iter().filter(|task| **task != old) {
            world.master.becomes(world.now, task, TaskState::TaskFailed, None);
        }
    }
    assert!(tasks(&mut world).contains(&old));
    assert_eq!(states(&mut world), [Stable, Updating]);
    assert_eq!(failure(&mut world).unwrap(), "a new instance has failed 3 times");
    world.put(changed(published(), 2)).unwrap();
    world.run_until_deployed();
    assert_ne!(task_of(&world.only("/a")), old);
}

#[test]
fn a_silent_port_holds_up_only_the_update_of_an_app_of_meros_that_has_listened() {
    for (version, spec, old_listens) in [
        (ClusterVersion::LATEST, published(), false),
        (ClusterVersion::LATEST, app("/a", 1), true),
        (ClusterVersion::OLDEST, published(), true),
    ] {
        let (mut world, _) = updating(version, spec, old_listens);
        world.run_for(30 * SECOND);
        assert_eq!(states(&mut world), [Superseded, Stable]);
    }
}
