//! Metrics that all frameworks have. Their names are Marathon's, after the framework's own prefix.

mod requests;

use std::sync::atomic::{AtomicU64, Ordering};

use http::StatusCode;
use meros_proto::v1::TaskState;
use meros_service_core::Call;

pub use requests::RequestMetrics;

/// A number that goes up, or up and down.
#[derive(Debug, Default)]
pub struct Number(AtomicU64);

impl Number {
    /// So many more.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// One more until the result is dropped, as it is when a client goes away in mid-request.
    pub(crate) fn raise(&self) -> Raised<'_> {
        self.add(1);
        Raised(self)
    }

    /// Another value.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// The value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Lowers a gauge when it is dropped.
pub(crate) struct Raised<'a>(&'a Number);

impl Drop for Raised<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The states that statuses are counted by.
const TASK_STATES: [TaskState; 13] = [
    TaskState::TaskStaging,
    TaskState::TaskStarting,
    TaskState::TaskRunning,
    TaskState::TaskKilling,
    TaskState::TaskFinished,
    TaskState::TaskFailed,
    TaskState::TaskKilled,
    TaskState::TaskError,
    TaskState::TaskDropped,
    TaskState::TaskUnreachable,
    TaskState::TaskGone,
    TaskState::TaskGoneByOperator,
    TaskState::TaskUnknown,
];

/// Counters and gauges.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Streams of events that are open.
    pub event_streams: Number,
    /// Requests being answered.
    pub requests_active: Number,
    responses: [Number; 5],
    /// Durations, sizes and rates of requests.
    pub http: RequestMetrics,
    /// Offers that came in.
    pub offers_incoming: Number,
    offers_used: Number,
    offers_declined: Number,
    tasks_launched: Number,
    revives: Number,
    suppresses: Number,
    updates: [Number; TASK_STATES.len()],
}

impl Metrics {
    /// Counts an answer.
    pub fn answered(&self, status: StatusCode) {
        if let Some(class) = self.responses.get(usize::from(status.as_u16() / 100).wrapping_sub(1))
        {
            class.add(1);
        }
    }

    /// Counts a call to the master.
    pub fn called(&self, call: &Call) {
        match call {
            Call::Accept { .. } | Call::Operate { .. } => {
                self.offers_used.add(1);
                self.tasks_launched.add(call.tasks().len() as u64);
            }
            Call::Decline { offers, .. } => self.offers_declined.add(offers.len() as u64),
            Call::Revive { .. } => self.revives.add(1),
            Call::Suppress { .. } => self.suppresses.add(1),
            _ => {}
        }
    }

    /// Counts a status.
    pub fn updated(&self, state: TaskState) {
        if let Some(at) = TASK_STATES.iter().position(|known| *known == state) {
            self.updates[at].add(1);
        }
    }

    /// The counters by their names.
    pub fn counters(&self, prefix: &str) -> Vec<(String, u64)> {
        let fixed = [
            ("tasks.launched.counter", &self.tasks_launched),
            ("mesos.calls.revive.counter", &self.revives),
            ("mesos.calls.suppress.counter", &self.suppresses),
            ("mesos.offers.incoming.counter", &self.offers_incoming),
            ("mesos.offers.used.counter", &self.offers_used),
            ("mesos.offers.declined.counter", &self.offers_declined),
            ("mesos.offer-operations.launch.counter", &self.tasks_launched),
        ];
        let fixed =
            fixed.into_iter().map(|(name, number)| (format!("{prefix}.{name}"), number.get()));
        let responses = self.responses.iter().enumerate().map(|(class, number)| {
            (format!("{prefix}.http.responses.{}xx.counter", class + 1), number.get())
        });
        let updates = TASK_STATES.iter().zip(&self.updates).map(|(state, number)| {
            let state = state.as_str_name().to_ascii_lowercase().replace('_', "-");
            (format!("{prefix}.mesos.task-updates.{state}.counter"), number.get())
        });
        fixed.chain(responses).chain(updates).collect()
    }

    /// The gauges that are counted here, by their names.
    pub fn gauges(&self, prefix: &str) -> Vec<(String, u64)> {
        vec![
            (format!("{prefix}.http.event-streams.active.gauge"), self.event_streams.get()),
            (format!("{prefix}.http.requests.active.gauge"), self.requests_active.get()),
        ]
    }
}
