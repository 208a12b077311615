//! Secrets and configs of jobs: they are claimed while a job or a run names them, and missing ones are waited for.
//!
//! Each task gets the values that are current at its launch, so no versions are kept.

use std::collections::BTreeSet;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Event, Key, Spec};
use meros_service_core::{AwaitedClaims, Claims, Needed, ObjectEvent, missing_secret};
use meros_task::{Secret, SecretVersions};

use crate::Refusal;
use crate::machine::Batch;
use crate::run::{Attempt, Run};
use crate::spec::JobSpec;

impl Batch {
    /// Names the framework, by which its claims are told from those of others. Comes before all inputs.
    pub fn set_name(&mut self, name: &str) {
        self.claims = Claims::new(name, "job");
    }

    /// The claims that the last requests need, and that the masters don't have yet.
    pub fn take_awaited_claims(&mut self) -> AwaitedClaims {
        std::mem::take(&mut self.awaited_claims)
    }

    /// The mirror has `changed` these objects for `event`.
    pub(crate) fn secrets_changed(&mut self, event: &ObjectEvent, changed: &[Key]) {
        let (now, mut jobs) = (self.mono(), BTreeSet::new());
        for key in changed {
            jobs.extend(self.claims.note_change(now, self.objects.table(), key));
        }
        let is_loaded = matches!(event, ObjectEvent::Absent | ObjectEvent::Changed(Event::All(_)));
        if is_loaded {
            self.claims.start_over(now);
        }
        if is_loaded || changed.iter().any(|it| it.kind == Namespace::KIND.name) {
            let has_secrets =
                |id: &&String| self.specs_in_use(id).any(|it| !it.task.secrets.is_empty());
            jobs.extend(self.jobs.keys().filter(has_secrets).cloned());
        }
        for id in jobs {
            self.set_claim(&id);
            let runs = self.jobs.get(&id).map(|job| job.active.clone()).unwrap_or_default();
            runs.into_iter().for_each(|run| self.update_queue(run));
        }
    }

    /// A job was created or replaced. Its request is answered once its secrets are claimed.
    pub(crate) fn claim_secrets(&mut self, id: &str) {
        self.set_claim(id);
        let (id, needed) = (id.to_owned(), self.needed_by(&self.jobs[id].spec));
        self.awaited_claims.extend(self.claims.awaited(&self.objects, &id, &needed));
    }

    /// A run of the job has ended. Only one of an earlier definition can release something.
    pub(crate) fn release_secrets(&mut self, ended: &JobSpec) {
        let secrets = &ended.task.secrets;
        if !secrets.is_empty()
            && self.jobs.get(&ended.id).is_none_or(|it| it.spec.task.secrets != *secrets)
        {
            self.set_claim(&ended.id);
        }
    }

    pub(crate) fn set_claim(&mut self, id: &str) {
        let needed = self.specs_in_use(id).flat_map(|it| self.needed_by(it)).collect();
        self.claims.set(self.mono(), &id.to_owned(), needed);
    }

    pub(crate) fn send_claims(&mut self) {
        self.claims.flush(self.mono(), &self.objects).into_iter().for_each(|call| self.call(call));
    }

    /// The rules that depend on the masters.
    pub(crate) fn check_secrets(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let mut secrets = spec.task.secrets.iter().filter(|_| self.objects.has_objects());
        let checked = secrets.try_for_each(Secret::check_source);
        checked.map_err(|why| Refusal::invalid("/task/secrets", &why))
    }

    /// Why no task of `spec` may be launched for want of a secret.
    pub(crate) fn absent_secret(&self, spec: &JobSpec) -> Option<String> {
        if spec.task.secrets.is_empty() {
            return None;
        }
        missing_secret(&self.objects, &self.needed_by(spec))
    }

    /// The same for a run, or what its last task has lacked.
    pub(crate) fn why_no_secret(&self, run: &Run) -> Option<String> {
        let is_waiting = run.wants_offer() || run.live.values().any(|it| it.place.is_none());
        let last = run.ended[0].back().and_then(|it| lacked_secret(&run.info.spec, it));
        let why = self.absent_secret(&run.info.spec).or(last.map(str::to_owned));
        why.filter(|_| is_waiting)
    }

    fn specs_in_use(&self, id: &str) -> impl Iterator<Item = &JobSpec> {
        self.jobs.get(id).into_iter().flat_map(|job| {
            let of_runs = job.active.iter().filter_map(|run| Some(&*self.runs.get(run)?.info.spec));
            of_runs.filter(|it| !std::ptr::eq(*it, &raw const *job.spec)).chain([&*job.spec])
        })
    }

    fn needed_by(&self, spec: &JobSpec) -> Needed {
        // The master goes by a task's role.
        let namespace = self.objects.table().namespace_of_role(self.role_of(spec));
        let object = |it: &Secret| it.object(namespace, &SecretVersions::new());
        spec.task.secrets.iter().filter_map(object).collect()
    }
}

/// What an ended attempt has lacked, if it never started for want of a secret. That is no failure.
pub(crate) fn lacked_secret<'a>(spec: &JobSpec, attempt: &'a Attempt) -> Option<&'a str> {
    let is_possible = attempt.started_at.is_none() && !spec.task.secrets.is_empty();
    meros_proto::phrase::MISSING_SECRET.after(&attempt.message).filter(|_| is_possible)
}
