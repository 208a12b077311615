//! Runs a whole cluster as real processes on hosts of their own, under load, and injects faults
//! into hosts and networks. After the last fault, nothing that was acknowledged may be lost.
//!
//! Start at [`nothing_promised_is_lost`]. `MEROS_CHAOS_SECS` sets the duration of the faults and
//! `MEROS_CHAOS_SEED` chooses them. The test needs root, `ip` and `nft`.

#![allow(dead_code, reason = "the end-to-end tests use more of what is shared with them")]

#[path = "../e2e/http.rs"]
mod http;
#[path = "../e2e/leftovers.rs"]
mod leftovers;
#[path = "../e2e/marathon.rs"]
mod marathon;

mod folder;
mod network;

mod cluster;
mod member;

mod apps;
mod tasks;

mod nemesis;

mod disaster;

use std::path::Path;
use std::time::{Duration, Instant};

use crate::apps::Apps;
use crate::cluster::{GROUPS, Members};
use crate::folder::Folder;
use crate::member::Member;
use crate::nemesis::{Step, inject_faults, plan};
use crate::network::Network;
use crate::tasks::Tasks;

/// The default seed.
const SEED: u64 = 81;
/// The time in which the cluster must recover after the last fault.
const RECOVERS_WITHIN: Duration = Duration::from_secs(180);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_promised_is_lost() {
    let Some((span, mut network)) = network_if_asked() else { return };
    let seed = number("MEROS_CHAOS_SEED").unwrap_or(SEED);
    let folder = Folder::new();
    println!("MEROS_CHAOS_SEED={seed}, logs are in {}", folder.path().display());
    let mut members = Members::start(&mut network, folder.path()).await;

    let [masters, ..] = GROUPS;
    let steps = plan(seed, span, masters, &GROUPS);
    let apps = Apps::begin(members.marathons(), folder.path(), seed);
    run_under_load(&mut members, folder.path(), seed, &steps, &apps).await;

    // Agents first, so that they can still deregister.
    members.all.iter_mut().rev().for_each(Member::stop);
    folder.remove(members.all);
}

/// Injects the faults in `steps` under load, and waits until the cluster is as promised.
async fn run_under_load(
    members: &mut Members,
    folder: &Path,
    seed: u64,
    steps: &[Step],
    apps: &Apps,
) {
    let tasks = Tasks::begin(&members.masters, folder, "tasks", seed);
    inject_faults(&mut members.all, steps).await;
    println!("         nothing is wrong any more");
    let began = Instant::now();
    tasks.stop_load();
    apps.stop_load();
    loop {
        members.all.iter_mut().for_each(Member::restart_if_exited);
        let difference = match members.find_difference().await.or_else(|| tasks.find_difference()) {
            None => apps.find_difference().await,
            difference => difference,
        };
        let Some(difference) = difference else { break };
        assert!(began.elapsed() < RECOVERS_WITHIN, "after {RECOVERS_WITHIN:?} still: {difference}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    println!("         all came to rest after {:.1?}", began.elapsed());
    let (told, mut wrong) = tasks.compare_with_starts();
    println!("tasks ended so: {told:#?}");
    println!("{} changes of apps were accepted", apps.accepted());
    wrong.extend(apps.wrong());
    wrong.extend(members.all.iter().filter_map(Member::find_unexplained_exit));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The duration of the faults and a network, or `None` if these tests are left out.
fn network_if_asked() -> Option<(Duration, Network)> {
    let seconds = number("MEROS_CHAOS_SECS").ok_or("MEROS_CHAOS_SECS is not set".to_owned());
    let both = seconds.and_then(|seconds| Ok((Duration::from_secs(seconds), Network::new()?)));
    both.inspect_err(|why| println!("skipped: {why}")).ok()
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}
