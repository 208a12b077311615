//! Amounts of memory and spans of time, as Docker's command line writes them.

use std::time::Duration;

use meros_proto::{sizes, spans};

const MIB: f64 = (1_u64 << 20) as f64;

/// A number of CPUs, such as `0.5`.
///
/// # Errors
/// No number, or one that no agent can have.
pub fn cpus(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() && number >= 0.0 => Ok(number),
        _ => Err("expecting a number such as 0.5".to_owned()),
    }
}

/// Memory or disk in MiB, from `512m`, `1.5g` or a number of bytes.
///
/// # Errors
/// No such amount. A small number without a unit was meant as megabytes, and isn't guessed at.
pub fn mebibytes(text: &str) -> Result<f64, String> {
    let bytes = sizes::parse(text)? as f64;
    let digits = text.trim().trim_end_matches(['b', 'B']);
    let is_in_bytes = !digits.ends_with(|last: char| last.is_ascii_alphabetic());
    if is_in_bytes && bytes > 0.0 && bytes < MIB {
        return Err(format!("{text} would be bytes: add a unit, as in {digits}m"));
    }
    Ok((bytes / MIB * 1_000.0).round() / 1_000.0)
}

/// A span such as `30s`, `1m30s` or `90secs`.
///
/// # Errors
/// No such span.
pub fn duration(text: &str) -> Result<Duration, String> {
    spans::parse_typed(text).map_err(|error| error.to_string())
}

/// A share from 0 to 1.
///
/// # Errors
/// No such number.
pub fn ratio(text: &str) -> Result<f64, String> {
    let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    ratio.ok_or_else(|| "expecting a number from 0 to 1".to_owned())
}

/// Resources in Mesos's notation with `mem` and `disk` in MiB: `cpus:2;mem:1g` becomes `cpus:2;mem:1024`.
///
/// # Errors
/// An unknown unit. Everything else is left to the parser of that notation.
pub fn resources(text: &str) -> Result<String, String> {
    let convert = |part: &str| match part.split_once(':') {
        Some((name, amount))
            if matches!(name.split('(').next().map(str::trim), Some("mem" | "disk"))
                && has_unit(amount) =>
        {
            Ok(format!("{name}:{}", mebibytes(amount).map_err(|why| format!("{part}: {why}"))?))
        }
        _ => Ok(part.to_owned()),
    };
    Ok(text.split(';').map(convert).collect::<Result<Vec<_>, String>>()?.join(";"))
}

/// Whether `text` begins like a number and ends with a letter.
pub(crate) fn has_unit(text: &str) -> bool {
    let text = text.trim();
    text.starts_with(|first: char| first.is_ascii_digit() || first == '.')
        && text.ends_with(|last: char| last.is_ascii_alphabetic())
}

/// Whole seconds, as Marathon counts: a part of one counts as one.
pub fn seconds(span: Duration) -> u64 {
    span.as_secs() + u64::from(span.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_has_a_unit_or_is_in_bytes() {
        for (text, mib) in [
            ("512m", Ok(512.0)),
            ("1.5G", Ok(1_536.0)),
            ("64MiB", Ok(64.0)),
            ("2Gi", Ok(2_048.0)),
            ("2048k", Ok(2.0)),
            ("536870912", Ok(512.0)),
            ("0", Ok(0.0)),
            ("512", Err("512 would be bytes: add a unit, as in 512m")),
            ("1x", Err("unknown unit \"x\": use k, m or g, as in 512m")),
            ("m", Err("expecting an amount such as 512m")),
            ("-1m", Err("expecting an amount such as 512m")),
        ] {
            assert_eq!(mebibytes(text), mib.map_err(str::to_owned), "{text}");
        }
    }

    #[test]
    fn memory_and_disk_among_resources_may_have_units() {
        let converted = resources("cpus:2; mem:1g;disk(web):1.5G;ports:[1-2];mem:512");
        assert_eq!(converted.as_deref(), Ok("cpus:2; mem:1024;disk(web):1536;ports:[1-2];mem:512"));
        assert!(resources("mem:1x").is_err_and(|why| why.starts_with("mem:1x: unknown unit")));
    }

    #[test]
    fn cpus_are_a_finite_number() {
        assert_eq!(cpus("0.5"), Ok(0.5));
        for text in ["", "two", "-1", "NaN", "inf"] {
            assert!(cpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_part_of_a_second_counts_as_one() {
        assert_eq!(seconds(Duration::from_millis(1_500)), 2);
    }
}
