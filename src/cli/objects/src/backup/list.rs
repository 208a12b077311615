//! The backups of both kinds, as a table.

use std::sync::Arc;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::ago;
use meros_cli_shared::output::table::Table;
use meros_objects::{Event, Object};
use meros_runtime::clock::Clock;
use serde_json::json;

pub(super) async fn print(
    namespace: Option<String>,
    listing: &Listing,
    quiet: Quiet,
) -> Result<(), Failure> {
    let objects = read(&Api::master(&listing.cluster.master)).await?;
    let mut backups = Vec::from_iter(objects.backups());
    backups.retain(|it| namespace.as_ref().is_none_or(|wanted| *wanted == it.key.namespace));
    if listing.format.is_data() {
        listing.format.print(&json!(backups));
        return Ok(());
    }
    let mut table = Table::new(&[
        "NAME",
        "NAMESPACE",
        "OF",
        "TO",
        "SCHEDULE",
        "STATE",
        "LAST SUCCESS",
        "SIZE",
        "VERIFIED",
    ]);
    backups.into_iter().for_each(|it| table.row(row(&objects, it)));
    table.print_unless(quiet, "no backups; add one with `meros backup create`");
    Ok(())
}

pub(super) fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => meros_web::show::mebibytes((bytes >> 20) as f64),
    }
}

/// The backups, and the objects by which they are judged.
pub(super) async fn read(master: &Api) -> Result<meros_objects::Table, Failure> {
    let mut all: Vec<Arc<Object>> = master.get("/objects/backups").await?;
    if !all.is_empty() {
        all.extend(master.get::<Vec<Arc<Object>>>("/objects/volumes").await?);
    }
    all.extend(master.get::<Vec<Arc<Object>>>("/objects/cluster-backups").await?);
    all.extend(master.get::<Vec<Arc<Object>>>("/objects/pauses").await?);
    let mut objects = meros_objects::Table::default();
    objects.apply(&Event::All(all));
    Ok(objects)
}

fn row(objects: &meros_objects::Table, backup: &Object) -> Vec<String> {
    let (spec, status) = (backup.backup().unwrap_or_default(), backup.backup_status());
    let when = |time: &Option<String>| time.as_deref().map_or("never".to_owned(), ago);
    vec![
        backup.key.name.clone(),
        backup.key.namespace.clone(),
        if spec.volumes.is_empty() { "the cluster".to_owned() } else { spec.volumes.join(", ") },
        spec.destination,
        spec.cron,
        objects.state_of_backup(backup, Clock::start().now().wall).to_owned(),
        when(&status.last_success),
        size(status.bytes()),
        when(&status.verification.last_success),
    ]
}
