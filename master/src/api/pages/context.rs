//! What pages are rendered from. Frameworks and tasks are filtered by permission here.

use std::sync::Arc;

use http::StatusCode;
use http::header::AUTHORIZATION;
use maud::{Html, html};
use meros_api::history::Event;
use meros_master_core::{AgentView, Answer, FrameworkView, Input, ReplyTo, Snapshot, Task};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_master_term::viewer::Viewer;
use meros_plugin_api::authn::Realm;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::resources::Resources;
use meros_services::Entry;
use meros_services::liveness::Report;
use meros_web::{Button, Link, Scope, Search, Table, show};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::api::attention::Survey;
use crate::api::context::Api;
use crate::api::remote::Remote;
use crate::paths::Route;

pub(super) struct Context {
    pub(super) api: Arc<Api>,
    pub(super) request: Request,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) search: Search,
    pub(super) scope: Scope,
    /// The user as the operator API would see them; `None` if it would refuse them.
    pub(super) operator: Option<Caller>,
    /// Only for the pages that list apps and jobs.
    pub(super) remote: Remote,
    /// Only for the page of the history.
    pub(super) events: Vec<Event>,
    runtime: Handle,
}

pub(super) type FrameworkTask<'a> = (&'a FrameworkView, &'a Task);

impl Context {
    pub(super) async fn read(api: Arc<Api>, request: Request) -> Result<Self, Rejection> {
        let Answer::View(snapshot) = api.ask(false, |reply| Input::View { reply }).await? else {
            return Err(busy());
        };
        let (search, operator) = (Search::of(&request.query), operator(&api, &request));
        Ok(Self {
            scope: super::scope(&api, &request),
            api,
            request,
            snapshot,
            search,
            operator,
            remote: Remote::default(),
            events: Vec::new(),
            runtime: Handle::current(),
        })
    }

    /// Blocks the page's thread.
    pub(super) fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    /// Asks the core for what the snapshot lacks. Blocks the page's thread.
    pub(super) fn ask(&self, input: impl FnOnce(ReplyTo) -> Input) -> Option<Answer> {
        self.wait(self.api.ask(false, input)).ok()
    }

    /// The agents' latest heartbeats. Blocks the page's thread.
    pub(super) fn reports(&self) -> Vec<Report> {
        self.wait(self.api.endpoints.reports())
    }

    /// What needs attention. Blocks the page's thread.
    pub(super) fn survey(&self) -> Survey<'_> {
        Survey::new(&self.api, &self.snapshot, &self.remote, &self.runtime)
    }

    pub(super) fn remote_notices(&self) -> Html {
        html! { @for (what, why) in self.remote.failures() { p.notice.warn { (what) " can't be read: " (why) } } }
    }

    /// The endpoint table. Blocks the page's thread.
    pub(super) fn endpoints(&self) -> Vec<Arc<Entry>> {
        self.wait(self.api.endpoints.list()).unwrap_or_default()
    }

    /// Whether the pages of `framework` are among the cluster's.
    pub(super) fn forwards_pages_of(&self, framework: &FrameworkView) -> bool {
        let name = &*framework.spec.name;
        [MARATHON, BATCH].contains(&name) && self.api.directory.has(name)
    }

    /// The id of the object that the page is about.
    pub(super) fn id(&self) -> &str {
        self.request.query.get("id").unwrap_or_default()
    }

    pub(super) fn table<'a>(&'a self, title: &'static str, columns: &'a [&'a str]) -> Table<'a> {
        Table::new(&self.request.query, title, columns)
    }

    pub(super) fn viewer(&self) -> Viewer<'_> {
        Viewer::new(&self.request.caller, &self.api.guard)
    }

    /// Whether the operator API would permit this.
    pub(super) fn may(&self, action: Action, object: Object<'_>) -> bool {
        self.operator.as_ref().is_some_and(|it| self.api.guard.permits(it, action, object))
    }

    /// Current frameworks, then removed ones.
    pub(super) fn frameworks(&self) -> impl Iterator<Item = &FrameworkView> {
        let removed = self.snapshot.completed_frameworks.iter().rev().map(AsRef::as_ref);
        self.snapshot
            .frameworks
            .iter()
            .chain(removed)
            .filter(|it| self.viewer().sees_framework(&it.id, &it.spec))
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = FrameworkTask<'_>> {
        self.frameworks().flat_map(|framework| self.tasks_of(framework))
    }

    pub(super) fn tasks_of<'a>(
        &'a self,
        framework: &'a FrameworkView,
    ) -> impl Iterator<Item = FrameworkTask<'a>> {
        let viewer = self.viewer();
        let all = framework
            .tasks
            .iter()
            .chain(framework.unreachable_tasks.values())
            .chain(&*framework.completed_tasks);
        all.filter(move |task| viewer.sees_task(&framework.spec, task))
            .map(move |task| (framework, &**task))
    }

    pub(super) fn active_tasks_of(&self, framework: &FrameworkView) -> usize {
        let viewer = self.viewer();
        match viewer.sees_everything() {
            true => framework.tasks.len(),
            false => framework
                .tasks
                .iter()
                .filter(|task| viewer.sees_task(&framework.spec, task))
                .count(),
        }
    }

    /// The task that `id` and the optional `framework` name.
    pub(super) fn task(&self) -> Option<FrameworkTask<'_>> {
        self.task_with_id(self.id())
    }

    pub(super) fn task_with_id(&self, id: &str) -> Option<FrameworkTask<'_>> {
        let (id, owner) = (TaskId::parse(id).ok()?, self.request.query.filled("framework"));
        self.frameworks().filter(|it| owner.is_none_or(|owner| it.id.as_str() == owner)).find_map(
            |framework| {
                let live = framework.tasks.get(&id).or(framework.unreachable_tasks.get(&id));
                let task =
                    live.or_else(|| framework.completed_tasks.iter().rfind(|task| task.id == id))?;
                self.viewer().sees_task(&framework.spec, task).then_some((framework, &**task))
            },
        )
    }

    /// A link to the app or job, if its pages are among the cluster's.
    pub(super) fn owner_link(&self, id: &str) -> Html {
        let (framework, page) =
            if id.starts_with('/') { (MARATHON, "/ui/app") } else { (BATCH, "/ui/job") };
        html! { @if self.api.directory.has(framework) { (Link::to(id, page, id)) } @else { (id) } }
    }

    pub(super) fn agent(&self, id: &AgentId) -> Option<&AgentView> {
        let agents = &self.snapshot.agents;
        agents.binary_search_by(|agent| agent.id.cmp(id)).ok().map(|at| &*agents[at])
    }

    pub(super) fn agent_link(&self, id: &AgentId) -> Link {
        let name = self.agent(id).map_or(short_id(id), |agent| &agent.spec.hostname);
        Link::to(name, "/ui/agent", id.as_str())
    }
}

/// The caller that the request's credential would be for a change; `None` if it would be refused.
pub(super) fn operator(api: &Api, request: &Request) -> Option<Caller> {
    let header = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    api.guard.authenticate(Realm::MasterReadWrite, header, request.caller.peer).ok()
}

/// `S7`, without the cluster's id.
pub(super) fn short_id(id: &AgentId) -> &str {
    id.as_str().rsplit('-').next().unwrap_or_default()
}

pub(super) fn framework_link(framework: &FrameworkView) -> Link {
    let name = Some(framework.spec.name.trim()).filter(|name| !name.is_empty());
    Link::to(name.unwrap_or(framework.id.as_str()), "/ui/framework", framework.id.as_str())
}

/// Empty for no resources.
pub(super) fn size(resources: &Resources) -> String {
    match resources.is_empty() {
        true => String::new(),
        false => show::size(resources.cpus().as_f64(), resources.mem().as_f64()),
    }
}

/// A button for the call `name` of the operator API.
pub(super) fn operator_call(label: &'static str, name: &str, arguments: &Value) -> Button {
    Button::new(label, "POST", Route::Operator.path())
        .body(json!({"type": name.to_ascii_uppercase(), name: arguments}))
}

pub(super) fn busy() -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "The master is busy")
}
