//! The names of time zones: IANA's, and what Java adds to them for Chronos and Metronome.
//!
//! The rules of the zones are built into the program, and the host's database isn't read. So a change of a
//! zone's rules takes effect only with a release that has it.

use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use crate::spec::Dialect;

/// Java's short names that every API takes.
const SHORT: [(&str, &str); 6] = [
    ("CST", "America/Chicago"),
    ("CTT", "Asia/Shanghai"),
    ("ECT", "Europe/Paris"),
    ("IST", "Asia/Kolkata"),
    ("JST", "Asia/Tokyo"),
    ("PST", "America/Los_Angeles"),
];

/// The others are only for jobs of Chronos, since few would expect BST in Dhaka.
const SHORT_IN_CHRONOS: [(&str, &str); 19] = [
    ("ACT", "Australia/Darwin"),
    ("AET", "Australia/Sydney"),
    ("AGT", "America/Argentina/Buenos_Aires"),
    ("ART", "Africa/Cairo"),
    ("AST", "America/Anchorage"),
    ("BET", "America/Sao_Paulo"),
    ("BST", "Asia/Dhaka"),
    ("CAT", "Africa/Harare"),
    ("CNT", "America/St_Johns"),
    ("EAT", "Africa/Addis_Ababa"),
    ("IET", "America/Indiana/Indianapolis"),
    ("MIT", "Pacific/Apia"),
    ("NET", "Asia/Yerevan"),
    ("NST", "Pacific/Auckland"),
    ("PLT", "Asia/Karachi"),
    ("PNT", "America/Phoenix"),
    ("PRT", "America/Puerto_Rico"),
    ("SST", "Pacific/Guadalcanal"),
    ("VST", "Asia/Ho_Chi_Minh"),
];

pub(crate) fn time_zone(name: &str, dialect: Dialect) -> Result<TimeZone, String> {
    let is_chronos = dialect == Dialect::Chronos;
    let mut short = SHORT.iter().chain(SHORT_IN_CHRONOS.iter().filter(|_| is_chronos));
    let long = short.find(|zone| zone.0 == name).map_or(name.trim(), |zone| zone.1);
    // Chronos took UTC+2 for an unknown name, and so for GMT.
    let prefixes: &[&str] = if is_chronos { &["GMT"] } else { &["GMT", "UTC", "UT", ""] };
    let fixed = prefixes.iter().find_map(|prefix| offset(long.strip_prefix(prefix)?));
    (fixed.map(TimeZone::fixed).or_else(|| TimeZoneDatabase::bundled().get(long).ok()))
        .ok_or_else(|| format!("unknown time zone '{name}'; an example is Europe/Berlin"))
}

/// `+2`, `-05:00` or `+0530`.
fn offset(text: &str) -> Option<Offset> {
    let digits = text.strip_prefix(['+', '-']).filter(|it| it.is_ascii())?;
    let (hours, minutes) = digits.split_once(':').unwrap_or_else(|| match digits.len() {
        0..=2 => (digits, "00"),
        length => digits.split_at(length - 2),
    });
    let number = |text: &str, below: i32| {
        let is_plain = text.len() <= 2 && text.bytes().all(|it| it.is_ascii_digit());
        text.parse::<i32>().ok().filter(|it| is_plain && *it < below)
    };
    let seconds = (number(hours, 24)? * 60 + number(minutes, 60)?) * 60;
    Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_short_name_stands_for_a_zone_of_the_database() {
        for (short, long) in SHORT.iter().chain(&SHORT_IN_CHRONOS) {
            assert_eq!(time_zone(short, Dialect::Chronos).unwrap().iana_name(), Some(*long));
        }
    }
}
