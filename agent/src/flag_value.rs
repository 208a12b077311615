//! Reads the values of flags, and says which flag has a bad one.

use std::time::Duration;

use meros_proto::spans;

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
pub(crate) fn span(flag: &'static str, text: &str) -> Result<Duration, ConfigError> {
    spans::parse_typed(text).map_err(|error| bad(flag, error))
}

/// The error of a flag.
pub(crate) fn bad(flag: &'static str, why: impl ToString) -> ConfigError {
    ConfigError::Flag { flag, why: why.to_string() }
}

/// The value of a flag, or the text of the file that it names.
pub(crate) fn value_or_file(text: String, flag: &'static str) -> Result<String, ConfigError> {
    // A single word is more likely a mistaken value than a missing file.
    if !text.contains(['/', '.']) && !std::path::Path::new(&text).is_file() {
        return Ok(text);
    }
    let value = meros_runtime::text_file::value_or_file(&text).map_err(|why| bad(flag, why))?;
    Ok(value.trim().to_owned())
}
