//! `/logging`: more detail in the log, for a while. The process has one level, whichever logger is named.

use meros_plugin_api::authz::Action;
use meros_runtime::logging;
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::{MAX_INT, integer, one_of, seconds, text};
use serde_json::json;

use super::changes::read;
use super::context::Api;

/// Level 0 is the one that the process was started with; it can't be lowered.
const LEVELS: &[(&str, u32)] =
    &[("info", 0), ("debug", 1), ("trace", 2), ("warn", 0), ("error", 0)];

/// GET `/logging`
pub(crate) fn show(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewSystem, "/logging")?;
    let (name, _) = LEVELS[logging::level().min(2) as usize];
    Ok(Reply::ok(&json!({"ROOT": name.to_uppercase()})))
}

/// POST `/logging`
pub(crate) fn set(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateSystem, "/logging")?;
    let body = request.json()?;
    let (duration, level) = read(&body, &request.warnings, |at| {
        let fields = at.fields()?;
        fields.required("logger", text);
        Some((
            fields.optional("durationSeconds", integer(0, MAX_INT)),
            fields.required("level", one_of(LEVELS))?,
        ))
    })?;
    logging::set_for(level, seconds(duration.unwrap_or(MAX_INT)))
        .map_err(|error| ApiError::unprocessable(error.to_string()))?;
    Ok(Reply::ok(&body))
}
