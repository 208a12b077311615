//! `/v2/groups`: reading groups and their versions. [`changes`] has the other methods.

pub(super) mod changes;
mod update;

use std::sync::Arc;

use meros_marathon_core::groups::Root;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_runtime::http::Query;
use meros_service::http::{ApiError, Reply, Request, render};
use serde::Serialize;

use super::apps::{lists, sees};
use super::context::Api;
use super::embed::Embed;
use super::model::app_info::AppInfoView;
use super::{ids, pods};
use meros_plugin_api::authz::Action;
use serde_json::Value;

/// A group and, as asked for, what is in it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GroupView<'a> {
    id: &'a PathId,
    #[serde(skip_serializing_if = "Option::is_none")]
    apps: Option<Vec<AppInfoView<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pods: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<Vec<GroupView<'a>>>,
    dependencies: Vec<&'a PathId>,
    version: Version,
    enforce_role: bool,
}

/// Which parts of a group are shown (`embed`): all, unless some are named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Parts {
    groups: bool,
    apps: bool,
    pods: bool,
    of_apps: Embed,
}

impl Parts {
    fn parse(query: &Query) -> Self {
        let named = |name: &str| {
            query.all("embed").any(|embed| embed.strip_prefix("group.").unwrap_or(embed) == name)
        };
        let (groups, apps, pods) = (named("groups"), named("apps"), named("pods"));
        let inside = query.all("embed").any(|embed| embed.starts_with("group.apps."));
        let all = !(groups || apps || pods || inside);
        Self {
            groups: groups || all,
            apps: apps || inside || all,
            pods: pods || all,
            of_apps: Embed::default().and(query),
        }
    }
}

fn no_group(id: &str) -> ApiError {
    ApiError::not_found(format!("Group '{id}' does not exist"))
}

/// # Errors
/// 404.
pub(super) fn known_group(view: &View, id: &str) -> Result<PathId, ApiError> {
    PathId::parse(id)
        .ok()
        .filter(|id| view.root.groups.contains_key(id))
        .ok_or_else(|| no_group(id))
}

/// GET `/v2/groups/{id}/versions`, the newest first.
pub(crate) async fn versions(api: &Api, request: &Request, id: &str) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewRunSpec, id)?;
    let view = api.view().await?;
    Ok(Reply::ok(&view.root_history.versions_of(&view.root, &known_group(&view, id)?)))
}

/// GET `/v2/groups/{id}`, GET `/v2/groups/{id}/versions/{version}`
pub(crate) async fn one(
    api: Arc<Api>,
    request: Request,
    id: String,
    version: Option<String>,
) -> Result<Reply, ApiError> {
    let parts = Parts::parse(&request.query);
    let view = api.view().await?;
    render(move || {
        let unknown = || no_group(&id);
        let id = PathId::parse(&id).map_err(|_| unknown())?;
        let earlier = |text: String| {
            let root = Version::parse(&text)
                .and_then(|version| view.root_history.at(&view.root, &id, version));
            root.ok_or_else(|| {
                ApiError::not_found(format!("Group '{id}' does not exist in version {text}"))
            })
        };
        let earlier = version.map(earlier).transpose()?;
        let shown = Shown {
            view: &view,
            root: earlier.as_ref().unwrap_or(&view.root),
            parts,
            now: api.term.now(),
            sees: &|app| sees(&api, &request.caller, app),
        };
        let group = shown.group(&id).ok_or_else(unknown)?;
        Ok(Reply::ok(&group))
    })
    .await
}

/// GET `/v2/groups/{id}/apps`: all apps within a group.
pub(crate) async fn apps(api: Arc<Api>, request: Request, id: String) -> Result<Reply, ApiError> {
    let embed = Embed::LIST.and(&request.query);
    let view = api.view().await?;
    render(move || {
        let id = PathId::parse(&id).ok().filter(|id| view.root.groups.contains_key(id));
        let id = id.ok_or_else(|| ApiError::not_found("Group does not exist"))?;
        let now = api.term.now();
        let caller: &Caller = &request.caller;
        let apps = view.root.apps_within(&id).filter(|app| lists(&api, caller, app));
        let apps: Vec<_> = apps.map(|app| AppInfoView::new(&view, app, embed, now)).collect();
        Ok(Reply::ok(&serde_json::json!({"apps": apps})))
    })
    .await
}

struct Shown<'a> {
    view: &'a View,
    root: &'a Root,
    parts: Parts,
    now: Timestamp,
    sees: &'a dyn Fn(&PathId) -> bool,
}

impl<'a> Shown<'a> {
    fn group(&self, id: &PathId) -> Option<GroupView<'a>> {
        let (id, group) = self.root.groups.get_key_value(id)?;
        let visible = || self.root.apps_within(id).filter(|app| (self.sees)(&app.id));
        if !id.is_root() && !(self.sees)(id) && visible().next().is_none() {
            return None;
        }
        let members = |are_pods| {
            visible().filter(move |app| ids::is_child(&app.id, id) && app.pod.is_some() == are_pods)
        };
        let apps = self.parts.apps.then(|| {
            members(false)
                .map(|app| AppInfoView::new(self.view, app, self.parts.of_apps, self.now))
                .collect()
        });
        let groups = self.parts.groups.then(|| {
            let groups = self.root.groups_within(id).filter(|(other, _)| ids::is_child(other, id));
            groups.filter_map(|(group, _)| self.group(group)).collect()
        });
        Some(GroupView {
            id,
            apps,
            pods: self.parts.pods.then(|| {
                members(true).map(|pod| pods::status::of_pod(self.view, pod, self.now)).collect()
            }),
            groups,
            dependencies: group.dependencies.iter().collect(),
            version: if id.is_root() { self.root.version } else { group.version },
            enforce_role: group.enforce_role,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_shown_unless_parts_are_named() {
        for (raw, groups, apps, pods, counts) in [
            ("", true, true, true, false),
            ("embed=group.groups", true, false, false, false),
            ("embed=group.apps&embed=group.apps.counts", false, true, false, true),
            ("embed=group.apps.counts", false, true, false, true),
        ] {
            let parts = Parts::parse(&Query::parse(raw));
            let of_apps = Embed { counts, ..Embed::default() };
            assert_eq!(parts, Parts { groups, apps, pods, of_apps }, "{raw}");
        }
    }
}
