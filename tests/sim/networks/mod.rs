//! Networks across hosts: the leader's state and the hosts' views, from a seed.
//!
//! Streams are slow and break, agents stop, leaders change, and addresses and subnets are so few that they are reused
//! all the time ([`world`]). [`model`] says without any index what is allowed, and what each host must know in the end.

mod model;
mod scale;
mod world;

use crate::seeds;
use world::World;

/// These runs are much shorter than those of a whole cluster.
const RUNS_PER_SEED: u64 = 5;
const STEPS: usize = 1_500;

#[test]
fn a_reused_address_inherits_no_rights_and_all_views_converge() {
    let chosen = seeds::chosen();
    let mut inherited_by_one = 0;
    for run in chosen.start * RUNS_PER_SEED..chosen.end * RUNS_PER_SEED {
        let mut world = World::new(run);
        let steps = (0..STEPS).try_for_each(|_| {
            world.step();
            model::check_rights(&world).map(|count| inherited_by_one += count)
        });
        let outcome = steps.and_then(|()| {
            world.heal();
            model::check_views(&world)
        });
        if let Err(how) = outcome {
            panic!("MEROS_SIM_SEED_START={} MEROS_SIM_SEEDS=1: {how}", run / RUNS_PER_SEED);
        }
    }
    if chosen.count() >= 10 {
        assert!(inherited_by_one > 0, "no host ever judged by a former owner");
    }
}
