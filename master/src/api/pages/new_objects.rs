//! The dialogs that create cluster objects, in the chosen namespace.

use meros_objects::{Object, kinds};
use meros_plugin_api::authz::{self, Action};
use meros_web::{Button, Field, Page, url};
use serde_json::{Value, json};

use super::context::Context;
use super::objects;

const VALUE: Field = Field::data("Value", "/spec/data");
const LIFETIMES: &[(&str, &str)] = &[
    ("86400", "1 day"),
    ("2592000", "30 days"),
    ("7776000", "90 days"),
    ("31536000", "1 year"),
    ("0", "Never"),
];

/// Adds the button for a new object of `kind`, if there is one and the user may use it.
pub(super) fn offer(cx: &Context, page: Page, kind: &str) -> Page {
    let Some(kind) = kinds::ALL.iter().find(|it| it.name == kind) else { return page };
    let namespace = kind.is_namespaced.then(|| cx.scope.namespace());
    let route = format!("/objects/{}/{{name}}", kind.plural);
    let route = url(&route, &Vec::from_iter(namespace.map(|it| ("namespace", it))));
    let choices = if kind.is_namespaced { cx.scope.open_choices() } else { &[] };
    let new = |label, spec: Value, hint: &str| {
        let place = namespace.filter(|_| choices.is_empty());
        let place = place.map(|it| format!("It will be in the namespace {it}. "));
        Button::new(label, "PUT", &route)
            .in_one_of(choices)
            .body(json!({"version": 0, "spec": spec}))
            .ask(place.unwrap_or_default() + hint)
            .field(Field::text("Name", "/name"))
    };
    let button = match kind.name {
        "namespace" => {
            new("New namespace", json!({}), "A namespace keeps a team's apps, jobs and data apart.")
        }
        "secret" => new("New secret", json!({}), "No page shows its value again.").field(VALUE),
        "config" => new("New config", json!({}), "Apps can get it as a file.").field(VALUE),
        "volume" => new("New volume", json!({}), "Its data will be on the host of its first task."),
        "token" => {
            let (policy, hint) = usual_policy(cx);
            let spec = json!({"policies": [policy], "ttlSeconds": 2_592_000});
            new("New token", spec, &hint)
                .field(Field::words("Policies", "/spec/policies"))
                .field(Field::choice("Expires after", "/spec/ttlSeconds", LIFETIMES))
                .reveals("/token")
        }
        "backup" => new(
            "New backup",
            json!({"cron": "@daily", "keep": {"daily": 7}}),
            "The cluster's admin sets destinations up.",
        )
        .field(Field::words("Volumes", "/spec/volumes"))
        .field(Field::text("Destination", "/spec/destination"))
        .field(Field::text("Schedule in UTC, such as 30 2 * * *", "/spec/cron"))
        .field(Field::number("Days to keep (empty for all)", "/spec/keep/daily").optional()),
        "alert-receiver" => {
            new("New receiver", json!({"type": "webhook"}), "It gets what needs attention there.")
                .field(Field::choice(
                    "Type",
                    "/spec/type",
                    &[(r#""webhook""#, "Webhook"), (r#""mail""#, "Mail")],
                ))
                .field(Field::text("URL of the webhook", "/spec/url").optional())
                .field(Field::words("Mail addresses", "/spec/to").optional())
        }
        _ => return page,
    };
    let object = authz::Object::Stored { kind: kind.name, namespace, name: "" };
    page.button(cx.may(Action::UpdateObject, object), button)
}

/// What a new token gets unless the user types another, and what there is to choose from.
fn usual_policy(cx: &Context) -> (String, String) {
    let of_cluster = "cluster-viewer reads everything, and cluster-admin may do everything.";
    let of_namespace = |suffix: &str| {
        format!(
            "viewer{suffix} reads, deployer{suffix} also runs apps and jobs, and admin{suffix} also manages tokens."
        )
    };
    match cx.scope.prefix() {
        Some(namespace) => {
            (format!("deployer:{namespace}"), of_namespace(&format!(":{namespace}")))
        }
        None if cx.scope.open_choices().is_empty() => ("cluster-viewer".into(), of_cluster.into()),
        None => {
            let hint =
                format!("In a team's namespace, {} In default, {of_cluster}", of_namespace(""));
            ("deployer".into(), hint)
        }
    }
}

/// For a secret or a config.
pub(super) fn new_value(object: &Object) -> Option<Button> {
    let key = &object.key;
    ["secret", "config"].contains(&&*key.kind).then(|| {
        Button::new("Change value", "PUT", objects::path(key))
            .body(json!({"labels": object.labels, "spec": {}}))
            .ask(format!("The apps that use the {key} are updated with the new value."))
            .field(VALUE)
    })
}
