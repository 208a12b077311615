//! The backups of both kinds, as a table and as what needs attention.

use meros_objects::Object;
use meros_runtime::clock::Clock;
use meros_web::attention::Problem;
use serde_json::json;

use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::listing::{Listing, Quiet};
use crate::output::numbers::ago;
use crate::output::table::Table;

pub(super) async fn print(
    namespace: Option<String>,
    listing: &Listing,
    quiet: Quiet,
) -> Result<(), Failure> {
    let mut backups = all(&Api::master(&listing.cluster.master)).await?;
    backups.retain(|it| namespace.as_ref().is_none_or(|wanted| *wanted == it.key.namespace));
    if listing.format.is_data() {
        listing.format.print(&json!(backups));
        return Ok(());
    }
    let mut table =
        Table::new(&["NAME", "NAMESPACE", "OF", "TO", "SCHEDULE", "STATE", "LAST SUCCESS", "SIZE"]);
    backups.into_iter().for_each(|it| table.row(row(it)));
    table.print_unless(quiet, "no backups; add one with `meros backup create`");
    Ok(())
}

pub(crate) async fn problems(master: &Api) -> Result<Vec<Problem>, Failure> {
    let problem = |it: Object| {
        let (state, detail) = it.backup_status().trouble(Clock::start().now().wall)?;
        Some(Problem { kind: "backup", name: it.key.title(), state: state.to_owned(), detail })
    };
    Ok(all(master).await?.into_iter().filter_map(problem).collect())
}

pub(super) fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => meros_web::show::mebibytes((bytes >> 20) as f64),
    }
}

async fn all(master: &Api) -> Result<Vec<Object>, Failure> {
    let of_cluster: Vec<Object> = master.get("/objects/cluster-backups").await?;
    Ok([of_cluster, master.get("/objects/backups").await?].concat())
}

fn row(backup: Object) -> Vec<String> {
    let (spec, status) = (backup.backup().unwrap_or_default(), backup.backup_status());
    let now = Clock::start().now().wall;
    let state = match status.trouble(now) {
        _ if status.is_due(now) && !status.is_overdue(now) => "running",
        Some((state, _)) => state,
        None if status.runs == 0 => "new",
        None => "ok",
    };
    vec![
        backup.key.name,
        backup.key.namespace,
        if spec.volumes.is_empty() { "the cluster".to_owned() } else { spec.volumes.join(", ") },
        spec.destination,
        spec.cron,
        state.to_owned(),
        status.last_success.as_deref().map_or("never".to_owned(), ago),
        size(status.bytes()),
    ]
}
