//! What the parts of this module share during one leadership.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use meros_access::Guard;
use meros_api::usage::Problem;
use meros_link::usage::{AppKey, Traffic, task_key};
use meros_master_core::Task;
use meros_master_term::Term;
use meros_master_usage_core::{
    AgentReport, App, Canary, Gateways, History, Latencies, Requests, Round,
};
use meros_proto::caller::Caller;
use meros_proto::ids::AgentId;
use meros_runtime::sync::lock;
use tokio::sync::watch;

use super::quotas::{Quotas, Samples};
use super::rights::Rights;
use super::stored;
use super::watch::Watchers;

/// Samples count for two intervals and this long, which an agent may need for measuring.
const SAMPLE_GRACE: Duration = Duration::from_secs(6);

pub(super) type Reports = HashMap<AgentId, (Instant, Arc<AgentReport>)>;

pub struct Usage {
    pub interval: Duration,
    pub(super) began: Instant,
    pub(super) salt: u64,
    pub(super) reports: Mutex<Reports>,
    /// What agents have sent beside the samples of tasks. It counts as long as their reports do.
    pub(super) of_limits: Mutex<Samples>,
    /// `None` until the first survey.
    pub(super) quotas: watch::Sender<Option<Arc<Quotas>>>,
    pub(super) gateways: Mutex<Gateways>,
    pub(super) watchers: Watchers,
    /// `None` until the file is read. A survey holds the lock, so only threads that may block take it.
    pub(super) history: Mutex<Option<History>>,
    /// What the history has got last.
    pub(super) last_round: Mutex<Arc<Round>>,
    pub(super) file: PathBuf,
    pub(super) saved: watch::Sender<()>,
}

/// Answers all three gRPC services.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) term: Arc<Term>,
    pub(super) usage: Arc<Usage>,
}

impl Usage {
    pub fn new(interval: Duration, work_dir: &Path) -> Arc<Self> {
        Arc::new(Self {
            interval,
            began: Instant::now(),
            salt: uuid::Uuid::new_v4().as_u64_pair().1,
            reports: Mutex::default(),
            of_limits: Mutex::default(),
            quotas: watch::Sender::default(),
            gateways: Mutex::new(Gateways::new(interval.as_secs_f64())),
            watchers: Watchers::default(),
            history: Mutex::default(),
            last_round: Mutex::default(),
            file: work_dir.join(stored::FILE),
            saved: watch::Sender::default(),
        })
    }

    /// Takes each report of a gateway's stream, also an empty one.
    pub fn report_traffic(&self, gateway: u64, traffic: Vec<Traffic>) {
        let parse = |it: Traffic| {
            let latencies = Latencies::new(&it.latencies);
            Some(meros_master_usage_core::Traffic {
                app: app_from(it.key?),
                requests: Requests { arrivals: it.requests, errors: it.errors, latencies },
                in_flight: it.in_flight,
                waiting: it.waiting,
                canary: it.canary.map(|it| Canary {
                    revision: it.revision,
                    requests: it.requests,
                    errors: it.errors,
                }),
            })
        };
        let traffic = traffic.into_iter().filter_map(parse).collect();
        let urgent = lock(&self.gateways).report(self.now(), gateway, traffic);
        self.watchers.alert(&urgent);
    }

    /// Notes the end of a gateway's stream.
    pub fn end_gateway(&self, gateway: u64) {
        lock(&self.gateways).end(gateway);
    }

    /// Who exceeds a limit or exhausts a host, as far as the caller may know.
    pub fn problems(&self, guard: &Guard, caller: &Caller) -> Vec<Problem> {
        self.last_quotas().problems(&Rights::new(guard, caller))
    }

    /// What the services have had whose namespaces `caller` sees.
    pub fn months(&self, guard: &Guard, caller: &Caller) -> Vec<meros_jobs::Line> {
        let mut lines = self.with_history(|history| Vec::from_iter(history.ledger.lines()));
        let rights = Rights::new(guard, caller);
        lines.retain(|it| rights.sees_all_in(&it.account.namespace));
        lines
    }

    pub(super) fn last_quotas(&self) -> Arc<Quotas> {
        self.quotas.borrow().clone().unwrap_or_default()
    }

    /// Drops the samples of agents that have fallen silent, and returns the others.
    pub(super) fn recent_limits(&self) -> Samples {
        let reports = self.recent_reports();
        let recent: HashSet<_> = reports.keys().map(AgentId::as_str).collect();
        let mut samples = lock(&self.of_limits);
        samples.retain(|agent, _| recent.contains(agent.as_str()));
        samples.clone()
    }

    /// The time for [`Gateways`].
    pub(super) fn now(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// Drops the reports that are too old, and returns the others.
    pub(super) fn recent_reports(&self) -> Reports {
        let (mut reports, now) = (lock(&self.reports), Instant::now());
        reports.retain(|_, (at, _)| now - *at < 2 * self.interval + SAMPLE_GRACE);
        reports.clone()
    }

    pub(super) fn key_of(&self, task: &Task) -> u64 {
        task_key(self.salt, task.framework.as_str(), task.id.as_str())
    }

    /// Blocks.
    pub(super) fn with_history<T>(&self, work: impl FnOnce(&mut History) -> T) -> T {
        work(lock(&self.history).get_or_insert_with(|| stored::load(&self.file)))
    }
}

pub(super) fn app_from(key: AppKey) -> App {
    App { namespace: key.namespace, framework: key.framework, name: key.app }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_has_the_buckets_that_gateways_count() {
        assert_eq!(Latencies::BOUNDS_MS, meros_link::usage::LATENCY_BOUNDS_MS);
    }
}
