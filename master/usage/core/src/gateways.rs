//! The current requests of apps, from the reports of all gateways. Times are monotonic seconds.

use std::collections::{BTreeMap, VecDeque};

use crate::{App, Latencies};

/// Gateways report at least this often.
const REPORT_SECS: f64 = 1.0;
/// Without a report for this long, a gateway is silent.
const SILENCE_SECS: f64 = 5.0;
/// For this long after a canary has begun, gateways may still report the one before.
const CANARY_OVERLAP_SECS: f64 = 5.0;
/// How long an app without requests is remembered.
const IDLE_SECS: f64 = 600.0;
/// The same with a canary, which may wait for an approval.
const CANARY_IDLE_SECS: f64 = 86_400.0;

/// An app's part of a report.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    pub app: App,
    pub requests: Requests,
    pub in_flight: u32,
    pub waiting: u32,
    pub canary: Option<Canary>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Requests {
    pub arrivals: u64,
    pub errors: u64,
    pub latencies: Latencies,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Canary {
    pub revision: String,
    pub requests: u64,
    pub errors: u64,
}

/// Of all gateways together.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Load {
    pub per_second: f64,
    pub in_flight: u32,
    pub waiting: u32,
}

#[derive(Debug)]
pub struct Gateways {
    /// Rates are means over this time.
    window: f64,
    gateways: BTreeMap<u64, Gateway>,
    apps: BTreeMap<App, Totals>,
    /// Since when [`Totals::unrecorded`] count. `None`: no gateway has reported since they were taken.
    counting_since: Option<f64>,
    taken: Option<f64>,
}

#[derive(Debug, Default)]
struct Gateway {
    /// The times of its reports in the window, after that of the one before.
    reports: VecDeque<f64>,
    latest: f64,
    has_ended: bool,
    apps: BTreeMap<App, AtGateway>,
}

#[derive(Debug, Default)]
struct AtGateway {
    /// In the window, by the time of their report.
    arrivals: VecDeque<(f64, u64)>,
    in_flight: u32,
    waiting: u32,
}

#[derive(Debug, Default)]
struct Totals {
    reported: f64,
    last_arrival: Option<f64>,
    unrecorded: Option<Requests>,
    canary: Option<Canary>,
    /// The revision of the canary before, and when it was replaced.
    replaced: Option<(String, f64)>,
}

impl Gateways {
    pub fn new(interval_secs: f64) -> Self {
        Self {
            window: interval_secs.clamp(REPORT_SECS, 60.0),
            gateways: BTreeMap::new(),
            apps: BTreeMap::new(),
            counting_since: None,
            taken: None,
        }
    }

    /// Takes a report, which names all apps with open requests. Returns those whose watchers must hear of it now.
    pub fn report(&mut self, now: f64, gateway: u64, traffic: Vec<Traffic>) -> Vec<App> {
        self.counting_since.get_or_insert(self.taken.unwrap_or(now - REPORT_SECS));
        let gateway = self.gateways.entry(gateway).or_default();
        let begins_to_wait = Vec::from_iter(traffic.iter().map(|new| {
            let old = gateway.apps.get(&new.app).filter(|_| gateway.is_live(now));
            new.waiting > 0 && old.is_none_or(|it| it.waiting == 0)
        }));
        gateway.begin_report(now, self.window);
        let mut urgent = Vec::new();
        for (new, begins_to_wait) in traffic.into_iter().zip(begins_to_wait) {
            let here = gateway.apps.entry(new.app.clone()).or_default();
            here.in_flight = here.in_flight.saturating_add(new.in_flight);
            here.waiting = here.waiting.saturating_add(new.waiting);
            let totals = self.apps.entry(new.app.clone()).or_default();
            totals.reported = now;
            totals.unrecorded.get_or_insert_default().add(&new.requests);
            if new.requests.arrivals > 0 {
                here.arrivals.push_back((now, new.requests.arrivals));
                totals.last_arrival = Some(now);
            }
            if new.canary.is_some_and(|it| totals.add_canary(now, it)) || begins_to_wait {
                urgent.push(new.app);
            }
        }
        urgent
    }

    /// A gateway's stream has ended. It may still be serving, so it counts as silent for a while.
    pub fn end(&mut self, gateway: u64) {
        self.gateways.entry(gateway).and_modify(|it| it.has_ended = true);
    }

    /// Whether there are gateways, and none has just fallen silent.
    pub fn are_all_reporting(&self, now: f64) -> bool {
        let mut awaited = self.gateways.values().filter(|it| it.is_awaited(now, self.window));
        awaited.clone().next().is_some() && awaited.all(|it| it.is_live(now))
    }

    /// `None` while it isn't known, unless requests wait. The rate is above zero if a request has arrived after `since`.
    pub fn load(&self, now: f64, app: &App, since: f64) -> Option<Load> {
        let mut load = Load::default();
        for gateway in self.gateways.values().filter(|it| it.is_live(now)) {
            let (Some(here), Some(began)) = (gateway.apps.get(app), gateway.reports.front()) else {
                continue;
            };
            let arrivals: f64 = here.arrivals.iter().map(|it| it.1 as f64).sum();
            load.per_second += arrivals / (gateway.latest - began);
            load.in_flight = load.in_flight.saturating_add(here.in_flight);
            load.waiting = load.waiting.saturating_add(here.waiting);
        }
        let last_arrival = self.apps.get(app).and_then(|it| it.last_arrival);
        if load.per_second == 0.0 && last_arrival.is_some_and(|at| at >= since) {
            load.per_second = 1.0 / (now - since).max(self.window);
        }
        (load.waiting > 0 || self.are_all_reporting(now)).then_some(load)
    }

    pub fn canary(&self, app: &App) -> Option<&Canary> {
        self.apps.get(app)?.canary.as_ref()
    }

    /// The requests since the last call, and the seconds in which they came. `None`: no gateway has reported.
    pub fn take_requests(&mut self, now: f64) -> Option<(f64, Vec<(App, Requests)>)> {
        let take =
            |(app, it): (&App, &mut Totals)| it.unrecorded.take().map(|it| (app.clone(), it));
        let requests = self.apps.iter_mut().filter_map(take).collect();
        self.gateways.retain(|_, it| it.is_awaited(now, self.window));
        self.apps.retain(|_, it| {
            now - it.reported < if it.canary.is_some() { CANARY_IDLE_SECS } else { IDLE_SECS }
        });
        let since = self.counting_since.take();
        self.taken = since.map(|_| now).or(self.taken).filter(|_| !self.gateways.is_empty());
        Some(((now - since?).max(REPORT_SECS), requests))
    }
}

impl Gateway {
    fn is_live(&self, now: f64) -> bool {
        !self.has_ended && now - self.latest < SILENCE_SECS
    }

    /// Afterwards its clients have gone to the others, whose rates show them.
    fn is_awaited(&self, now: f64, window: f64) -> bool {
        now - self.latest < SILENCE_SECS + 2.0 * window
    }

    fn begin_report(&mut self, now: f64, window: f64) {
        if self.reports.is_empty() {
            self.reports.push_back(now - REPORT_SECS);
        }
        self.reports.push_back(now);
        (self.latest, self.has_ended) = (now, false);
        while self.reports.get(1).is_some_and(|next| now - next >= window) {
            self.reports.pop_front();
        }
        let began = self.reports[0];
        self.apps.retain(|_, it| {
            (it.in_flight, it.waiting) = (0, 0);
            it.arrivals.retain(|(at, _)| *at > began);
            !it.arrivals.is_empty()
        });
    }
}

impl Totals {
    /// Returns whether the counts have changed.
    fn add_canary(&mut self, now: f64, new: Canary) -> bool {
        let is_late =
            |(old, at): &(String, f64)| *old == new.revision && now - at < CANARY_OVERLAP_SECS;
        if (new.requests, new.errors) == (0, 0) || self.replaced.as_ref().is_some_and(is_late) {
            return false;
        }
        match self.canary.as_mut().filter(|it| it.revision == new.revision) {
            Some(sum) => {
                sum.requests = sum.requests.saturating_add(new.requests);
                sum.errors = sum.errors.saturating_add(new.errors);
            }
            None => self.replaced = self.canary.replace(new).map(|old| (old.revision, now)),
        }
        true
    }
}

impl Requests {
    pub(crate) fn add(&mut self, more: &Self) {
        self.arrivals = self.arrivals.saturating_add(more.arrivals);
        self.errors = self.errors.saturating_add(more.errors);
        self.latencies.add(&more.latencies);
    }
}
