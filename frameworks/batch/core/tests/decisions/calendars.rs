//! Cron and ISO 8601 against examples, simple reference implementations, and all time zones.

use jiff::Timestamp;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use meros_batch_core::Millis;
use meros_batch_core::calendar::{Calendar, iso_text};
use meros_batch_core::spec::Dialect::{self, Chronos, Metronome, Native};
use meros_batch_core::spec::Schedule;
use proptest::collection::btree_set;
use proptest::prelude::{prop_assert_eq, proptest};

use crate::world::START;

const MINUTE: Millis = 60_000;
const DAY: Millis = 1_440 * MINUTE;

fn calendar(text: &str, zone: &str, dialect: Dialect) -> Result<Calendar, String> {
    let (cron, repeat) =
        if text.starts_with('R') { (None, Some(text.into())) } else { (Some(text.into()), None) };
    let time_zone = (!zone.is_empty()).then(|| zone.into());
    Calendar::parse(&Schedule { cron, repeat, time_zone, ..Schedule::default() }, dialect, START)
}

fn at(time: Millis) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap()
}

#[test]
fn a_start_that_the_clocks_skip_delays_only_that_day() {
    let times = |text: &str, count| {
        let calendar = calendar(text, "Europe/Berlin", Native).unwrap();
        let all = std::iter::successors(calendar.first(START), |time| calendar.after(*time));
        Vec::from_iter(all.take(count).map(|time| (iso_text(time), calendar.local_text(time))))
    };
    for (period, second) in [
        ("P1D", "2024-04-01T02:30:00.000+02:00"),
        ("P1W", "2024-04-07T02:30:00.000+02:00"),
        ("P1M", "2024-04-30T02:30:00.000+02:00"),
        ("P1DT1H", "2024-04-01T03:30:00.000+02:00"),
        ("PT24H", "2024-04-01T03:30:00.000+02:00"),
    ] {
        let found = times(&format!("R/2024-03-31T02:30:00/{period}"), 2);
        assert_eq!((&*found[0].0, &*found[1].1), ("2024-03-31T01:30:00.000Z", second), "{period}");
    }
    // Chronos's clients send back the schedule that they have read, which begins at its next time.
    let original = times("R/2024-03-30T02:30:00/P1D", 4);
    assert_eq!(original[1].1, "2024-03-31T02:30:00.000+01:00");
    assert_eq!(times(&format!("R/{}/P1D", original[1].1), 3), original[1..]);
}

#[test]
fn examples_give_the_expected_next_time() {
    for (text, zone, dialect, after, next) in [
        ("55 23 * * *", "Europe/Rome", Metronome, "2019-03-30T22:55Z", "2019-03-31T21:55"),
        ("0 9 1-7 * 1", "", Metronome, "2030-01-01T00:00Z", "2030-01-07T09:00"),
        ("0 9 1-7 * 1", "", Native, "2030-01-01T00:00Z", "2030-01-01T09:00"),
        ("0 0 L 2 * 2032", "", Metronome, "2030-01-01T00:00Z", "2032-02-29T00:00"),
        ("0 0 L-3 * *", "", Metronome, "2030-01-28T00:00Z", "2030-02-25T00:00"),
        ("* * l-3 2 *", "", Metronome, "2032-01-01T00:00Z", "2032-02-26T00:00"),
        ("R/1970-01-01T00:00:00Z/PT1H", "", Chronos, "2030-01-01T00:10Z", "2030-01-01T01:00"),
        ("R/1970-01-01T00:00:00+01:00/P1D", "", Native, "2030-01-01T00:00Z", "2030-01-01T23:00"),
        ("R/2030-1-5T2:0:0.0Z/P1D", "", Chronos, "2030-01-01T00:00Z", "2030-01-05T02:00"),
        ("R/2030-01-01T12:00:00Z/P1D", "GMT+2", Chronos, "2030-01-01T00:00Z", "2030-01-01T10:00"),
        ("R/2030-01-01T12:00Z/P1D", "GMT-05:00", Chronos, "2030-01-01T00:00Z", "2030-01-01T17:00"),
        ("R/2030-01-01T12:00Z/P1D", "GMT+530", Chronos, "2030-01-01T00:00Z", "2030-01-01T06:30"),
        ("R/2030-01-01T12:00:00Z/P1D", "BST", Chronos, "2030-01-01T00:00Z", "2030-01-01T06:00"),
        ("R/2030-01-01T12:00:00Z/P1D", "AET", Chronos, "2030-01-01T00:00Z", "2030-01-01T01:00"),
        ("0 12 * * *", "UTC+2", Metronome, "2030-01-01T00:00Z", "2030-01-01T10:00"),
        ("0 12 * * *", "-03:30", Metronome, "2030-01-01T00:00Z", "2030-01-01T15:30"),
        ("0/20  * * * sun", "utc", Native, "2030-01-06T00:00Z", "2030-01-06T00:20"),
        ("R/2030-01-31/P1M", "", Native, "2030-03-01T00:00Z", "2030-03-31T00:00"),
        ("R/2030-01-01T12:00:00+0530/PT10M", "", Native, "2030-01-01T00:00Z", "2030-01-01T06:30"),
        ("R/2030-01-01T12:00:00Z/P1D", "PST", Native, "2030-07-01T00:00Z", "2030-07-01T19:00"),
        ("R/2030-01-01T12:00:00Z/PT24H", "PST", Native, "2030-07-01T00:00Z", "2030-07-01T20:00"),
        ("R/3000-01-01T00:00:00Z/PT100000H", "", Native, "2030-07-01T00:00Z", "3000-01-01T00:00"),
    ] {
        let found = calendar(text, zone, dialect)
            .unwrap()
            .after(after.parse::<Timestamp>().unwrap().as_millisecond());
        assert_eq!(found.map(iso_text), Some(format!("{next}:00.000Z")), "{text}");
    }
    for text in [
        "* * * *",
        "0 0 0 * * *",
        "61 * * * *",
        "R//PT0.1S",
        "R//-P1D",
        "R/1969-01-01/P1D",
        "Rx//P1D",
    ] {
        assert!(calendar(text, "", Native).is_err(), "{text}");
    }
    // For Java, BST is Bangladesh's time, and UTC+2 an unknown zone.
    for (zone, dialect) in [
        ("BST", Native),
        ("UTC+2", Chronos),
        ("GMT+24", Chronos),
        ("GMT+1:60", Native),
        ("+é1", Native),
    ] {
        assert!(calendar("R//P1D", zone, dialect).is_err(), "{zone}");
    }
    assert_eq!(calendar("0 0 L-30 2 *", "", Metronome).unwrap().after(START), None);
    let latest = calendar("* * L-3 * *", "", Metronome).unwrap().latest(START + 58 * DAY);
    assert_eq!(latest.map(iso_text).unwrap(), "2030-02-25T23:59:00.000Z");
    assert_eq!(calendar("0 0 31 2 *", "", Native).ok().and_then(|it| it.first(START)), None);
}

/// The reference reads the local clock each quarter of an hour. A daily time fires when the clock
/// first reaches or passes it; a wildcard fires each time.
#[test]
fn around_every_clock_change_of_a_year_fixed_times_run_once_and_wildcards_keep_pace() {
    let (zones, mut changes) = (TimeZoneDatabase::bundled(), 0);
    for name in zones.available() {
        let zone = zones.get(name.as_str()).unwrap();
        let local = |time| time + i64::from(zone.to_offset(at(time)).seconds()) * 1_000;
        let times = zone.following(at(START)).map(|change| change.timestamp().as_millisecond());
        for change in times.take_while(|time| *time < START + 365 * DAY) {
            changes += 1;
            let quarters: Vec<Millis> = (-100..100).map(|n| change + n * 15 * MINUTE).collect();
            let check = |cron: &str, expected: &[Millis]| {
                let calendar = calendar(cron, name.as_str(), Native).unwrap();
                for pair in expected.windows(2) {
                    let found = (calendar.after(pair[0]), calendar.latest(pair[1] - 1));
                    assert_eq!(
                        found,
                        (Some(pair[1]), Some(pair[0])),
                        "{cron} in {name} after {}",
                        at(pair[0])
                    );
                }
            };
            check("*/15 * * * *", &quarters[90..110]);
            for shift in [-15, 0, 15] {
                let minute = ((local(change - MINUTE) + MINUTE) / MINUTE + shift) % 1_440;
                let day = |time| (local(time) - minute * MINUTE) / DAY;
                let mut reached = day(quarters[0]);
                let mut fired = quarters.clone();
                fired.retain(|time| {
                    let is_new = day(*time) > reached;
                    reached = reached.max(day(*time));
                    is_new
                });
                check(&format!("{} {} * * *", minute % 60, minute / 60), &fired);
            }
        }
    }
    assert!(changes > 300, "{changes}");
}

proptest! {
    #[test]
    fn cron_agrees_with_trying_each_hour(
        hours in btree_set(0..24_i8, 1..4),
        day in 1..=31_i8,
        weekday in 0..=7_i8,
        after in START..START + 999 * DAY,
    ) {
        let list: Vec<_> = hours.iter().map(i8::to_string).collect();
        let text = format!("0 {} {day} * {weekday}", list.join(","));
        let expected = (after / 3_600_000 + 1..).map(|hour| hour * 3_600_000).find(|time| {
            let time = TimeZone::UTC.to_datetime(at(*time));
            let is_day = time.day() == day || time.weekday().to_sunday_zero_offset() == weekday % 7;
            is_day && hours.contains(&time.hour())
        });
        prop_assert_eq!(calendar(&text, "", Native).unwrap().after(after), expected);
    }

    #[test]
    fn intervals_agree_with_division(seconds in 1..1_000_000_i64, elapsed in 0..9_999 * DAY) {
        let calendar = calendar(&format!("R//PT{seconds}S"), "Europe/Berlin", Native).unwrap();
        let latest = START + elapsed - elapsed % (seconds * 1_000);
        prop_assert_eq!(calendar.latest(START + elapsed), Some(latest));
        prop_assert_eq!(calendar.after(START + elapsed), Some(latest + seconds * 1_000));
    }

    #[test]
    fn any_text_is_refused_or_moves_forward(
        text in "([0-9*]{1,2}[-,/#LW?é]?[0-9]? ){2}(\\* ){3}|R9{0,21}//PT?[0-9]{0,20}[YMWDHS]",
    ) {
        let next = calendar(&text, "", Native).ok().and_then(|it| it.after(START));
        prop_assert_eq!(next.filter(|next| *next <= START), None);
    }
}
