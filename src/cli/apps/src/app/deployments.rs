//! `meros deployment`: the changes that Marathon is carrying out.

use std::cmp::Ordering;

use meros_api::deployments::{Action, Deployment};
use meros_api::workload::Workload;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::with_json::WithJson;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::deployment::{RUNNING, running, state};
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::names;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_sdk::http::Method;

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
            let id = &deployment.id;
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
    let removed = deployment.actions().filter(|action| action.action == removing);
    let removed = Vec::from_iter(removed.map(Action::target));
    let mut apps = deployment.affected_apps.clone();
    apps.retain(|app| !removed.contains(&app.as_str()));
    let path = format!("/v2/deployments/{}{below}", deployment.id);
    change
        .unforced()
        .make(ChangeRequest { method, path, body: None, apps, name_field: &|_| None })
        .await
}

/// The definitions of the apps and pods that `deployment` creates, and undoing it removes.
async fn created(marathon: &Api, deployment: &Deployment) -> Result<Vec<Workload>, Failure> {
    let mut definitions = Vec::new();
    for action in deployment.actions() {
        let kind = match action.action.as_str() {
            "StartApplication" => Kind::App,
            "StartPod" => Kind::Pod,
            _ => continue,
        };
        let found = Found::read(marathon, kind, action.target()).await?;
        definitions.extend(found.as_ref().map(Found::workload).transpose()?);
    }
    Ok(definitions)
}

async fn find(
    marathon: &Api,
    wanted: &str,
    confirmation: Confirmation,
) -> Result<Deployment, Failure> {
    let (wanted, all) = (wanted.trim_start_matches('/'), read(marathon).await?);
    Ok(names::find_to_change(KIND, wanted, all, names_of, confirmation)?.typed)
}

async fn read(marathon: &Api) -> Result<Vec<WithJson<Deployment>>, Failure> {
    let mut all: Vec<WithJson<Deployment>> = marathon.get(RUNNING).await?;
    all.retain(|it| namespace::chosen().is_none() || it.affected().any(namespace::lists));
    Ok(all)
}

fn names_of(deployment: &WithJson<Deployment>) -> Vec<&str> {
    let apps = deployment.affected().map(|id| id.trim_start_matches('/'));
    let within_namespace = deployment
        .affected()
        .filter_map(|id| id.get(1..)?.strip_prefix(namespace::current()?)?.strip_prefix('/'));
    [deployment.id.as_str()].into_iter().chain(apps).chain(within_namespace).collect()
}

pub fn show(deployment: &WithJson<Deployment>, format: Format) {
    if format.is_data() {
        return format.print(&deployment.json);
    }
    facts::print([
        ("id", deployment.id.clone()),
        ("started", format.time(&deployment.version)),
        ("state", state(deployment)),
    ]);
    let mut table = Table::new(&["STEP", "STATE", "ACTION", "APP"]);
    for (step, number) in deployment.steps.iter().zip(1_usize..) {
        let state = match number.cmp(&deployment.current_step) {
            Ordering::Less => "done",
            Ordering::Equal => "running",
            Ordering::Greater => "waiting",
        };
        for action in &step.actions {
            let row = [&number.to_string(), state, &action.action, action.target()];
            table.row(row.map(str::to_owned).into());
        }
    }
    outln!();
    table.print("no steps");
}

async fn list(quiet: Quiet, Listing { cluster, format, .. }: Listing) -> Result<(), Failure> {
    const NAMED_MAX: usize = 3;
    let all = read(&Api::marathon(&cluster.marathon)).await?;
    if format.is_data() {
        format.print(&all.into_iter().map(|one| one.json).collect());
        return Ok(());
    }
    let mut table = Table::new(&["ID", "AGE", "STEP", "APPS", "STATE"]);
    for one in &all {
        let apps = match &one.affected().collect::<Vec<_>>()[..] {
            [first, rest @ ..] if rest.len() >= NAMED_MAX && !format.is_wide() => {
                format!("{first} and {} more", rest.len())
            }
            few => few.join(","),
        };
        let step = format!("{}/{}", one.current_step, one.total_steps);
        table.row(vec![one.id.clone(), age_of(&one.version), step, apps, state(one)]);
    }
    table.print_unless(quiet, "no deployments are running");
    Ok(())
}

/// Whether `apps` have deployments that concern no other app, and each has instances that wait for a place.
pub(super) async fn are_held_up(marathon: &Api, apps: &[String]) -> bool {
    // If these can't be read, the change itself reports the lock.
    let mut locks = running(marathon).await.unwrap_or_default();
    let is_own = |id: &str| apps.iter().any(|it| it == id);
    locks.retain(|deployment| deployment.affected().any(is_own));
    if locks.is_empty() || !locks.iter().all(|deployment| deployment.affected().all(is_own)) {
        return false;
    }
    let states =
        AppState::read(marathon, &apps.iter().cloned().collect()).await.unwrap_or_default();
    let waiting = || states.iter().filter(|state| state.details.waiting > 0);
    locks.iter().all(|deployment| waiting().any(|state| deployment.affects(state.id())))
}
