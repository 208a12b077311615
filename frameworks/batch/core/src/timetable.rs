//! How far the schedules of a job have come.
//!
//! Invariant: a job gets at most one run for a time, whichever schedule names it, and however the
//! schedules are edited or the clock is set.
//!
//! Only removing the job clears that record. A new or changed schedule doesn't catch up on earlier
//! times, except for a `repeat` whose start is at most a minute ago. With the overlap policy
//! `forbid` or `replace`, only the latest missed time runs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::calendar::Calendar;
use crate::served::ServedTimes;
use crate::spec::{Dialect, JobSpec, Missed, Overlap, Schedule};
use crate::{Millis, millis};

/// A scheduled time is missed when it is older than this.
pub(crate) const LATE: Millis = 60_000;
/// Of the missed times of a schedule, only the latest are made up for.
const CATCH_UP_MAX: usize = 100;

/// A time that gets no run, and why.
pub(crate) type Skipped = Option<(Millis, String)>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Timetable {
    /// By the schedule's id.
    cursors: BTreeMap<String, Cursor>,
    #[serde(default)]
    served: ServedTimes,
}

/// How far a schedule has come.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Cursor {
    pub added: Millis,
    /// `None`: it is over.
    pub next: Option<Millis>,
    pub fired: u64,
    /// An interval has just the times that its text names, and none from before it was added.
    /// Otherwise its count is one of runs: in Chronos, and for schedules stored by 0.2.0.
    #[serde(default)]
    is_literal: bool,
}

impl Timetable {
    pub fn cursor(&self, schedule: &Schedule) -> Option<Cursor> {
        self.cursors.get(&schedule.id).copied()
    }

    /// Whether no schedule has a time left.
    pub fn is_over(&self) -> bool {
        self.cursors.values().all(|cursor| cursor.next.is_none())
    }

    /// Records a run that was made before served times were stored.
    pub(crate) fn restore_served(&mut self, time: Millis) {
        self.served.insert(time);
    }

    /// Follows a change of the definition. `is_idle`: the job has no unfinished run.
    pub(crate) fn edit(
        &mut self,
        old: &JobSpec,
        new: &JobSpec,
        is_idle: bool,
        now: Millis,
    ) -> Skipped {
        let (cursors, mut skipped) = (std::mem::take(&mut self.cursors), None);
        for schedule in &new.schedules {
            let text = (&schedule.cron, &schedule.repeat);
            let before = (old.schedules.iter().filter(|it| (&it.cron, &it.repeat) == text))
                .max_by_key(|it| (it.time_zone == schedule.time_zone, it.id == schedule.id))
                .and_then(|it| Some((it.time_zone == schedule.time_zone, *cursors.get(&it.id)?)))
                // Chronos's users repeat a finished job by posting it again.
                .filter(|(_, it)| it.next.is_some() || !is_idle || new.api != Dialect::Chronos);
            let cursor = match before {
                Some((true, cursor)) => cursor,
                Some((false, cursor)) if starts_when_added(schedule) => {
                    let calendar = cursor.calendar(schedule, new.api).ok();
                    Cursor { next: calendar.and_then(|it| self.next(cursor, &it, now)), ..cursor }
                }
                _ => {
                    let cursor = self.start(schedule, new.api, now);
                    if cursor.next.is_none() {
                        skipped =
                            Some((now, format!("schedule '{}' has no time left", schedule.id)));
                    }
                    cursor
                }
            };
            self.cursors.insert(schedule.id.clone(), cursor);
        }
        skipped
    }

    fn start(&self, schedule: &Schedule, api: Dialect, now: Millis) -> Cursor {
        let is_literal = api != Dialect::Chronos;
        let mut cursor = Cursor { added: now, next: None, fired: 0, is_literal };
        let Ok(calendar) = cursor.calendar(schedule, api) else { return cursor };
        // Chronos runs a start in the past at once. Elsewhere that is only for a client that has
        // written the present time.
        let start =
            calendar.first(now).filter(|it| *it <= now && (!is_literal || now - it <= LATE));
        let has_run =
            start.and_then(|_| calendar.latest(now)).is_some_and(|it| self.served.contains(it));
        cursor.fired = has_run.into();
        cursor.next = (start.filter(|_| !has_run && calendar.remaining(0) != Some(0)))
            .or_else(|| self.next(cursor, &calendar, now));
        cursor
    }

    fn next(&self, cursor: Cursor, calendar: &Calendar, now: Millis) -> Option<Millis> {
        self.served.next_of(calendar, now).filter(|_| calendar.remaining(cursor.fired) != Some(0))
    }

    /// Moves the schedules past `now`. Returns the times that get a run, each with the deadline for
    /// its start.
    pub(crate) fn take_due(
        &mut self,
        spec: &JobSpec,
        now: Millis,
    ) -> (BTreeMap<Millis, Option<Millis>>, Skipped) {
        let (mut times, mut skipped) = (BTreeMap::new(), None);
        for schedule in spec.schedules.iter().filter(|schedule| schedule.enabled) {
            let Some(mut cursor) = self.cursor(schedule) else { continue };
            let Some(due) = cursor.next.take_if(|next| *next <= now) else { continue };
            match cursor.calendar(schedule, spec.api) {
                Ok(calendar) => {
                    let mut slots = slots(&calendar, missed(spec, schedule), due, now);
                    slots.retain(|it| !self.served.contains(*it) && !cursor.begins_after(*it, now));
                    let left =
                        calendar.remaining(cursor.fired).map_or(usize::MAX, |it| it as usize);
                    slots.drain(..slots.len().saturating_sub(left));
                    if due >= cursor.added && slots.last() != Some(&due) {
                        skipped = Some((due, "its time was missed".into()));
                    }
                    for slot in slots {
                        let start_by = start_by(spec, schedule, slot, now);
                        if start_by.is_some_and(|it| it <= now) {
                            skipped = Some((slot, "it was too late to start it".into()));
                        } else {
                            cursor.fired += 1;
                            // The later of two deadlines counts, and none is the latest.
                            let known = times.entry(slot).or_insert(start_by);
                            *known = known.zip(start_by).map(|(a, b)| a.max(b));
                        }
                    }
                    cursor.next = self.next(cursor, &calendar, now);
                }
                Err(why) => skipped = Some((due, why)),
            }
            self.cursors.insert(schedule.id.clone(), cursor);
        }
        times.keys().for_each(|time| self.served.insert(*time));
        (times, skipped)
    }

    /// Brings forward the next times that were computed by a clock ahead of `now`. Returns whether
    /// there was one.
    pub(crate) fn rewind(&mut self, spec: &JobSpec, now: Millis) -> (bool, Skipped) {
        let (mut has_moved, mut skipped) = (false, None);
        for schedule in &spec.schedules {
            let ahead = self.cursor(schedule).filter(|it| it.next.is_none_or(|next| next > now));
            let Some(mut cursor) = ahead else { continue };
            if starts_when_added(schedule) && cursor.next.is_some() && cursor.added > now + LATE {
                let calendar = cursor.calendar(schedule, spec.api).ok();
                cursor.added = calendar.and_then(|it| it.start_before(now)).unwrap_or(now);
                cursor.is_literal = false;
            }
            let Ok(calendar) = cursor.calendar(schedule, spec.api) else { continue };
            let Some(next) = self.next(cursor, &calendar, now) else { continue };
            if let Some(time) = calendar.after(now).filter(|time| *time != next) {
                skipped = Some((time, "it had its run before the clock was set back".into()));
            }
            if cursor.next.is_none_or(|old| next < old) {
                self.cursors.insert(schedule.id.clone(), Cursor { next: Some(next), ..cursor });
                has_moved = true;
            }
        }
        (has_moved, skipped)
    }
}

impl Cursor {
    pub fn calendar(&self, schedule: &Schedule, api: Dialect) -> Result<Calendar, String> {
        let calendar = Calendar::parse(schedule, api, self.added)?;
        Ok(if self.is_literal { calendar.counting_times() } else { calendar })
    }

    /// Whether `time` had passed when the schedule was added. A clock that was behind makes such
    /// times due.
    fn begins_after(&self, time: Millis, now: Millis) -> bool {
        self.is_literal && time < self.added - LATE && self.added <= now
    }
}

fn starts_when_added(schedule: &Schedule) -> bool {
    let start = schedule.repeat.as_ref().and_then(|text| text.split('/').nth(1));
    start.is_some_and(|start| start.trim().is_empty())
}

/// Where a run excludes the next, only one of the missed times can run: that is the latest.
fn missed(spec: &JobSpec, schedule: &Schedule) -> Missed {
    match (schedule.missed, spec.overlap) {
        (Missed::All, Overlap::Forbid | Overlap::Replace) => Missed::Once,
        (missed, _) => missed,
    }
}

fn start_by(spec: &JobSpec, schedule: &Schedule, slot: Millis, now: Millis) -> Option<Millis> {
    // Metronome counts from the creation of the run.
    let from = if spec.api == Dialect::Metronome { now } else { slot };
    schedule.start_within_seconds.map(|seconds| from + millis(seconds))
}

/// The times from `due` to `now` that get a run, the latest first.
fn slots(calendar: &Calendar, missed: Missed, due: Millis, now: Millis) -> Vec<Millis> {
    let latest = |time| calendar.latest(time).map_or(due, |slot| slot.clamp(due, time));
    let slots =
        std::iter::successors(Some(latest(now)), |slot| (*slot > due).then(|| latest(slot - 1)));
    match missed {
        Missed::Skip => slots.take(1).filter(|slot| now - slot <= LATE).collect(),
        Missed::Once => slots.take(1).collect(),
        Missed::All => slots.take(CATCH_UP_MAX).collect(),
    }
}
