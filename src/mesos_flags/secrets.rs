//! Refuses an invalid secret without showing it: clap would quote it, and a service's errors go to its log.

use std::error::Error;
use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};

/// Checks the flags and variables of `role` whose values are hidden in its help. `arguments` begin with its verb.
///
/// # Errors
/// One of them is invalid, in a line for the operator. Other mistakes are left to clap.
pub(super) fn check(role: &Command, arguments: &[OsString]) -> Result<(), String> {
    let Err(error) = role.clone().try_get_matches_from(arguments) else { return Ok(()) };
    let invalid = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let flag = invalid.split(' ').next().unwrap_or_default();
    let mut secrets = role.get_arguments().filter(|it| it.is_hide_env_values_set());
    let is_secret = secrets.any(|it| it.get_long() == flag.strip_prefix("--"));
    match error.source() {
        Some(why) if is_secret && error.kind() == ErrorKind::ValueValidation => {
            Err(format!("invalid value for '{invalid}': {why}"))
        }
        _ => Ok(()),
    }
}
