//! `meros backup snapshots`: what a repository has, and what retention has deleted last.

use meros_api::backups::ListedSnapshot;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_objects::kinds::backup::Deletion;

use super::list::size;
use super::{Named, minute};

pub(super) async fn print(
    backup: &Named,
    agent: Option<String>,
    format: Format,
) -> Result<(), Failure> {
    let route = format!("/backups/snapshots?agent={}&", encoded(&agent.unwrap_or_default()));
    let all: Vec<ListedSnapshot> = backup.master().get(&backup.path(&route)).await?;
    if format.is_data() {
        format.print(&serde_json::json!(all));
        return Ok(());
    }
    let mut table = Table::new(&["SNAPSHOT", "OF", "TIME", "SIZE", "NOTE"]);
    for ListedSnapshot { id, time, volume, bytes, note } in all {
        let (size, note) = (bytes.map(size).unwrap_or_default(), note.unwrap_or_default());
        table.row(vec![format!("{id:.8}"), volume, minute(&time), size, note]);
    }
    table.print("no snapshots");
    for (volume, deletion) in backup.objects().get(&backup.name).await?.backup_status().deleted {
        errln!("{}", escape(&describe(&volume, &deletion)));
    }
    Ok(())
}

fn describe(volume: &str, Deletion { time, count, snapshots }: &Deletion) -> String {
    let mut names =
        Vec::from_iter(snapshots.iter().map(|it| format!("{} of {}", it.id, minute(&it.time))));
    if *count > names.len() {
        names.push(format!("and {} older ones", count - names.len()));
    }
    format!("{volume}: the run of {} deleted snapshot {}", minute(time), names.join(", "))
}
