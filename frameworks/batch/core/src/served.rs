//! The scheduled times of a job that have had their turn, in bounded space.
//!
//! One latest time wouldn't do: after a clock was a year ahead, it would stop the job for a year.

use serde::{Deserialize, Serialize};

use crate::Millis;
use crate::calendar::Calendar;

const SPANS_MAX: usize = 16;

/// Disjoint spans in order, each from its first time to its last. Nothing is ever forgotten, but
/// the gaps between old times are.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ServedTimes(Vec<(Millis, Millis)>);

impl ServedTimes {
    pub(crate) fn contains(&self, time: Millis) -> bool {
        self.span_end(time).is_some()
    }

    pub(crate) fn insert(&mut self, time: Millis) {
        if self.contains(time) {
            return;
        }
        self.0.insert(self.0.partition_point(|span| span.0 < time), (time, time));
        if self.0.len() <= SPANS_MAX {
            return;
        }
        // The gap that looks smallest from here is closed, so that of a clock's jump stays open.
        let size = |at: usize| {
            let (from, to) = (self.0[at - 1].1, self.0[at].0);
            (to - from) as f64 / time.abs_diff(from).max(time.abs_diff(to)) as f64
        };
        if let Some(at) = (1..self.0.len()).min_by(|a, b| size(*a).total_cmp(&size(*b))) {
            self.0[at - 1].1 = self.0.remove(at).1;
        }
    }

    /// The first time of `calendar` after `time` that isn't among them.
    pub(crate) fn next_of(&self, calendar: &Calendar, time: Millis) -> Option<Millis> {
        let mut next = calendar.after(time)?;
        while let Some(end) = self.span_end(next) {
            next = calendar.after(end).filter(|next| *next > end)?;
        }
        Some(next)
    }

    fn span_end(&self, time: Millis) -> Option<Millis> {
        self.0.iter().find(|(first, last)| (*first..=*last).contains(&time)).map(|span| span.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_time_is_forgotten_and_a_jump_leaves_a_gap_among_larger_old_ones() {
        // In hours: a year of working days, and then a clock that is 20 hours ahead.
        let working =
            (0..52 * 168 + 11).filter(|it| it % 168 < 120 && (9..17).contains(&(it % 24)));
        let times: Vec<Millis> = working.chain([33, 34, 35].map(|it| 52 * 168 + it)).collect();
        let mut served = ServedTimes::default();
        times.iter().for_each(|time| served.insert(*time));
        assert!(served.0.len() <= SPANS_MAX && times.iter().all(|time| served.contains(*time)));
        assert!((11..33).all(|hour| !served.contains(52 * 168 + hour)));
    }
}
