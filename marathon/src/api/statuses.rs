//! `GET /v2/statuses`: the state of apps, pods and groups, as the pages show it. Only in Meros.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_service::http::{ApiError, Reply, Request, render};
use serde_json::{Value, json};

use super::apps::sees;
use super::context::{Api, app_id};
use super::model::app_info::TaskFailureView;
use super::selector::Selector;
use super::status::{self, Status, Statuses};

/// `id` selects an app, a pod, or a group with all in it. `label` selects as in `/v2/apps`.
pub(super) async fn list(api: Arc<Api>, request: Request) -> Result<Reply, ApiError> {
    let id = request.query.filled("id").map_or(Ok(PathId::root()), app_id)?;
    let label = Selector::parse(request.query.get("label").unwrap_or_default())
        .map_err(|error| ApiError::unprocessable(error.to_string()))?;
    let view = api.view().await?;
    render(move || {
        let (root, statuses) = (&view.root, Statuses::new(&view, api.term.now()));
        let is_seen = |id: &PathId| sees(&api, &request.caller, id);
        let own = root.groups.contains_key(&id).then_some(&id);
        let groups = root.groups_within(&id).map(|(id, _)| id).chain(own).filter(|id| is_seen(id));
        let mut groups = BTreeMap::from_iter(groups.map(|id| (id.clone(), Status::EMPTY)));
        let mut all = Vec::new();
        for app in root.apps.get(&id).into_iter().chain(root.apps_within(&id)) {
            if !is_seen(&app.id) || !label.matches(&app.labels) {
                continue;
            }
            let status = statuses.of(app);
            for group in app.id.ancestors().into_iter().filter(|it| *it == id || it.is_within(&id))
            {
                groups.entry(group).or_insert(Status::EMPTY).add(&status);
            }
            all.push(of_app(&view, app, &status));
        }
        all.extend(groups.iter().filter(|(id, _)| !id.is_root()).map(|(id, status)| {
            let mut shown = counts(id, "group", status);
            let version = json!(root.groups.get(id).map(|it| it.version));
            (shown["version"], shown["changedAt"]) = (version.clone(), version);
            shown
        }));
        Ok(Reply::ok(&json!({ "statuses": all })))
    })
    .await
}

fn of_app(view: &View, app: &RunSpec, status: &Status) -> Value {
    let mut shown = counts(&app.id, if app.pod.is_some() { "pod" } else { "app" }, status);
    let (cpus, mem) = status::size(app);
    let restart = view.restarts.of(app);
    let deployments = view.deployments_of(&app.id).map(|it| json!({"id": it.plan.id.as_str()}));
    for (key, value) in [
        ("version", json!(app.version)),
        ("changedAt", json!(app.revision())),
        ("global", json!(app.global)),
        ("cpus", json!(cpus)),
        ("mem", json!(mem)),
        ("runs", json!(status::program(app))),
        ("role", json!(app.role)),
        ("labels", json!(app.labels)),
        ("deployments", deployments.collect()),
        ("progress", json!(view.progress_of(app))),
        ("autoscale", json!(super::autoscaling::status(view, app))),
        ("rolledBack", json!(view.rollback_of(app))),
        ("routeNotes", json!(Some(status::route_notes(view, app)).filter(|it| !it.is_empty()))),
        ("waitsForVolume", json!(awaited_volume(view, app, status))),
        ("lastTaskFailure", json!(view.failures.get(&app.id).map(|it| TaskFailureView::new(it)))),
        (
            "lastRestart",
            json!(restart.map(|it| json!({"taskId": it.task.as_str(), "at": it.at.to_string()}))),
        ),
    ] {
        if !value.is_null() {
            shown[key] = value;
        }
    }
    shown
}

/// Why no agent can give a waiting instance its named volumes.
fn awaited_volume<'a>(view: &'a View, app: &RunSpec, status: &Status) -> Option<&'a str> {
    if status.state != "waiting" || !app.has_named_volumes() {
        return None;
    }
    let item = view.queue.iter().find(|item| item.app.id == app.id)?;
    item.blockers.iter().find_map(|blocker| match blocker {
        Blocker::NamedVolume { why, home: None } => Some(why.as_str()),
        _ => None,
    })
}

fn counts(id: &PathId, kind: &str, status: &Status) -> Value {
    json!({
        "id": id,
        "kind": kind,
        "state": status.state,
        "wanted": status.wanted,
        "running": status.running,
        "up": status.serving,
        "restarts": status.restarts,
    })
}
