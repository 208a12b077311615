//! Whatever members do, the encoded rows of their namespaces fit, and they can always go back.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Input, RootChange};
use meros_marathon_core::output::{Answer, ChangeDone, ChangeError};
use meros_marathon_core::reconciler::history;
use meros_proto::caller::Caller;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use crate::space::{restore, scale, set_limit, shop};
use crate::world::{World, app, changed, id, put};

/// The framework's id, and the root without its groups.
const OF_NOBODY: usize = 300;

#[test]
fn no_history_stores_more_than_the_limit_or_prevents_going_back() {
    let (mut refused, mut fullest) = (0, 0);
    for seed in 0..8 {
        let (mut world, mut rng) = (shop(), StdRng::seed_from_u64(seed));
        // With few apps, the reserve of one can't hide the growth of another.
        let (apps, limit) =
            [(1, 150_000), (2, 100_000), (3, 170_000), (12, 300_000)][seed as usize % 4];
        set_limit(&mut world, limit);
        for step in 0..200 {
            let name = format!("/shop/a{}", rng.random_range(0..apps));
            let at = format!("seed={seed} step={step} {name}");
            match act(&mut world, &mut rng, &name, step) {
                (Ok(_), _) => {}
                (Err(ChangeError::Invalid(why)), false) => {
                    assert!(why[0].message.contains("store-bytes"), "{at}: {why:?}");
                    refused += 1;
                }
                (Err(error), _) => panic!("{at}: {error:?}"),
            }
            let until = world.now.mono + Duration::from_millis(1 << rng.random_range(0..13));
            loop {
                let stored = world.store.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>();
                assert!(stored <= limit + OF_NOBODY, "{at}: {stored} bytes");
                fullest = fullest.max(stored * 100 / limit);
                if !world.step(until) {
                    break;
                }
            }
            world.trace.clear();
            world.master.behaviour.failing = if step % 50 < 35 { 0.0 } else { 0.5 };
            if rng.random_ratio(1, 40) {
                world.restart();
                world.run_for(Duration::from_secs(1));
            }
        }
    }
    assert!(refused > 30 && fullest > 50, "{refused} refusals, {fullest}% full");
}

/// Changes an app at random. Also says whether that has to be possible.
fn act(
    world: &mut World,
    rng: &mut StdRng,
    name: &str,
    step: usize,
) -> (Result<ChangeDone, ChangeError>, bool) {
    let view = world.view();
    let mut fresh = changed(RunSpec { role: "shop".into(), ..app(name, 0) }, step);
    fresh.instances = rng.random_range(0..6);
    fresh.env.insert("FILL".into(), "\"".repeat(1 << rng.random_range(0..14)));
    let running = view.instances_of(&id(name)).map(|it| it.spec.version_info.last_config_change);
    let running = BTreeSet::from_iter(running);
    let current = view.root.apps.get(&id(name));
    let plan = view.deployments.iter().find(|it| it.plan.affected.contains_key(&id(name)));
    let revisions = view.history_of(&id(name));
    let earlier = history::rollback_target(&revisions);
    // A rollback needs a fourth version.
    let kept = revisions.last().into_iter().chain(earlier);
    let kept = BTreeSet::from_iter(kept.map(|it| it.spec.version_info.last_config_change));
    let can_return = running.union(&kept).count() <= 3;
    let (change, is_certain) = match (rng.random_range(0..12), current, earlier, plan) {
        (0 | 1, _, _, Some(deployment)) => {
            let (caller, id) = (Caller::default(), deployment.plan.id.clone());
            let undo = |reply| Input::CancelDeployment { caller, reply, id, force: false };
            let Answer::Changed(result) = world.ask(undo) else { panic!("another answer") };
            return (result, can_return);
        }
        (2, Some(_), ..) => (RootChange::DeleteApp(id(name)), true),
        (3, Some(_), ..) => (RootChange::RestartApp(id(name)), false),
        (4 | 5, Some(it), ..) => (scale(name, it.instances + 1), false),
        (6 | 7, Some(it), ..) => (scale(name, it.instances.saturating_sub(1)), true),
        (8, Some(it), Some(earlier), _) => {
            (restore(RunSpec { instances: it.instances, ..(*earlier.spec).clone() }), can_return)
        }
        (9, Some(it), ..) => {
            let any = view.versions[&it.id].values().choose(rng).unwrap();
            (restore(RunSpec { instances: it.instances, ..(**any).clone() }), can_return)
        }
        _ => (put(fresh), false),
    };
    (world.change(change, true), is_certain)
}
