//! `meros deployments`: the changes that Marathon is carrying out.

use meros_draft::json::{items, text};
use meros_sdk::http::Method;
use serde_json::Value;

use super::change::{Change, ChangeRequest};
use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::cluster::deployment::{RUNNING, state};
use crate::cluster::names;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;
use crate::output::listing::{Listing, OrderOrList};
use crate::output::table::Table;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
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
pub(crate) struct Decision {
    /// The deployment's id, or one of its apps
    id: String,
    #[command(flatten)]
    change: Change,
}

pub(crate) async fn run(flags: OrderOrList<Order>) -> Result<(), Failure> {
    let (Decision { id, change }, method, below) = match flags.order {
        None => return list(flags.listing).await,
        Some(Order::Resume(decision)) => (decision, Method::POST, "/resume"),
        Some(Order::Rollback(decision)) => (decision, Method::DELETE, ""),
        Some(Order::Stop { id, confirmation, cluster }) => {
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
            "StartPod" => marathon.get(&super::path_in("pods", id)).await?,
            _ => continue,
        });
    }
    Ok(definitions)
}

async fn find(marathon: &Api, wanted: &str, confirmation: Confirmation) -> Result<Value, Failure> {
    names::find_to_change(
        ("deployment", "deployments"),
        wanted.trim_start_matches('/'),
        marathon.get(RUNNING).await?,
        |one: &Value| {
            [text(&one["id"])]
                .into_iter()
                .chain(affected(one).map(|id| id.trim_start_matches('/')))
                .collect()
        },
        confirmation,
    )
}

pub(super) fn affected(deployment: &Value) -> impl Iterator<Item = &str> {
    items(&deployment["affectedApps"]).chain(items(&deployment["affectedPods"])).map(text)
}

async fn list(Listing { cluster, format, .. }: Listing) -> Result<(), Failure> {
    const NAMED_MAX: usize = 3;
    let running: Value = Api::marathon(&cluster.marathon).get(RUNNING).await?;
    if format.is_data() {
        format.print(&running);
        return Ok(());
    }
    let mut table = Table::new(&["ID", "SINCE", "STEP", "APPS", "STATE"]);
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
            text(&one["version"]).into(),
            step,
            apps,
            state(one),
        ]);
    }
    table.print("no deployments are running");
    Ok(())
}
