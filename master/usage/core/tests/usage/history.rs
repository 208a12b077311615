//! Steps, gaps, the bound on apps, and the file.

use meros_master_usage_core::{
    APPS_MAX, Allocation, App, FileError, History, Latencies, Metric, Observation, Owner, Range,
    Requests, Round, Sample,
};

use crate::{app, web};

/// The beginning of a step in both ranges.
const START: u64 = 1_800_000_000;

fn using(cpus: f32) -> Observation {
    let mut seen = Observation { instances: 1, ..Observation::default() };
    seen.tasks.add(Sample::new(0, Some(cpus), 64.0, 0.0).as_ref());
    seen
}

fn round(after: u64, seen: Observation) -> Round {
    Round { time: START + after, apps: [(web(), seen)].into(), ..Round::default() }
}

fn last(
    history: &History,
    metric: Metric,
    range: Range,
    after: u64,
    count: usize,
) -> Vec<Option<f32>> {
    let all = history.app(&web()).expect("it has a series").read(metric, range, START + after);
    all[all.len() - count..].to_vec()
}

#[test]
fn each_step_has_the_mean_of_its_rounds_or_a_gap_and_the_size_stays_the_same() {
    let is_up = |after: &u64| after % 20_000 < 17_000 && !(258_000..258_400).contains(after);
    let rounds = Vec::from_iter((0..3 * 86_400).step_by(17).filter(is_up));
    let (mut history, value) = (History::default(), |after: u64| (after % 1_009) as f32);
    for &after in &rounds {
        history.record(round(after, Observation { restarts: 1, ..using(value(after)) }));
    }
    let (series, now) = (history.app(&web()).expect("it has a series"), 3 * 86_400 - 1);
    for (range, step, count) in [(Range::Hour, 60, 60), (Range::Day, 600, 144)] {
        let [cpus, restarts] =
            [Metric::Cpus, Metric::Restarts].map(|it| series.read(it, range, START + now));
        assert!(cpus.len() == count && cpus.contains(&None));
        for (back, (cpus, restarts)) in cpus.into_iter().zip(restarts).rev().enumerate() {
            let own = rounds.iter().filter(|after| *after / step == now / step - back as u64);
            let count = Some(own.clone().count() as f32).filter(|it| *it > 0.0);
            let mean = count.map(|count| own.map(|it| value(*it)).sum::<f32>() / count);
            assert_eq!(restarts, count);
            assert!(
                (cpus.unwrap_or(-1.0) - mean.unwrap_or(-1.0)).abs() < 0.01,
                "{cpus:?} {mean:?}"
            );
        }
    }
    // Six metrics each for the app and the cluster.
    assert!(history.encode().len() < 2 * 6 * 204 * 4 + 400);
}

#[test]
fn a_silent_agent_is_a_gap_and_no_task_is_zero_until_the_app_is_forgotten() {
    let (mut history, mut partial) = (History::default(), using(1.0));
    partial.tasks.add_unreported();
    history.record(round(0, using(2.0)));
    history.record(round(60, partial));
    history.record(Round { time: START + 120, ..Round::default() });
    assert_eq!(
        last(&history, Metric::Cpus, Range::Hour, 180, 4),
        [Some(2.0), None, Some(0.0), None]
    );
    history.record(Round { time: START + 86_460, ..Round::default() });
    assert!(history.app(&web()).is_none());
    for wrong in [f32::NAN, f32::INFINITY, -1.0] {
        assert_eq!(
            Sample::new(0, Some(wrong), 1.0, 1.0).or(Sample::new(0, None, wrong, 1.0)),
            None
        );
    }
}

#[test]
fn a_clock_that_is_set_back_keeps_the_earlier_values() {
    let mut history = History::default();
    for (after, cpus) in [(0, 1.0), (600, 9.0), (60, 2.0)] {
        history.record(round(after, using(cpus)));
    }
    assert_eq!(last(&history, Metric::Cpus, Range::Hour, 60, 2), [Some(1.0), Some(2.0)]);
    assert_eq!(last(&history, Metric::Cpus, Range::Hour, 600, 1), [None]);
}

/// Has a value in each stored field.
fn with_traffic() -> History {
    let mut history = History::default();
    for (after, counts) in [(0, &[0, 0, 0, 90][..]), (60, &[0, 0, 0, 0, 0, 0, 10])] {
        let arrivals = counts.iter().sum::<u32>().into();
        let seen = Observation {
            requests: Some(Requests { arrivals, errors: 5, latencies: Latencies::new(counts) }),
            allocated: Allocation { cpus: 2.0, mem: 128.0 },
            owners: vec![Owner {
                user: "ann".into(),
                principal: Some("marathon".into()),
                ..Owner::default()
            }],
            revisions: [START - 90_000, START].into(),
            ..using(0.5)
        };
        let agents =
            vec![("S1".into(), Observation { host: [Some(3.0), Some(900.0)], ..using(0.5) })];
        history.record(Round { traffic_secs: Some(10.0), agents, ..round(after, seen) });
    }
    history.record(Round { traffic_secs: Some(10.0), ..round(120, using(0.5)) });
    history.record(round(180, using(0.5)));
    history
}

#[test]
fn a_new_and_a_stored_history_have_rates_quantiles_and_deployments() {
    let stored = std::fs::read("../../../tests/formats/0.3.0/usage-history").expect("it exists");
    for bytes in [stored, with_traffic().encode()] {
        let (history, now) = (History::decode(&bytes).expect("it is valid"), START + 180);
        let hour = |metric| last(&history, metric, Range::Hour, 180, 4);
        assert_eq!(hour(Metric::Requests), [Some(9.0), Some(1.0), Some(0.0), None]);
        assert_eq!(hour(Metric::LatencyP50), [Some(7.5), Some(75.0), None, None]);
        assert_eq!(last(&history, Metric::LatencyP95, Range::Day, 180, 1), [Some(75.0)]);
        assert_eq!(history.cluster().read(Metric::Errors, Range::Hour, START)[59], Some(0.5));
        let agent = history.agent("S1").expect("it has a series");
        assert_eq!(agent.read(Metric::HostMem, Range::Day, now)[143], Some(900.0));
        let marks = history.cluster().deployments(Range::Day, now);
        assert_eq!(
            Vec::from_iter(marks.map(|it| (it.time, it.app.as_deref()))),
            [(START, Some(&web()))]
        );
        assert_eq!(history.app(&web()).and_then(|it| it.owners()).expect("known")[0].user, "ann");
    }
}

#[test]
fn a_damaged_or_newer_file_is_refused() {
    let bytes = with_traffic().encode();
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 3;
        let expected = if at == 11 { FileError::Format(2) } else { FileError::Damaged };
        assert_eq!(History::decode(&changed).err(), Some(expected));
        assert!(History::decode(&bytes[..at]).is_err());
    }
}

#[test]
fn owners_are_unknown_once_there_are_too_many() {
    let mut history = History::default();
    let known = ["a", "b", "a", "c", "d", "e", "a"].map(|user| {
        let owners = vec![Owner { user: user.into(), ..Owner::default() }];
        history.record(round(0, Observation { owners, ..using(1.0) }));
        history.app(&web()).and_then(|it| it.owners()).map(|it| it.len())
    });
    assert_eq!(known, [Some(1), Some(2), Some(2), Some(3), Some(4), None, None]);
}

#[test]
fn a_flood_of_names_pushes_out_only_itself() {
    let mut history = History::default();
    let mut record = |after, apps: &[App]| {
        let apps = apps.iter().map(|app| (app.clone(), using(1.0))).collect();
        history.record(Round { time: START + after, apps, ..Round::default() });
    };
    // All three are idle during the flood, and two were seen only once.
    let old = [web(), app("ci", "marathon", "/ci/web"), app("ci", "batch", "server")];
    record(0, &old);
    record(3_000, &old[2..]);
    let (late, long) = (app("blog", "marathon", "/blog"), app("blog", "batch", &"x".repeat(600)));
    let flood = Vec::from_iter((0..2 * APPS_MAX).map(|it| app("ci", "batch", &it.to_string())));
    record(3_015, &flood[..APPS_MAX]);
    record(3_030, &flood[APPS_MAX..]);
    record(3_045, &[&flood[APPS_MAX..], &[late.clone(), long.clone()]].concat());
    for app in &old {
        let cpus = history.app(app).map(|it| it.read(Metric::Cpus, Range::Hour, START)[59]);
        assert_eq!(cpus, Some(Some(1.0)), "{app:?}");
    }
    assert!(history.app(&late).is_some() && history.app(&long).is_none());
    assert_eq!(flood.iter().filter_map(|it| history.app(it)).count(), APPS_MAX - 4);
}
