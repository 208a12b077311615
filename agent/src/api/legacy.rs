//! The endpoints that tools read since before there was an operator API.

use http::StatusCode;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::versions::MESOS_VERSION;
use meros_runtime::logging;
use serde_json::{Map, Value, json};

use super::answer::{Answer, lacks};
use super::{Api, Request, containers, metrics, model};

/// Whether a path is one of those, so that another method than GET is refused and not unknown.
pub(super) fn is_endpoint(path: &[&str]) -> bool {
    matches!(
        path,
        ["health" | "version" | "state" | "flags" | "metrics" | "containers" | "plugins"]
            | ["metrics", "snapshot"]
            | ["monitor", "statistics"]
            | ["system", "stats"]
            | ["logging", "toggle"]
            | ["files", "browse" | "changes" | "read" | "download" | "debug"]
            | ["containerizer", "debug"]
    )
}

impl Api {
    pub(super) async fn legacy(&self, path: &[&str], request: &Request) -> Answer {
        if !is_endpoint(path) {
            let refusal = format!("There is no {} here", request.path);
            return Answer::text(StatusCode::NOT_FOUND, refusal);
        }
        let asked = match path {
            ["flags" | "plugins"] => Some(Action::ViewFlags),
            ["metrics" | "monitor" | "logging" | "containers", ..] | [_, "debug"] => {
                Some(Action::GetEndpoint)
            }
            // Others leave out the objects that the caller may not see.
            _ => None,
        };
        let name = match path {
            // Both forms of the same numbers have one permission.
            ["metrics", ..] => "/metrics/snapshot".to_owned(),
            path => format!("/{}", path.join("/")),
        };
        if let Some(action) = asked
            && !self.may(request, action, &Object::Path(&name))
        {
            return lacks(action, "read this endpoint");
        }
        if let (["metrics", "snapshot"], Err(error)) =
            (path, meros_runtime::metrics::check_timeout(&request.query))
        {
            return Answer::text(StatusCode::BAD_REQUEST, error);
        }
        let callback = request.query.get("jsonp");
        match path {
            ["health"] => Answer::empty(StatusCode::OK),
            ["logging", "toggle"] => self.toggle_logging(request),
            ["system", "stats"] => Answer::json(&meros_runtime::metrics::system_stats(), callback),
            ["version"] => Answer::json(&version(), callback),
            ["flags"] => Answer::json(&json!({ "flags": self.flags() }), callback),
            ["plugins"] => {
                let mut all = self.plugins.health();
                all.extend(self.volumes.iter().flat_map(|it| it.csi_drivers().health()));
                Answer::json(&json!({ "plugins": all }), callback)
            }
            _ => {
                let view = match self.view(request).await {
                    Ok(view) => view,
                    Err(busy) => return busy,
                };
                match path {
                    ["state"] => {
                        let viewer = self.viewer(request);
                        let state = model::state(&self.host, &view, self.flags(), &viewer);
                        Answer::json(&state, callback)
                    }
                    ["containers"] => {
                        let all = self.containers(request, &view, false).await;
                        let launched = self.launched_list(request).await;
                        Answer::json(&containers::list(&all, launched), callback)
                    }
                    ["monitor", "statistics"] => {
                        let all = self.containers(request, &view, false).await;
                        Answer::json(&containers::statistics(&all), callback)
                    }
                    ["files", "debug"] => Answer::json(&self.attached(&view), callback),
                    ["containerizer", "debug"] => {
                        Answer::json(&containers::pending(&view), callback)
                    }
                    ["metrics", "snapshot"] => {
                        let flat: Map<String, Value> = self
                            .numbers(&view)
                            .into_iter()
                            .map(|(name, value)| (name, json!(value)))
                            .collect();
                        Answer::json(&Value::Object(flat), callback)
                    }
                    _ => {
                        let text = metrics::prometheus(&self.numbers(&view));
                        let media = meros_runtime::metrics::MEDIA_TYPE;
                        Answer::of(StatusCode::OK, media, text.into_bytes())
                    }
                }
            }
        }
    }

    /// `/logging/toggle?level=1&duration=5mins`; without a query it returns the level.
    fn toggle_logging(&self, request: &Request) -> Answer {
        match logging::parse_toggle_query(&request.query) {
            Ok(None) => Answer::text(StatusCode::OK, format!("{}\n", logging::level())),
            Ok(Some((level, duration))) => {
                self.log_at(request, level, duration).unwrap_or_else(|refusal| refusal)
            }
            Err(error) => Answer::text(StatusCode::BAD_REQUEST, error),
        }
    }

    fn flags(&self) -> Value {
        let flags = self.host.flags.iter().map(|(name, value)| ((*name).to_owned(), json!(value)));
        Value::Object(flags.collect())
    }
}

fn version() -> Value {
    let built = meros_runtime::clock::build_time();
    let (date, time) = (built.to_string(), built.as_secs_f64());
    json!({ "version": MESOS_VERSION, "build_date": date, "build_time": time, "build_user": "" })
}
