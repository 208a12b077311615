//! Values of options, read as Docker's command line reads them.

use std::net::IpAddr;
use std::time::Duration;

use crate::v1::capability_info::Capability;
use crate::v1::r_limit_info::r_limit;

/// The sysctls of an IPC namespace, beside `fs.mqueue.*`.
const IPC_SYSCTLS: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// `1`, `t`, `true`, `0`, `f`, `false` in the usual spellings. An option without a value is set.
pub fn boolean(text: &str) -> Result<bool, String> {
    match text {
        "" | "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(format!("'{text}' is neither true nor false")),
    }
}

/// A whole number that fits its field.
pub fn integer<T: std::str::FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("'{text}' is not a valid number"))
}

/// Bytes: a number, which may have a fraction, and a binary unit, as in `64m`, `1.5g`, `512KiB`.
pub fn bytes(text: &str) -> Result<i64, String> {
    let invalid = || format!("'{text}' is not a size, as in 64m or 1.5g");
    let number_end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(number_end);
    let number: f64 = number.parse().map_err(|_| invalid())?;
    let unit = unit.strip_prefix(' ').unwrap_or(unit).to_ascii_lowercase();
    let exponent = match unit.trim_end_matches('b').trim_end_matches('i') {
        "" if matches!(&*unit, "" | "b") => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return Err(invalid()),
    };
    let bytes = number * 1024_f64.powi(exponent);
    if bytes < i64::MAX as f64 { Ok(bytes as i64) } else { Err(invalid()) }
}

/// Like [`bytes`], and `-1` for no limit.
pub fn bytes_or_unlimited(text: &str) -> Result<i64, String> {
    if text == "-1" { Ok(-1) } else { bytes(text) }
}

/// A span as Go writes it, `1m30s` or `500ms`, in nanoseconds.
pub fn nanoseconds(text: &str) -> Result<i64, String> {
    let invalid = || format!("'{text}' is not a duration, as in 500ms or 1m30s");
    if text == "0" {
        return Ok(0);
    }
    let (mut rest, mut total) = (text, 0.0);
    if rest.is_empty() {
        return Err(invalid());
    }
    while !rest.is_empty() {
        let unit_at = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(invalid)?;
        let (number, tail) = rest.split_at(unit_at);
        let number: f64 = number.parse().map_err(|_| invalid())?;
        let next = tail.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(next);
        let nanoseconds = match unit {
            "ns" => 1.0,
            "us" | "µs" => 1e3,
            "ms" => 1e6,
            "s" => 1e9,
            "m" => 60e9,
            "h" => 3600e9,
            _ => return Err(invalid()),
        };
        total += number * nanoseconds;
        rest = tail;
    }
    if total < i64::MAX as f64 { Ok(total as i64) } else { Err(invalid()) }
}

/// CPUs in billionths: `1.5` is 1,500,000,000.
pub fn nano_cpus(text: &str) -> Result<i64, String> {
    let cpus: f64 = text.parse().map_err(|_| format!("'{text}' is not a number of CPUs"))?;
    let nano = cpus * 1e9;
    if !(0.0..1e15).contains(&nano) {
        return Err(format!("'{text}' is not a possible number of CPUs"));
    }
    Ok(nano.round() as i64)
}

/// `key=value`, where the value may be missing.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("'{text}' has no name: write it as name=value"));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// `key=value`, where both must be there.
pub fn key_and_value(text: &str) -> Result<(String, String), String> {
    if !text.contains('=') {
        return Err(format!("'{text}' has no value: write it as name=value"));
    }
    key_value(text)
}

/// The fields of one line of comma-separated values: those in double quotes may have commas.
pub fn fields(text: &str) -> Result<Vec<String>, String> {
    let (mut fields, mut field, mut quoted) = (Vec::new(), String::new(), false);
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if quoted && characters.peek() == Some(&'"') => {
                characters.next();
                field.push('"');
            }
            '"' if quoted => quoted = false,
            '"' if field.is_empty() => quoted = true,
            '"' => return Err(format!("'{text}' has a quote inside of a field")),
            ',' if !quoted => fields.push(std::mem::take(&mut field)),
            character => field.push(character),
        }
    }
    if quoted {
        return Err(format!("'{text}' has a quote that isn't closed"));
    }
    fields.push(field);
    Ok(fields)
}

/// The bits of a capability such as `NET_ADMIN` or `cap_kill`, or of `ALL`.
pub fn capability(text: &str) -> Result<u64, String> {
    match text.to_ascii_uppercase().trim_start_matches("CAP_") {
        "ALL" => Ok(u64::MAX),
        name => Capability::from_str_name(name)
            .map(Capability::bit)
            .ok_or_else(|| format!("'{text}' is not a capability")),
    }
}

/// `name=soft[:hard]`. -1 is no limit, and becomes the greatest number.
pub fn ulimit(text: &str) -> Result<(r_limit::Type, u64, u64), String> {
    let invalid = || format!("'{text}' is not a limit, as in nofile=1024:2048");
    let (name, limits) = text.split_once('=').ok_or_else(invalid)?;
    let kind = r_limit::Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()));
    let kind = kind.ok_or_else(|| format!("there is no limit '{name}'"))?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| match text {
        "-1" => Ok(u64::MAX),
        _ => text.parse().map_err(|_| invalid()),
    };
    let (soft, hard) = (number(soft)?, number(hard)?);
    if soft > hard {
        return Err(format!("the soft limit of '{name}' is above the hard one"));
    }
    Ok((kind, soft, hard))
}

/// `name:address` or `name=address`. No address: `host-gateway`.
pub fn extra_host(text: &str) -> Result<(&str, Option<IpAddr>), String> {
    let invalid = || format!("'{text}' is not a host and its address, as in db:10.0.0.1");
    let parts = text.split_once('=').or_else(|| text.split_once(':'));
    match parts.filter(|(name, _)| !name.is_empty()).ok_or_else(invalid)? {
        (name, "host-gateway") => Ok((name, None)),
        (name, address) => {
            Ok((name, Some(address.trim_matches(['[', ']']).parse().map_err(|_| invalid())?)))
        }
    }
}

/// Whether a sysctl belongs to an IPC namespace.
pub fn is_ipc_sysctl(name: &str) -> bool {
    IPC_SYSCTLS.contains(&name) || name.starts_with("fs.mqueue.")
}

/// Whole seconds of a span, for fields of the API that count so; a started second counts.
pub fn whole_seconds(span: Duration) -> u64 {
    span.as_secs() + u64::from(span.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units() {
        for (text, size) in [
            ("0", Some(0)),
            ("1024", Some(1024)),
            ("64m", Some(64 << 20)),
            ("64M", Some(64 << 20)),
            ("64MB", Some(64 << 20)),
            ("64MiB", Some(64 << 20)),
            ("1.5g", Some(3 << 29)),
            ("5 k", Some(5 << 10)),
            ("12b", Some(12)),
            ("", None),
            ("m", None),
            ("-1", None),
            ("64x", None),
            ("1.2.3m", None),
            ("12i", None),
            ("99999999p", None),
        ] {
            assert_eq!(bytes(text).ok(), size, "{text}");
        }
        assert_eq!(bytes_or_unlimited("-1"), Ok(-1));
    }

    #[test]
    fn durations_are_those_of_go() {
        for (text, span) in [
            ("0", Some(0)),
            ("500ms", Some(500_000_000)),
            ("1m30s", Some(90_000_000_000)),
            ("1.5h", Some(5_400_000_000_000)),
            ("10us", Some(10_000)),
            ("", None),
            ("5", None),
            ("5x", None),
            ("s", None),
            ("-5s", None),
            ("9999999999h", None),
        ] {
            assert_eq!(nanoseconds(text).ok(), span, "{text}");
        }
    }

    #[test]
    fn an_option_without_a_value_is_set() {
        for (text, value) in
            [("", Some(true)), ("true", Some(true)), ("0", Some(false)), ("yes", None)]
        {
            assert_eq!(boolean(text).ok(), value, "{text}");
        }
    }

    #[test]
    fn cpus_are_billionths_and_not_negative() {
        for (text, cpus) in
            [("1.5", Some(1_500_000_000)), ("0", Some(0)), ("-1", None), ("x", None), ("NaN", None)]
        {
            assert_eq!(nano_cpus(text).ok(), cpus, "{text}");
        }
    }

    #[test]
    fn fields_in_quotes_may_have_commas() {
        for (text, expected) in [
            ("a=1,b=2", Some(vec!["a=1", "b=2"])),
            (r#"type=bind,"src=/a,b",ro"#, Some(vec!["type=bind", "src=/a,b", "ro"])),
            (r#""a""b""#, Some(vec![r#"a"b"#])),
            (r#""a"#, None),
            (r#"a"b"#, None),
        ] {
            let expected = expected.map(|it| it.into_iter().map(str::to_owned).collect::<Vec<_>>());
            assert_eq!(fields(text).ok(), expected, "{text}");
        }
    }
}
