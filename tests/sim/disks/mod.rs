//! One volume through moves, restores from its backups, the trash, and losses of the masters' state.
//!
//! All decisions are those of the real `Ledger`, `Status` and `DiskCopy`. The [`cluster`] models the shells around them,
//! and leaves out tasks' frameworks, which [`crate::volumes`] has. The [`user`] judges by the data alone.

mod cluster;
mod operator;
mod user;

use cluster::Cluster;

const STEPS: usize = 400;
/// A run takes about a millisecond.
const SEEDS: u64 = 1_000;

#[test]
fn no_loss_of_the_masters_starts_a_volume_on_old_data_or_deletes_its_last_copy() {
    let setting = |name| std::env::var(name).ok().and_then(|it: String| it.parse::<u64>().ok());
    let seeds = match setting("MEROS_SIM_DISKS_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..setting("MEROS_SIM_DISKS_SEEDS").unwrap_or(SEEDS),
    };
    let mut seen = std::collections::BTreeSet::new();
    for seed in seeds.clone() {
        let mut cluster = Cluster::new(seed);
        let outcome = (0..STEPS).try_for_each(|_| cluster.step()).and_then(|()| cluster.settle());
        if let Err(breach) = outcome {
            panic!("{}\nMEROS_SIM_DISKS_SEED={seed}: {breach}", cluster.events.join("\n"));
        }
        seen.extend(cluster.events.iter().filter_map(|it| Some(it.split_once(':')?.0.to_owned())));
    }
    let expected = ["moved", "restored", "reinstated", "chose", "deleted", "withheld", "found"];
    let missing = Vec::from_iter(expected.into_iter().filter(|it| !seen.contains(*it)));
    assert!(seeds.end - seeds.start < SEEDS || missing.is_empty(), "no seed has {missing:?}");
}
