//! What follows when the wall clock is set, or a leader's clock differs from the last one's.
//!
//! Schedules follow the wall clock. Delays and limits follow the elapsed time while one process
//! leads, and never exceed their length after a failover.

use crate::machine::{Batch, Effect, Timer};
use crate::rows::Key;
use crate::run::AttemptState;
use crate::{Millis, millis};

/// Smaller differences between the two clocks come from reading one after the other.
pub(crate) const STEP_MIN: Millis = 1_000;

impl Batch {
    /// The wall clock was set forward by `step`, which may be negative.
    pub(crate) fn clock_stepped(&mut self, step: Millis) {
        let mut timers = std::mem::take(&mut self.timers);
        while let Some((at, timer)) = timers.next().zip(timers.take_due(Millis::MAX)) {
            let is_date = matches!(timer, Timer::Schedule(_) | Timer::DeleteJob(_));
            self.timers.set(timer, if is_date { at } else { at + step });
        }
        self.doubted.clear();
        if step < 0 {
            self.correct_future_times();
        }
    }

    /// Brings forward the stored times that only a clock ahead of this one explains.
    pub(crate) fn correct_future_times(&mut self) {
        let (now, mut moved) = (self.now(), Vec::new());
        for (id, job) in &mut self.jobs {
            let (has_moved, skipped) = job.state.timetable.rewind(&job.spec, now);
            if has_moved || skipped.is_some() {
                job.state.last_skipped = skipped.or(job.state.last_skipped.take());
                self.changes.mark(Key::JobState(id.clone()));
                moved.push(id.clone());
            }
        }
        moved.iter().for_each(|job| self.set_job_timers(job));
        if !moved.is_empty() {
            self.effects.push(Effect::ClockSetBack { jobs: moved.len() });
        }
        for (id, run) in self.runs.iter_mut().filter(|(_, run)| run.info.ended_at.is_none()) {
            let spec = &run.info.spec;
            let longest = spec.schedules.iter().filter_map(|it| it.start_within_seconds);
            let latest = longest.map(|seconds| now + millis(seconds)).max();
            if run.info.start_by > latest {
                run.info.start_by = latest;
                self.changes.mark(Key::Run(*id));
            }
            for attempt in run.live.values_mut() {
                let longest = match attempt.state {
                    AttemptState::Unreachable => spec.unreachable_seconds,
                    AttemptState::AwaitingReport => spec.task.report_within_seconds.unwrap_or(0.0),
                    _ => spec.retry.max_delay_seconds.max(spec.retry.delay_seconds),
                };
                let latest = now + millis(longest);
                if attempt.due_at.is_some_and(|due| due > latest + STEP_MIN) {
                    attempt.due_at = Some(latest);
                    self.changes.put_attempt(*id, attempt);
                }
            }
        }
    }
}
