//! What others may read of the nested and standalone containers that were launched through the API.

use std::collections::HashMap;
use std::sync::Arc;

use http::StatusCode;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::ContainerId;
use meros_runtime::files::{Files, normal};
use meros_runtime::spawn::spawn_blocking;
use serde_json::{Value, json};

use super::answer::lacks;
use super::target::ContainerAccess;
use super::{Answer, Api, Request};
use crate::api_containers::ApiContainer;

/// `/files` has the sandbox of a standalone container at this path, followed by its id.
const SANDBOXES: &str = "/containers/";

impl Api {
    /// Those that the caller may see.
    pub(super) fn visible_launched(
        &self,
        request: &Request,
        access: &ContainerAccess,
    ) -> HashMap<ContainerId, Arc<ApiContainer>> {
        let mut all = access.launched.all();
        all.retain(|id, container| {
            let action = match access.launched.get(&id.root()) {
                Some(_) => Action::ViewStandaloneContainer,
                None => Action::ViewContainer,
            };
            self.may(request, action, &Object::User(container.record.user()))
        });
        all
    }

    /// What `show_launched` adds to `/containers`, with those that have ended. `container_id` selects an outermost
    /// container, with all in it.
    pub(super) async fn launched_list(&self, request: &Request) -> Vec<Value> {
        let is_asked = request.query.flag("show_launched", false);
        let Some(access) = self.access.as_ref().filter(|_| is_asked) else { return Vec::new() };
        let (mut shown, root) =
            (self.visible_launched(request, access), request.query.filled("container_id"));
        shown.retain(|id, _| root.is_none_or(|root| id.root().as_str() == root));
        let launched = Arc::clone(&access.launched);
        let describe = move |(id, container): (ContainerId, Arc<ApiContainer>)| {
            json!({
                "container_id": id.as_str(),
                "user": container.record.user(),
                "since": launched.changed_at(&id).map(|time| time.as_secs_f64()),
                "termination": container.end.get(),
            })
        };
        spawn_blocking(|| shown.into_iter().map(describe).collect()).await.unwrap_or_default()
    }

    /// The sandbox of the standalone container that a path leads into, if the caller may look into it. Those of nested
    /// containers are opened within it, since the container could have put links there.
    pub(super) fn standalone_sandbox(
        &self,
        request: &Request,
        path: &str,
    ) -> Result<Files, Answer> {
        let path = normal(path);
        let find = || {
            let name = path.strip_prefix(SANDBOXES)?.split('/').next()?;
            let id = ContainerId::parse(name).ok().filter(|id| id.parent().is_none())?;
            Some((name, self.access.as_ref()?.launched.get(&id)?))
        };
        let (name, container) = find().ok_or_else(|| Answer::empty(StatusCode::NOT_FOUND))?;
        for action in [Action::ViewStandaloneContainer, Action::AccessSandbox] {
            if !self.may(request, action, &Object::User(container.record.user())) {
                return Err(lacks(action, "look into this sandbox"));
            }
        }
        Ok(Files::of(&format!("{SANDBOXES}{name}"), container.record.sandbox.clone()))
    }
}
