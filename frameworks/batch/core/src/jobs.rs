//! Creates, changes and deletes jobs, and keeps the graph of their dependencies sound.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use meros_service_core::RememberedVolumes;
use serde::{Deserialize, Serialize};

use crate::machine::{Batch, Timer};
use crate::rounds::Arrivals;
use crate::rows::{Key, job_size};
use crate::run::{RunId, RunInfo, RunResult};
use crate::space::Item;
use crate::spec::{JobEvent, JobSpec};
use crate::timetable::Timetable;
use crate::{Millis, Refusal, millis, reserves, validate};

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Job {
    pub spec: Arc<JobSpec>,
    /// The definition in the form of Chronos or Metronome, for their answers. Never read here.
    pub document: Arc<str>,
    pub state: JobState,
    pub active: BTreeSet<RunId>,
    /// Finished runs, the oldest first.
    pub history: VecDeque<RunId>,
    /// The runs that were started with a token. Views copy a job, so this is shared.
    pub(crate) tokens: Arc<BTreeMap<String, RunId>>,
}

/// What changes with each run. It has a row of its own, since definitions may be large.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct JobState {
    #[serde(flatten)]
    pub timetable: Timetable,
    #[serde(default, skip_serializing_if = "Arrivals::is_empty")]
    pub arrivals: Arrivals,
    /// Of a job with several children: its last run that one of them was waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_round: Option<RunId>,
    pub successes: u64,
    pub failures: u64,
    pub failures_in_a_row: u64,
    pub last_success: Option<Millis>,
    pub last_failure: Option<Millis>,
    /// The time of the last trigger that made no run, and why.
    pub last_skipped: Option<(Millis, String)>,
    /// When the delivery of a notification last failed, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_undelivered: Option<(Millis, String)>,
    /// The named volumes that the job has had.
    #[serde(default, skip_serializing_if = "RememberedVolumes::is_empty")]
    pub volumes: RememberedVolumes,
}

impl Job {
    pub(crate) fn note_token(&mut self, run: &RunInfo) {
        if let Some(token) = &run.parameters.token {
            Arc::make_mut(&mut self.tokens).insert(token.clone(), run.id);
        }
    }

    /// When a schedule fires next.
    pub fn next_run(&self) -> Option<Millis> {
        let enabled =
            self.spec.schedules.iter().filter(|schedule| schedule.enabled && !self.spec.suspended);
        enabled.filter_map(|schedule| self.state.timetable.cursor(schedule)?.next).min()
    }
}

impl Batch {
    pub fn job(&self, id: &str) -> Result<&Job, Refusal> {
        self.jobs.get(id).ok_or_else(|| Refusal::NoJob(id.into()))
    }

    /// The jobs whose ids come after `id`, in order.
    pub fn jobs_after(&self, id: &str) -> impl Iterator<Item = &Job> + use<'_> {
        self.jobs.range::<str, _>((Bound::Excluded(id), Bound::Unbounded)).map(|(_, job)| job)
    }

    /// The jobs that depend on `id`.
    pub fn children(&self, id: &str) -> Vec<String> {
        let edges = self.edges.range((id.to_owned(), String::new())..);
        edges.take_while(|edge| edge.0 == id).map(|edge| edge.1.clone()).collect()
    }

    /// Whether [`Batch::put_job`] would take `spec`, if its namespace has room for it.
    pub fn check_job(&self, spec: &JobSpec) -> Result<(), Refusal> {
        validate::job(spec, self.jobs.get(&spec.id).map(|old| &*old.spec), self.now())?;
        for name in spec.task.inputs.iter().filter_map(|it| it.job.as_ref()) {
            let why = format!("the job '{name}' is in another namespace");
            Refusal::unless(self.are_neighbours(&spec.id, name), "/task/inputs", &why)?;
        }
        self.check_secrets(spec)?;
        self.judge_job(spec)?;
        if let Some(old) = self.jobs.get(&spec.id).filter(|old| old.spec.api != spec.api) {
            return Err(Refusal::Conflict(format!(
                "job '{}' belongs to the {:?} API",
                spec.id, old.spec.api
            )));
        }
        let (mut open, mut seen) = (vec![spec.id.clone()], BTreeSet::new());
        while let Some(id) = open.pop().filter(|_| !spec.after.jobs.is_empty()) {
            Refusal::unless(
                !spec.after.jobs.contains(&id),
                "/after/jobs",
                &format!("depending on '{id}' would make a cycle"),
            )?;
            open.extend(self.children(&id).into_iter().filter(|child| seen.insert(child.clone())));
        }
        spec.after.jobs.iter().try_for_each(|id| {
            Refusal::unless(
                self.jobs.contains_key(id),
                "/after/jobs",
                &format!("the parent '{id}' does not exist"),
            )
        })
    }

    /// Creates or replaces a job. Its runs keep the definitions that they have.
    pub fn put_job(&mut self, spec: JobSpec, document: Arc<str>) -> Result<(), Refusal> {
        self.check_job(&spec)?;
        validate::check_size(&document, "/")?;
        let (now, id) = (self.now(), spec.id.clone());
        if self.space.counts(&id) {
            let none = Arrivals::default();
            let arrivals = self.jobs.get(&id).map_or(&none, |it| &it.state.arrivals);
            let new = job_size(&spec, &document) + reserves::of_state(&spec, arrivals);
            let old = [Item::Job, Item::JobState].map(|it| self.space.size(&id, &it(id.clone())));
            self.admit(&id, new.saturating_sub(old.iter().sum()))?;
        }
        // A time that is due belongs to the schedule that is replaced.
        if self.jobs.get(&id).is_some_and(|job| {
            job.spec.schedules != spec.schedules && job.next_run().is_some_and(|next| next <= now)
        }) {
            self.fire_schedules(&id);
        }
        let job = self.jobs.entry(id.clone()).or_default();
        let skipped = job.state.timetable.edit(&job.spec, &spec, job.active.is_empty(), now);
        job.state.arrivals.keep_parents(&spec.after);
        for parent in &job.spec.after.jobs {
            self.edges.remove(&(parent.clone(), id.clone()));
        }
        self.edges.extend(spec.after.jobs.iter().map(|parent| (parent.clone(), id.clone())));
        (job.spec, job.document) = (Arc::new(spec), document);
        self.note_skipped(&id, skipped);
        self.changes.mark(Key::JobState(id.clone()));
        self.remember_volumes(&id);
        self.definition_changed(&id);
        self.claim_secrets(&id);
        Ok(())
    }

    pub fn suspend_job(&mut self, id: &str, suspended: bool) -> Result<(), Refusal> {
        let job = self.jobs.get_mut(id).ok_or_else(|| Refusal::NoJob(id.into()))?;
        Arc::make_mut(&mut job.spec).suspended = suspended;
        self.definition_changed(id);
        Ok(())
    }

    fn definition_changed(&mut self, id: &str) {
        self.changes.mark(Key::Job(id.into()));
        self.set_job_timers(id);
        for run in self.jobs[id].active.clone() {
            self.update_queue(run);
        }
    }

    /// Deletes a job with its history. Its tasks are killed, now or when reconciliation finds them.
    pub fn delete_job(&mut self, id: &str, stop_runs: bool) -> Result<(), Refusal> {
        let active = self.job(id)?.active.clone();
        if let Some(child) = self.children(id).first() {
            return Err(Refusal::Conflict(format!("job '{child}' depends on '{id}'")));
        }
        if !stop_runs && !active.is_empty() {
            return Err(Refusal::Conflict(format!("job '{id}' has active runs")));
        }
        for run in active.into_iter().rev() {
            self.end_early(run, RunResult::Stopped, "its job was deleted");
        }
        let job = self.jobs.remove(id).unwrap_or_default();
        self.avoidance.forget_job(id);
        self.set_claim(id);
        self.remember_volumes(id);
        job.active.iter().chain(&job.history).for_each(|run| self.forget_run(*run));
        // The notifications take its room.
        for item in [Item::Job, Item::JobState] {
            self.space.set(id, item(id.into()), None);
        }
        self.notify(&job.spec, JobEvent::Deleted, None, "");
        for parent in &job.spec.after.jobs {
            self.edges.remove(&(parent.clone(), id.into()));
        }
        self.set_job_timers(id);
        self.changes.mark(Key::Job(id.into()));
        self.changes.mark(Key::JobState(id.into()));
        Ok(())
    }

    /// A job's state, which is stored at the end of the round. Chronos's clients may set its counters.
    pub fn job_state_mut(&mut self, id: &str) -> Option<&mut JobState> {
        let job = self.jobs.get_mut(id)?;
        self.changes.mark(Key::JobState(id.into()));
        Some(&mut job.state)
    }

    pub(crate) fn set_job_timers(&mut self, id: &str) {
        let job = self.jobs.get(id);
        let next_run = job.and_then(Job::next_run);
        let expiry = job
            .filter(|job| job.active.is_empty() && job.state.timetable.is_over())
            .and_then(|job| {
                Some(
                    millis(job.spec.delete_after_seconds?)
                        + self.runs.get(job.history.back()?)?.info.ended_at?,
                )
            });
        for (timer, at) in
            [(Timer::Schedule(id.into()), next_run), (Timer::DeleteJob(id.into()), expiry)]
        {
            match at {
                Some(at) => self.timers.set(timer, at),
                None => self.timers.cancel(&timer),
            }
        }
    }
}
