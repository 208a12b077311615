//! Suggests the name that a misspelled one stands for.

/// Jaro-Winkler similarity from which two names count as alike: `memory` and `mem` are.
const ALIKE: f64 = 0.84;

/// Longer texts are no misspelled names, and would take long to compare.
const NAME_BYTES_MAX: usize = 100;

/// The valid name that is most like `given`, ignoring case, `-` and `_`.
pub fn closest<'a>(given: &str, valid: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if given.len() > NAME_BYTES_MAX {
        return None;
    }
    let plain = |name: &str| name.replace(['-', '_'], "").to_lowercase();
    let given = plain(given);
    let scored = valid.into_iter().map(|name| (strsim::jaro_winkler(&given, &plain(name)), name));
    let best = scored.filter(|(score, _)| *score >= ALIKE).max_by(|a, b| a.0.total_cmp(&b.0));
    best.map(|(_, name)| name)
}

/// `; did you mean 'NAME'?`, to end a message with. Empty if no valid name is close.
pub fn suggestion<'a>(given: &str, valid: impl IntoIterator<Item = &'a str>) -> String {
    closest(given, valid).map(|name| format!("; did you mean '{name}'?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_close_names_are_suggested() {
        for (given, meant) in [
            ("instnces", Some("instances")),
            ("memory", Some("mem")),
            ("HEALTH_CHECK", Some("healthChecks")),
            ("owner", None),
        ] {
            assert_eq!(closest(given, ["cmd", "mem", "instances", "healthChecks"]), meant);
        }
    }
}
