//! Schedules: cron and ISO 8601 intervals, with a time zone on a second line.

use meros_batch_core::calendar::Calendar;
use meros_batch_core::spec::{Dialect, Schedule};

use super::{Target, text, texts};

/// Half an hour before the clocks of Europe go forward in 2030.
const NOW: i64 = 1_901_147_400_000;

pub(super) const TARGETS: &[Target] = &[Target {
    name: "cron",
    seeds: || {
        texts(&[
            "*/5 2,3 1-15/2 jan-mar MON\nEurope/Berlin",
            "30 2 L-3 * *\nAmerica/New_York",
            "0 0 15W * 5#2",
            "0 0 ? * FRIL\nGMT+5:30",
            "@daily",
            "R5/2030-01-31T02:00:00.5+01:00/P1M2DT3H4M5S",
            "R//PT10S\nAustralia/Lord_Howe",
        ])
    },
    read: |bytes| text(bytes, schedule),
    growth: 256,
}];

fn schedule(text: &str) -> bool {
    let (times, zone) =
        text.split_once('\n').map_or((text, None), |(times, zone)| (times, Some(zone)));
    let mut schedule = Schedule { time_zone: zone.map(str::to_owned), ..Schedule::default() };
    *(if times.starts_with('R') { &mut schedule.repeat } else { &mut schedule.cron }) =
        Some(times.to_owned());
    let mut is_accepted = false;
    for dialect in [Dialect::Native, Dialect::Chronos, Dialect::Metronome] {
        let Ok(calendar) = Calendar::parse(&schedule, dialect, NOW) else { continue };
        is_accepted = true;
        calendar.first(NOW).inspect(|time| drop(calendar.local_text(*time)));
        assert!(calendar.latest(NOW).is_none_or(|time| time <= NOW));
        // A time that doesn't advance would start runs without end.
        let mut time = NOW;
        for _ in 0..3 {
            let Some(next) = calendar.after(time) else { break };
            assert!(next > time, "{next} follows {time}");
            time = next;
        }
    }
    is_accepted
}
