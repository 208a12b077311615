//! The list of what needs attention.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use meros_master_term::objects::system_user;
use meros_objects::Spec;
use meros_objects::kinds::backup_health::Trouble;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::volume::Volume;
use meros_plugin_api::authz::{Action, Object};
use meros_web::attention::{self, Problem};
use meros_web::{Link, cells, show};

use super::agents;
use super::context::Context;
use crate::api::hosts;
use crate::api::masters::view;
use crate::paths::Route;

/// Of each kind.
const SHOWN_MAX: usize = 10;

pub(super) fn list(cx: &Context) -> Markup {
    let (mut counts, mut all) = (BTreeMap::<&str, usize>::new(), find(cx));
    let total = all.len();
    all.retain(|(problem, _)| {
        let count = counts.entry(problem.kind).or_default();
        *count += 1;
        *count <= SHOWN_MAX
    });
    let left_out = total - all.len();
    let table = cx.table("Needs attention", &["Name", "Kind", "State", "Message"]);
    let table = table.rows(all, |(Problem { kind, state, detail, .. }, link)| {
        let (state, progress) = state.split_once(", ").unwrap_or((&state, ""));
        let detail = html! {
            @for (index, part) in detail.split('`').enumerate() {
                @if index % 2 == 1 { code { (part) } } @else { (part) }
            }
        };
        cells![link, kind, show::described(show::state(state), progress), detail]
    });
    html! {
        (cx.remote.notices())
        (table)
        @if left_out > 0 { p.dim { "And " (show::count(left_out)) " more." } }
        @if total == 0 && cx.remote.is_whole() && !cx.snapshot.agents.is_empty() {
            p.notice.good { "Nothing needs attention." }
        }
    }
}

fn find(cx: &Context) -> Vec<(Problem, Link)> {
    let mut all = Vec::new();
    let mut add = |problem: Option<Problem>, path: &str, id: Option<&str>| {
        all.extend(problem.map(|it| {
            let link = Link::to(&it.name, path, id.unwrap_or(&it.name));
            (it, link)
        }));
    };
    let pause = cx.api.objects.read(|it| it.table.pause_notice());
    add(pause.map(attention::of_pause), "/ui/masters", None);
    if cx.api.guard.permits(
        &cx.request.caller,
        Action::GetEndpoint,
        Object::Path(Route::Masters.path()),
    ) && let Ok(members) = cx.api.masters.members()
    {
        for it in view(members, &cx.api.store.node().membership().borrow()).masters {
            add(attention::of_master(&it.address, it.active), "/ui/masters", None);
        }
        for it in hosts::troubles(&cx.snapshot, &cx.reports()) {
            let problem =
                Problem { kind: "host", name: it.name, state: it.state, detail: it.detail };
            add(Some(problem), "/ui/agents", None);
        }
    }
    let version = cx.api.objects.read(|it| it.table.get(&VersionOfCluster::key()).cloned());
    add(version.and_then(|it| attention::of_upgrade(&it.status)), "/ui/masters", None);
    let silent = cx.reports().into_iter().filter(|it| it.is_suspect).map(|it| it.agent);
    let silent = BTreeSet::from_iter(silent);
    for agent in agents::all(cx) {
        let id = agent.id.as_str();
        let state =
            if agent.state == "active" && silent.contains(id) { "silent" } else { agent.state };
        add(attention::of_agent(id, agent.hostname(), state), "/ui/agent", Some(id));
    }
    for it in
        cx.snapshot.frameworks.iter().filter(|it| cx.viewer().sees_framework(&it.id, &it.spec))
    {
        let id = it.id.as_str();
        add(attention::of_framework(id, &it.spec.name, it.connected), "/ui/framework", Some(id));
        if !it.connected {
            add(attention::of_missing_token(&it.spec.name, &system_tokens(cx)), "/ui/tokens", None);
        }
    }
    for it in cx.api.usage.problems(&cx.api.guard, &cx.request.caller) {
        let problem = Problem { kind: "usage", name: it.name, state: it.state, detail: it.detail };
        add(Some(problem), "/ui/agents", None);
    }
    for app in &cx.remote.apps {
        add(attention::of_app(app), "/ui/app", None);
    }
    for job in &cx.remote.jobs {
        add(attention::of_job(job, minute), "/ui/job", None);
    }
    for it in cx.api.objects.read(|it| Vec::from_iter(it.table.backups().cloned())) {
        let namespace = Some(it.key.namespace.as_str()).filter(|it| !it.is_empty());
        let stored = Object::Stored { kind: &it.key.kind, namespace, name: &it.key.name };
        if !cx.api.guard.permits(&cx.request.caller, Action::ViewObject, stored) {
            continue;
        }
        let now = cx.snapshot.taken;
        let troubles = cx.api.objects.read(|all| all.table.troubles_of_backup(&it, now));
        for Trouble { state, detail } in troubles {
            let problem =
                Problem { kind: "backup", name: it.key.title(), state: state.into(), detail };
            add(Some(problem), namespace.map_or("/ui/masters", |_| "/ui/volumes"), None);
        }
    }
    let volumes = cx.api.objects.read(|it| {
        let all = it.table.list(Volume::KIND.name, None);
        Vec::from_iter(
            all.filter(|it| !it.status["writers"][1].is_null() || it.volume_trouble().is_some())
                .cloned(),
        )
    });
    for volume in volumes {
        let (namespace, name) = (Some(volume.key.namespace.as_str()), &volume.key.name);
        let stored = Object::Stored { kind: &volume.key.kind, namespace, name };
        if cx.api.guard.permits(&cx.request.caller, Action::ViewObject, stored) {
            let warning = volume.volume_status().writer_warning();
            add(attention::of_writers(&volume.key.title(), warning), "/ui/volumes", None);
            let blocked = |detail| Problem {
                kind: "volume",
                name: volume.key.title(),
                state: "blocked".into(),
                detail,
            };
            add(volume.volume_trouble().map(blocked), "/ui/volumes", None);
        }
    }
    for it in super::routes::view(cx).unwrap_or_default().attention {
        let problem = Problem {
            kind: it.known_kind().unwrap_or_default(),
            name: it.name,
            state: it.state,
            detail: it.detail,
        };
        add(Some(problem), "/ui/routes", None);
    }
    all
}

/// The names of those that the viewer may see.
fn system_tokens(cx: &Context) -> Vec<String> {
    let visible = super::objects::visible(cx, "token").into_iter();
    visible.filter(|it| system_user(it).is_some()).map(|it| it.key.name.clone()).collect()
}

/// `2014-03-01 23:12 UTC`
fn minute(time: &str) -> String {
    format!("{:.16} UTC", time.replace('T', " "))
}
