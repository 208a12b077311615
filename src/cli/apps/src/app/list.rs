//! `meros app list`, `pod list` and `group list`.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::Scope;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::{Kind, STATES, Status};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{age_of, number};
use meros_cli_shared::output::table::Table;
use meros_draft::json::{items, text};
use serde_json::Value;

/// The longest command in a table.
const COMMAND_WIDTH: usize = 60;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Only those whose id contains this text
    #[arg(value_name = "TEXT")]
    filter: Option<String>,
    /// Only those in one of these states, separated by commas
    #[arg(long, value_parser = STATES, value_delimiter = ',')]
    state: Vec<String>,
    /// Only those whose labels match, such as 'team==shop' or 'tier in (web, db)'
    #[arg(short, long, value_name = "SELECTOR")]
    label: Option<String>,
    #[command(flatten)]
    quiet: Quiet,
    #[command(flatten)]
    listing: Listing,
}

pub(super) async fn run(scope: Scope, flags: Flags) -> Result<(), Failure> {
    let (marathon, format) = (Api::marathon(&flags.listing.cluster.marathon), flags.listing.format);
    if format.is_data() {
        return print_data(&marathon, scope, &flags).await;
    }
    let all = flags.select(&marathon, scope).await?;
    let (table, none) = match scope {
        Scope::Any => (
            apps(&all, format),
            "no apps; create one with `meros app run IMAGE` or `meros app deploy FILE`",
        ),
        Scope::Pods => (pods(&all, format), "no pods; create one with `meros app deploy FILE`"),
        Scope::Groups => {
            (groups(&all), "no groups; an app whose id is /shop/web is in the group /shop")
        }
    };
    table.print_unless(flags.quiet, if flags.is_filtered() { "none match" } else { none });
    if all.iter().any(Status::needs_attention)
        && !flags.quiet.quiet
        && std::io::stderr().is_terminal()
    {
        errln!("`meros why ID` explains a state");
    }
    Ok(())
}

/// The objects of Marathon's API. Apps and pods have different ones, so that a list of apps has no pods here.
async fn print_data(marathon: &Api, scope: Scope, flags: &Flags) -> Result<(), Failure> {
    let mut all: Vec<Value> = match scope {
        Scope::Any => items(&marathon.get::<Value>("/v2/apps").await?["apps"]).cloned().collect(),
        Scope::Pods => marathon.get("/v2/pods/::status").await?,
        Scope::Groups => flattened(marathon.get("/v2/groups?embed=group.groups").await?),
    };
    if flags.is_filtered() {
        let ids =
            BTreeSet::from_iter(flags.select(marathon, scope).await?.into_iter().map(|it| it.id));
        all.retain(|it| ids.contains(text(&it["id"])));
    }
    all.retain(|it| namespace::lists(text(&it["id"])));
    flags.listing.format.print(&all.into());
    Ok(())
}

impl Flags {
    fn is_filtered(&self) -> bool {
        self.filter.is_some() || !self.state.is_empty() || self.label.is_some()
    }

    async fn select(&self, marathon: &Api, scope: Scope) -> Result<Vec<Status>, Failure> {
        let mut all =
            Status::within(marathon, "/", self.label.as_deref().unwrap_or_default()).await?;
        all.retain(|it| {
            let is_of_kind = match scope {
                Scope::Any => it.kind != Kind::Group,
                Scope::Pods => it.kind == Kind::Pod,
                // A group sums up those of its members that match.
                Scope::Groups => {
                    it.kind == Kind::Group && (self.label.is_none() || it.state != "empty")
                }
            };
            is_of_kind
                && namespace::lists(&it.id)
                && self.filter.as_ref().is_none_or(|text| it.id.contains(text))
                && (self.state.is_empty() || self.state.contains(&it.state))
        });
        Ok(all)
    }
}

pub(super) fn apps(all: &[Status], format: Format) -> Table {
    let headings = ["ID", "RUNNING", "STATE", "CPUS", "MEM(MiB)", "RESTARTS", "AGE", "COMMAND"];
    let mut table = Table::new(&headings).wide(format, &["ROLE", "VERSION", "LABELS"]);
    for it in all {
        let mut command = Vec::from_iter(it.runs.split_whitespace()).join(" ");
        if let Some((end, _)) = command.char_indices().nth(COMMAND_WIDTH) {
            command.replace_range(end.., "…");
        }
        table.row(vec![
            it.id.clone(),
            it.fraction(),
            it.state_with_progress(),
            number(it.cpus),
            number(it.mem),
            it.restarts.to_string(),
            age_of(&it.changed_at),
            command,
            it.role.clone(),
            it.version.clone(),
            serde_json::json!(it.labels).to_string(),
        ]);
    }
    table
}

fn pods(all: &[Status], format: Format) -> Table {
    let mut table = Table::new(&["ID", "STABLE", "STATE", "CONTAINERS", "RESTARTS", "AGE"])
        .wide(format, &["ROLE", "VERSION"]);
    for it in all {
        table.row(vec![
            it.id.clone(),
            format!("{}/{}", it.up, it.wanted),
            it.state_with_progress(),
            it.runs.trim_start_matches("Pod: ").replace(", ", ","),
            it.restarts.to_string(),
            age_of(&it.changed_at),
            it.role.clone(),
            it.version.clone(),
        ]);
    }
    table
}

fn groups(all: &[Status]) -> Table {
    let mut table = Table::new(&["ID", "RUNNING", "STATE", "RESTARTS", "AGE"]);
    for it in all {
        let (id, state) = (it.id.clone(), it.state.clone());
        table.row(vec![id, it.fraction(), state, it.restarts.to_string(), age_of(&it.changed_at)]);
    }
    table
}

/// The groups within `group`, each without its own.
fn flattened(mut group: Value) -> Vec<Value> {
    let inner =
        group.as_object_mut().and_then(|fields| fields.remove("groups")).unwrap_or_default();
    let own = Some(group).filter(|it| it["id"] != "/");
    own.into_iter().chain(items(&inner).cloned().flat_map(flattened)).collect()
}
