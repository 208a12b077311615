//! One volume through moves, restores from its backups, the trash, the adoption of its app, and losses of the masters' state.
//!
//! All decisions are those of the real `Ledger`, `Status`, `DiskCopy` and `VolumeFacts`. The [`cluster`] models the shells
//! around them, and leaves out placement, which [`crate::volumes`] has. The [`user`] judges by the data alone.

mod app;
mod cluster;
mod operator;
mod user;

use cluster::{Cluster, Fault};
use user::Breach;

const STEPS: usize = 400;
/// A run takes a few milliseconds.
const SEEDS: u64 = 500;

#[test]
fn no_loss_of_the_masters_starts_a_volume_on_old_data_or_deletes_its_last_copy() {
    let setting = |name| std::env::var(name).ok().and_then(|it: String| it.parse::<u64>().ok());
    let seeds = match setting("MEROS_SIM_DISKS_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..setting("MEROS_SIM_DISKS_SEEDS").unwrap_or(SEEDS),
    };
    let mut seen = std::collections::BTreeSet::new();
    for seed in seeds.clone() {
        let mut cluster = Cluster::new(seed, None);
        if let Err(breach) = run(&mut cluster) {
            panic!("{}\nMEROS_SIM_DISKS_SEED={seed}: {breach}", cluster.events.join("\n"));
        }
        seen.extend(cluster.events.iter().filter_map(|it| Some(it.split_once(':')?.0.to_owned())));
    }
    let expected = [
        "moved",
        "restored",
        "reinstated",
        "chose",
        "deleted",
        "withheld",
        "found",
        "adopted",
        "imported",
        "accepted",
        "refused",
    ];
    let missing = Vec::from_iter(expected.into_iter().filter(|it| !seen.contains(*it)));
    assert!(seeds.end - seeds.start < SEEDS || missing.is_empty(), "no seed has {missing:?}");
}

#[test]
fn the_user_notices_each_missing_safeguard() {
    let is_noticed = |fault, breach: &Breach| match fault {
        Fault::NoReports => matches!(breach, Breach::WrongStart { found: 1.., .. }),
        Fault::NoSurvey | Fault::NoMemory => matches!(breach, Breach::WrongStart { found: 0, .. }),
        Fault::DeletesRemains => matches!(breach, Breach::LastCopyDeleted(_)),
        Fault::HidesTasks | Fault::NoRuleForWriters => matches!(breach, Breach::SecondWriter(_)),
        Fault::DayFromOrder => matches!(breach, Breach::DeletedEarly(_)),
    };
    let mut unnoticed = Vec::new();
    for fault in [
        Fault::NoReports,
        Fault::NoSurvey,
        Fault::DeletesRemains,
        Fault::HidesTasks,
        Fault::DayFromOrder,
        Fault::NoMemory,
        Fault::NoRuleForWriters,
    ] {
        let breach_of = |seed| Some((seed, run(&mut Cluster::new(seed, Some(fault))).err()?));
        match (0..10 * SEEDS).filter_map(breach_of).find(|(_, breach)| is_noticed(fault, breach)) {
            Some((seed, breach)) => println!("{fault:?}, seed {seed}: {breach}"),
            None => unnoticed.push(fault),
        }
    }
    assert_eq!(unnoticed, []);
}

fn run(cluster: &mut Cluster) -> Result<(), Breach> {
    (0..STEPS).try_for_each(|_| cluster.step())?;
    cluster.settle()
}
