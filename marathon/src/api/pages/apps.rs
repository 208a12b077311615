//! The apps, pods and groups in a group. A search also looks into the groups below.

use std::collections::BTreeMap;

use maud::{Html, html};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::path_id::PathId;
use meros_plugin_api::authz::Action;
use meros_service::pages::id_at_master;
use meros_web::{Button, Field, Link, Page, cells, show};
use serde_json::json;

use super::context::{Context, app_link, groups_above};
use super::status::{allocated, bar};
use crate::api::status::{STATES, Status, program};

pub(super) fn list(cx: &Context) -> Option<Page> {
    let is_home = |id: &PathId| id.is_root() || Some(id) == cx.home().as_ref();
    let group = cx.id().filter(|id| is_home(id) || cx.view.root.groups.contains_key(id))?;
    let statuses = cx.statuses();
    let apps: Vec<_> = cx
        .view
        .root
        .apps_within(&group)
        .filter(|app| cx.sees(&app.id))
        .map(|app| (&**app, statuses.of(app)))
        .collect();
    let page = match is_home(&group) {
        true => Page::section("Apps"),
        false if apps.is_empty() && !cx.sees(&group) => return None,
        false => group_page(cx, &group),
    };
    let mut rows = match cx.search.is_empty() {
        true => children(cx, &group, &apps),
        false => apps
            .iter()
            .filter(|(app, status)| is_found(cx, app, status))
            .map(|(app, status)| (app.id.clone(), *status))
            .collect(),
    };
    rows.retain(|id, _| !group.is_root() || cx.scope.includes_id(id.as_str()));
    let none = html! {
        "No apps yet. Create one here, or with " code { "meros deploy" } "."
    };
    let table = cx
        .table("Apps", &["Name", "State", "Instances", "Restarts", "Allocated", "Changed"])
        .without_heading()
        .searchable(STATES)
        .or(none);
    let new = Link::to("New app", "/ui/apps/new", group.as_str()).as_button();
    let paste = Link::new("Paste a Compose file", "/ui/compose").as_button();
    let may_create = cx.may(Action::CreateRunSpec, &group);
    Some(
        page.button(may_create, new)
            .button(may_create && id_at_master(&cx.api.term, &cx.request).is_some(), paste)
            .with(table.rows(rows, |(id, status)| row(cx, &id, &status))),
    )
}

fn group_page(cx: &Context, group: &PathId) -> Page {
    let url = format!("/v2/groups{group}");
    let scale = Button::new("Scale", "PUT", &url)
        .body(json!({"scaleBy": 1}))
        .ask(format!("Multiply the instances of all apps in {group}."))
        .field(Field::number("Factor", "/scaleBy"));
    let delete = Button::new("Delete", "DELETE", url)
        .warn(format!("Delete {group} with all its apps? Their data outside named volumes stays in the trash for a day."))
        .then("/ui/apps");
    Page::within("Apps", group)
        .below(groups_above(group))
        .button(cx.may(Action::UpdateRunSpec, group), scale)
        .button(cx.may(Action::DeleteRunSpec, group), delete)
}

/// What is directly in `group`. Each group sums up the apps in it that the user sees.
fn children(cx: &Context, group: &PathId, apps: &[(&RunSpec, Status)]) -> BTreeMap<PathId, Status> {
    let depth = group.segments().count() + 1;
    let is_child = |id: &PathId| id.segments().count() == depth;
    let groups =
        cx.view.root.groups.keys().filter(|id| is_child(id) && id.is_within(group) && cx.sees(id));
    let mut children = BTreeMap::from_iter(groups.map(|id| (id.clone(), Status::EMPTY)));
    for (app, status) in apps {
        if let Some(child) =
            std::iter::successors(Some(app.id.clone()), PathId::parent).find(is_child)
        {
            children.entry(child).or_insert(Status::EMPTY).add(status);
        }
    }
    children
}

fn is_found(cx: &Context, app: &RunSpec, status: &Status) -> bool {
    let labels: String =
        app.labels.iter().flat_map(|(key, value)| [key, "=", value, " "]).collect();
    cx.search.matches(status.state, &[app.id.as_str(), &program(app), &labels])
}

fn row(cx: &Context, id: &PathId, status: &Status) -> Vec<Html> {
    let root = &cx.view.root;
    let (name, version) = match root.apps.get(id) {
        Some(app) => (show::described(app_link(id), &program(app)), Some(app.version)),
        None => (
            show::described(Link::to(format!("{id}/"), "/ui/apps", id.as_str()), "Group"),
            root.groups.get(id).map(|it| it.version),
        ),
    };
    cells![
        name,
        show::state(status.state),
        bar(status),
        show::count(status.restarts as usize),
        allocated(status),
        show::list(version.map(|it| show::time(it.timestamp())))
    ]
}
