//! The stored rows, and recovery from them. Each value is JSON: `[format, body]`.
//!
//! | key | body |
//! | --- | --- |
//! | `definition:RUN` | the definition of this run, and of later ones that share it |
//! | `framework` | its id |
//! | `job:ID` | the definition and its document |
//! | `last-run` | the last run's id |
//! | `notice:ID` | an undelivered [`Notice`] |
//! | `run:ID` | a [`RunInfo`] |
//! | `state:ID` | a [`JobState`](crate::JobState) |
//! | `task:RUN:INDEX:NUMBER` | an [`Attempt`] |
//! | `usage:MONTH:NAMESPACE:USER` | a line of the ledger |
//!
//! In the order of the keys, each row comes after those that it refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;

use meros_proto::time::Now;
use serde::{Deserialize, Serialize};
use serde_json::from_str;
use serde_json::value::RawValue;

use crate::jobs::Job;
use crate::machine::{Batch, Timer};
use crate::notices::{Notice, NoticeId};
use crate::reserves;
use crate::rounds::Arrivals;
use crate::run::{Attempt, AttemptState, Run, RunId, RunInfo, RunState, Trigger};
use crate::space::Item;
use crate::spec::JobSpec;

/// In format 1 each run's row contained its definition. Format 3 adds rounds and served times, and format 4 the
/// ledger, gangs, GPUs, files and owners.
const FORMAT: u32 = 4;
pub const FRAMEWORK_ROW: &str = "framework";

/// A key, and its value or none to remove it.
pub type Row = (String, Option<Vec<u8>>);

/// A row that this release can't read. None is ever skipped.
#[derive(Debug, thiserror::Error)]
#[error("the row {key:?}: {why}")]
pub struct BadRow {
    key: String,
    why: String,
}

/// What a job's state had instead of arrivals in formats 1 and 2.
#[derive(Deserialize)]
struct EarlierState {
    parents_done: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Definition(RunId),
    Framework,
    Job(String),
    Notice(NoticeId),
    LastRun,
    Run(RunId),
    JobState(String),
    Usage(meros_jobs::Account),
}

/// What has changed in this round. Each row is encoded once, however often it changed.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    keys: BTreeSet<Key>,
    attempts: BTreeMap<(RunId, u32, u32), Option<Attempt>>,
}

impl Changes {
    pub(crate) fn mark(&mut self, key: Key) {
        self.keys.insert(key);
    }

    pub(crate) fn put_attempt(&mut self, run: RunId, attempt: &Attempt) {
        self.attempts.insert((run, attempt.index, attempt.number), Some(attempt.clone()));
    }

    pub(crate) fn remove_attempt(&mut self, run: RunId, attempt: &Attempt) {
        self.attempts.insert((run, attempt.index, attempt.number), None);
    }
}

fn row(key: impl Into<String>, body: Option<impl Serialize>) -> Row {
    let encode = |body| serde_json::to_vec(&(FORMAT, body)).expect("all keys of maps are strings");
    (key.into(), body.map(encode))
}

fn attempt_row((run, index, number): (RunId, u32, u32), attempt: Option<&Attempt>) -> Row {
    row(format!("task:{run}:{index}:{number}"), attempt)
}

fn job_row(id: &str, body: Option<(&JobSpec, &str)>) -> Row {
    row(format!("job:{id}"), body)
}

fn notice_row(id: NoticeId, notice: Option<&Notice>) -> Row {
    row(format!("notice:{id}"), notice)
}

fn size((key, value): &Row) -> Option<u64> {
    value.as_ref().map(|value| (key.len() + value.len()) as u64)
}

/// The size of the row that a job would have.
pub(crate) fn job_size(spec: &JobSpec, document: &str) -> u64 {
    size(&job_row(&spec.id, Some((spec, document)))).unwrap_or(0)
}

/// The most that the row of a run's definition takes.
pub(crate) fn definition_size(spec: &JobSpec) -> u64 {
    size(&row(format!("definition:{}", RunId::MAX), Some(spec))).unwrap_or(0)
}

pub(crate) fn notice_size(notice: &Notice) -> u64 {
    size(&notice_row(notice.id, Some(notice))).unwrap_or(0)
}

/// What a value adds to a row.
pub(crate) fn size_in_row(value: &impl Serialize) -> u64 {
    size(&row("", Some(value))).unwrap_or(0)
}

impl Batch {
    pub(crate) fn take_rows(&mut self) -> Vec<Row> {
        let Changes { keys, attempts } = std::mem::take(&mut self.changes);
        let mut rows = Vec::with_capacity(keys.len() + attempts.len());
        rows.extend(keys.iter().map(|key| self.counted_row(key)));
        rows.extend(attempts.iter().map(|(at, attempt)| attempt_row(*at, attempt.as_ref())));
        rows
    }

    /// Counts all rows of a namespace.
    pub(crate) fn count_rows_of(&mut self, namespace: &str) {
        let notices = self.outbox.of_namespace(namespace).into_iter();
        let (mut keys, mut runs) = (BTreeSet::from_iter(notices.map(Key::Notice)), Vec::new());
        for job in self.jobs_of(namespace) {
            keys.extend([Key::Job, Key::JobState].map(|it| it(job.spec.id.clone())));
            runs.extend(job.history.iter().chain(&job.active));
        }
        keys.extend(runs.iter().map(|id| Key::Definition(self.runs[id].info.definition)));
        runs.into_iter().for_each(|id| self.count_run(id));
        for key in &keys {
            self.counted_row(key);
        }
    }

    /// Counts a run with its attempts: the reserve while it is unfinished, then the rows.
    pub(crate) fn count_run(&mut self, id: RunId) {
        let Some(run) = self.runs.get(&id).filter(|it| self.space.counts(&it.info.spec.id)) else {
            return;
        };
        let bytes = match run.info.state {
            RunState::Ended => {
                let attempts = run.ended.iter().flatten();
                let rows = attempts.map(|it| attempt_row((id, it.index, it.number), Some(it)));
                rows.chain([self.encode(&Key::Run(id))]).filter_map(|it| size(&it)).sum()
            }
            _ => reserves::of_run(run),
        };
        self.space.set(&run.info.spec.id, Item::Run(id), Some(bytes));
    }

    /// Encodes a row, and counts it for its namespace. The rows of a removed run are subtracted at its removal.
    fn counted_row(&mut self, key: &Key) -> Row {
        let row = self.encode(key);
        let size = size(&row);
        match key {
            Key::Job(id) if self.space.counts(id) => {
                self.space.set(id, Item::Job(id.clone()), size);
            }
            Key::JobState(id) if self.space.counts(id) => {
                let job = self.jobs.get(id);
                let reserve = job.map(|it| reserves::of_state(&it.spec, &it.state.arrivals));
                self.space.set(id, Item::JobState(id.clone()), reserve);
            }
            Key::Definition(id) => {
                if let Some(spec) = self.definitions.get(*id) {
                    self.space.set(&spec.id, Item::Definition(*id), size);
                }
            }
            Key::Run(id)
                if self.runs.get(id).is_some_and(|it| it.info.state != RunState::Ended) =>
            {
                self.count_run(*id);
            }
            Key::Notice(id) => {
                if let Some(notice) = self.outbox.get(*id) {
                    self.space.set(&notice.job, Item::Notice(*id), size);
                }
            }
            _ => {}
        }
        row
    }

    fn encode(&self, key: &Key) -> Row {
        match key {
            Key::Framework => row(FRAMEWORK_ROW, self.framework.as_ref().map(|id| id.as_str())),
            Key::Job(id) => job_row(id, self.jobs.get(id).map(|job| (&*job.spec, &*job.document))),
            Key::Definition(id) => {
                row(format!("definition:{id}"), self.definitions.get(*id).map(|it| &**it))
            }
            Key::Notice(id) => notice_row(*id, self.outbox.get(*id)),
            Key::LastRun => row("last-run", Some(self.last_run)),
            Key::Run(id) => row(format!("run:{id}"), self.runs.get(id).map(|run| &run.info)),
            Key::Usage(it) => {
                let key = format!("usage:{}:{}:{}", it.month, it.namespace, it.user);
                row(key, self.ledger.get(it))
            }
            Key::JobState(id) => {
                row(format!("state:{id}"), self.jobs.get(id).map(|job| &job.state))
            }
        }
    }

    /// Builds the state from all rows, in the order of their keys.
    pub fn recover(
        role: &str,
        seed: u64,
        now: Now,
        rows: impl IntoIterator<Item = (String, Vec<u8>)>,
    ) -> Result<Self, BadRow> {
        let mut batch = Self::new(role, seed, now);
        for (key, value) in rows {
            if let Err(error) = batch.read_row(&key, &value) {
                return Err(BadRow { key, why: error.to_string() });
            }
        }
        batch.resume();
        Ok(batch)
    }

    fn read_row(&mut self, key: &str, value: &[u8]) -> Result<(), Box<dyn Error>> {
        let (format, body): (u32, &RawValue) = serde_json::from_slice(value)?;
        if !(1..=FORMAT).contains(&format) {
            return Err(format!("its format is {format}, and this release knows {FORMAT}").into());
        }
        let body = body.get();
        match key.split(':').collect::<Vec<_>>()[..] {
            [FRAMEWORK_ROW] => self.framework = Some(from_str::<String>(body)?.parse()?),
            ["last-run"] => self.last_run = from_str(body)?,
            ["definition", id] => self.definitions.restore(id.parse()?, from_str(body)?),
            ["usage", ..] => self.ledger.restore(from_str(body)?),
            ["notice", _] => self.queue_notice(from_str(body)?),
            ["job", id] => {
                let (spec, document) = from_str(body)?;
                let job = Job { spec, document, ..Job::default() };
                self.edges
                    .extend(job.spec.after.jobs.iter().map(|parent| (parent.clone(), id.into())));
                self.jobs.insert(id.into(), job);
            }
            ["state", id] => {
                let job = self.jobs.get_mut(id).ok_or("its job is missing")?;
                job.state = from_str(body)?;
                if format < 3 {
                    job.state.arrivals =
                        Arrivals::of_names(from_str::<EarlierState>(body)?.parents_done);
                    let mut runs: Vec<_> = job
                        .history
                        .iter()
                        .chain(&job.active)
                        .map(|run| &self.runs[run].info)
                        .collect();
                    runs.retain(|run| matches!(run.trigger, Trigger::Schedule | Trigger::CatchUp));
                    runs.sort_unstable_by_key(|run| run.id);
                    runs.iter()
                        .for_each(|run| job.state.timetable.restore_served(run.scheduled_at));
                    self.changes.mark(Key::JobState(id.into()));
                }
            }
            ["run", _] => {
                let mut info: RunInfo = from_str(body)?;
                if format == 1 {
                    info.definition = info.id;
                    self.changes.mark(Key::Definition(info.id));
                    self.changes.mark(Key::Run(info.id));
                } else {
                    info.spec.clone_from(
                        self.definitions.get(info.definition).ok_or("its definition is missing")?,
                    );
                }
                let job = self.jobs.get_mut(&info.spec.id).ok_or("its job is missing")?;
                // One copy in memory.
                if info.spec == job.spec {
                    info.spec = Arc::clone(&job.spec);
                }
                job.note_token(&info);
                if info.state == RunState::Ended {
                    job.history.push_back(info.id);
                } else {
                    job.active.insert(info.id);
                    self.open_rounds.acquire(&info.round);
                }
                self.definitions.acquire(&info);
                self.runs.insert(info.id, Run::new(info));
            }
            ["task", run, _, _] => {
                let attempt: Attempt = from_str(body)?;
                let run = self.runs.get_mut(&run.parse()?).ok_or("its run is missing")?;
                if attempt.ended_at.is_some() {
                    run.ended[usize::from(attempt.state == AttemptState::Succeeded)]
                        .push_back(attempt);
                } else {
                    run.live.insert(attempt.index, attempt);
                }
            }
            _ => return Err("this release has no such rows".into()),
        }
        Ok(())
    }

    /// Restores what isn't stored: orders, timers and the queue.
    fn resume(&mut self) {
        self.correct_future_times();
        let (mut live, now) = (Vec::new(), self.now());
        for (id, run) in &mut self.runs {
            self.queue.shares.restore(run, now);
            run.live.values().for_each(|it| self.queue.loads.add(&run.info, it));
            for ended in &mut run.ended {
                ended.make_contiguous().sort_unstable_by_key(|attempt| attempt.ended_at);
            }
            live.extend(run.live.keys().map(|index| (*id, *index)));
            if let RunInfo { start_by: Some(at), started_at: None, result: None, .. } = run.info {
                self.timers.set(Timer::StartDeadline(*id), at);
            }
        }
        live.into_iter().for_each(|(id, index)| self.watch_attempt(id, index));
        for job in self.jobs.values_mut() {
            job.history
                .make_contiguous()
                .sort_unstable_by_key(|id| (self.runs[id].info.ended_at, *id));
        }
        let jobs: Vec<_> =
            self.jobs.iter().map(|(id, job)| (id.clone(), job.active.clone())).collect();
        for (id, active) in jobs {
            self.set_job_timers(&id);
            for run in active {
                self.watch_gang(run);
                self.review_after(run);
                self.update_queue(run);
            }
        }
    }
}
