//! What is stored of an app besides its definition, and how changes and decisions move it on.
//!
//! ```text
//!                   new revision              all instances are up
//! stable = target ───────────────→ update ───────────────────────────→ stable := target
//!                                   │  ↑ another revision: the stable one stays, approvals end
//!                                   └──┘ the stable configuration: a rollback, stable = target
//! ```

use std::collections::BTreeSet;

use meros_service_core::RememberedVolumes;
use serde::{Deserialize, Serialize};

use crate::apps::{Rollout, RunSpec, UpgradeStrategy};
use crate::version::Version;

/// The revisions of an app. In the default, the target is stable and nothing waits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revisions {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    update: Option<Update>,
    /// The number of instances to keep until the deployment reaches the app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    held: Option<u32>,
    /// Earlier revisions whose update didn't finish.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    abandoned: BTreeSet<Version>,
    /// Revisions that became stable while the app had no instances, and have not been up since.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    untried: BTreeSet<Version>,
    /// Of an ordered app: the numbers below this have had their turn to start, and not yet that to stop.
    #[serde(default, skip_serializing_if = "crate::apps::is_zero")]
    size: u32,
    /// The named volumes that the app has had.
    #[serde(default, skip_serializing_if = "RememberedVolumes::is_empty")]
    pub(crate) volumes: RememberedVolumes,
}

/// An unfinished update, or the first start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Update {
    /// The last version of the stable revision. An abandoned one stands in if none has finished.
    stable: Option<Version>,
    pace: Pace,
    /// How many instances the app had before.
    pub(super) protected: u32,
    /// Whether a deployment has reached it.
    pub(super) has_begun: bool,
    /// How many steps a user has approved.
    pub(super) approved: usize,
    pause: Option<Pause>,
    /// The numbers of old and new instances when it failed.
    pub(super) frozen: Option<(usize, usize)>,
    /// A user has stopped its deployment.
    is_stopped: bool,
}

/// Which settings an update follows, besides the upgrade strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pace {
    /// Those of `rollout`.
    Rollout,
    /// Those of `rollout.rollback`.
    Rollback,
    /// None: there is nothing to protect.
    Immediate,
}

/// Why an update waits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// A canary step is reached, or the blue-green switch is ready.
    Approval,
    /// For this reason.
    Failure(String),
}

/// What a new revision is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    /// It replaces the running instances.
    Update(Pace),
    /// It has the stable revision's configuration, while an update is unfinished.
    ReturnToStable,
}

impl RunSpec {
    /// The version that began its revision. Instances of this version or a later one are *new*.
    pub fn revision(&self) -> Version {
        self.version_info.last_config_change
    }
}

impl Update {
    fn new(stable: Option<Version>, pace: Pace, protected: u32) -> Self {
        Self {
            stable,
            pace,
            protected,
            has_begun: false,
            approved: 0,
            pause: None,
            frozen: None,
            is_stopped: false,
        }
    }
}

impl Revisions {
    /// The default.
    pub(crate) fn settled() -> &'static Self {
        static SETTLED: Revisions = Revisions {
            update: None,
            held: None,
            abandoned: BTreeSet::new(),
            untried: BTreeSet::new(),
            size: 0,
            volumes: RememberedVolumes::NONE,
        };
        &SETTLED
    }

    /// Whether the app waits for other apps of its deployment.
    pub fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Whether an update or the first start is unfinished.
    pub fn is_unfinished(&self) -> bool {
        self.update.is_some()
    }

    /// Whether its deployment was stopped before the update had finished.
    pub fn is_stopped(&self) -> bool {
        self.update.as_ref().is_some_and(|it| it.is_stopped)
    }

    /// Why the update waits for a user.
    pub fn pause(&self) -> Option<&Pause> {
        self.update.as_ref()?.pause.as_ref()
    }

    /// The version from which on instances wait for a blue-green switch.
    pub fn standby(&self, target: &RunSpec) -> Option<Version> {
        let update = self.update.as_ref()?;
        let waits = update.approved == 0 && self.policy(target)?.blue_green;
        waits.then(|| target.revision())
    }

    pub(super) fn update(&self) -> Option<&Update> {
        self.update.as_ref()
    }

    pub(crate) fn approved(&self) -> Option<usize> {
        Some(self.update.as_ref()?.approved)
    }

    /// The last version of the stable revision, unless that is the target.
    pub(crate) fn other_stable(&self, target: &RunSpec) -> Option<Version> {
        self.update.as_ref()?.stable.filter(|it| *it < target.revision())
    }

    /// Whether the update to the revision of `spec` has finished once. `target` is the current one.
    pub(crate) fn has_finished(&self, spec: &RunSpec, target: &RunSpec) -> bool {
        match &self.update {
            Some(update) if spec.revision() == target.revision() => {
                update.stable >= Some(target.revision())
            }
            _ => !self.abandoned.contains(&spec.revision()),
        }
    }

    pub(super) fn is_untried(&self, spec: &RunSpec) -> bool {
        self.untried.contains(&spec.revision())
    }

    /// An instance of `target` is up.
    pub(super) fn note_tried(&mut self, target: &RunSpec) {
        self.untried.remove(&target.revision());
    }

    /// The number of instances to run now.
    pub(super) fn wanted(&self, target: &RunSpec) -> usize {
        self.held.unwrap_or(target.instances) as usize
    }

    pub(super) fn size(&self) -> u32 {
        self.size
    }

    pub(super) fn set_size(&mut self, size: u32) {
        self.size = size;
    }

    /// Whether old instances are being replaced.
    pub(super) fn replaces(&self, target: &RunSpec) -> bool {
        let is_open = |it: &Update| !it.is_stopped && it.frozen.is_none();
        self.held.is_none() && target.instances > 0 && self.update.as_ref().is_some_and(is_open)
    }

    pub(super) fn policy<'a>(&self, target: &'a RunSpec) -> Option<&'a Rollout> {
        match self.update.as_ref()?.pace {
            Pace::Rollout => target.rollout.as_ref(),
            Pace::Rollback => Some(&target.rollback()?.rollout),
            Pace::Immediate => None,
        }
    }

    pub(super) fn is_rollback(&self) -> bool {
        self.update.as_ref().is_some_and(|it| it.pace == Pace::Rollback)
    }

    pub(super) fn strategy(&self, target: &RunSpec) -> UpgradeStrategy {
        let rollback = target.rollback().filter(|_| self.is_rollback());
        rollback.and_then(|it| it.upgrade).unwrap_or(target.upgrade)
    }

    /// Whether the update may finish without any instance having run the target.
    pub(super) fn needs_no_proof(&self, target: &RunSpec) -> bool {
        self.other_stable(target).is_none()
            || self.update.as_ref().is_some_and(|it| it.pace == Pace::Immediate)
    }

    /// Whether a failure of the update undoes its deployment.
    pub(crate) fn rolls_back(&self, target: &RunSpec) -> bool {
        self.policy(target).is_some_and(|it| it.rolls_back)
    }

    /// The app is created. `last` is the definition of a predecessor that is still being removed.
    pub(crate) fn create(&mut self, last: Option<&RunSpec>) {
        let unfinished = last.filter(|it| !self.has_finished(it, it));
        self.abandoned.extend(unfinished.map(RunSpec::revision));
        (self.update, self.held) = (Some(Update::new(None, Pace::Immediate, 0)), None);
    }

    /// A new revision, `next`, follows `previous`. `stable` is the stable definition until now.
    pub(crate) fn retarget(
        &mut self,
        stable: &RunSpec,
        previous: &RunSpec,
        next: &RunSpec,
        intent: Intent,
    ) {
        let is_proven = self.has_finished(stable, previous);
        if !self.has_finished(previous, previous) {
            self.abandoned.insert(previous.revision());
        }
        let was_approved = self.allowance(previous, previous.instances as usize).is_final;
        let protected = match &self.update {
            // An update that is held, or was stopped before it began, may run fewer than it protects.
            Some(update) if !was_approved => {
                let running = self.allowance(previous, self.wanted(previous)).total;
                update
                    .protected
                    .min(u32::try_from(running).unwrap_or(u32::MAX))
                    .max(previous.instances)
            }
            _ => previous.instances,
        };
        let (stable, pace) = match intent {
            Intent::ReturnToStable => (is_proven.then_some(next.version), Pace::Rollback),
            Intent::Update(pace) if !is_proven && was_approved => (Some(previous.version), pace),
            Intent::Update(pace) => (Some(stable.version), pace),
        };
        self.update = Some(Update::new(stable, pace, protected));
    }

    /// The app gets another number of instances, which takes effect also during a pause.
    pub(crate) fn scale(&mut self, instances: u32) {
        self.update.iter_mut().for_each(|it| it.protected = instances);
    }

    /// The same by the autoscaler, which doesn't wait for the apps that a running one depends on.
    pub(crate) fn autoscale(&mut self, instances: u32) {
        self.scale(instances);
        self.held = self.held.map(|held| if held > 0 { instances } else { 0 });
    }

    /// The definition was sent again, and some instances don't run it.
    pub(crate) fn reopen(&mut self, target: &RunSpec) {
        let update = Update::new(Some(target.version), Pace::Immediate, target.instances);
        self.update.get_or_insert(update).is_stopped = false;
    }

    /// The app waits for others, with the `instances` that it had unless it waits already.
    pub(crate) fn hold(&mut self, instances: u32) {
        self.held.get_or_insert(instances);
    }

    /// The deployment has reached the app.
    pub(crate) fn open(&mut self) {
        self.held = None;
        self.update.iter_mut().filter(|it| !it.is_stopped).for_each(|it| it.has_begun = true);
    }

    /// A user has stopped the deployment.
    pub(crate) fn stop(&mut self) {
        self.held = None;
        self.update.iter_mut().for_each(|it| it.is_stopped = true);
    }

    pub(super) fn await_approval(&mut self) {
        self.update.iter_mut().for_each(|it| it.pause = Some(Pause::Approval));
    }

    /// The update has failed, with so many old and new instances.
    pub(super) fn fail(&mut self, why: String, counts: (usize, usize)) {
        if let Some(update) = &mut self.update {
            (update.pause, update.frozen) = (Some(Pause::Failure(why)), Some(counts));
        }
    }

    /// A user approves the step that was reached, or forgives the failures.
    pub(crate) fn resume(&mut self) {
        if let Some(update) = &mut self.update {
            update.approved += usize::from(update.pause.take() == Some(Pause::Approval));
            update.frozen = None;
        }
    }

    /// The target is stable from now on. With `has_outdated`, some agents have no room for it yet.
    pub(super) fn finish(&mut self, target: &RunSpec, has_outdated: bool) {
        if target.instances == 0 && self.other_stable(target).is_some() {
            self.untried.insert(target.revision());
        }
        self.update = None;
        if has_outdated {
            self.reopen(target);
            self.open();
        }
    }

    /// Forgets the revisions of which no version is kept.
    pub(crate) fn prune(&mut self, is_kept: impl Fn(Version) -> bool) {
        self.abandoned.retain(|it| is_kept(*it));
        self.untried.retain(|it| is_kept(*it));
    }

    /// For an update that a release before 0.3.0 began: its original is the stable revision.
    pub(crate) fn of_earlier_release(stable: Option<Version>, pace: Pace, instances: u32) -> Self {
        Self { update: Some(Update::new(stable, pace, instances)), ..Self::default() }
    }

    /// Takes the decisions that are stored with the deployment. They differ only after an earlier
    /// release has led. `counts` are the numbers of old and new instances.
    pub(crate) fn adopt(&mut self, approved: usize, pause: Option<Pause>, counts: (usize, usize)) {
        if let Some(update) = &mut self.update {
            let has_failed = matches!(pause, Some(Pause::Failure(_)));
            update.frozen = update.frozen.or(Some(counts)).filter(|_| has_failed);
            update.has_begun |= counts.1 > 0;
            (update.approved, update.pause) = (approved, pause);
        }
    }

    /// No deployment is stored for the app. If it needs one, an earlier release has ended it.
    pub(crate) fn lose_deployment(&mut self, target: &RunSpec) {
        let goes_on = self.is_stopped()
            || target.instances == 0
            // Its update may rest at the partition.
            || target.ordered.is_some()
            || (target.global && self.has_finished(target, target));
        self.held = None;
        self.update.take_if(|_| !goes_on);
    }
}
