//! While the cluster is paused after a restore, only runs that users ask for start.
//!
//! Schedules keep their next times, so the end of a pause is like that of an outage: `missed` decides.

use crate::machine::Batch;
use crate::run::{Run, Trigger};

impl Batch {
    /// Counts as paused until the masters have shown their objects. State in their store may have been restored.
    pub fn await_objects(&mut self) {
        self.awaits_objects = true;
        self.follow_pause();
    }

    /// Whether the pause keeps a run from launching tasks. That includes the retries of runs from before it.
    pub(crate) fn is_held_by_pause(&self, run: &Run) -> bool {
        self.is_paused && run.info.trigger != Trigger::Manual
    }

    /// Call it when the objects have changed.
    pub(crate) fn follow_pause(&mut self) {
        let is_paused = self.objects.table().pause().is_some()
            || self.awaits_objects && !self.objects.is_known();
        if std::mem::replace(&mut self.is_paused, is_paused) == is_paused {
            return;
        }
        for id in Vec::from_iter(self.jobs.keys().cloned()) {
            self.set_job_timers(&id);
            self.jobs[&id].active.clone().into_iter().for_each(|run| self.update_queue(run));
        }
    }
}
