//! Roles with their shares, weights and quotas.

use maud::{Html, html};
use meros_master_core::RoleView;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::resources::Name;
use meros_web::{Field, Page, cells, show};
use serde_json::json;

use super::context::{Context, operator_call, size};

pub(super) fn list(cx: &Context) -> Page {
    let is_shown = |name: &str| cx.viewer().sees_role(name) && cx.search.matches("", &[name]);
    let found = cx.snapshot.roles.iter().filter(|it| is_shown(it.role.as_str()));
    let columns = [
        "Role",
        "Dominant share",
        "Weight",
        "Allocated",
        "Guarantee",
        "Limit",
        "Frameworks",
        "Actions",
    ];
    let table = cx
        .table("Roles", &columns)
        .without_heading()
        .searchable(&[])
        .or("A role appears when a framework, a reservation, a weight or a quota names it.");
    Page::section("Roles").with(table.rows(found, |role| row(cx, role)))
}

fn row(cx: &Context, role: &RoleView) -> Vec<Html> {
    let name = role.role.as_str();
    let quota = role.quota.clone().filter(|_| cx.viewer().sees_quota(name)).unwrap_or_default();
    let consumed = |name: &Name, of: f64| {
        let unit =
            if matches!(name, Name::Mem | Name::Disk) { show::mebibytes } else { show::number };
        html! { small { (name) } (show::usage(role.consumed.get(name).as_f64(), of, unit)) }
    };
    let weight = operator_call(
        "Set weight",
        "update_weights",
        &json!({"weight_infos": [{"role": name, "weight": role.weight}]}),
    )
    .ask(format!("With twice the weight, the role {name} is offered twice the share."))
    .field(Field::number("Weight", "/update_weights/weight_infos/0/weight"));
    cells![
        name,
        show::bar(&format!("{:.1} %", role.share * 100.0), &[("busy", role.share)], 1.0),
        show::number(role.weight),
        size(&role.allocated),
        html! { @for (name, of) in quota.guarantees.iter() { (consumed(name, of.as_f64())) } },
        html! { @for (name, of) in &quota.limits { (consumed(name, of.as_f64())) } },
        role.frameworks.len(),
        show::list(cx.may(Action::UpdateWeight, Object::Role(name)).then_some(&weight)),
    ]
}
