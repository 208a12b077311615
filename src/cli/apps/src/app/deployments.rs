//! `meros deployment`: the changes that Marathon is carrying out.

use std::cmp::Ordering;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::cluster::deployment::{RUNNING, affected, state};
use meros_cli_shared::cluster::names;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_draft::json::{items, text};
use meros_sdk::http::Method;
use serde_json::Value;

use super::change::{Change, ChangeRequest};

const KIND: (&str, &str) = ("deployment", "deployment list");

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the running deployments
    List {
        #[command(flatten)]
        quiet: Quiet,
        #[command(flatten)]
        listing: Listing,
    },
    /// Show a deployment with its steps
    Show {
        /// The deployment's id, or one of its apps
        id: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Continue a paused deployment: approve its next step, or ignore its failures so far
    Resume(Decision),
    /// Undo a deployment
    Rollback(Decision),
    /// End a deployment where it is; old and new instances keep running
    Stop {
        /// The deployment's id, or one of its apps
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, clap::Args)]
pub struct Decision {
    /// The deployment's id, or one of its apps
    id: String,
    #[command(flatten)]
    change: Change,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    let (Decision { id, change }, method, below) = match order {
        Order::List { quiet, listing } => return list(quiet, listing).await,
        Order::Show { id, listing } => {
            let running = read(&Api::marathon(&listing.cluster.marathon)).await?;
            show(
                &names::find(KIND, id.trim_start_matches('/'), running, names_of)?,
                listing.format,
            );
            return Ok(());
        }
        Order::Resume(decision) => (decision, Method::POST, "/resume"),
        Order::Rollback(decision) => (decision, Method::DELETE, ""),
        Order::Stop { id, confirmation, cluster } => {
            let marathon = Api::marathon(&cluster.marathon);
            let deployment = find(&marathon, &id, confirmation).await?;
            super::removal::confirm_pending_removals(confirmation, &deployment, &[])?;
            let id = text(&deployment["id"]);
            marathon
                .call(Method::DELETE, &format!("/v2/deployments/{id}?force=true"), None)
                .await?;
            outln!("deployment {id} is stopped");
            return Ok(());
        }
    };
    let marathon = Api::marathon(&change.cluster.marathon);
    let deployment = find(&marathon, &id, change.confirmation).await?;
    if method == Method::DELETE {
        super::removal::confirm_data_loss(&change, &created(&marathon, &deployment).await?)?;
    }
    // Only apps that exist afterwards can be checked.
    let removing = if method == Method::DELETE { "StartApplication" } else { "StopApplication" };
    let actions = items(&deployment["steps"]).flat_map(|step| items(&step["actions"]));
    let removed: Vec<_> =
        actions.filter(|it| it["action"] == removing).map(|it| &it["app"]).collect();
    let apps = items(&deployment["affectedApps"])
        .filter(|app| !removed.contains(app))
        .map(|app| text(app).to_owned())
        .collect();
    let path = format!("/v2/deployments/{}{below}", text(&deployment["id"]));
    change
        .unforced()
        .make(ChangeRequest { method, path, body: None, apps, name_field: &|_| None })
        .await
}

/// The definitions of the apps and pods that `deployment` creates, and undoing it removes.
async fn created(marathon: &Api, deployment: &Value) -> Result<Vec<Value>, Failure> {
    let mut definitions = Vec::new();
    for action in items(&deployment["steps"]).flat_map(|step| items(&step["actions"])) {
        let id = action["pod"].as_str().unwrap_or(text(&action["app"]));
        definitions.push(match text(&action["action"]) {
            "StartApplication" => marathon.get::<Value>(&super::path(id)).await?["app"].take(),
            "StartPod" => marathon.get(&path_in("pods", id)).await?,
            _ => continue,
        });
    }
    Ok(definitions)
}

async fn find(marathon: &Api, wanted: &str, confirmation: Confirmation) -> Result<Value, Failure> {
    let running = read(marathon).await?;
    names::find_to_change(KIND, wanted.trim_start_matches('/'), running, names_of, confirmation)
}

async fn read(marathon: &Api) -> Result<Vec<Value>, Failure> {
    let mut running: Vec<Value> = marathon.get(RUNNING).await?;
    running.retain(|it| namespace::chosen().is_none() || affected(it).any(namespace::lists));
    Ok(running)
}

fn names_of(deployment: &Value) -> Vec<&str> {
    let apps = affected(deployment).map(|id| id.trim_start_matches('/'));
    let within_namespace = affected(deployment)
        .filter_map(|id| id.get(1..)?.strip_prefix(namespace::current()?)?.strip_prefix('/'));
    [text(&deployment["id"])].into_iter().chain(apps).chain(within_namespace).collect()
}

pub fn show(deployment: &Value, format: Format) {
    if format.is_data() {
        return format.print(deployment);
    }
    facts::print([
        ("id", text(&deployment["id"]).to_owned()),
        ("started", format.time(text(&deployment["version"]))),
        ("state", state(deployment)),
    ]);
    let mut table = Table::new(&["STEP", "STATE", "ACTION", "APP"]);
    for (step, number) in items(&deployment["steps"]).zip(1_u64..) {
        let state = match Some(number).cmp(&deployment["currentStep"].as_u64()) {
            Ordering::Less => "done",
            Ordering::Equal => "running",
            Ordering::Greater => "waiting",
        };
        for action in items(&step["actions"]) {
            let app = action["pod"].as_str().unwrap_or(text(&action["app"]));
            table.row(
                [&number.to_string(), state, text(&action["action"]), app]
                    .map(str::to_owned)
                    .into(),
            );
        }
    }
    outln!();
    table.print("no steps");
}

async fn list(quiet: Quiet, Listing { cluster, format, .. }: Listing) -> Result<(), Failure> {
    const NAMED_MAX: usize = 3;
    let running = Value::from(read(&Api::marathon(&cluster.marathon)).await?);
    if format.is_data() {
        format.print(&running);
        return Ok(());
    }
    let mut table = Table::new(&["ID", "AGE", "STEP", "APPS", "STATE"]);
    for one in items(&running) {
        let apps = match &affected(one).collect::<Vec<_>>()[..] {
            [first, rest @ ..] if rest.len() >= NAMED_MAX && !format.is_wide() => {
                format!("{first} and {} more", rest.len())
            }
            few => few.join(","),
        };
        let step = format!("{}/{}", one["currentStep"], one["totalSteps"]);
        table.row(vec![
            text(&one["id"]).into(),
            age_of(text(&one["version"])),
            step,
            apps,
            state(one),
        ]);
    }
    table.print_unless(quiet, "no deployments are running");
    Ok(())
}

/// Whether `apps` have deployments that concern no other app, and each has instances that wait for a place.
pub(super) async fn are_held_up(marathon: &Api, apps: &[String]) -> bool {
    // If these can't be read, the change itself reports the lock.
    let running: Value = marathon.get(RUNNING).await.unwrap_or_default();
    let is_own = |id: &str| apps.iter().any(|it| it == id);
    let locks = Vec::from_iter(items(&running).filter(|it| affected(it).any(is_own)));
    if locks.is_empty() || !locks.iter().all(|it| affected(it).all(is_own)) {
        return false;
    }
    let queue: Value = marathon.get("/v2/queue").await.unwrap_or_default();
    let waits = |id: &str| {
        let mut all = items(&queue["queue"]).filter(|it| it["count"].as_u64() > Some(0));
        all.any(|it| it["app"]["id"] == id || it["pod"]["id"] == id)
    };
    locks.iter().all(|it| affected(it).any(waits))
}
