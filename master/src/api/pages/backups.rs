//! The backups, and the volumes that they can restore.

use std::sync::Arc;

use maud::{Html, html};
use meros_objects::kinds::backup::{Backup, ClusterBackup};
use meros_objects::{Key, Object, Spec};
use meros_web::{Button, Field, Page, cells, show, url};
use serde_json::json;

use super::context::Context;
use super::{live, new_objects, objects};

pub(super) fn list(cx: &Context) -> Page {
    let all = [Backup::KIND, ClusterBackup::KIND].map(|it| objects::found(cx, it.name)).concat();
    let columns =
        ["Name", "Namespace", "State", "Of", "Schedule", "Last success", "Verified", "Actions"];
    let table =
        cx.table("Backups", &columns).without_heading().searchable(&[]).or("No backups yet.");
    new_objects::offer(cx, Page::section("Backups"), Backup::KIND.name)
        .follows(live::OF_ALL)
        .with(table.rows(&all, |it| row(cx, it)))
        .with(volumes(cx, &all))
}

fn row(cx: &Context, backup: &Object) -> Vec<Html> {
    let (key, now) = (&backup.key, cx.snapshot.taken);
    let (spec, status) = (backup.backup().unwrap_or_default(), backup.backup_status());
    let (state, troubles) = cx.api.objects.read(|it| {
        (it.table.state_of_backup(backup, now), it.table.troubles_of_backup(backup, now))
    });
    let start = |label, verb| Button::new(label, "POST", route(verb, key)).body(json!({}));
    cells![
        key.name,
        key.namespace,
        html! { (show::state(state)) @for it in troubles { p.dim { (it.detail) } } },
        if spec.volumes.is_empty() { "the cluster".to_owned() } else { spec.volumes.join(", ") },
        show::described(show::code(&spec.cron), &format!("to {}", spec.destination)),
        objects::time(status.last_success.as_deref()),
        objects::time(status.verification.last_success.as_deref()),
        html! {
            @if objects::may_change(cx, key) {
                div.buttons {
                    (start("Run now", "run").fails_with("/error"))
                    (start("Verify", "verify").fails_with("/verification/error"))
                    (objects::remove(key))
                }
            }
        },
    ]
}

fn volumes(cx: &Context, all: &[Arc<Object>]) -> Html {
    let saved = all.iter().filter(|it| it.key.kind == Backup::KIND.name).flat_map(|backup| {
        backup.backup_status().saved.into_iter().map(|(volume, last)| (&backup.key, volume, last))
    });
    let table = cx.table("Saved volumes", &["Volume", "Backup", "Size", "Actions"]);
    table.rows(saved, |(key, volume, last)| {
        let order = |label| Button::new(label, "POST", route("restore", key)).fails_with("/error");
        let host =
            || Field::text("On another host than the volume's (optional)", "/agent").optional();
        let restore = order("Restore")
            .body(json!({"volume": volume, "to": format!("{volume}-restored")}))
            .ask(format!("Restore {volume} as a new volume."))
            .field(Field::snapshot("Snapshot", "/snapshot"))
            .field(Field::text("Into the volume", "/to"))
            .field(host());
        let replace = order("Replace data")
            .body(json!({"volume": volume, "to": volume, "replace": true}))
            .warn(format!(
                "Replace the data in {volume} with that of a snapshot? Suspend its apps first."
            ))
            .field(Field::snapshot("Snapshot", "/snapshot"))
            .field(host());
        cells![
            volume,
            key.title(),
            show::bytes(last.bytes),
            html! { @if objects::may_change(cx, key) { div.buttons { (restore) (replace) } } }
        ]
    })
}

fn route(verb: &str, key: &Key) -> String {
    let of_cluster = key.namespace.is_empty().to_string();
    let query = [("name", &*key.name), ("namespace", &key.namespace), ("cluster", &of_cluster)];
    url(&format!("/backups/{verb}"), &query)
}
