//! The list of frameworks, and the page of one, with the reasons why it isn't offered more.

use maud::{Html, html};
use meros_master_core::allocator::SubscriptionState;
use meros_master_core::{Answer, FrameworkView, Input};
use meros_master_term::convert::kept;
use meros_master_term::directory::MARATHON;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::v1;
use meros_web::{Link, Page, Table, cells, facts, show};
use serde_json::json;

use super::context::{Context, framework_link, operator_call, size};
use super::tasks;
use crate::api::why;

pub(super) fn list(cx: &Context) -> Page {
    let found = cx
        .frameworks()
        .filter(|it| cx.search.matches(state(cx, it), &[&it.spec.name, it.id.as_str()]));
    let table = table(cx).without_heading().searchable(&["connected", "disconnected", "removed"]);
    Page::section("Frameworks").with(rows(cx, table, found.collect()))
}

pub(super) fn table(cx: &Context) -> Table<'_> {
    let none = html! {
        @if cx.snapshot.frameworks.is_empty() {
            "No framework has subscribed. Start " code { "meros marathon" } " for apps, or "
            code { "meros batch" } " for jobs."
        } @else {
            "You have no framework of your own. Those of the cluster run your apps and jobs."
        }
    };
    cx.table("Frameworks", &["Name", "State", "Roles", "Tasks", "Allocated", "Its pages"]).or(none)
}

pub(super) fn rows(cx: &Context, table: Table<'_>, frameworks: Vec<&FrameworkView>) -> Html {
    table.rows(frameworks, |it| {
        cells![
            framework_link(it),
            show::state(state(cx, it)),
            roles(cx, it),
            show::count(cx.active_tasks_of(it)),
            size(&it.used),
            show::list(own_pages(cx, it))
        ]
    })
}

pub(super) fn state(cx: &Context, framework: &FrameworkView) -> &'static str {
    match cx.snapshot.frameworks.binary_search_by(|it| it.id.cmp(&framework.id)) {
        Ok(_) if framework.connected => "connected",
        Ok(_) => "disconnected",
        Err(_) => "removed",
    }
}

pub(super) fn own_pages(cx: &Context, framework: &FrameworkView) -> Option<Link> {
    let text = format!("Open {}", framework.spec.name);
    match cx.forwards_pages_of(framework) {
        true if *framework.spec.name == *MARATHON => Some(Link::new(text, "/ui/apps")),
        true => Some(Link::new(text, "/ui/jobs")),
        false => page_of(cx, framework, &text, ""),
    }
}

/// A page of `framework`: here, or else below its `webui_url`, which is never fetched.
pub(super) fn page_of(
    cx: &Context,
    framework: &FrameworkView,
    text: &str,
    path: &str,
) -> Option<Link> {
    if cx.forwards_pages_of(framework) {
        return Some(Link::new(text, path));
    }
    let site = kept::<v1::FrameworkInfo>(&framework.spec.raw).webui_url?;
    let site = if path.is_empty() { &site } else { site.trim_end_matches('/') };
    Link::foreign(text, &format!("{site}{path}"))
}

pub(super) fn show(cx: &Context) -> Page {
    let Some(framework) = cx.frameworks().find(|it| it.id.as_str() == cx.id()) else {
        return Page::missing("framework");
    };
    let (id, spec, state) = (cx.id(), &framework.spec, state(cx, framework));
    let object = Object::Framework { id, user: &spec.user, principal: spec.principal.as_deref() };
    let teardown = operator_call("Tear down", "teardown", &json!({"framework_id": {"value": id}}))
        .warn(format!("Remove {} and kill all its tasks? This can't be undone.", spec.name));
    let offers = cx.table("Offers", &["Agent", "Role", "Resources", "Offered"]).rows(
        Vec::from_iter(
            framework.offers.iter().filter(|it| cx.viewer().knows_role(it.role.as_str())),
        ),
        |it| cells![cx.agent_link(&it.agent), it.role, size(&it.resources), show::time(it.made)],
    );
    Page::within("Frameworks", &spec.name)
        .state(state)
        .button(true, show::list(own_pages(cx, framework).map(|link| link.as_button())))
        .button(state != "removed" && cx.may(Action::TeardownFramework, object), teardown)
        .with(facts![
            ("Roles", roles(cx, framework)),
            ("Allocated", size(&framework.used)),
            ("User", spec.user),
            ("Principal", show::list(&spec.principal)),
            ("Subscribed", show::time(framework.registered)),
            (
                "Failover timeout",
                format!("{} s", show::number(spec.failover_timeout.as_secs_f64()))
            ),
            ("Id", show::code(id)),
        ])
        .with(obstacles(cx, framework))
        .with(tasks::rows(cx, tasks::table(cx), &mut cx.tasks_of(framework)))
        .with(offers)
}

fn obstacles(cx: &Context, framework: &FrameworkView) -> Html {
    let asked =
        cx.ask(|reply| Input::Explain { reply, framework: framework.id.clone(), has_roles: true });
    let Some(Answer::Explanation(explanation)) = asked else { return Html::default() };
    let waiting = explanation.roles.iter().filter(|role| {
        role.state == SubscriptionState::Wants && cx.viewer().knows_role(role.role.as_str())
    });
    let obstacles = waiting.flat_map(|role| role.obstacles.iter().map(move |it| (role, it)));
    cx.table("Why agents aren't offered", &["Reason", "Role", "Agents", "Such as"]).rows(
        obstacles,
        |(role, (obstacle, count))| {
            let examples = role
                .examples
                .iter()
                .filter(|(of, _)| of == obstacle)
                .filter_map(|(_, at)| explanation.agents.get(at));
            let links = examples.map(|(id, host)| Link::to(host, "/ui/agent", id.as_str()));
            cells![why::reason(*obstacle).1, role.role, show::count(*count), show::list(links)]
        },
    )
}

fn roles(cx: &Context, framework: &FrameworkView) -> Html {
    show::list(
        framework
            .spec
            .roles
            .iter()
            .map(|role| role.as_str())
            .filter(|it| cx.viewer().knows_role(it)),
    )
}
