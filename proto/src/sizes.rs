//! Amounts of memory and disk as users type them: Mesos's `4KB`, Docker's `1.5g`, Kubernetes's `2Gi`.

/// Largest first.
const UNITS: [(&str, u64); 5] =
    [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10), ("B", 1)];

/// The bytes of a number and its unit. All units are binary, and a number alone is bytes.
///
/// # Errors
/// The reason, for the user.
pub fn parse(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let digits = lower.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit: u64 = match &lower[digits.len()..] {
        "" | "b" => 1,
        "k" | "kb" | "ki" | "kib" => 1 << 10,
        "m" | "mb" | "mi" | "mib" => 1 << 20,
        "g" | "gb" | "gi" | "gib" => 1 << 30,
        "t" | "tb" | "ti" | "tib" => 1 << 40,
        other => return Err(format!("unknown unit {other:?}: use k, m or g, as in 512m")),
    };
    let number = digits.trim().parse::<f64>().ok().filter(|it| it.is_finite() && *it >= 0.0);
    let bytes = number.ok_or("expecting an amount such as 512m")? * unit as f64;
    if bytes > u64::MAX as f64 {
        return Err(format!("'{text}' is too much"));
    }
    Ok(bytes.ceil() as u64)
}

/// Formats an amount in the largest unit that needs no fraction.
pub fn text(amount: u64) -> String {
    let fits = |(_, bytes): &&(&str, u64)| amount >= *bytes && amount.is_multiple_of(*bytes);
    match UNITS.iter().find(fits) {
        Some((name, bytes)) => format!("{}{name}", amount / bytes),
        None => "0B".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_a_number_with_the_unit_of_any_system() {
        for (written, amount) in [
            ("0B", Some(0)),
            ("512B", Some(512)),
            ("4KB", Some(4_096)),
            ("4096 B", Some(4_096)),
            ("2GB", Some(2 << 30)),
            ("4", Some(4)),
            ("KB", None),
            ("-4KB", None),
            ("1.5KB", Some(1_536)),
            ("4kb", Some(4_096)),
            ("2Gi", Some(2 << 30)),
            ("1x", None),
            ("99999999999TB", None),
        ] {
            assert_eq!(parse(written).ok(), amount, "{written}");
        }
        for written in ["0B", "512B", "4KB", "2GB", "1025B"] {
            assert_eq!(parse(written).map(text).as_deref(), Ok(written));
        }
    }
}
