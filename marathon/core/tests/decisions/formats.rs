//! Rows that release 0.3.0 wrote: see `tests/formats`.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_marathon_core::Marathon;
use meros_marathon_core::apps::{Budget, Share};
use meros_marathon_core::deployment::Pause;
use meros_marathon_core::instances::{Attempts, End};
use meros_marathon_core::reconciler::history::RevisionState::{Abandoned, Stable, Updating};
use meros_marathon_core::reconciler::{Reason, Wait};
use serde_json::Value;

use crate::world::{World, id};

/// A world without agents whose Marathon has just read these rows.
fn recovered(sample: &str) -> World {
    let rows: BTreeMap<String, Value> = serde_json::from_str(sample).unwrap();
    let rows = rows.into_iter().map(|(key, value)| (key, serde_json::to_vec(&value).unwrap()));
    let mut world = World::new(1, 0);
    world.run_for(Duration::from_secs(600));
    world.marathon = Marathon::recover(world.config.clone(), 1, world.now, rows).unwrap();
    world
}

#[test]
fn stored_revisions_allowances_budgets_and_evictions_are_found_again() {
    let sample = include_str!("../../../../tests/formats/0.3.0/marathon-rows.json");
    let mut world = recovered(sample);
    let before = world.view();
    world.batch(Vec::new());
    let view = world.view();
    assert_eq!(view.instances, before.instances, "nothing is started or stopped");

    let history = view.history_of(&id("/db"));
    let states = Vec::from_iter(history.iter().map(|it| (it.number, it.state)));
    assert_eq!(states, [(1, Stable), (2, Abandoned), (3, Updating)]);
    assert_eq!(history[2].spec.budget, Some(Budget::MaxUnavailable(Share::Count(1))));
    assert!(!history[2].spec.placement.is_default());
    assert_eq!(view.revisions_of(&id("/db")).pause(), Some(&Pause::Approval));
    assert!(view.revisions_of(&id("/web")).is_held());
    let web = view.instances_of(&id("/web")).find(|it| it.leaving.is_some()).unwrap();
    assert_eq!(web.leaving.as_ref().unwrap().reason, Reason::Drain);
    assert_eq!(world.marathon.wait_of(&web.id), Some(Wait::Room));
}

#[test]
fn stored_slots_counts_of_restarts_and_ends_are_found_again() {
    let sample = include_str!("../../../../tests/formats/0.3.0/marathon-instances.json");
    let mut world = recovered(sample);
    world.batch(Vec::new());
    let view = world.view();
    let found = view
        .instances_of(&id("/seed"))
        .map(|it| (it.slot, it.end, it.attempts != Attempts::default()));
    let mut found = Vec::from_iter(found);
    found.sort_by_key(|it| it.0);
    let expected = [
        (Some(1), Some(End::GivenUp), true),
        (Some(2), Some(End::Complete), false),
        (Some(3), None, true),
    ];
    assert_eq!(found, expected);
    assert_eq!(view.instances_of(&id("/seed")).filter(|it| it.image_home.is_some()).count(), 1);
    assert_eq!(view.restarts.of(&view.root.apps[&id("/seed")]).map(|it| it.count), Some(2));
}

#[test]
fn a_stored_app_stays_with_the_value_that_a_rollback_has_returned_to() {
    let sample = include_str!("../../../../tests/formats/0.3.0/marathon-secrets.json");
    let rows: BTreeMap<String, Value> = serde_json::from_str(sample).unwrap();
    let mut world = World::new(1, 1);
    world.store.extend(rows.into_iter().map(|(key, value)| (key, value.to_string().into_bytes())));
    (0..2).for_each(|_| world.objects.store("db"));
    world.restart();
    world.run_for(Duration::from_secs(60));
    assert_eq!((world.running("/db").len(), world.objects.claimed()), (2, vec!["db@1".into()]));
    assert_eq!(world.view().root.apps[&id("/db")].used_secrets().len(), 2);
}

#[test]
fn the_stored_history_of_a_namespace_is_found_again() {
    let sample = include_str!("../../../../tests/formats/0.3.0/marathon-history.json");
    let rows: BTreeMap<String, Value> = serde_json::from_str(sample).unwrap();
    let mut world = crate::space::shop();
    world.store.extend(rows.into_iter().map(|(key, value)| (key, value.to_string().into_bytes())));
    world.restart();
    world.run_for(Duration::from_secs(1));
    let (view, shop) = (world.view(), id("/shop"));
    let versions = view.root_history.versions_of(&view.root, &shop).into_iter();
    let roots = versions.map(|it| view.root_history.at(&view.root, &shop, it).unwrap());
    assert_eq!(Vec::from_iter(roots.map(|it| it.groups_within(&shop).count())), [1, 0]);
}

#[test]
fn a_stored_ordered_app_keeps_its_numbers_and_rests_at_its_partition() {
    let sample = include_str!("../../../../tests/formats/0.3.0/marathon-ordered.json");
    let mut world = recovered(sample);
    world.batch(Vec::new());
    let (view, db) = (world.view(), id("/db"));
    let target = &view.root.apps[&db];
    let ordered = target.ordered.as_ref().unwrap();
    assert_eq!((ordered.partition, &*ordered.before_stop.as_ref().unwrap().argv[0]), (2, "leave"));
    let staying = view.instances_of(&db).filter(|it| it.counts());
    let mut found =
        Vec::from_iter(staying.map(|it| (it.number(), it.spec.version >= target.revision())));
    found.sort_unstable();
    assert_eq!(found, [(Some(0), false), (Some(1), false), (Some(2), true)]);
    assert!(view.revisions_of(&db).is_unfinished());
}
