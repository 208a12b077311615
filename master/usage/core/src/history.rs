//! A day of values for the cluster, each agent and each app.
//!
//! A day takes about 6 KiB for an app, 11 KiB with requests, and 8 KiB for an agent. An app's
//! history is dropped after a day without tasks or requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::track::Track;
use crate::{App, Metric, Observation, Owner, Range, Round, shares};

pub const APPS_MAX: usize = 10_000;
const AGENTS_MAX: usize = 10_000;
/// Of an app's three names together, and likewise of an owner's.
const NAMES_BYTES_MAX: usize = 512;
/// The latest ones are kept for each app and agent, and for the cluster.
const DEPLOYMENTS_MAX: usize = 50;
const DAY_SECS: u64 = 86_400;
/// A later launch on an agent isn't taken for part of its revision's deployment.
const DEPLOYMENT_SECS: u64 = 3_600;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct History {
    cluster: Series,
    agents: BTreeMap<String, Series>,
    apps: BTreeMap<App, Series>,
    /// What all but jobs have used in the last year.
    #[serde(skip)]
    pub ledger: meros_jobs::Ledger,
}

/// All times are seconds since 1970.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Series {
    first_seen: u64,
    last_seen: u64,
    hour: Track,
    day: Track,
    /// Oldest first.
    deployments: Vec<Deployment>,
    /// Each with when it was last seen. `None` stands for those that there was no room for.
    owners: Vec<(Option<Owner>, u64)>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Deployment {
    pub time: u64,
    /// Only in the cluster's series.
    pub app: Option<Box<App>>,
}

impl History {
    pub fn cluster(&self) -> &Series {
        &self.cluster
    }

    pub fn agent(&self, id: &str) -> Option<&Series> {
        self.agents.get(id)
    }

    pub fn app(&self, app: &App) -> Option<&Series> {
        self.apps.get(app)
    }

    pub fn apps(&self) -> impl Iterator<Item = &App> {
        self.apps.keys()
    }

    pub fn record(&mut self, round: Round) {
        let Round { time, traffic_secs, mut cluster, agents, mut apps } = round;
        for requests in apps.values().filter_map(|it| it.requests.as_ref()) {
            cluster.requests.get_or_insert_default().add(requests);
        }
        self.cluster.record(time, &cluster, traffic_secs);
        self.record_agents(time, agents);
        self.admit_apps(time, &mut apps);
        let idle = Observation::default();
        for (app, series) in &mut self.apps {
            let seen = apps.get(app).unwrap_or(&idle);
            series.record(time, seen, traffic_secs);
            series.note_owners(time, &seen.owners);
            // A revision's time is by its framework's clock, which may be ahead.
            for &time in seen.revisions.range(time.saturating_sub(DAY_SECS)..time + 60) {
                series.mark(Deployment { time, app: None });
                self.cluster.mark(Deployment { time, app: Some(Box::new(app.clone())) });
            }
        }
    }

    fn record_agents(&mut self, now: u64, agents: Vec<(String, Observation)>) {
        for (id, seen) in agents {
            let series = self.agents.entry(id).or_insert_with(|| Series::new(now));
            series.last_seen = now;
            series.record(now, &seen, None);
            for &time in seen.revisions.range(now.saturating_sub(DEPLOYMENT_SECS)..now + 60) {
                series.mark(Deployment { time, app: None });
            }
        }
        self.agents.retain(|_, it| now.abs_diff(it.last_seen) < DAY_SECS);
        if self.agents.len() > AGENTS_MAX {
            let mut all = Vec::from_iter(std::mem::take(&mut self.agents));
            all.sort_by_key(|(_, it)| (now.abs_diff(it.last_seen), it.first_seen));
            self.agents = all.into_iter().take(AGENTS_MAX).collect();
        }
    }

    /// Gives the apps in `seen` a series, or removes them from there.
    fn admit_apps(&mut self, now: u64, seen: &mut BTreeMap<App, Observation>) {
        seen.retain(|it, _| {
            it.namespace.len() + it.framework.len() + it.name.len() <= NAMES_BYTES_MAX
        });
        let mut new = Vec::new();
        for app in seen.keys() {
            match self.apps.get_mut(app) {
                Some(series) => series.last_seen = now,
                None => new.push(app.clone()),
            }
        }
        self.apps.retain(|_, it| now.abs_diff(it.last_seen) < DAY_SECS);
        if self.apps.len() + new.len() > APPS_MAX {
            let known = self.apps.iter().map(|(app, series)| (app, series.worth(now)));
            let all = known.chain(new.iter().map(|app| (app, 0))).collect();
            for app in shares::excess(all, APPS_MAX) {
                self.apps.remove(&app);
                seen.remove(&app);
            }
        }
        let admitted = new.into_iter().filter(|app| seen.contains_key(app));
        self.apps.extend(admitted.map(|app| (app, Series::new(now))));
    }
}

impl Series {
    /// A value for each step of `range`, oldest first. The last step contains `now`.
    pub fn read(&self, metric: Metric, range: Range, now: u64) -> Vec<Option<f32>> {
        match range {
            Range::Hour => self.hour.read(metric, range, now),
            Range::Day => self.day.read(metric, range, now),
        }
    }

    pub fn deployments(&self, range: Range, now: u64) -> impl Iterator<Item = &Deployment> {
        self.deployments.iter().filter(move |it| (range.start(now)..=now).contains(&it.time))
    }

    /// Those of an app's tasks in the last day. `None`: they aren't all known.
    pub fn owners(&self) -> Option<Vec<&Owner>> {
        self.owners.first()?;
        self.owners.iter().map(|(owner, _)| owner.as_ref()).collect()
    }

    fn new(now: u64) -> Self {
        Self { first_seen: now, last_seen: now, ..Self::default() }
    }

    /// Falls below a new app's 0 once it has been idle for longer than it had existed.
    fn worth(&self, now: u64) -> i64 {
        let existed = self.last_seen.saturating_sub(self.first_seen).min(DAY_SECS);
        1 + existed as i64 - now.abs_diff(self.last_seen) as i64
    }

    fn record(&mut self, now: u64, seen: &Observation, traffic_secs: Option<f64>) {
        let [cpus, mem] = seen.tasks.used();
        let [host_cpus, host_mem] = seen.host.map(|it| it.map(f64::from));
        // An app that has never had a request may have no route.
        let secs =
            traffic_secs.filter(|_| seen.requests.is_some() || self.day.has(Metric::Requests));
        let requests = seen.requests.unwrap_or_default();
        let values = [
            (Metric::Cpus, cpus),
            (Metric::CpusAllocated, Some(seen.allocated.cpus)),
            (Metric::HostCpus, host_cpus),
            (Metric::Mem, mem),
            (Metric::MemAllocated, Some(seen.allocated.mem)),
            (Metric::HostMem, host_mem),
            (Metric::Instances, Some(seen.instances.into())),
            (Metric::Restarts, Some(seen.restarts.into())),
            (Metric::Requests, secs.map(|secs| requests.arrivals as f64 / secs)),
            (Metric::Errors, secs.map(|secs| requests.errors as f64 / secs)),
        ];
        for (track, range) in [(&mut self.hour, Range::Hour), (&mut self.day, Range::Day)] {
            track.advance(range, now);
            for (metric, value) in values {
                if let Some(value) = value {
                    track.add(metric, value);
                }
            }
            if seen.requests.is_some() {
                track.add_latencies(&requests.latencies);
            }
        }
    }

    fn mark(&mut self, deployment: Deployment) {
        if let Err(at) = self.deployments.binary_search(&deployment) {
            self.deployments.insert(at, deployment);
            self.deployments.drain(..self.deployments.len().saturating_sub(DEPLOYMENTS_MAX));
        }
    }

    fn note_owners(&mut self, now: u64, owners: &[Owner]) {
        self.owners.retain(|(_, seen)| now.saturating_sub(*seen) < DAY_SECS);
        for owner in owners {
            let names = [&owner.framework_id, &owner.framework_user, &owner.user];
            let bytes: usize = names.into_iter().chain(&owner.principal).map(String::len).sum();
            let has_room = self.owners.len() < Owner::PER_APP_MAX && bytes <= NAMES_BYTES_MAX;
            let is_known = self.owners.iter().any(|it| it.0.as_ref() == Some(owner));
            let kept = (is_known || has_room).then_some(owner);
            match self.owners.iter_mut().find(|it| it.0.as_ref() == kept) {
                Some((_, seen)) => *seen = now,
                None => self.owners.push((kept.cloned(), now)),
            }
        }
    }
}
