//! `meros app history` and `meros app rollback`: the revisions of an app or a pod.

use meros_api::apps::{Revisions, Rollback};
use meros_api::previews;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_sdk::http::Method;
use serde_json::json;

use super::change::{Change, ChangeRequest};
use super::{apply, versions};

/// The longest summary of a revision's changes in the history.
const SUMMARY_WIDTH: usize = 70;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Its id
    id: String,
    /// The number of a revision, or a version, as `history` lists them
    #[arg(long, value_name = "REVISION|VERSION")]
    to: Option<String>,
    /// Only print the differences
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
}

impl Flags {
    /// For the previous revision.
    pub(super) fn of(id: String, dry_run: bool, change: Change) -> Self {
        Self { id, to: None, dry_run, change }
    }
}

pub(super) async fn history(marathon: &Api, id: &str, format: Format) -> Result<(), Failure> {
    let history: Revisions = marathon.get(&path_in("revisions", id)).await?;
    if format.is_data() {
        format.print(&json!(history.revisions));
        return Ok(());
    }
    let mut table = Table::new(&["REVISION", "CREATED", "STATE", "CHANGES"]);
    for it in history.revisions.iter().rev() {
        let mut changes = it.diff.as_deref().map(summary).unwrap_or_default();
        if let Some((end, _)) =
            changes.char_indices().nth(SUMMARY_WIDTH).filter(|_| !format.is_wide())
        {
            changes.replace_range(end.., "…");
        }
        let (created, state) = (format.time(it.created_at.as_str()), it.state.clone());
        table.row(vec![it.revision.to_string(), created, state, changes]);
    }
    table.print("no revisions are kept");
    Ok(())
}

pub(super) async fn run(
    scope: Scope,
    Flags { id, to, dry_run, change }: Flags,
) -> Result<(), Failure> {
    let marathon = Api::marathon(&change.cluster.marathon);
    let found = Found::find(&marathon, scope, &id).await?;
    found.confirm(&id, change.confirmation)?;
    if found.kind == Kind::Group || to.as_ref().is_some_and(|to| to.parse::<u32>().is_err()) {
        return versions::roll_back(&found, to, dry_run, change).await;
    }
    let id = found.id;
    let path = |to: Option<String>| {
        path_in("rollbacks", &id) + &to.map_or(String::new(), |to| format!("?to={to}"))
    };
    let preview: Rollback = marathon.get(&path(to)).await.map_err(|failure| {
        failure.hint(format!("`meros app history {id}` lists the revisions for --to"))
    })?;
    if !change.format.is_data() {
        outln!("{id} goes back to revision {} ({})", preview.revision, preview.state);
        apply::print(&[previews::Change::new(&id, "update", Some(preview.diff.clone()))], dry_run);
    } else if dry_run {
        change.format.print(&json!(preview));
    }
    if dry_run {
        return Ok(());
    }
    let path = path(Some(preview.revision.to_string()));
    change.make(ChangeRequest { path, ..ChangeRequest::for_app(Method::POST, &id, None) }).await
}

/// The lines that a diff adds; those that it removes if it adds none.
fn summary(diff: &str) -> String {
    let lines = |sign| {
        let changed = diff.lines().filter_map(move |line| line.strip_prefix(sign));
        Vec::from_iter(changed.map(|line| line.trim().trim_end_matches(',')))
    };
    // A line that only gains or loses its comma is on both sides.
    let only = |one: Vec<&str>, other: Vec<&str>| {
        let mut joined = String::new();
        for line in one.into_iter().filter(|it| !other.contains(it)) {
            let is_at_edge = joined.ends_with(['[', '{']) || line.starts_with([']', '}']);
            joined += if joined.is_empty() || is_at_edge { "" } else { ", " };
            joined += &escape(line);
        }
        joined
    };
    match (only(lines('+'), lines('-')), only(lines('-'), lines('+'))) {
        (added, _) if !added.is_empty() => added,
        (_, removed) if !removed.is_empty() => format!("without {removed}"),
        _ => "restart".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_names_what_is_new_or_else_what_is_gone() {
        for (diff, expected) in [
            ("@@ -1 +1 @@\n-  \"V\": \"1\"\n+  \"V\": \"2\"\n", "\"V\": \"2\""),
            ("-  \"A\": \"1\",\n-  \"B\": \"1\"\n+  \"A\": \"1\"\n", "without \"B\": \"1\""),
            ("", "restart"),
        ] {
            assert_eq!(summary(diff), expected);
        }
    }
}
