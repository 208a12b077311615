//! POST `/v2/preview/{apps,pods,groups}`: checks a definition and shows what it would change.
//!
//! A path of its own, because older servers would ignore a parameter and deploy the definition.

use meros_api::previews::{Change, Preview};
use meros_marathon_core::apps::RunSpec;
use meros_plugin_api::authz::Action;
use meros_proto::labels::{FORMER_ROUTES, ROUTES};
use meros_service::http::{ApiError, Reply, Request, render};
use meros_service::{Mirror, missing_secret};
use meros_web::diff;
use serde_json::{Value, json};

use super::context::Api;
use super::model::app_view::AppView;
use super::{changes, groups, pods};

pub(super) async fn answer(api: &Api, request: &Request, kind: &str) -> Result<Reply, ApiError> {
    let done = match kind {
        "apps" => changes::preview(api, request).await?,
        "pods" => pods::preview(api, request).await?,
        "groups" => groups::changes::replace(api, request, "/", true).await?,
        _ => return Err(ApiError::not_found("There are previews of apps, pods and groups")),
    };
    for id in done.plan.affected.keys() {
        api.term.gate.check(&request.caller, Action::ViewRunSpec, id.as_str())?;
    }
    let objects = api.term.objects.clone();
    render(move || {
        let changes = done.plan.affected.iter().map(|(id, it)| {
            let [before, after] = [&it.before, &it.after].map(|spec| spec.as_deref().map(compared));
            let missing = objects.read(|mirror| missing_object(mirror, it.after.as_ref()?));
            Change { missing, ..diff::change(id.as_str(), before.as_ref(), after.as_ref()) }
        });
        let reply = Reply::ok(&Preview { changes: changes.collect() });
        Ok(changes::warn_of_lost_files(reply, &done))
    })
    .await
}

/// Without it, the tasks of `spec` would wait, or its domains would let nobody in.
fn missing_object(mirror: &Mirror, spec: &RunSpec) -> Option<String> {
    let namespace = mirror.table().namespace_of_role(&spec.role);
    let mut needed = spec.needed_secrets(namespace);
    let of_routes = spec.routes.iter().flat_map(|rule| rule.files(namespace)).flatten();
    needed.extend(of_routes.map(|key| (key, None)));
    missing_secret(mirror, &needed).filter(|_| !needed.is_empty())
}

/// An app or pod as differences show it: with the versions of its secrets.
pub(super) fn compared(spec: &RunSpec) -> Value {
    let mut shown = with_routes(spec);
    if !spec.secrets.versions.is_empty() {
        shown["secretVersions"] = json!(spec.secrets.versions);
    }
    shown
}

/// [`definition`] with the field `routes` in the place of its label, whose JSON is hard to read.
pub(super) fn with_routes(spec: &RunSpec) -> Value {
    let mut shown = definition(spec);
    let mut remove = |name| shown.get_mut("labels")?.as_object_mut()?.remove(name);
    remove(FORMER_ROUTES);
    let label = remove(ROUTES);
    if let Some(routes) = label.and_then(|it| serde_json::from_str(it.as_str()?).ok()) {
        shown["routes"] = routes;
    }
    shown
}

/// An app or pod as users edit it: without its version.
pub(super) fn definition(spec: &RunSpec) -> Value {
    let mut shown = match spec.pod {
        Some(_) => pods::definition::shown(spec),
        None => json!(AppView::without_version_info(spec)),
    };
    if let Some(fields) = shown.as_object_mut() {
        fields.remove("version");
    }
    shown
}
