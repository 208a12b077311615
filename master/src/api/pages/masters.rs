//! The masters, and how many more of them may fail.

use http::StatusCode;
use meros_api::masters::Masters;
use meros_plugin_api::authz::{Action, Object};
use meros_web::{Button, Page, cells, facts, show};
use serde_json::json;

use super::context::Context;
use crate::api::masters::view;
use crate::paths::Route;

pub(super) fn list(cx: &Context) -> Page {
    if !cx.api.guard.permits(
        &cx.request.caller,
        Action::GetEndpoint,
        Object::Path(Route::Masters.path()),
    ) {
        return Page::error(StatusCode::FORBIDDEN, "You may not see the masters.");
    }
    let Masters { term, masters, .. } = match cx.api.masters.members() {
        Ok(members) => view(members, &cx.api),
        Err(error) => return Page::error(StatusCode::SERVICE_UNAVAILABLE, error),
    };
    let voters = || masters.iter().filter(|it| it.role != "observer");
    let spare = voters().filter(|it| it.active).count().saturating_sub(voters().count() / 2 + 1);
    let may_transfer = cx.may(Action::GetEndpoint, Object::Path(Route::MastersTransfer.path()));
    let columns = ["Address", "Role", "State", "Entries behind", "Actions"];
    let table = cx.table("Masters", &columns).without_heading().rows(&masters, |master| {
        let transfer = Button::new("Make leader", "POST", Route::MastersTransfer.path())
            .body(json!({"master": master.id}))
            .ask(format!("Agents and frameworks move to {}. Tasks keep running.", master.address));
        cells![
            master.address,
            show::state(&master.role),
            show::state(if master.active { "connected" } else { "disconnected" }),
            master.lag,
            show::list(
                (may_transfer && master.active && master.role == "standby").then_some(&transfer)
            ),
        ]
    });
    Page::section("Masters")
        .with(facts![
            ("Leader elected", show::time(cx.snapshot.started)),
            ("Term", term),
            ("Failures that the cluster tolerates", spare)
        ])
        .with(table)
}
