//! Simulation of Raft groups from a seed. Members crash and lose unsynced data. The network delays,
//! drops, duplicates and reorders messages, and is partitioned in one or both directions. Members
//! are added and removed. In the end, everything recovers, and the group must settle. Its log
//! contains operations of the state store: clients read and write all the time, and their results
//! must be linearizable.
//!
//! `MEROS_SIM_SEED_START` and `MEROS_SIM_SEEDS` choose the seeds, as in the simulation of the whole
//! cluster. [`invariants`] checks the invariants.

#[path = "../../../store/tests/concurrent/asking.rs"]
mod asking;
#[path = "../../../../tests/sim/linearizable.rs"]
mod linearizable;
#[path = "../../../store/tests/concurrent/rows.rs"]
mod rows;

mod clients;
mod invariants;
mod member;
mod replica;
mod world;

use world::{Summary, World};

/// With the system's allocator a quarter of a run is spent on memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let start = number("MEROS_SIM_SEED_START").unwrap_or(0);
    start..start + number("MEROS_SIM_SEEDS").unwrap_or(300)
}

#[test]
fn committed_entries_are_never_lost_or_changed() {
    let mut summary = Summary::default();
    let seeds = seeds();
    let count = seeds.end - seeds.start;
    let mut failed = Vec::new();
    for seed in seeds {
        match std::panic::catch_unwind(|| World::new(seed).run()) {
            Ok(one) => summary.add(&one),
            Err(_) => failed.push(seed),
        }
    }
    println!("{count} seeds: {summary:?}");
    assert!(
        failed.is_empty(),
        "seeds that failed: {failed:?}; replay one: MEROS_SIM_SEED_START=<seed> MEROS_SIM_SEEDS=1 \
         cargo test -p meros-master-raft --test simulation"
    );
    // A simulation in which nothing happens proves nothing.
    assert!(summary.acknowledged > 20 * count, "{summary:?}");
    if count >= 100 {
        let Summary { terms, deaths, snapshots, changes, reads, .. } = summary;
        assert!(
            [terms, deaths, snapshots, changes, reads].iter().all(|of| *of > count),
            "{summary:?}"
        );
    }
}

#[test]
fn a_leader_that_is_left_alone_during_a_transfer_goes_on() {
    World::new(1_000_783).run();
}

#[test]
fn a_repeated_deletion_may_find_a_row_that_the_first_did_not() {
    World::new(1_006_759).run();
}

#[test]
fn a_seed_always_leads_to_the_same_history() {
    for seed in [3, 4] {
        assert_eq!(World::new(seed).run(), World::new(seed).run(), "seed {seed}");
    }
}
