//! `POST /alerts/test` sends a receiver a test message, and answers when that has been taken.

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_alerts_core::Message;
use meros_master_term::objects::ObjectError::{Conflict, Forbidden, Invalid, Missing};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_objects::kinds::alert_receiver::key_of;
use meros_objects::{check_label_name, check_name};
use meros_plugin_api::authz::{Action, Object};
use meros_runtime::clock::Clock;
use warp::reply::Response;

use crate::handle::Alerts;

/// It changes nothing, and also works during a pause.
pub async fn test(alerts: &Alerts, request: Request) -> Result<Response, Rejection> {
    if request.method != Method::POST {
        return Err(Rejection::method("POST", &request.method));
    }
    let name = request.query.filled("name");
    let name = name.ok_or_else(|| Invalid("it needs the 'name' of a receiver".to_owned()))?;
    let namespace = request.query.filled("namespace");
    check_name(name).and(namespace.map_or(Ok(()), check_label_name)).map_err(Invalid)?;
    let (term, key) = (&alerts.term, key_of(namespace, name));
    let stored = Object::Stored { kind: &key.kind, namespace, name };
    if !term.guard.permits(&request.caller, Action::UpdateObject, stored) {
        return Err(
            Forbidden(not_authorized(&format!("test the {key}"), Action::UpdateObject)).into()
        );
    }
    term.objects.catch_up().await?;
    let receiver = term.objects.read(|it| it.table.get(&key).cloned());
    let receiver = receiver.ok_or_else(|| Missing(key.clone()))?;
    let busy = |_| Rejection::new(StatusCode::TOO_MANY_REQUESTS, "too many tests are under way");
    let _turn = namespace.map(|_| alerts.tests.try_acquire()).transpose().map_err(busy)?;
    let message = Message::test(alerts.courier.origin(&key), Clock::start().now().wall);
    let outcome = alerts.courier.send(&receiver, &message).await;
    outcome.map_err(|why| Conflict(format!("the {key} didn't take the test: {why}")))?;
    Ok(respond::empty(StatusCode::NO_CONTENT))
}
