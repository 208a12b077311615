//! Numbers and durations, for people.

use std::time::{Duration, SystemTime};

use meros_proto::time::Timestamp;

/// Formats a duration in its two greatest units: `3 days 4 h`, `12 min`, `8 s`.
pub fn elapsed(span: Duration) -> String {
    let seconds = span.as_secs();
    let units = [("days", 86_400), ("h", 3_600), ("min", 60), ("s", 1)];
    let greatest = units.iter().position(|(_, unit)| seconds >= *unit).unwrap_or(units.len() - 1);
    let (name, unit) = units[greatest];
    let name = if (name, seconds / unit) == ("days", 1) { "day" } else { name };
    let rest = units.get(greatest + 1).map(|(name, less)| (name, seconds % unit / less));
    match rest {
        Some((less, count)) if count > 0 => format!("{} {name} {count} {less}", seconds / unit),
        _ => format!("{} {name}", seconds / unit),
    }
}

/// The time since `then` in one unit, for a table: `45s`, `12m`, `30h`, `9d`.
pub fn age(then: Timestamp) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    in_one_unit(now.saturating_sub(Duration::from_nanos(then.as_nanos())))
}

/// The same for a time of an API; `-` for any other text.
pub fn age_of(time: &str) -> String {
    Timestamp::parse(time).map_or("-".to_owned(), age)
}

/// `12m ago`
pub fn ago(time: &str) -> String {
    Timestamp::parse(time).map_or("-".to_owned(), |then| format!("{} ago", age(then)))
}

fn in_one_unit(span: Duration) -> String {
    let seconds = span.as_secs();
    let units = [('d', 86_400), ('h', 3_600), ('m', 60)];
    let (name, unit) = units.into_iter().find(|(_, unit)| seconds >= 2 * unit).unwrap_or(('s', 1));
    format!("{}{name}", seconds / unit)
}

/// Formats a number with at most three decimals, and none for whole numbers.
pub fn number(value: f64) -> String {
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_has_one_unit_of_which_there_are_two_at_least() {
        let ages = [0, 119, 120, 7_199, 47 * 3_600, 9 * 86_400];
        let shown = ages.map(|seconds| in_one_unit(Duration::from_secs(seconds)));
        assert_eq!(shown, ["0s", "119s", "2m", "119m", "47h", "9d"]);
    }

    #[test]
    fn a_duration_is_shown_in_its_two_greatest_units() {
        for (seconds, shown) in [
            (0, "0 s"),
            (59, "59 s"),
            (60, "1 min"),
            (3_725, "1 h 2 min"),
            (7_200, "2 h"),
            (86_400, "1 day"),
            (86_400 + 59, "1 day"),
            (7 * 86_400 + 3_600, "7 days 1 h"),
        ] {
            assert_eq!(elapsed(Duration::from_secs(seconds)), shown, "{seconds}");
        }
    }
}
