//! Machines with planned maintenance, and what frameworks have answered.

use http::StatusCode;
use maud::{Html, html};
use meros_master_core::registry::{MachineId, Window};
use meros_master_core::{Answer, Input, MaintenanceView};
use meros_plugin_api::authz::{Action, Object};
use meros_web::{Button, Page, cells, show};
use serde_json::json;

use super::context::{Context, framework_link};
use crate::paths::Route;

pub(super) fn list(cx: &Context) -> Page {
    if !(cx.may(Action::GetMaintenanceSchedule, Object::Any)
        && cx.may(Action::GetMaintenanceStatus, Object::Any))
    {
        return Page::error(StatusCode::FORBIDDEN, "Sign in as a user who may see maintenance.");
    }
    let Some(Answer::Maintenance(view)) = cx.ask(|reply| Input::ViewMaintenance { reply }) else {
        return Page::error(StatusCode::SERVICE_UNAVAILABLE, "The master is busy.");
    };
    let machines =
        view.windows.iter().flat_map(|window| window.machines.iter().map(move |it| (window, it)));
    let found = machines.filter(|(_, it)| cx.search.matches("", &[it.hostname(), it.ip()]));
    let none = html! { "Nothing is planned. See " code { "meros maintenance --help" } "." };
    let table = cx
        .table("Machines", &["Machine", "State", "Start", "End", "Answers", "Actions"])
        .without_heading()
        .searchable(&[])
        .or(none);
    Page::section("Maintenance")
        .with(table.rows(found, |(window, machine)| row(cx, &view, window, machine)))
}

fn row(cx: &Context, view: &MaintenanceView, window: &Window, machine: &MachineId) -> Vec<Html> {
    let name = format!("{} {}", machine.hostname(), machine.ip());
    let answers = view
        .draining
        .iter()
        .filter(|it| it.machine == *machine)
        .flat_map(|it| &it.answers)
        .filter_map(|answer| {
            let framework = framework_link(cx.frameworks().find(|it| it.id == answer.framework)?);
            Some(html! { (framework) @if answer.accepted { " accepted" } @else { " declined" } })
        });
    let question = format!("Shut down the agents on {} and end their tasks?", name.trim());
    let (state, action, button) = match view.down.contains(machine) {
        true => (
            "down",
            Action::StopMaintenance,
            Button::new("Bring up", "POST", Route::MachineUp.path()),
        ),
        false => (
            "scheduled",
            Action::StartMaintenance,
            Button::new("Take down", "POST", Route::MachineDown.path()).warn(question),
        ),
    };
    let button = button.body(json!([{"hostname": machine.hostname(), "ip": machine.ip()}]));
    let time = window.unavailability;
    cells![
        name,
        show::state(state),
        show::time(time.start),
        show::list(time.duration.map(|length| show::time(time.start + length))),
        show::list(answers),
        show::list(cx.may(action, Object::Any).then_some(&button)),
    ]
}
