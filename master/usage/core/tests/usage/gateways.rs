//! Rates, waiting requests and canaries.

use meros_master_usage_core::{Canary, Gateways, Load, Requests, Traffic};

use crate::web;

fn traffic(arrivals: u64, in_flight: u32, waiting: u32) -> Vec<Traffic> {
    let requests = Requests { arrivals, ..Requests::default() };
    vec![Traffic { app: web(), requests, in_flight, waiting, canary: None }]
}

#[test]
fn the_rate_is_that_of_all_gateways_over_the_last_interval() {
    for interval in [0.2, 1.0, 15.0] {
        let mut gateways = Gateways::new(interval);
        assert_eq!(gateways.load(0.0, &web(), 0.0), None);
        for now in (1..=60).map(f64::from) {
            gateways.report(now, 1, traffic(if now <= 30.0 { 10 } else { 100 }, 2, 0));
            gateways.report(now + 0.5, 2, traffic(5, 1, 0));
            let per_second = match now {
                ..=30.0 => 15.0,
                45.0.. => 105.0,
                _ => continue,
            };
            let expected = Load { per_second, in_flight: 3, waiting: 0 };
            assert_eq!(gateways.load(now + 0.7, &web(), now), Some(expected), "{interval} {now}");
        }
    }
}

#[test]
fn a_single_request_reaches_a_watcher_that_is_late() {
    let mut gateways = Gateways::new(1.0);
    gateways.report(1.0, 1, traffic(1, 1, 0));
    (2..=20).for_each(|now| _ = gateways.report(now.into(), 1, Vec::new()));
    assert_eq!(gateways.load(20.0, &web(), 0.0).map(|it| it.per_second), Some(0.05));
    assert_eq!(gateways.load(20.0, &web(), 2.0), Some(Load::default()));
}

#[test]
fn a_silent_gateway_makes_the_load_unknown_for_a_while_but_hides_no_waiting_request() {
    for has_ended in [false, true] {
        let mut gateways = Gateways::new(15.0);
        gateways.report(1.0, 1, traffic(100, 9, 9));
        let now = if has_ended { 2.0 } else { 7.0 };
        if has_ended {
            gateways.end(1);
        }
        gateways.report(now, 2, Vec::new());
        assert_eq!(gateways.load(now, &web(), now), None);
        assert_eq!(gateways.report(now, 2, traffic(1, 0, 1)), [web()]);
        assert_eq!(gateways.report(now, 2, traffic(1, 0, 2)), []);
        assert_eq!(gateways.load(now, &web(), now).map(|it| it.waiting), Some(2));
        gateways.report(40.0, 2, Vec::new());
        assert_eq!(gateways.load(40.0, &web(), 39.0), Some(Load::default()));
    }
}

#[test]
fn a_late_report_of_the_last_canary_leaves_the_new_one_alone() {
    let canary =
        |revision: &str, requests, errors| Canary { revision: revision.into(), requests, errors };
    let mut gateways = Gateways::new(15.0);
    for (gateway, revision, is_urgent) in
        [(1, "a", true), (1, "b", true), (2, "a", false), (2, "b", true)]
    {
        let new =
            Traffic { app: web(), canary: Some(canary(revision, 10, 1)), ..Traffic::default() };
        assert_eq!(gateways.report(1.0, gateway, vec![new]) == [web()], is_urgent);
    }
    gateways.take_requests(3_600.0);
    assert_eq!(gateways.canary(&web()), Some(&canary("b", 20, 2)));
}

#[test]
fn each_request_is_taken_for_the_history_once() {
    let mut gateways = Gateways::new(15.0);
    let mut take = |reports: std::ops::Range<u32>| {
        reports.clone().for_each(|now| _ = gateways.report((now + 1).into(), 1, traffic(2, 0, 0)));
        gateways.take_requests(reports.end.into()).map(|(secs, apps)| (secs, apps[0].1.arrivals))
    };
    let taken = [10..15, 15..30, 90..90, 100..105].map(&mut take);
    assert_eq!(taken, [Some((5.0, 10)), Some((15.0, 30)), None, Some((5.0, 10))]);
}
