//! Parses limits on the command line: `1/20mins`, `50%`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use meros_proto::spans;

/// A number of events per time, such as `3/1hrs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RateLimit {
    /// At least 1.
    count: u32,
    /// Not zero.
    per: Duration,
}

/// A percentage such as `50%` or `12.5%`, stored in hundredths of a percent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Percent(u32);

impl RateLimit {
    /// The time between evenly spread events.
    pub fn interval(self) -> Duration {
        self.per / self.count
    }
}

impl Percent {
    /// 100%.
    pub const ALL: Self = Self(10_000);

    /// From 0 to 1.
    pub fn as_fraction(self) -> f64 {
        f64::from(self.0) / f64::from(Self::ALL.0)
    }
}

impl FromStr for RateLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let shape = || "must be a number and a time, as 1/20mins".to_owned();
        let (count, per) = text.split_once('/').ok_or_else(shape)?;
        let count: u32 = count.trim().parse().map_err(|_| shape())?;
        let per = spans::parse_typed(per.trim()).map_err(|error| error.to_string())?;
        match (count, per) {
            (0, _) | (_, Duration::ZERO) => Err("must be more than nothing".to_owned()),
            _ => Ok(Self { count, per }),
        }
    }
}

impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.count, spans::text(self.per))
    }
}

impl FromStr for Percent {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = text.trim().strip_suffix('%').and_then(|number| number.parse::<f64>().ok());
        match number {
            // Rounded to hundredths of a percent.
            Some(number) if (0.0..=100.0).contains(&number) => {
                Ok(Self((number * 100.0).round() as u32))
            }
            _ => Err("must be between 0% and 100%".to_owned()),
        }
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", f64::from(self.0) / 100.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_number_and_a_time() {
        for (text, seconds) in [
            ("1/20mins", Some(1_200)),
            ("3/1hrs", Some(1_200)),
            ("2/10secs", Some(5)),
            ("0/1secs", None),
            ("1/0secs", None),
            ("1", None),
            ("-1/1secs", None),
            ("one/1secs", None),
        ] {
            let interval = text.parse::<RateLimit>().ok().map(RateLimit::interval);
            assert_eq!(interval, seconds.map(Duration::from_secs), "{text}");
        }
    }

    #[test]
    fn a_percentage_is_between_0_and_100() {
        for (text, fraction) in [
            ("100%", Some(1.0)),
            ("12.5%", Some(0.125)),
            ("0%", Some(0.0)),
            ("101%", None),
            ("-1%", None),
            ("50", None),
            ("NaN%", None),
        ] {
            let read = text.parse::<Percent>();
            assert_eq!(read.clone().ok().map(Percent::as_fraction), fraction, "{text}");
            if let Ok(percent) = read {
                assert_eq!(percent.to_string(), text);
            }
        }
    }
}
