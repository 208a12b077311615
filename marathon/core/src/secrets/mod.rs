//! Secrets and configs of apps and pods: new values roll out, used ones are claimed, missing ones are waited for.
//!
//! A definition names the [`versions`] that its tasks get. They are part of its configuration, so a new value is a new
//! revision, and the reconciler needs to know nothing of it.
//!
//! ```text
//! a change → its versions are claimed? ── no → claim them, and have the change repeated
//!                    └─ yes → store it → … → no revision, instance or undo needs the old ones → release them
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Event, Key, Spec};
use meros_proto::phrase::MISSING_SECRET;
use meros_proto::time::{Mono, Now};
use meros_service_core::{AwaitedClaims, Claims, Needed, ObjectEvent, TaskUpdate, missing_secret};

use crate::apps::RunSpec;
use crate::instances::{Instance, Task};
use crate::output::Effect;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::version::Version;

pub(crate) mod versions;

/// How long versions are claimed for a change that has yet to be repeated.
const INTENT_KEPT: Duration = Duration::from_secs(15);
/// The pause after a task has lacked what the mirror doesn't show: a field, or a secret in Vault.
const RETRY_MISSING: Duration = Duration::from_secs(5);

/// What Marathon remembers about secrets. None of it is stored.
#[derive(Debug)]
pub(crate) struct SecretUse {
    claims: Claims<PathId>,
    /// What changes need that aren't stored yet.
    intents: BTreeMap<PathId, (Needed, Mono)>,
    /// Revisions whose last task has ended for want of a secret.
    refusals: BTreeMap<PathId, BTreeMap<Version, Refusal>>,
    /// Apps whose new values wait because too many deployments run.
    postponed: BTreeSet<PathId>,
}

#[derive(Debug)]
struct Refusal {
    why: String,
    retry_at: Mono,
}

impl SecretUse {
    pub(crate) fn new(framework: &str) -> Self {
        Self {
            claims: Claims::new(framework, "app"),
            intents: BTreeMap::new(),
            refusals: BTreeMap::new(),
            postponed: BTreeSet::new(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.claims.deadline()
    }

    fn refusal(&self, spec: &RunSpec) -> Option<&Refusal> {
        self.refusals.get(&spec.id)?.get(&spec.revision())
    }
}

impl Marathon {
    /// The mirror has `changed` these objects for `event`.
    pub(crate) fn secrets_changed(&mut self, now: Now, event: &ObjectEvent, changed: &[Key]) {
        let mut apps = BTreeSet::new();
        for key in changed {
            apps.extend(self.secrets.claims.note_change(now.mono, self.objects.table(), key));
        }
        let is_loaded = matches!(event, ObjectEvent::Absent | ObjectEvent::Changed(Event::All(_)));
        if is_loaded {
            self.secrets.claims.start_over(now.mono);
        }
        if is_loaded || changed.iter().any(|it| it.kind == Namespace::KIND.name) {
            let has_secrets =
                |app: &&PathId| self.versions_in_use(app).any(|it| !it.secrets.is_empty());
            apps.extend(self.history.keys().filter(has_secrets).cloned());
        }
        for app in &apps {
            self.mark(app);
            self.request_offers(app);
        }
    }

    /// Rolls out an app's new values, and sets its claim.
    pub(crate) fn review_secrets(&mut self, now: Now, app: &PathId, out: &mut Out) {
        self.secrets.postponed.remove(app);
        if let Some(next) = self.with_new_values(app) {
            // Some are left for users.
            let most = self.config.max_running_deployments;
            let is_full = self.deployments.len() >= most - most / 10
                && self.deployments.lock_of(app).is_none();
            if is_full
                || (self.claim_ahead(now, &next).is_empty() && !self.renew_values(now, next, out))
            {
                self.secrets.postponed.insert(app.clone());
            }
        }
        if let Some(mut refusals) = self.secrets.refusals.remove(app) {
            refusals.retain(|revision, _| {
                self.versions_in_use(app).any(|it| it.revision() == *revision)
            });
            self.secrets.refusals.extend((!refusals.is_empty()).then(|| (app.clone(), refusals)));
        }
        if self.secrets.intents.get(app).is_some_and(|it| it.1 <= now.mono) {
            self.secrets.intents.remove(app);
        }
        self.set_claim(now, app);
    }

    /// A deployment has ended, so one of the apps that waited for that may get its own.
    pub(crate) fn resume_new_values(&mut self) {
        let next = self.secrets.postponed.pop_first();
        self.dirty.extend(next);
    }

    /// Has what `spec` needs claimed for a while. Returns the claims that must change before it may be stored.
    pub(crate) fn claim_ahead(&mut self, now: Now, spec: &RunSpec) -> AwaitedClaims {
        let (app, mut needed) = (&spec.id, self.needed_by(spec));
        let awaited = self.secrets.claims.awaited(&self.objects, app, &needed);
        if awaited.is_empty() {
            return awaited;
        }
        let intent = self.secrets.intents.entry(app.clone()).or_default();
        // Those of a concurrent change stay, unless that would let the claim grow without bounds.
        if intent.0.len() <= meros_task::SECRETS_MAX {
            needed.append(&mut intent.0);
        }
        *intent = (needed, now.mono + INTENT_KEPT);
        self.timers.set(Timer::Claim(app.clone()), now.mono + INTENT_KEPT);
        self.set_claim(now, app);
        awaited
    }

    /// `spec` is stored, and holds its claim itself.
    pub(crate) fn end_intent(&mut self, spec: &RunSpec) {
        let stored = self.needed_by(spec);
        if let Some((needed, _)) = self.secrets.intents.get_mut(&spec.id) {
            needed.retain(|it| !stored.contains(it));
        }
    }

    pub(crate) fn send_claims(&mut self, now: Now, out: &mut Out) {
        let calls = self.secrets.claims.flush(now.mono, &self.objects);
        let is_up = self.connection.is_up();
        calls.into_iter().filter(|_| is_up).for_each(|call| out.effect(Effect::Call(call)));
    }

    /// Whether instances of `spec` must not be launched now: during its back-off, or while it is blocked.
    pub(crate) fn is_held_back(&self, now: Now, spec: &RunSpec) -> bool {
        self.queue.delays().holds(now.mono, spec) || self.is_blocked(now, spec)
    }

    /// Whether `spec` lacks a secret or its route, or a spared task runs in its place.
    pub(crate) fn is_blocked(&self, now: Now, spec: &RunSpec) -> bool {
        self.absent_secret(spec).is_some()
            || self.secrets.refusal(spec).is_some_and(|it| now.mono < it.retry_at)
            || self.waits_for_route(spec)
            || self.strays.holds(&spec.id)
    }

    /// Why `spec` lacks a secret, as far as is known.
    pub(crate) fn missing_secret(&self, spec: &RunSpec) -> Option<String> {
        self.absent_secret(spec).or_else(|| Some(self.secrets.refusal(spec)?.why.clone()))
    }

    /// The same by the masters' list alone. Other refusals end only when a task is tried.
    pub(crate) fn absent_secret(&self, spec: &RunSpec) -> Option<String> {
        let has_secrets = !spec.secrets.sources.is_empty();
        has_secrets.then(|| missing_secret(&self.objects, &self.needed_by(spec))).flatten()
    }

    /// Takes note of a task's new condition. Returns whether it has ended for want of a secret, which is no failure.
    pub(crate) fn note_missing_secret(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        update: &TaskUpdate,
    ) -> bool {
        let (spec, app) = (&instance.spec, instance.id.app());
        if task.started_at.is_some() {
            if let Some(refusals) = self.secrets.refusals.get_mut(app) {
                refusals.remove(&spec.revision());
            }
            return false;
        }
        let is_possible = task.condition.is_failure() && !spec.secrets.sources.is_empty();
        let Some(why) = MISSING_SECRET.after(&update.message).filter(|_| is_possible) else {
            return false;
        };
        let retry_at = now.mono + RETRY_MISSING;
        let refusal = Refusal { why: why.to_owned(), retry_at };
        self.secrets.refusals.entry(app.clone()).or_default().insert(spec.revision(), refusal);
        self.timers.set(Timer::MissingSecret(app.clone(), spec.revision()), retry_at);
        self.connection.demand.touch(app);
        true
    }

    /// The target with the current values, if they differ and may roll out now. They wait for a user's update of
    /// something else, which a rollback should undo alone, and which the user may have stopped.
    fn with_new_values(&self, app: &PathId) -> Option<RunSpec> {
        let target = self.root.apps.get(app);
        let target = target.filter(|it| !it.secrets.is_empty() && self.objects.has_objects())?;
        let secrets = versions::advanced(self.objects.table(), target, Some(target));
        let (had, stable) = (&target.secrets.versions, self.stable_of(target));
        let mut new = secrets.versions.iter().filter(|it| had.get(it.0) != Some(it.1)).peekable();
        new.peek()?;
        let is_part_of_update = new.any(|it| had.get(it.0) != stable.secrets.versions.get(it.0));
        let plan = self.deployments.lock_of(app).and_then(|id| self.deployments.plan(id));
        let others_go_on = plan.is_some_and(|it| it.affected.len() > 1)
            && !self.reconciler.of(app).is_unfinished();
        (is_part_of_update || !(others_go_on || target.differs_beyond_values(stable)))
            .then(|| RunSpec { secrets, ..RunSpec::clone(target) })
    }

    fn set_claim(&mut self, now: Now, app: &PathId) {
        let intent = self.secrets.intents.get(app).into_iter().flat_map(|it| it.0.iter().cloned());
        let needed = self.versions_in_use(app).flat_map(|it| self.needed_by(it)).chain(intent);
        let needed = needed.collect();
        self.secrets.claims.set(now.mono, app, needed);
    }

    /// The target and the stable revision, what instances run, and what an undo would return to.
    fn versions_in_use(&self, app: &PathId) -> impl Iterator<Item = &Arc<RunSpec>> {
        let revisions = self.root.apps.get(app).into_iter().flat_map(|it| [it, self.stable_of(it)]);
        let plan = self.deployments.lock_of(app).and_then(|id| self.deployments.plan(id));
        let history = self.history.get(app);
        let running = self.instances.versions(app).filter_map(move |it| history?.get(&it));
        revisions.chain(running).chain(plan.and_then(|it| it.affected.get(app)?.before.as_ref()))
    }

    fn needed_by(&self, spec: &RunSpec) -> Needed {
        match spec.secrets.sources.is_empty() {
            true => Needed::new(),
            false => spec.needed_secrets(self.objects.table().namespace_of_role(&spec.role)),
        }
    }
}
