//! `/v2/events`: server-sent events.

use http::StatusCode;
use meros_plugin_api::authz::Action;
use meros_service::event_hub::Subscription;
use meros_service::http::{ApiError, Reply, Request};
use serde_json::Value;
use tokio_stream::wrappers::ReceiverStream;

use super::context::Api;

/// GET `/v2/events`. `Accept: text/event-stream` is the switch; `plan-format` is ignored, since
/// there is one format only.
pub(crate) async fn stream(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    if !request.accepts("text/event-stream") {
        return Err(ApiError::Message(
            StatusCode::METHOD_NOT_ALLOWED,
            "The event stream needs the header Accept: text/event-stream".to_owned(),
        ));
    }
    api.term.gate.check(&request.caller, Action::ViewSystem, "/v2/events")?;
    let mut subscription = Subscription::of(request, request.query.all("event_type"));
    let (gate, caller) = (api.term.gate.clone(), request.caller.clone());
    if !gate.permits_all(&caller) {
        // Events about no app name other clients, or carry messages of any executor.
        let needs_subject = gate.is_confined(&caller);
        subscription.filter = Some(Box::new(move |event| {
            (!needs_subject || subjects(event).next().is_some())
                && subjects(event).all(|id| gate.permits(&caller, Action::ViewRunSpec, id))
        }));
    }
    Ok(Reply::frames(Box::pin(ReceiverStream::new(api.term.event_hub.attach(subscription).await))))
}

/// The apps, pods and groups that an event is about.
fn subjects(event: &Value) -> impl Iterator<Item = &str> {
    let named =
        [&event["appId"], &event["runSpecId"], &event["groupId"], &event["appDefinition"]["id"]];
    let steps = event["plan"]["steps"].as_array().into_iter().flatten();
    let planned = steps
        .filter_map(|step| step["actions"].as_array())
        .flatten()
        .flat_map(|it| [&it["app"], &it["pod"]]);
    let pod = event["uri"].as_str().and_then(|uri| uri.strip_prefix("/v2/pods"));
    named.into_iter().chain(planned).filter_map(Value::as_str).chain(pod)
}
