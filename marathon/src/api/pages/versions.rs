//! The versions of an app, each with its difference from the one before.

use maud::html;
use meros_plugin_api::authz::Action;
use meros_web::{Button, Page, cells, diff, show};
use serde_json::json;

use super::context::{Context, app_link, replacing_url};
use crate::api::preview::definition;

pub(super) fn list(cx: &Context) -> Option<Page> {
    let app = cx.app()?;
    let versions = cx.view.versions.get(&app.id)?;
    let revisions = cx.view.history_of(&app.id);
    let table = cx
        .table("Versions", &["Change", "Version", "Revision", "Actions"])
        .without_heading()
        .rows(versions.values().rev(), |spec| {
            let own = definition(spec);
            let change =
                match versions.range(..spec.version).next_back().map(|(_, it)| definition(it)) {
                    None => show::definition(&own),
                    Some(before) if before == own => html! { "Restarted" },
                    Some(before) => diff::show(&diff::unified(Some(&before), Some(&own))),
                };
            let restore = match spec.pod {
                Some(_) => {
                    let mut own = own;
                    own["replaceLabels"] = true.into();
                    Button::new("Restore", "PUT", replacing_url(spec)).body(own)
                }
                None => Button::new("Restore", "PUT", format!("/v2/apps{}", app.id))
                    .body(json!({"version": spec.version})),
            };
            let question = format!("Deploy {} as it was at {}?", app.id, spec.version);
            let restore = match spec.gateway_rules() == app.gateway_rules() {
                true => restore.ask(question),
                false => restore.warn(format!(
                    "{question} Its domains and their logins were different then, and return too. None loses its login."
                )),
            };
            let restore = restore.then(format!("/ui/app?id={}", app.id));
            let action = match spec.version == app.version {
                true => show::state("current"),
                false => show::list(cx.may(Action::UpdateRunSpec, &app.id).then_some(restore)),
            };
            let revision = revisions.iter().find(|it| it.spec.revision() == spec.revision());
            let revision = revision.map(|it| format!("{}, {}", it.number, it.state.as_str()));
            cells![
                change,
                show::time(spec.version.timestamp()),
                revision.unwrap_or_default(),
                action
            ]
        });
    Some(Page::within("Apps", "Versions").below([app_link(&app.id)]).with(table))
}
