//! Running deployments with their steps.

use std::cmp::Ordering;

use maud::{Html, html};
use meros_marathon_core::deployment::{self, ActionKind, Pause, Plan};
use meros_marathon_core::view::DeploymentView;
use meros_plugin_api::authz::Action;
use meros_web::{Button, Page, cells, show};

use super::context::{Context, app_link};
use super::status::bar;
use crate::api::status::Status;

/// Of one step. A group's deployment may have thousands.
const ACTIONS_SHOWN: usize = 5;

pub(super) fn list(cx: &Context) -> Page {
    let statuses = cx.statuses();
    let found = cx.view.deployments.iter().filter(|it| {
        may(cx, Action::ViewRunSpec, &it.plan)
            && it.plan.affected.keys().any(|app| cx.search.matches("", &[app.as_str()]))
    });
    let table = cx
        .table("Deployments", &["Steps", "State", "Instances", "Began", "Actions"])
        .without_heading()
        .searchable(&[])
        .or("No deployment is running.");
    Page::section("Deployments").with(table.rows(found, |deployment| {
        let (plan, mut status) = (&deployment.plan, Status::EMPTY);
        status.state = "deploying";
        plan.affected
            .values()
            .flat_map(|it| &it.after)
            .for_each(|app| status.add(&statuses.of(app)));
        cells![
            steps(deployment),
            show::state(status.state),
            bar(&status),
            show::time(plan.version.timestamp()),
            buttons(cx, plan)
        ]
    }))
}

/// For the page of an app that it changes.
pub(super) fn panel(cx: &Context, deployment: &DeploymentView) -> Html {
    let plan = &deployment.plan;
    html! {
        @if may(cx, Action::ViewRunSpec, plan) {
            div.notice.busy.toolbar {
                div {
                    b { "Deployment" } " began " (show::time(plan.version.timestamp()))
                    (steps(deployment))
                }
                (buttons(cx, plan))
            }
        }
    }
}

fn steps(DeploymentView { plan, step: current }: &DeploymentView) -> Html {
    let state = |step| match Some(step).cmp(current) {
        Ordering::Less => "done",
        Ordering::Equal => "in progress",
        Ordering::Greater => "later",
    };
    html! {
        ol {
            @for (number, step) in plan.steps.iter().enumerate() {
                @let more = step.actions.len().saturating_sub(ACTIONS_SHOWN);
                li {
                    (show::list(step.actions.iter().take(ACTIONS_SHOWN).map(action)))
                    @if more > 0 { " and " (show::count(more)) " more" }
                    " " (show::state(state(number)))
                }
            }
        }
        @for (app, pause) in plan.control.paused.iter().take(ACTIONS_SHOWN) {
            p {
                (app) " is paused: "
                @match pause {
                    Pause::Approval => "the next instances need your approval",
                    Pause::Failure(why) => (why),
                }
            }
        }
    }
}

fn action(action: &deployment::Action) -> Html {
    let verb = match action.kind {
        ActionKind::Stop => return html! { "Remove " (action.app) },
        ActionKind::Start => "Create",
        ActionKind::Scale { .. } => "Scale",
        ActionKind::Restart => "Update",
    };
    html! { (verb) " " (app_link(&action.app)) }
}

fn buttons(cx: &Context, plan: &Plan) -> Html {
    let url = format!("/v2/deployments/{}", plan.id);
    let mut apps = plan.affected.keys().next().map(ToString::to_string).unwrap_or_default();
    if plan.affected.len() > 1 {
        apps += &format!(" and {} more", plan.affected.len() - 1);
    }
    let resume = Button::new("Continue", "POST", format!("{url}/resume"))
        .ask(format!("Continue the update of {apps}?"));
    let with_data = plan.removed().filter(|it| it.is_resident()).map(|it| it.id.as_str());
    let loss = match &Vec::from_iter(with_data.take(ACTIONS_SHOWN))[..] {
        [] => String::new(),
        ids => {
            format!(" The persistent volumes of removed apps go to the trash: {}.", ids.join(", "))
        }
    };
    let stop = Button::new("Stop", "DELETE", format!("{url}?force=true")).warn(format!(
        "Stop the deployment of {apps} where it is? The new definitions stay.{loss}"
    ));
    let undo = Button::new("Roll back", "DELETE", url)
        .warn(format!("Undo the deployment of {apps}? Apps that it created are deleted, and their data outside named volumes goes to the trash."));
    html! {
        @if may(cx, Action::UpdateRunSpec, plan) {
            div.buttons { @if !plan.control.paused.is_empty() { (resume) } (undo) (stop) }
        }
    }
}

fn may(cx: &Context, action: Action, plan: &Plan) -> bool {
    plan.affected.keys().all(|app| cx.may(action, app))
}
