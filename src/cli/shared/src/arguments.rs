//! Reads arguments of a command line before it is parsed into a verb.

use clap::ArgMatches;
use clap::parser::ValueSource;

use crate::client::api::Api;

/// An argument of the innermost subcommand, if that has it.
pub fn argument<'a, T: Clone + Send + Sync + 'static>(
    line: &'a ArgMatches,
    id: &str,
) -> Option<&'a T> {
    match line.subcommand() {
        Some((_, inner)) => argument(inner, id),
        None => line.try_get_one(id).ok()?,
    }
}

/// The same, if it wasn't given.
pub fn default_used<'a>(line: &'a ArgMatches, id: &str) -> Option<&'a String> {
    match line.subcommand() {
        Some((_, inner)) => default_used(inner, id),
        None => {
            argument(line, id).filter(|_| line.value_source(id) == Some(ValueSource::DefaultValue))
        }
    }
}

/// The API at the address in the flag `role`.
pub fn api_in(line: &ArgMatches, role: &str) -> Option<Api> {
    let address: &String = argument(line, role)?;
    Some(match role {
        "marathon" => Api::marathon(address),
        "batch" => Api::batch(address),
        _ => Api::master(address),
    })
}
