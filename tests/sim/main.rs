//! Simulates a whole cluster in one thread, under a virtual clock, from one seed.
//!
//! The cores are the real ones: one master or several with their replicated log, agents, Marathon
//! and the SDK's driver. The simulation injects faults: processes are killed, paused and restarted;
//! connections are cut, blocked and slowed down; masters are partitioned and replaced; disks lose
//! unsynced data; clocks drift and jump. The [`invariants`] are checked at every step with
//! knowledge of the real state. Once no more faults occur, the cluster must converge within bounded
//! time.
//!
//! Start at [`world`]. A process is a core with a simulated shell ([`processes`]), and a run is a
//! number ([`seeds`]). A failure prints the command that replays it; with `MEROS_SIM_TRACE=1` it
//! also prints the events.

mod world;

mod faults;
mod group_users;
mod job_users;
mod leaders;
mod ordered_users;
mod users;

mod endpoints;
mod invariants;
mod processes;
mod volumes;
mod wire;

mod clock;
mod counts;
mod disk;
mod kernel;
mod master_messages;
mod network;
mod operators;
mod schedule;
mod trace;

mod disks;
mod networks;
mod scenarios;
mod seeds;

/// With the system's allocator a quarter of a run is spent on memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[test]
fn random_histories_keep_all_invariants_and_converge() {
    let total = seeds::run_all(seeds::chosen_clusters());
    println!("{total}");
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
    if total.seeds >= 200 {
        assert_eq!(
            total.counts.missing(),
            [""; 0],
            "what should happen somewhere in so many seeds"
        );
    }
}

#[test]
fn random_faults_lose_and_repeat_no_run_of_a_job() {
    let total = seeds::run_all(
        seeds::chosen_clusters().map(|seed| seeds::WITH_JOBS + seed % seeds::WITH_JOBS),
    );
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
}

#[test]
fn random_groups_keep_their_order_their_capacity_and_their_data() {
    let total = seeds::run_all(
        seeds::chosen_clusters().map(|seed| seeds::WITH_GROUPS + seed % seeds::WITH_JOBS),
    );
    println!("{total}");
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
}

#[test]
fn random_ordered_apps_keep_their_order_and_run_no_number_twice() {
    let total = seeds::run_all(
        seeds::chosen_clusters().map(|seed| seeds::WITH_ORDERED + seed % seeds::WITH_JOBS),
    );
    println!("{total}");
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
}

#[test]
fn random_faults_and_moves_keep_each_named_volume_whole_and_on_one_agent() {
    // These runs have apps and jobs, and take the longest.
    let chosen = seeds::chosen().take(seeds::chosen().count().div_ceil(4).max(5));
    let total = seeds::run_all(chosen.map(|seed| seeds::WITH_VOLUMES + seed % seeds::WITH_JOBS));
    println!("{total}");
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
    assert!(total.seeds < 5 || total.counts.missing_of(&["a volume was moved"]).is_empty());
    if total.seeds >= 50 {
        assert_eq!(total.counts.missing_of(counts::EXPECTED_OF_VOLUMES), [""; 0]);
    }
}

#[test]
fn seeds_that_failed_once_pass() {
    let total = seeds::run_all(seeds::kept());
    assert!(total.failed.is_empty(), "seeds that failed: {:?}", total.failed);
}

#[test]
fn two_runs_of_a_seed_have_the_same_trace() {
    for seed in [1, 77, seeds::WITH_ENDPOINTS + 1_234] {
        let (first, second) = (seeds::run(seeds::usual(seed)), seeds::run(seeds::usual(seed)));
        assert_eq!(first.hash, second.hash, "seed {seed}: the traces differ");
        assert!(first.lines > 100, "seed {seed}: something happened");
    }
}
