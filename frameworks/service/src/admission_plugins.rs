//! Shows definitions to the admission plugins before they are stored.

use http::StatusCode;
use meros_plugin_host::protocol::{AdmitRequest, Health, Verdict};
use meros_plugin_host::{Host, Plugin};
use meros_proto::caller::Caller;
use serde_json::Value;

use crate::http::ApiError;
use crate::json;

/// The admission plugins of this process.
#[derive(Debug, Clone, Default)]
pub struct AdmissionPlugins(pub(crate) Host);

/// A valid definition that a caller may store.
#[derive(Debug)]
pub struct Submission<'a> {
    /// `app`, `pod` or `job`.
    pub kind: &'static str,
    /// As the API shows it, with its `id`.
    pub definition: Value,
    /// The one that it replaces.
    pub previous: Option<Value>,
    /// Who sends it.
    pub caller: &'a Caller,
    /// Whether it is only a preview.
    pub is_dry_run: bool,
}

impl AdmissionPlugins {
    /// Whether none is installed, so that definitions need not be rendered.
    pub fn is_empty(&self) -> bool {
        self.0.all().is_empty()
    }

    /// Of all of them.
    pub fn health(&self) -> Vec<Health> {
        self.0.health()
    }

    /// Asks each plugin in turn. `read` validates a changed definition as it would a user's, and returns it as the
    /// next plugin is to see it. Returns the last change.
    ///
    /// # Errors
    /// 422 if a plugin refuses. 424 if one fails or makes an invalid change: clients would repeat a 5xx without end.
    pub async fn admit<T>(
        &self,
        submission: Submission<'_>,
        read: impl Fn(Value) -> Result<(T, Value), ApiError>,
    ) -> Result<Option<T>, ApiError> {
        let Submission { kind, definition, previous, caller, is_dry_run } = submission;
        let mut request = AdmitRequest {
            kind: kind.to_owned(),
            id: definition["id"].as_str().unwrap_or_default().to_owned(),
            definition: definition.to_string(),
            previous: previous.map(|it| it.to_string()).unwrap_or_default(),
            principal: caller.principal.clone().unwrap_or_default(),
            dry_run: is_dry_run,
        };
        let (id, mut last) = (request.id.clone(), None);
        for plugin in self.0.all() {
            match plugin.admit(request.clone()).await.map_err(|error| failed(&id, &error))? {
                Verdict::Accepted => {}
                Verdict::Refused(why) => {
                    let name = plugin.name();
                    return Err(ApiError::unprocessable(format!(
                        "The plugin '{name}' refuses {id}: {why}"
                    )));
                }
                Verdict::Changed(text) if text == request.definition => {}
                Verdict::Changed(text) => {
                    let changed = parse(&text, &id).and_then(&read);
                    let (changed, shown) =
                        changed.map_err(|error| invalid(&plugin, &id, &error))?;
                    (request.definition, last) = (shown.to_string(), Some(changed));
                }
            }
        }
        Ok(last)
    }
}

fn parse(text: &str, id: &str) -> Result<Value, ApiError> {
    let changed: Value = json::parse(text, json::values_max(text.len()))
        .map_err(|error| ApiError::NotJson(error.to_string()))?;
    if changed["id"] == id { Ok(changed) } else { Err(ApiError::invalid("/id", "must not change")) }
}

fn failed(id: &str, error: &dyn std::error::Error) -> ApiError {
    ApiError::Message(StatusCode::FAILED_DEPENDENCY, format!("Cannot admit {id}: {error}"))
}

/// The faults are in the message, since clients would take `details` for those of their own document.
fn invalid(plugin: &Plugin, id: &str, error: &ApiError) -> ApiError {
    let body = error.body();
    let faults = body["details"].as_array().into_iter().flatten().map(|fault| {
        let texts = fault["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        format!(
            "{} {}",
            fault["path"].as_str().unwrap_or_default(),
            Vec::from_iter(texts).join(", ")
        )
    });
    let why = match Vec::from_iter(faults).join("; ") {
        none if none.is_empty() => error.to_string(),
        faults => faults,
    };
    failed(id, &plugin.error(format!("has made an invalid change: {why}")))
}
