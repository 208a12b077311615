//! Moves definitions between clusters: `meros app export` and `meros marathon import`.

use std::collections::BTreeSet;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::{absolute_id, path_in};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::{Format, print_json};
use meros_cli_shared::output::table::Table;
use meros_draft::json::text;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::definitions::Definitions;

#[derive(Debug, clap::Args)]
pub struct Import {
    /// The other Marathon as http://HOST:PORT, or a file with its /v2/groups, /v2/apps or /v2/pods
    #[arg(long, value_name = "URL|FILE")]
    from: String,
    /// For the other Marathon, if it requires authentication
    #[arg(
        long,
        env = "MEROS_FROM_CREDENTIAL",
        value_name = "USER:PASSWORD",
        hide_env_values = true
    )]
    from_credential: Option<String>,
    /// Only report what would happen
    #[arg(long)]
    dry_run: bool,
    /// Import the others if some definitions are refused
    #[arg(long)]
    skip_refused: bool,
    /// Import all with 0 instances, so that nothing runs in both clusters
    #[arg(long)]
    suspended: bool,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    format: Format,
}

/// A line of the report.
#[derive(serde::Serialize)]
struct Item {
    id: String,
    kind: &'static str,
    result: &'static str,
    reason: String,
    #[serde(skip)]
    body: Value,
}

/// Prints the apps and pods that are, or are within, one of `wanted`.
pub(super) async fn export(marathon: &Api, wanted: &[String]) -> Result<(), Failure> {
    let (all, mut found) = (items_of(&read(marathon).await?), std::collections::BTreeMap::new());
    for id in wanted.iter().map(|id| namespace::app_id(id)) {
        let within: Vec<_> = all
            .iter()
            .filter(|it| {
                std::path::Path::new(&it.id).starts_with(&id)
                    && (id != "/" || namespace::lists(&it.id))
            })
            .collect();
        if within.is_empty() && id != "/" {
            return Err(Failure::new(format!("there is no app, pod or group {id}"))
                .hint("`meros app list` lists the apps"));
        }
        found.extend(
            within.into_iter().filter(|it| it.kind != "group").map(|it| (&it.id, it.body.clone())),
        );
    }
    print_json(&found.into_values().collect());
    Ok(())
}

pub(crate) async fn run(flags: Import) -> Result<(), Failure> {
    let (target, mut items) =
        (Api::marathon(&flags.cluster.marathon), items_of(&source(&flags).await?));
    let existing: BTreeSet<_> =
        items_of(&read(&target).await?).into_iter().map(|it| (it.kind, it.id)).collect();
    for item in &mut items {
        match item.kind {
            "app" if flags.suspended => item.body["instances"] = json!(0),
            "pod" if flags.suspended => {
                item.body["scaling"] = json!({"kind": "fixed", "instances": 0});
            }
            _ => {}
        }
        item.drop_default_role();
        if existing.contains(&(item.kind, item.id.clone())) {
            item.result = "exists";
        } else if let Some(reason) = refusal(&target, item).await? {
            (item.result, item.reason) = ("refused", reason);
        }
    }
    let result = match items.iter().filter(|it| it.result == "refused").count() {
        refused @ 1.. if !flags.skip_refused => Err(Failure::new(format!(
            "nothing was imported: {refused} of {} definitions are refused",
            items.len()
        ))
        .hint("--skip-refused imports the others")),
        _ if flags.dry_run => Ok(()),
        _ => import(&target, &mut items).await,
    };
    if flags.format.is_data() {
        flags.format.print(&json!(items));
        return result;
    }
    let mut table = Table::new(&["ID", "KIND", "RESULT", "REASON"]);
    items
        .into_iter()
        .for_each(|it| table.row(vec![it.id, it.kind.into(), it.result.into(), it.reason]));
    table.print("there is nothing to import");
    result
}

async fn source(Import { from, from_credential, .. }: &Import) -> Result<Definitions, Failure> {
    if !from.contains(':') || std::path::Path::new(from).exists() {
        return Definitions::read(&[from.into()]);
    }
    read(&Api::foreign_marathon(from, from_credential.as_deref())).await.map_err(|failure| {
        failure.hint("check --from, and --from-credential if that Marathon requires authentication")
    })
}

async fn read(marathon: &Api) -> Result<Definitions, Failure> {
    Definitions::of_root(&marathon.address(), marathon.get("/v2/groups").await?)
}

fn items_of(definitions: &Definitions) -> Vec<Item> {
    let item = |(kind, body): (_, Value)| Item {
        id: absolute_id("/", text(&body["id"])),
        kind,
        result: "ready",
        reason: String::new(),
        body,
    };
    definitions.with_groups().map(item).collect()
}

/// Why `target` wouldn't take `item`.
async fn refusal(target: &Api, item: &Item) -> Result<Option<String>, Failure> {
    let (path, body) = match item.kind {
        "app" => (path_in("groups", &absolute_id(&item.id, "..")), &json!({"apps": [item.body]})),
        _ => (item.path(), &item.body),
    };
    let answer = target.call(Method::PUT, &format!("{path}?dryRun=true"), Some(body)).await;
    target.print_warnings(&|path| {
        Some(format!("{}: {}", item.id, path.trim_start_matches("/apps(0)")))
    });
    match answer {
        Err(failure) if failure.has_status(StatusCode::UNPROCESSABLE_ENTITY) => {
            let all = failure.to_string().replace("/apps(0)", "");
            Ok(Some(all.lines().skip(1).map(str::trim).collect::<Vec<_>>().join("; ")))
        }
        Err(failure) if failure.has_status(StatusCode::FORBIDDEN) => {
            Ok(Some(failure.what().to_string()))
        }
        other => other.map(|_| None),
    }
}

/// The apps come last and in one deployment, which starts them in the order of their dependencies.
async fn import(target: &Api, items: &mut [Item]) -> Result<(), Failure> {
    let (apps, others): (Vec<_>, Vec<_>) =
        items.iter_mut().filter(|it| it.result == "ready").partition(|it| it.kind == "app");
    for item in others {
        target.call(Method::PUT, &item.path(), Some(&item.body)).await?;
        item.result = "imported";
    }
    if !apps.is_empty() {
        target
            .call(Method::PUT, "/v2/apps", Some(&apps.iter().map(|it| it.body.clone()).collect()))
            .await?;
    }
    apps.into_iter().for_each(|item| item.result = "imported");
    Ok(())
}

impl Item {
    /// Marathon allows two roles: the top-level group's, and its own `--mesos_role`, which this one may not have.
    fn drop_default_role(&mut self) {
        let group = self.id.split('/').nth(1).filter(|_| self.id.matches('/').count() > 1);
        if let Some(fields) = self.body.as_object_mut()
            && let Some(role) =
                fields.get("role").and_then(Value::as_str).filter(|it| Some(*it) != group)
        {
            if role != "*" {
                self.reason = format!("gets this Marathon's role instead of {role}");
            }
            fields.remove("role");
        }
    }

    fn path(&self) -> String {
        path_in(&format!("{}s", self.kind), &self.id)
    }
}
