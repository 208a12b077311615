//! The terminal's page. It starts nothing, and takes no command from its URL.

use maud::html;
use meros_master_term::viewer::Viewer;
use meros_plugin_api::authz::Action;
use meros_proto::v1::TaskState;
use meros_web::Page;

use super::backlog::SCROLLBACK_LINES;
use crate::api::pages::context::{Context, FrameworkTask};
use crate::api::pages::tasks;

/// By the master's rules. The agent applies its own too.
pub(in crate::api::pages) fn may_open(cx: &Context, (framework, task): FrameworkTask<'_>) -> bool {
    cx.operator.as_ref().is_some_and(|user| {
        Viewer::new(user, &cx.api.guard).may_on_task(Action::ExecInContainer, &framework.spec, task)
    })
}

pub(in crate::api::pages) fn show(cx: &Context) -> Page {
    let Some(found) = cx.task() else { return tasks::missing() };
    let page = tasks::frame(cx, found, "Terminal");
    if !may_open(cx, found) {
        return page.failed(http::StatusCode::FORBIDDEN, "You may not run commands in this task.");
    }
    if found.1.state != TaskState::TaskRunning {
        return page.with(html! { p.empty { "A terminal needs a running task." } });
    }
    page.without_updates().script("terminal.js").with(html! {
        form #command .toolbar {
            input name="command" aria-label="Command" placeholder="bash, or else sh"
                autocomplete="off" autocapitalize="off" spellcheck="false";
            button #start .primary disabled { "Start" }
            button #end type="button" hidden { "End" }
            span #outcome role="status" {}
        }
        div #terminal data-scrollback=(SCROLLBACK_LINES) role="group" aria-label="Screen" tabindex="0" {
            div #scrollback {}
            div #screen {
                div #rows {}
                textarea #keys aria-label="Terminal" aria-describedby="keys-help" rows="1" wrap="off"
                    autocomplete="off" autocorrect="off" autocapitalize="off" spellcheck="false" hidden {}
            }
        }
        p #keys-help .dim {
            kbd { "Shift+Tab" } " leaves the terminal. "
            kbd { "Ctrl+C" } " copies selected text, and " kbd { "Ctrl+Shift+V" } " pastes. "
            "The command ends when you leave this page."
        }
    })
}
