//! Runs and attempts, as they are stored and read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::phrase;
use meros_proto::v1::task_status::Reason;
use serde::{Deserialize, Serialize};

use crate::Millis;
use crate::calendar::utc_text;
use crate::gangs::GangState;
use crate::prerequisites::After;
use crate::rounds::Round;
use crate::spec::{Dialect, JobSpec};

/// Counts the runs of all jobs, from 1.
pub type RunId = u64;

/// A run without its attempts. Indexes from `next_index` on exist only as this record.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunInfo {
    pub id: RunId,
    /// Only rows of format 1 contain it.
    #[serde(default, skip_serializing)]
    pub spec: Arc<JobSpec>,
    /// The row that stores `spec`.
    #[serde(default)]
    pub definition: RunId,
    pub trigger: Trigger,
    #[serde(default, skip_serializing_if = "Round::is_empty")]
    pub round: Round,
    pub parameters: Parameters,
    /// The principal that has asked for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submitter: Option<Arc<str>>,
    pub state: RunState,
    /// Set as soon as it is decided, which may be before the last task has ended.
    pub result: Option<RunResult>,
    pub message: String,
    pub scheduled_at: Millis,
    pub created_at: Millis,
    pub start_by: Option<Millis>,
    pub started_at: Option<Millis>,
    pub ended_at: Option<Millis>,
    pub next_index: u32,
    pub succeeded: u32,
    pub failed: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gang: Option<GangState>,
    /// The digests of the archives that its tasks get. One that belongs in a folder is followed by `/` and its name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<String>,
    /// The indexes that were stopped alone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stopped: BTreeSet<u32>,
}

/// What the caller of a manual run may add.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Parameters {
    pub args: Vec<String>,
    /// A second request with the same token gets the first one's run, as long as that is kept.
    pub token: Option<String>,
    /// The runs that it still waits for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<After>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Trigger {
    Manual,
    Schedule,
    CatchUp,
    Dependency,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RunState {
    /// Behind an earlier run of its job.
    Queued,
    Active,
    Stopping,
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RunResult {
    Succeeded,
    Failed,
    Stopped,
}

impl RunInfo {
    /// Whether the task of an index is to end, whatever it does.
    pub(crate) fn ends(&self, index: u32) -> bool {
        self.state == RunState::Stopping
            || self.stopped.contains(&index)
            || self.gang.as_ref().is_some_and(|it| it.end.is_some())
    }

    /// Passes over the next indexes, if they were stopped before their launch.
    pub(crate) fn skip_stopped(&mut self) {
        while self.stopped.contains(&self.next_index) {
            (self.next_index, self.failed) = (self.next_index + 1, self.failed + 1);
        }
    }

    /// The number of indexes. For a run on every agent it is 0 until the agents are known.
    pub fn completions(&self) -> u32 {
        if self.spec.every_agent { self.next_index } else { self.spec.completions }
    }
    /// The id of an attempt's task. The time keeps ids apart when a restored backup repeats run ids.
    ///
    /// Chronos ended an id with the job's arguments. Here the run's number takes their place, because an id
    /// must be unique and can't contain `/`.
    pub fn task_id(&self, attempt: &Attempt) -> TaskId {
        let (job, due, run) = (&self.spec.id, self.scheduled_at, self.id);
        let Attempt { index, number, .. } = attempt;
        let id = match self.spec.api {
            Dialect::Chronos => format!("ct:{due}:{number}:{job}:{run}"),
            Dialect::Metronome => format!("{job}_{}.{number}", self.metronome_id()),
            Dialect::Native => format!("{job}.{due}.{run}.{index}.{number}"),
        };
        TaskId::parse(&id).expect("validation limits the characters and the length of job ids")
    }

    /// The time of creation, and five characters.
    pub fn metronome_id(&self) -> String {
        format!("{}{:05x}", utc_text(self.created_at, "%Y%m%d%H%M%S"), self.id & 0xf_ffff)
    }
}

/// One try of one index.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    pub index: u32,
    /// From 0.
    pub number: u32,
    /// The earlier attempts that count against the retry limit.
    pub failures: u32,
    pub state: AttemptState,
    /// When a delay is over, or an unreachable task is given up.
    pub due_at: Option<Millis>,
    pub place: Option<Place>,
    pub launched_at: Option<Millis>,
    pub started_at: Option<Millis>,
    pub ended_at: Option<Millis>,
    /// Of the last status, as Mesos names it.
    pub reason: Option<String>,
    pub message: String,
    /// When it was killed for its time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timed_out_at: Option<Millis>,
    /// Its task was still running then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_terminated: bool,
    /// It was stopped for a task with a higher priority.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preempted: bool,
    /// It is repeated on request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requeued: bool,
    /// The only agent that it may run on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned_to: Option<String>,
    /// The result that the task has reported itself; 0 is success.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reported_code: Option<i32>,
    /// The progress that the task has reported, in elements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_seconds: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
    /// The digests of what its agent has stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outputs: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<String>,
}

/// Where a task's sandbox is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Place {
    pub framework: String,
    pub agent: String,
    pub host: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AttemptState {
    #[default]
    Waiting,
    Starting,
    Running,
    Unreachable,
    /// Its task has ended, and its result is still to be reported.
    AwaitingReport,
    Succeeded,
    Failed,
    Stopped,
    /// Ended by the cluster: an agent was drained or lost, the task was preempted, or the launch
    /// never arrived.
    Lost,
}

impl Attempt {
    /// Its entry in [`Run::ready`].
    pub(crate) fn ready_key(&self) -> (Option<String>, u32) {
        (self.pinned_to.clone(), self.index)
    }
    /// Mesos reports it only in the status's message.
    pub fn exit_code(&self) -> Option<i32> {
        let reported = phrase::exit_code(&self.message);
        self.reported_code.or(reported).or((self.state == AttemptState::Succeeded).then_some(0))
    }

    /// Whether it is ended in order to run again.
    pub(crate) fn is_repeated(&self) -> bool {
        self.preempted || self.requeued
    }

    /// Why it hasn't succeeded.
    pub(crate) fn why(&self) -> String {
        match self.reason.as_deref() == Some(Reason::MaxCompletionTimeReached.as_str_name()) {
            true => "it reached its time limit".into(),
            false => self.message.clone(),
        }
    }

    /// As `strsignal` describes it.
    pub fn signal(&self) -> Option<&str> {
        phrase::SIGNALLED.after(&self.message)
    }
}

/// A run with its attempts.
#[derive(Debug, Clone, PartialEq)]
pub struct Run {
    pub info: RunInfo,
    /// Unfinished attempts by index.
    pub(crate) live: BTreeMap<u32, Attempt>,
    /// Attempts that need only an offer: the agent that each is pinned to, and its index.
    pub(crate) ready: BTreeSet<(Option<String>, u32)>,
    /// The last unsuccessful and the last successful attempts: successes don't displace failures.
    pub(crate) ended: [VecDeque<Attempt>; 2],
}

impl Run {
    pub(crate) fn new(info: RunInfo) -> Self {
        Self { info, live: BTreeMap::new(), ready: BTreeSet::new(), ended: Default::default() }
    }

    /// All that are kept, by index and number.
    pub fn attempts(&self) -> Vec<&Attempt> {
        let mut attempts: Vec<_> = self.ended.iter().flatten().chain(self.live.values()).collect();
        attempts.sort_unstable_by_key(|attempt| (attempt.index, attempt.number));
        attempts
    }

    /// The number of tasks that were launched and haven't ended.
    pub fn running(&self) -> usize {
        self.live.values().filter(|attempt| attempt.place.is_some()).count()
    }

    /// Whether it has a task to launch. An index that waits for a retry keeps its share of the parallelism.
    pub fn wants_offer(&self) -> bool {
        let RunInfo { spec, state, next_index, .. } = &self.info;
        let has_room = |used: usize| spec.parallelism.is_none_or(|most| used < most as usize);
        *state == RunState::Active
            && self.info.parameters.after.is_empty()
            && match spec.every_agent {
                _ if spec.gang.is_some() => {
                    *next_index == 0 && self.info.gang.as_ref().is_none_or(|it| it.due_at.is_none())
                }
                true => !self.ready.is_empty() && has_room(self.live.len() - self.ready.len()),
                false => {
                    !self.ready.is_empty()
                        || (has_room(self.live.len()) && *next_index < spec.completions)
                }
            }
    }

    /// Whether its next launch would add to its unfinished attempts.
    pub(crate) fn needs_room_to_launch(&self) -> bool {
        self.ready.is_empty() && !self.live.is_empty()
    }

    /// How many tasks it would launch now.
    pub(crate) fn launchable(&self) -> usize {
        let RunInfo { spec, next_index, .. } = &self.info;
        let room =
            |used| spec.parallelism.map_or(usize::MAX, |it| (it as usize).saturating_sub(used));
        match spec.every_agent {
            true => self.ready.len().min(room(self.live.len() - self.ready.len())),
            false => {
                let new = spec.completions.saturating_sub(*next_index) as usize;
                self.ready.len() + new.min(room(self.live.len()))
            }
        }
    }

    /// The first entry of `ready` that may run on `agent`.
    pub(crate) fn ready_on(&self, agent: &AgentId) -> Option<(Option<String>, u32)> {
        let pin = self.info.spec.every_agent.then(|| agent.to_string());
        self.ready.range((pin.clone(), 0)..=(pin, u32::MAX)).next().cloned()
    }

    /// Whether it has to know which agents exist.
    pub(crate) fn needs_agents(&self) -> bool {
        self.info.spec.every_agent
            && self.info.state == RunState::Active
            && (self.info.next_index == 0 || !self.ready.is_empty())
    }
}
