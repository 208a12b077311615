//! Routes a request to one of the three APIs, and answers those about the framework itself.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::StatusCode;
use meros_plugin_api::authz::Action;
use meros_proto::versions::MEROS_VERSION;
use meros_service::Handler;
use meros_service::http::{ApiError, Reply, Request};
use serde_json::{Value, json};

use crate::context::{Api, Context};
use crate::{chronos, metronome, native, pages};

impl Handler for Api {
    fn handle(self: Arc<Self>, request: Request) -> BoxFuture<'static, Result<Reply, ApiError>> {
        Box::pin(async move { route(Context { api: &self, request: &request }).await })
    }
}

async fn route(cx: Context<'_>) -> Result<Reply, ApiError> {
    cx.api.term.await_namespaces(cx.request).await?;
    let segments: Vec<&str> = cx.request.segments.iter().map(String::as_str).collect();
    // DC/OS's clients put this before each path.
    let path = segments.strip_prefix(&["service", "metronome"]).unwrap_or(&segments);
    let method = match cx.request.method.as_str() {
        "HEAD" => "GET",
        other => other,
    };
    let about =
        |body: Value| cx.authorize(Action::ViewSystem, &cx.request.uri).map(|()| Reply::ok(&body));
    match (method, path) {
        _ if meros_service::pages::is_page(cx.request) => pages::answer(cx).await,
        ("GET", ["ping"]) => Ok(Reply::typed(StatusCode::OK, "text/plain", "pong")),
        ("GET", ["leader"] | ["scheduler", "leader"] | ["v1", "scheduler", "leader"]) => {
            about(json!({"leader": cx.api.term.leader}))
        }
        ("GET", ["info"] | ["scheduler", "info"] | ["v1", "scheduler", "info"]) => {
            let config = json!({"frameworkName": cx.api.config.service.framework_name});
            about(json!({"version": MEROS_VERSION, "libVersion": MEROS_VERSION, "config": config}))
        }
        ("GET", ["metrics"] | ["v1", "metrics"]) => about(metrics(cx.api)),
        (_, ["v1", "batch", rest @ ..]) => Ok(native::route(cx, method, rest).await?),
        (_, ["v1", "scheduler", rest @ ..]) => {
            chronos::route(cx, chronos::Version::Three, method, rest).await.map_err(chronos::error)
        }
        (_, ["scheduler", rest @ ..]) => {
            chronos::route(cx, chronos::Version::Two, method, rest).await.map_err(chronos::error)
        }
        _ => metronome::route(cx, method, path).await.map_err(metronome::error),
    }
}

/// In the format of Dropwizard Metrics.
fn metrics(api: &Api) -> Value {
    let object = |numbers: Vec<(String, u64)>, key: &str| -> Value {
        numbers.into_iter().map(|(name, number)| (name, json!({key: number}))).collect()
    };
    json!({
        "version": "4.0.0",
        "gauges": object(api.term.metrics.gauges("batch"), "value"),
        "counters": object(api.term.metrics.counters("batch"), "count"),
        "histograms": {}, "meters": {}, "timers": {},
    })
}
