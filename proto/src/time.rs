//! Time as cores know it: handed in, in two parts that are never mixed.
//!
//! [`Mono`] drives deadlines, back-off and leases; [`Timestamp`] is for text and stamps only, since
//! the wall clock may jump. Neither type can be read from a clock here: shells do that.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use ::time::{Date, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// The moment at which an input is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Now {
    /// For deadlines, back-off, leases and time-outs.
    pub mono: Mono,
    /// For stamps that a person or a client reads.
    pub wall: Timestamp,
}

/// A reading of a monotonic clock, in nanoseconds since an origin that only this process knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Mono(u64);

impl Mono {
    /// A reading `nanos` nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// How long ago `earlier` was; zero when it lies in the future.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Mono {
    type Output = Self;

    /// Saturates at the end of time, so that "never" can be a very long duration.
    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Mono {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A reading of the wall clock, in nanoseconds since 1970-01-01T00:00:00Z.
///
/// Displays as Marathon writes it, in UTC with three digits of milliseconds:
/// `2014-03-01T23:12:45.123Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(u64);

impl Timestamp {
    /// A stamp `nanos` nanoseconds after the epoch.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// A stamp `millis` milliseconds after the epoch.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since the epoch.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Milliseconds since the epoch.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Seconds since the epoch with a fraction, as Mesos stamps statuses.
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e9
    }

    /// The stamp of `seconds` since the epoch; negative and non-finite values become the epoch.
    pub fn from_secs_f64(seconds: f64) -> Self {
        Self((seconds.max(0.0) * 1e9) as u64)
    }

    /// Parses `YYYY-MM-DDTHH:MM:SS[.fraction]Z`, with any number of fraction digits. Instead of `Z`
    /// there may be an offset: `+01:00`, `+0100` or `+01`.
    pub fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.split_once(['T', 't', ' '])?;
        let (time, zone) = time.split_at(time.find(['Z', 'z', '+', '-'])?);
        let (year, month, day) = triple(date, '-')?;
        let (time, fraction) = time.split_once('.').unwrap_or((time, ""));
        let (hour, minute, second) = triple(time, ':')?;
        if !fraction.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let nanos = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
        let date = Date::from_calendar_date(year.into(), month.try_into().ok()?, day).ok()?;
        let time = Time::from_hms_nano(hour.try_into().ok()?, minute, second, nanos).ok()?;
        let stamp =
            PrimitiveDateTime::new(date, time).assume_offset(offset(zone)?).unix_timestamp_nanos();
        stamp.try_into().ok().map(Self)
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Self;

    /// Stops at the epoch.
    fn sub(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stamp = OffsetDateTime::from_unix_timestamp_nanos(self.0.into())
            .expect("u64::MAX nanoseconds are over in the year 2554");
        let (year, month, day) = stamp.to_calendar_date();
        let (hour, minute, second, millis) = stamp.to_hms_milli();
        let month = u8::from(month);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z")
    }
}

fn offset(zone: &str) -> Option<UtcOffset> {
    if zone.eq_ignore_ascii_case("z") {
        return Some(UtcOffset::UTC);
    }
    let number = zone.replacen(':', "", 1);
    let hhmm: i32 = match number.len() {
        3 => number.parse::<i32>().ok()? * 100,
        5 => number.parse().ok()?,
        _ => return None,
    };
    UtcOffset::from_hms((hhmm / 100).try_into().ok()?, (hhmm % 100).try_into().ok()?, 0).ok()
}

/// Three numbers of digits alone.
fn triple(text: &str, separator: char) -> Option<(u16, u8, u8)> {
    let mut parts = text.split(separator).map(|part| {
        part.bytes().all(|b| b.is_ascii_digit()).then(|| part.parse::<u16>().ok()).flatten()
    });
    let (first, second, third) = (parts.next()??, parts.next()??, parts.next()??);
    parts.next().is_none().then_some((first, second.try_into().ok()?, third.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_prints_as_marathon_writes_it_and_parses_back() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_393_715_565_123, "2014-03-01T23:12:45.123Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
        ] {
            let stamp = Timestamp::from_millis(millis);
            assert_eq!(stamp.to_string(), text);
            assert_eq!(Timestamp::parse(text), Some(stamp), "{text}");
        }
    }

    #[test]
    fn a_fraction_may_have_any_number_of_digits_or_none() {
        for (text, nanos) in [
            ("1970-01-01T00:00:01Z", 1_000_000_000),
            ("1970-01-01T00:00:01.5Z", 1_500_000_000),
            ("1970-01-01T00:00:01.123456789123Z", 1_123_456_789),
        ] {
            assert_eq!(Timestamp::parse(text), Some(Timestamp::from_nanos(nanos)), "{text}");
        }
    }

    #[test]
    fn what_is_no_stamp_is_refused() {
        for text in [
            "",
            "now",
            "1970-01-01",
            "1970-13-01T00:00:00Z",
            "2100-02-29T00:00:00Z",
            "1970-01-01T24:00:00Z",
            "1970-01-01T00:00:00",
            "1970-01-01T00:00:00.xZ",
            "1970-01-01T00:00:+1Z",
            "1969-12-31T23:59:59Z",
        ] {
            assert_eq!(Timestamp::parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_offset_names_the_same_instant() {
        for time in ["T04:56:18.527+00:00", "T05:56:18.527+01", " 04:26:18.527-0030"] {
            let stamp = Timestamp::parse(&format!("2026-12-23{time}")).expect(time);
            assert_eq!(stamp.to_string(), "2026-12-23T04:56:18.527Z");
        }
    }
}
