use super::*;

/// In the order of the sizes in the tables: their names, kinds, namespaces and writers.
const SPACES: [(&str, Kind, &str, &str); 4] = [
    ("sandbox", Kind::Sandbox, "blog", "web"),
    ("layer", Kind::Layer, "blog", "web"),
    ("uploads", Kind::Volume, "blog", "web"),
    ("redis", Kind::Volume, "shop", "redis"),
];

/// The MiB in each directory, the MiB that are free of 1,000, and the directories that are blamed.
type Step = ([u64; 4], u64, &'static str);

fn count(sizes: [u64; 4], free: u64) -> Count {
    let space = |((name, kind, namespace, writer), mib): ((&str, Kind, &str, &str), u64)| Space {
        path: name.into(),
        kind,
        device: 1,
        namespace: Some(namespace.to_owned()),
        size: Size { bytes: mib * MIB, inodes: 1 },
        bytes_max: None,
        writers: vec![ContainerId::parse(writer).unwrap()],
    };
    let [total, free] = [1_000, free].map(|mib| Size { bytes: mib * MIB, inodes: 0 });
    Count {
        spaces: SPACES.into_iter().zip(sizes).map(space).collect(),
        disks: [(1, Disk { total, free })].into(),
        ..Count::default()
    }
}

#[track_caller]
fn check(adjust: impl Fn(&mut Count), steps: &[Step]) {
    let mut judge = Judge::default();
    for (sizes, free, expected) in steps {
        let mut count = count(*sizes, *free);
        adjust(&mut count);
        let blamed = judge.judge(&count).offences.into_keys().map(|at| SPACES[at].0);
        assert_eq!(Vec::from_iter(blamed).join(" "), *expected, "{sizes:?}, {free} free");
    }
}

#[test]
fn a_tasks_limit_covers_its_own_directories_together_and_no_volume() {
    let limit = |count: &mut Count| {
        count.task_limits.insert(ContainerId::parse("web").unwrap(), 10 * MIB);
    };
    check(limit, &[([4, 6, 99, 99], 500, ""), ([4, 7, 99, 99], 500, "layer")]);
    check(|_| {}, &[([0; 4], 900, ""), ([300, 300, 0, 0], 300, "")]);
}

#[test]
fn a_volume_above_its_size_may_stay_or_shrink_but_not_grow() {
    let size = |count: &mut Count| count.spaces[2].bytes_max = Some(100 * MIB);
    let steps = [(150, ""), (150, ""), (120, ""), (121, "uploads"), (121, ""), (50, ""), (100, "")];
    check(size, &steps.map(|(mib, blamed)| ([0, 0, mib, 0], 500, blamed)));
}

#[test]
fn a_quota_counts_other_hosts_and_stops_the_namespaces_fastest_writers() {
    let quota = |count: &mut Count| {
        count.quotas.insert("blog".into(), Quota { most: 200 * MIB, elsewhere: 100 * MIB });
    };
    check(
        quota,
        &[
            ([0, 0, 80, 0], 500, ""),
            ([0, 20, 80, 300], 500, ""),
            ([0, 50, 82, 400], 500, "layer"),
            ([0, 0, 83, 400], 500, ""),
            ([30, 20, 83, 400], 500, "sandbox layer"),
        ],
    );
}

#[test]
fn a_short_disk_stops_the_writer_that_grows_and_not_the_largest() {
    check(
        |_| {},
        &[
            ([0, 0, 0, 600], 400, ""),
            ([0, 0, 280, 601], 119, ""),
            ([0, 0, 310, 602], 88, ""),
            ([0, 0, 350, 603], 47, "uploads"),
            // The data stays, and so does the shortage.
            ([0, 0, 350, 610], 40, ""),
            ([0, 0, 350, 620], 30, ""),
            ([0, 0, 350, 630], 20, "redis"),
        ],
    );
}

#[test]
fn no_task_ends_for_a_disk_that_something_else_fills() {
    check(|_| {}, &[([0, 0, 0, 9], 400, ""), ([0, 0, 0, 15], 0, ""), ([0, 0, 0, 15], 0, "")]);
    check(|_| {}, &[([0; 4], 400, ""), ([0; 4], 40, ""), ([30, 0, 0, 0], 10, "sandbox")]);
}

#[test]
fn inodes_run_short_like_space() {
    let mut judge = Judge::default();
    let with_files = |files: u64| {
        let mut count = count([0, 0, 0, 500], 500);
        count.spaces[1].size.inodes = files;
        let disk = count.disks.get_mut(&1).unwrap();
        (disk.total.inodes, disk.free.inodes) = (10_000, 10_000 - files);
        count
    };
    assert_eq!(judge.judge(&with_files(0)), Verdict::default());
    assert!(with_files(9_500).disks[&1].has_shrunk(&with_files(0).disks[&1]));
    let offences = judge.judge(&with_files(9_500)).offences;
    assert_eq!(offences, [(1, Cause::Inodes { free: 500, growth: 9_500 })].into());
}
