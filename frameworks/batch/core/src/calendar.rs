//! The times of a schedule: cron, or an ISO 8601 repeating interval, in a time zone.
//!
//! When clocks change, a fixed time of day runs once: after a gap, and at the first of two equal
//! times. Wildcards and periods of hours follow the elapsed time.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

use crate::Millis;
use crate::spec::{Dialect, Schedule};
use crate::zones::time_zone;

/// The days that are tried for `L-N`. At most four of each month are candidates.
const DAYS_TRIED_MAX: usize = 400;
const DAY: Millis = 86_400_000;

#[derive(Debug)]
pub enum Calendar {
    Cron(Box<Pattern>, TimeZone),
    Repeat(Repeat),
}

/// A cron expression.
#[derive(Debug)]
pub struct Pattern {
    cron: Cron,
    /// From `L-N`, which `cron` has only as the range of days that it can be.
    days_before_last: Option<i8>,
}

/// `R<count>/<start>/<period>`.
#[derive(Debug)]
pub struct Repeat {
    /// Of runs. `None`: any number.
    count: Option<u64>,
    /// Of times, whether they get a run or not. `None`: for ever.
    times: Option<u64>,
    start: ZonedDateTime,
    /// The start as it was given. It is earlier than `start` shows if the clocks skipped that time.
    local_start: DateTime,
    /// Zero: only the start.
    period: Span,
}

impl Calendar {
    /// `added` is the start of an interval that names none.
    ///
    /// # Errors
    /// What is wrong, with an example.
    pub fn parse(schedule: &Schedule, dialect: Dialect, added: Millis) -> Result<Self, String> {
        let zone =
            schedule.time_zone.as_deref().map(|name| time_zone(name, dialect)).transpose()?;
        match (&schedule.cron, &schedule.repeat) {
            (Some(text), None) => {
                Ok(Self::Cron(Box::new(cron(text, dialect)?), zone.unwrap_or(TimeZone::UTC)))
            }
            (None, Some(text)) => {
                Repeat::parse(text, zone, added).map(Self::Repeat).map_err(|why| {
                    format!(
                        "cannot parse the schedule: {why}; an example is R/2030-01-01T02:00:00Z/P1D"
                    )
                })
            }
            _ => Err("needs either cron or repeat".into()),
        }
    }

    /// Takes the count of an interval as the number of its times, instead of its runs.
    pub(crate) fn counting_times(mut self) -> Self {
        if let Self::Repeat(repeat) = &mut self {
            repeat.times = repeat.count.take();
        }
        self
    }

    /// A start at or before `time` that gives an interval the same times from its present start on.
    pub(crate) fn start_before(&self, time: Millis) -> Option<Millis> {
        let Self::Repeat(repeat) = self else { return None };
        (0..48).map_while(|power| repeat.shifted(-(1 << power))).find(|start| *start <= time)
    }

    /// The first time of a schedule that is added `now`. That of an interval may be in the past.
    pub fn first(&self, now: Millis) -> Option<Millis> {
        match self {
            Self::Cron(..) => self.after(now),
            Self::Repeat(repeat) => repeat.nth(0),
        }
    }

    /// The first time after `time`.
    pub fn after(&self, time: Millis) -> Option<Millis> {
        match self {
            Self::Cron(pattern, zone) => pattern.after(time, zone),
            Self::Repeat(repeat) => repeat.nth(repeat.count_until(time)),
        }
    }

    /// The last time up to and including `time`.
    pub fn latest(&self, time: Millis) -> Option<Millis> {
        match self {
            Self::Cron(pattern, zone) => pattern.latest(time, zone),
            Self::Repeat(repeat) => repeat.nth(repeat.count_until(time) - 1),
        }
    }

    /// How many more runs it allows after `fired`. `None`: any number.
    pub fn remaining(&self, fired: u64) -> Option<u64> {
        match self {
            Self::Cron(..) => None,
            Self::Repeat(repeat) => repeat.count.map(|count| count.saturating_sub(fired)),
        }
    }

    /// `time` in ISO 8601, with the offset that the schedule's zone has then. A time of an interval that the clocks
    /// skipped is shown with the offset from before, so that it gives the same times as that interval's start.
    pub fn local_text(&self, time: Millis) -> String {
        let zone = match self {
            Self::Cron(_, zone) => zone,
            Self::Repeat(repeat) => repeat.start.time_zone(),
        };
        let is_skipped = matches!(self, Self::Repeat(repeat) if repeat.is_skipped(time));
        let earlier_offset = is_skipped.then(|| zoned(time - DAY, zone).offset());
        let zone = earlier_offset.map_or_else(|| zone.clone(), TimeZone::fixed);
        zoned(time, &zone).strftime("%Y-%m-%dT%H:%M:%S%.3f%:z").to_string().replace("+00:00", "Z")
    }
}

impl Pattern {
    fn after(&self, mut time: Millis, zone: &TimeZone) -> Option<Millis> {
        for _ in 0..DAYS_TRIED_MAX {
            let found = self.cron.find_next_occurrence(&whole_second(time, zone), false).ok()?;
            if self.has_day(&found) {
                return Some(millis(&found));
            }
            time = millis(&found.end_of_day().ok()?);
        }
        None
    }

    fn latest(&self, mut time: Millis, zone: &TimeZone) -> Option<Millis> {
        for _ in 0..DAYS_TRIED_MAX {
            let found = self.cron.find_previous_occurrence(&whole_second(time, zone), true).ok()?;
            if self.has_day(&found) {
                return Some(millis(&found));
            }
            time = millis(&found.start_of_day().ok()?) - 1;
        }
        None
    }

    fn has_day(&self, time: &ZonedDateTime) -> bool {
        self.days_before_last.is_none_or(|days| time.day() + days == time.days_in_month())
    }
}

impl Repeat {
    fn parse(text: &str, zone: Option<TimeZone>, added: Millis) -> Result<Self, &'static str> {
        let parts: Vec<&str> = text.split('/').map(str::trim).collect();
        let [count, start, period] = parts[..] else { return Err("it needs three parts") };
        let count = match count.strip_prefix('R').ok_or("it must begin with R")? {
            "" => None,
            digits => Some(digits.parse().map_err(|_| "the count is no number")?),
        };
        let (start, local_start) = match start {
            "" => {
                let start = zoned(added, &zone.unwrap_or(TimeZone::UTC));
                let local_start = start.datetime();
                (start, local_start)
            }
            text => start_time(text, zone).ok_or("the start is no date and time since 1970")?,
        };
        let period = match period {
            "P" => Some(Span::new()),
            text => text.parse().ok().filter(|_| text.starts_with('P')),
        };
        let repeat = Self {
            count,
            times: None,
            start,
            local_start,
            period: period.ok_or("the period is no ISO 8601 duration")?,
        };
        if repeat.nth(1).is_some_and(|second| second - millis(&repeat.start) < 1_000) {
            return Err("the period is shorter than a second");
        }
        Ok(repeat)
    }

    /// Always counted from the start, so that a short month or a clock change shifts no later time.
    fn nth(&self, n: i64) -> Option<Millis> {
        let is_past_end = self.times.is_some_and(|times| n.unsigned_abs() >= times);
        if n < 0 || is_past_end || (n > 0 && self.period.is_zero()) {
            return None;
        }
        self.shifted(n)
    }

    fn shifted(&self, periods: i64) -> Option<Millis> {
        let span = self.period.checked_mul(periods).ok()?;
        let on_day = match self.local_time(periods)? {
            local if local == self.local_start => self.start.clone(),
            local => self.start.time_zone().to_zoned_datetime(local).ok()?,
        };
        Some(millis(&on_day.checked_add(span.years(0).months(0).weeks(0).days(0)).ok()?))
    }

    /// The local time after only the days, weeks, months and years of that many periods. Clocks may skip it.
    fn local_time(&self, periods: i64) -> Option<DateTime> {
        let span = self.period.checked_mul(periods).ok()?;
        let span = span.hours(0).minutes(0).seconds(0);
        self.local_start.checked_add(span.milliseconds(0).microseconds(0).nanoseconds(0)).ok()
    }

    /// Whether `time` stands for a local time that the clocks skipped, in an interval of whole days.
    fn is_skipped(&self, time: Millis) -> bool {
        let has_whole_days = self.period.years(0).months(0).weeks(0).days(0).is_zero();
        let shown = zoned(time, self.start.time_zone()).datetime();
        has_whole_days
            && shown.time() != self.local_start.time()
            && self.nth(self.count_until(time) - 1) == Some(time)
    }

    /// The number of times up to and including `time`, by binary search.
    fn count_until(&self, time: Millis) -> i64 {
        let has_passed = |n| self.nth(n).is_some_and(|nth| nth <= time);
        let (mut low, mut high) = (0, 1);
        while has_passed(high) {
            (low, high) = (high, high * 2);
        }
        while low < high {
            let middle = low.midpoint(high);
            if has_passed(middle) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}

/// A named zone replaces the text's offset, and the time of day stays, as in Chronos. Also returns that local time.
fn start_time(text: &str, zone: Option<TimeZone>) -> Option<(ZonedDateTime, DateTime)> {
    let text = with_two_digits(text);
    let pieces = Pieces::parse(&text).ok()?;
    let zone = zone.or(pieces.to_numeric_offset().map(TimeZone::fixed)).unwrap_or(TimeZone::UTC);
    let start = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    Some((zone.to_zoned_datetime(start).ok().filter(|start| start.year() >= 1970)?, start))
}

/// Chronos also took `2030-1-5T2:00:00Z`.
fn with_two_digits(text: &str) -> String {
    let (bytes, mut padded) = (text.as_bytes(), String::new());
    for (at, c) in text.char_indices() {
        let is_alone = !bytes.get(at + 1).is_some_and(u8::is_ascii_digit);
        if c.is_ascii_digit() && is_alone && padded.ends_with(['-', 'T', ':']) {
            padded.push('0');
        }
        padded.push(c);
    }
    padded
}

fn cron(text: &str, dialect: Dialect) -> Result<Pattern, String> {
    let parser = CronParser::builder()
        .seconds(Seconds::Required)
        .year(Year::Optional)
        .sloppy_ranges(true)
        .dom_and_dow(dialect == Dialect::Metronome)
        .fixed_time_rule(FixedTimeRule::NoWildcard)
        .build();
    let example = "give minute, hour, day, month and weekday, such as 30 2 * * MON-FRI";
    let mut fields: Vec<_> = text.split_whitespace().map(str::to_owned).collect();
    let days_before_last = (fields.get(2).filter(|_| dialect == Dialect::Metronome))
        .and_then(|day| day.strip_prefix(['L', 'l'])?.strip_prefix('-')?.parse::<i8>().ok())
        .filter(|days| (0..=30).contains(days));
    if let Some(days) = days_before_last {
        fields[2] = format!("{}-{}", (28 - days).max(1), 31 - days);
    }
    // Elsewhere a sixth field is the second, in front. Only Metronome has the year.
    let text = match (fields.len(), fields.join(" ")) {
        (1, text) if text.starts_with('@') => text,
        (5, text) => format!("0 {text}"),
        (6, text) if dialect == Dialect::Metronome => format!("0 {text}"),
        _ => return Err(format!("wrong number of cron fields: {example}")),
    };
    let cron = parser
        .parse(&text)
        .map_err(|error| format!("{}; {example}", error.to_string().trim_end_matches('.')))?;
    Ok(Pattern { cron, days_before_last })
}

/// `time` in UTC, by a pattern of `strftime`.
pub fn utc_text(time: Millis, pattern: &str) -> String {
    zoned(time, &TimeZone::UTC).strftime(pattern).to_string()
}

/// `2030-01-01T02:00:00.000Z`
pub fn iso_text(time: Millis) -> String {
    utc_text(time, "%Y-%m-%dT%H:%M:%S%.3fZ")
}

fn zoned(time: Millis, zone: &TimeZone) -> ZonedDateTime {
    ZonedDateTime::new(Timestamp::from_millisecond(time).unwrap_or(Timestamp::MAX), zone.clone())
}

fn whole_second(time: Millis, zone: &TimeZone) -> ZonedDateTime {
    zoned(time - time.rem_euclid(1_000), zone)
}

fn millis(time: &ZonedDateTime) -> Millis {
    time.timestamp().as_millisecond()
}
