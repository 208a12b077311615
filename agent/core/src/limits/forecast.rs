//! Tells which disks are nearly full, and which will be full within a day, from what was free on them over the last hours.
//!
//! Only steady growth counts: the slower of the two halves of that time decides, so one large download warns of nothing.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::disk::{Disk, Size};

/// The time between two readings that are kept.
const STEP: Duration = Duration::from_mins(5);
/// Six hours of them.
const READINGS_MAX: usize = 73;
/// One hour of them.
const READINGS_MIN: usize = 13;
/// A disk is named when it has less time left.
const WARNING: Duration = Duration::from_hours(24);
/// It stays named until it has this much again, so that a rate near the limit doesn't start and end warnings.
const ALL_CLEAR: Duration = Duration::from_hours(48);

/// The readings of each device.
#[derive(Debug, Default)]
pub struct Forecast {
    disks: BTreeMap<u64, Readings>,
}

/// A disk that is nearly full, or will be full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Filling {
    /// Its key in the count.
    pub device: u64,
    /// The time until then; `None` if it is nearly full, and doesn't grow steadily.
    pub left: Option<Duration>,
}

#[derive(Debug, Default)]
struct Readings {
    /// What was free, each with its time.
    free: VecDeque<(Duration, Size)>,
    is_named: bool,
}

impl Forecast {
    /// Takes the disks of a count at the monotonic time `now`.
    pub fn judge(&mut self, now: Duration, disks: &BTreeMap<u64, Disk>) -> Vec<Filling> {
        self.disks.retain(|device, _| disks.contains_key(device));
        let filling = disks.iter().filter_map(|(&device, disk)| {
            let readings = self.disks.entry(device).or_default();
            readings.add(now, disk.free);
            let horizon = if readings.is_named { ALL_CLEAR } else { WARNING };
            let left = readings.time_left(disk.free).filter(|left| *left < horizon);
            readings.is_named = left.is_some() || disk.is_nearly_full();
            readings.is_named.then_some(Filling { device, left })
        });
        filling.collect()
    }
}

impl Readings {
    fn add(&mut self, now: Duration, free: Size) {
        if self.free.back().is_none_or(|(last, _)| now >= *last + STEP) {
            self.free.push_back((now, free));
        }
        if self.free.len() > READINGS_MAX {
            self.free.pop_front();
        }
    }

    /// Until bytes or inodes run out, whichever is first.
    fn time_left(&self, free: Size) -> Option<Duration> {
        let count = Some(self.free.len()).filter(|it| *it >= READINGS_MIN)?;
        let [first, middle, last] = [0, count / 2, count - 1].map(|at| self.free[at]);
        let units: [fn(Size) -> u64; 2] = [|it| it.bytes, |it| it.inodes];
        let times = units.into_iter().filter_map(|unit| {
            let rate = |(from, before): (Duration, Size), (to, after): (Duration, Size)| {
                unit(before).saturating_sub(unit(after)) as f64 / (to - from).as_secs_f64()
            };
            let rate = rate(first, middle).min(rate(middle, last));
            // Without growth, the quotient is no finite number.
            Duration::try_from_secs_f64(unit(free) as f64 / rate).ok()
        });
        times.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOTAL: Size = Size { bytes: 100 << 30, inodes: 100 << 20 };

    /// The hours left after `minutes`, with a count in each. `free` has the percent of bytes and inodes by the hour.
    fn hours_left(minutes: u64, free: impl Fn(f64) -> [f64; 2]) -> Option<Option<u64>> {
        let (mut forecast, mut last) = (Forecast::default(), Vec::new());
        for minute in 0..=minutes {
            let [bytes, inodes] = free(minute as f64 / 60.0).map(|it| it.max(0.0) / 100.0);
            let free = Size {
                bytes: (TOTAL.bytes as f64 * bytes) as u64,
                inodes: (TOTAL.inodes as f64 * inodes) as u64,
            };
            let disks = [(7, Disk { total: TOTAL, free })].into();
            last = forecast.judge(Duration::from_mins(minute), &disks);
        }
        last.first().map(|it| it.left.map(|left| (left.as_secs_f64() / 3_600.0).round() as u64))
    }

    #[test]
    fn a_disk_is_named_if_it_is_nearly_full_or_steady_growth_fills_it_within_a_day() {
        type Case = (&'static str, u64, fn(f64) -> [f64; 2], Option<Option<u64>>);
        let cases: [Case; 11] = [
            ("no growth", 600, |_| [50.0, 50.0], None),
            ("no inodes", 600, |_| [50.0, 0.0], Some(None)),
            ("filled at once", 0, |_| [1.0, 50.0], Some(None)),
            ("slow growth", 600, |hour| [50.0 - hour, 50.0], None),
            ("too early", 55, |hour| [50.0 - 5.0 * hour, 50.0], None),
            ("bytes", 60, |hour| [50.0 - 5.0 * hour, 50.0], Some(Some(9))),
            ("inodes", 120, |hour| [50.0, 50.0 - 10.0 * hour], Some(Some(3))),
            ("one download", 90, |hour| [if hour < 1.2 { 50.0 } else { 10.0 }, 50.0], None),
            ("full", 1_200, |hour| [50.0 - 10.0 * hour, 50.0], Some(None)),
            ("cleaned up", 130, |at| [if at < 2.0 { 50.0 - 9.0 * at } else { 80.0 }, 50.0], None),
            ("slower", 540, |at| [(43.0 - 2.0 * at).max(41.0 - at), 50.0], Some(Some(32))),
        ];
        for (name, minutes, free, expected) in cases {
            assert_eq!(hours_left(minutes, free), expected, "{name}");
        }
    }

    #[test]
    fn a_large_disk_is_named_before_it_is_short_and_a_lack_of_inode_counts_means_nothing() {
        for (free_gib, is_named) in [(10, true), (30, false)] {
            let size = |gib: u64| Size { bytes: gib << 30, inodes: 0 };
            let disk = Disk { total: size(1_000), free: size(free_gib) };
            let named = Forecast::default().judge(Duration::ZERO, &[(7, disk)].into());
            assert_eq!((disk.is_short(), !named.is_empty()), (false, is_named), "{free_gib}");
        }
    }
}
