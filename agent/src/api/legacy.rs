//! The endpoints that tools read since before there was an operator API.

use http::StatusCode;
use meros_api::plugins::Plugins;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::versions::MESOS_VERSION;
use meros_proto::versions::REGISTERED_HEADER;
use meros_runtime::logging;
use serde_json::{Map, Value, json};

use super::answer::{Answer, lacks};
use super::{Api, Request, Route, containers, metrics, model};

impl Api {
    pub(super) async fn legacy(&self, route: Route, request: &Request) -> Answer {
        let asked = match route {
            Route::Flags | Route::Plugins => Some(Action::ViewFlags),
            // `/state` leaves out the objects that the caller may not see.
            Route::Health | Route::State | Route::SystemStats | Route::Version => None,
            _ => Some(Action::GetEndpoint),
        };
        // Both forms of the same numbers have one permission.
        let name = if route == Route::Metrics { Route::MetricsSnapshot } else { route }.path();
        if let Some(action) = asked
            && !self.may(request, action, &Object::Path(name))
        {
            return lacks(action, "read this endpoint");
        }
        if let (Route::MetricsSnapshot, Err(error)) =
            (route, meros_runtime::metrics::check_timeout(&request.query))
        {
            return Answer::text(StatusCode::BAD_REQUEST, error);
        }
        let callback = request.query.get("jsonp");
        match route {
            Route::Health => {
                let is_registered = self.registration.borrow().is_some();
                Answer::empty(StatusCode::OK).with(REGISTERED_HEADER, is_registered.to_string())
            }
            Route::LoggingToggle => self.toggle_logging(request),
            Route::SystemStats => Answer::json(&meros_runtime::metrics::system_stats(), callback),
            Route::Version => Answer::json(&version(), callback),
            Route::Flags => Answer::json(&json!({ "flags": self.flags() }), callback),
            Route::Plugins => {
                let mut all = self.plugins.health();
                all.extend(self.volumes.iter().flat_map(|it| it.csi_drivers().health()));
                Answer::json(&json!(Plugins::of(all)), callback)
            }
            _ => {
                let view = match self.view(request).await {
                    Ok(view) => view,
                    Err(busy) => return busy,
                };
                match route {
                    Route::State => {
                        let viewer = self.viewer(request);
                        let leader =
                            self.registration.borrow().as_ref().map(|it| it.master.clone());
                        let state = model::state(
                            &self.host,
                            &view,
                            leader.as_deref(),
                            self.flags(),
                            &viewer,
                        );
                        Answer::json(&state, callback)
                    }
                    Route::Containers => {
                        let all = self.containers(request, &view, false).await;
                        let launched = self.launched_list(request).await;
                        Answer::json(&containers::list(&all, launched), callback)
                    }
                    Route::MonitorStatistics => {
                        let all = self.containers(request, &view, false).await;
                        Answer::json(&containers::statistics(&all), callback)
                    }
                    Route::FilesDebug => Answer::json(&self.attached(&view), callback),
                    Route::ContainerizerDebug => {
                        Answer::json(&containers::pending(&view), callback)
                    }
                    Route::MetricsSnapshot => {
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
