//! `DockerInfo.parameters`: options of `docker run`, written into a request as Docker's command line would.
//!
//! Start at [`apply`]. Options that only the command line can carry out, or that would break how a task is
//! watched, are refused by the table in [`docker_options`].

mod isolation;
mod limits;
mod network;
mod process;
mod storage;

use meros_proto::containers::RuntimeKind;
use meros_proto::{docker_options, v1};

pub(crate) use limits::set_ulimit;
pub(crate) use meros_proto::docker_values::whole_seconds;

use crate::request::Draft;

/// What an option did, or why its value is wrong. `None`: the option belongs to another group.
type Applied = Option<Result<(), String>>;

/// Writes all options into the draft, in their order.
///
/// # Errors
/// The first option that is unknown, not supported or wrong, by its name.
pub(crate) fn apply(draft: &mut Draft, parameters: &[v1::Parameter]) -> Result<(), String> {
    for parameter in parameters {
        let (key, value) = (parameter.key(), parameter.value());
        let applied = docker_options::check(RuntimeKind::Docker, key, value).and_then(|()| {
            apply_one(draft, key, value).unwrap_or_else(|| Err("it is not supported".to_owned()))
        });
        applied.map_err(|reason| format!("Docker option '{key}': {reason}"))?;
    }
    Ok(())
}

fn apply_one(draft: &mut Draft, key: &str, value: &str) -> Applied {
    process::apply(draft, key, value)
        .or_else(|| limits::apply(draft, key, value))
        .or_else(|| network::apply(draft, key, value))
        .or_else(|| storage::apply(draft, key, value))
        .or_else(|| isolation::apply(draft, key, value))
}

/// Appends to a list of the request.
fn push<T>(list: &mut Option<Vec<T>>, value: T) {
    list.get_or_insert_default().push(value);
}

#[cfg(test)]
mod tests;
