//! What pages are rendered from, and links between them.

use std::sync::Arc;

use meros_api::offers::Explanation;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::Agent;
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_plugin_api::authz::Action;
use meros_proto::ids::TaskId;
use meros_service::http::Request;
use meros_service::pages::master_link;
use meros_web::{Link, Scope, Search, Table};

use crate::api::context::Api;
use crate::api::status::Statuses;

pub(super) struct Context {
    pub(super) api: Arc<Api>,
    pub(super) request: Request,
    pub(super) view: Arc<View>,
    /// What the master says of offers, on the page of an app that lacks them.
    pub(super) offers: Option<Arc<Explanation>>,
    pub(super) search: Search,
    pub(super) scope: Scope,
}

impl Context {
    /// The app or group that the page is about. The default is the group of the chosen namespace.
    pub(super) fn id(&self) -> Option<PathId> {
        self.request.query.filled("id").map_or_else(|| self.home(), |it| PathId::parse(it).ok())
    }

    pub(super) fn home(&self) -> Option<PathId> {
        PathId::parse(&format!("/{}", self.scope.prefix().unwrap_or_default())).ok()
    }

    pub(super) fn app(&self) -> Option<&RunSpec> {
        self.view.root.apps.get(&self.id()?).filter(|app| self.sees(&app.id)).map(AsRef::as_ref)
    }

    pub(super) fn statuses(&self) -> Statuses<'_> {
        Statuses::new(&self.view, self.api.term.now())
    }

    pub(super) fn sees(&self, id: &PathId) -> bool {
        self.may(Action::ViewRunSpec, id)
    }

    pub(super) fn may(&self, action: Action, id: &PathId) -> bool {
        self.api.term.gate.permits(&self.request.caller, action, id.as_str())
    }

    pub(super) fn table<'a>(&'a self, title: &'static str, columns: &'a [&'a str]) -> Table<'a> {
        Table::new(&self.request.query, title, columns)
    }

    pub(super) fn task_link(&self, task: &TaskId) -> Link {
        master_link(&self.api.term, task_name(task), "task", task.as_str())
    }

    /// In a pod it names the container.
    pub(super) fn terminal_link(&self, task: &TaskId) -> Link {
        let name = task_name(task);
        let container = name.find(' ').map_or("", |at| &name[at..]);
        master_link(&self.api.term, format!("Terminal{container}"), "task/terminal", task.as_str())
    }

    pub(super) fn agent_link(&self, agent: &Agent) -> Link {
        master_link(&self.api.term, &agent.hostname, "agent", agent.id.as_str())
    }
}

/// The start of its instance's id, and its container in a pod.
pub(super) fn task_name(task: &TaskId) -> String {
    let own = task.as_str().rsplit(".instance-").next().unwrap_or_default();
    let container = own.split('.').nth(1).filter(|name| *name != "_app").unwrap_or_default();
    format!("{own:.8} {container}").trim_end().to_owned()
}

pub(super) fn app_link(id: &PathId) -> Link {
    Link::to(id, "/ui/app", id.as_str())
}

/// Links to the groups above `id`, from the top.
pub(super) fn groups_above(id: &PathId) -> Vec<Link> {
    let mut groups = id.ancestors();
    groups.sort();
    groups
        .iter()
        .filter_map(|group| {
            Some(Link::to(group.segments().next_back()?, "/ui/apps", group.as_str()))
        })
        .collect()
}

/// `apps` or `pods`, as in the API's paths.
pub(super) fn kind(spec: &RunSpec) -> &'static str {
    if spec.pod.is_some() { "pods" } else { "apps" }
}

/// Where PUT replaces the whole definition.
pub(super) fn replacing_url(spec: &RunSpec) -> String {
    format!("/v2/{}{}?partialUpdate=false", kind(spec), spec.id)
}
