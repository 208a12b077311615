//! Reads the values of flags, and says which flag has a bad one.

use std::time::Duration;

use meros_proto::{sizes, spans};

/// Why flags make no configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A flag's value can't be read.
    #[error("--{flag}: {why}")]
    Flag {
        /// Which.
        flag: &'static str,
        /// What is wrong with it.
        why: String,
    },
    /// The path of the running executable isn't known.
    #[error("find the executable for the launcher: {0}")]
    Executable(std::io::Error),
}

/// Reads a span of time.
///
/// # Errors
/// [`ConfigError::Flag`].
pub fn span(flag: &'static str, text: &str) -> Result<Duration, ConfigError> {
    spans::parse_typed(text).map_err(|error| bad(flag, error))
}

/// The error of a flag.
pub fn bad(flag: &'static str, why: impl ToString) -> ConfigError {
    ConfigError::Flag { flag, why: why.to_string() }
}

/// The value of a flag, or the text of the file that it names.
pub fn value_or_file(text: String, flag: &'static str) -> Result<String, ConfigError> {
    // A single word is more likely a mistaken value than a missing file.
    if !text.contains(['/', '.']) && !std::path::Path::new(&text).is_file() {
        return Ok(text);
    }
    let value = meros_runtime::text_file::value_or_file(&text).map_err(|why| bad(flag, why))?;
    Ok(value.trim().to_owned())
}

/// A size with its unit. Taken as bytes, a limit that was meant as megabytes would discard tasks' output.
pub fn size(text: &str) -> Result<u64, String> {
    let bytes = sizes::parse(text)?;
    let has_unit = text.trim_end().ends_with(|last: char| last.is_ascii_alphabetic());
    has_unit
        .then_some(bytes)
        .ok_or_else(|| format!("'{text}' has no unit: write it as in 512B, 4KB or 2GB"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_needs_a_unit() {
        assert_eq!(size("10m"), Ok(10 << 20));
        assert!(size("10").is_err_and(|why| why.contains("has no unit")));
    }
}
