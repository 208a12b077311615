//! Lists of cluster objects. They have the columns of the command line, so no value and no hash.

use std::sync::Arc;

use maud::{Html, html};
use meros_master_term::objects::system_user;
use meros_master_term::request::Request;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Object, Spec, kinds};
use meros_plugin_api::authz::{self, Action};
use meros_proto::time::Timestamp;
use meros_web::{Button, Page, cells, path_segment, show, url};
use serde_json::{Value, json};

use super::context::Context;
use super::{live, new_objects};
use crate::api::Api;

/// A kind's name, the title of its table, and the path of its page.
pub(super) type Listed = (&'static str, &'static str, &'static str);

pub(super) const LISTED: [Listed; 7] = [
    ("namespace", "Namespaces", "/ui/namespaces"),
    ("secret", "Secrets", "/ui/secrets"),
    ("config", "Configs", "/ui/secrets"),
    ("volume", "Volumes", "/ui/volumes"),
    ("token", "Tokens", "/ui/tokens"),
    ("identity", "Identities", "/ui/tokens"),
    ("user-group", "Groups", "/ui/tokens"),
];

/// The page `section`, with a table for each of its kinds.
pub(super) fn list(cx: &Context, section: &'static str) -> Page {
    let own = LISTED.iter().filter(|it| it.2 == cx.request.path.trim_end_matches('/'));
    let page = Page::section(section).follows(live::OF_ALL);
    own.enumerate().fold(page, |page, (index, listed)| {
        new_objects::offer(cx, page, listed.0).with(table(cx, listed, section, index == 0))
    })
}

/// Those that the viewer may see and searches for.
pub(super) fn found(cx: &Context, kind: &str) -> Vec<Arc<Object>> {
    let mut all = visible(cx, kind);
    all.retain(|it| cx.search.matches("", &[&it.key.name, &it.key.namespace]));
    all
}

/// Those of the chosen namespace that the viewer may see.
pub(super) fn visible(cx: &Context, kind: &str) -> Vec<Arc<Object>> {
    let mut all = visible_to(&cx.api, &cx.request, kind);
    all.retain(|it| cx.scope.includes(&it.key.namespace));
    all
}

pub(super) fn visible_to(api: &Api, request: &Request, kind: &str) -> Vec<Arc<Object>> {
    let mut all = api.objects.read(|it| {
        Vec::from_iter(it.table.list(kind, None).filter(|it| !it.is_removed()).cloned())
    });
    all.retain(|it| api.guard.permits(&request.caller, Action::ViewObject, stored(&it.key)));
    all
}

/// The object's route in the API.
pub(super) fn path(key: &Key) -> String {
    let plural = kinds::ALL.iter().find(|it| it.name == key.kind).map_or("", |it| it.plural);
    let path = format!("/objects/{plural}/{}", path_segment(&key.name));
    if key.namespace.is_empty() { path } else { url(&path, &[("namespace", &key.namespace)]) }
}

pub(super) fn may_change(cx: &Context, key: &Key) -> bool {
    cx.may(Action::UpdateObject, stored(key))
}

pub(super) fn remove(key: &Key) -> Button {
    let outlook = match key.kind == "volume" {
        true => "Data on an agent's disk stays in the trash for a day.",
        false => "This can't be undone.",
    };
    Button::new("Remove", "DELETE", path(key)).warn(format!("Remove the {key}? {outlook}"))
}

/// A time in an object.
pub(super) fn time(text: Option<&str>) -> Html {
    show::list(text.and_then(Timestamp::parse).map(show::time))
}

pub(super) fn table(
    cx: &Context,
    &(name, title, _): &Listed,
    section: &str,
    is_first: bool,
) -> Html {
    let Some(kind) = kinds::ALL.iter().find(|it| it.name == name) else { return Html::default() };
    let heading = |it: &str| it[..1].to_owned() + &it[1..].to_lowercase();
    let headings = Vec::from_iter(kind.columns.iter().map(|it| heading(it.0)));
    let own = headings.iter().map(String::as_str);
    let columns =
        Vec::from_iter(["Name", "Namespace"].into_iter().chain(own).chain(["Changed", "Actions"]));
    let mut table = cx.table(title, &columns);
    if is_first {
        table = table.searchable(&[]).or("None yet.");
    }
    if title == section {
        table = table.without_heading();
    }
    table.rows(found(cx, name), |object| {
        let (key, document) = (&object.key, json!(*object));
        // The command line says what a namespace still has.
        let may_remove = name != Namespace::KIND.name && may_change(cx, key);
        let may_remove = may_remove && system_user(&object).is_none();
        let mut row = match system_user(&object) {
            Some(user) => {
                cells![show::described(&key.name, &format!("system: {user}")), key.namespace]
            }
            None => cells![key.name, key.namespace],
        };
        row.extend(
            kind.columns.iter().map(|it| cell(document.pointer(it.1).unwrap_or(&Value::Null))),
        );
        let buttons = html! {
            @if may_remove { div.buttons { (show::list(new_objects::new_value(&object))) (remove(key)) } }
        };
        row.extend(cells![cell(&json!(object.updated)), buttons]);
        row
    })
}

fn cell(value: &Value) -> Html {
    match value {
        Value::Null => Html::default(),
        Value::String(text) => Timestamp::parse(text).map_or_else(|| html! { (text) }, show::time),
        Value::Array(items) => show::list(items.iter().map(cell)),
        Value::Object(pairs) => {
            show::list(pairs.iter().map(|(key, it)| html! { (key) ": " (cell(it)) }))
        }
        other => html! { (other.to_string()) },
    }
}

pub(super) fn stored(key: &Key) -> authz::Object<'_> {
    let namespace = Some(key.namespace.as_str()).filter(|it| !it.is_empty());
    authz::Object::Stored { kind: &key.kind, namespace, name: &key.name }
}
