//! Removes apps, pods and groups: says which data goes with them, and overrides the deployments that are only about them.

use std::collections::BTreeSet;
use std::path::Path;

use meros_api::deployments::Deployment;
use meros_api::workload::Workload;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::deployment::running;
use meros_cli_shared::cluster::found::{Found, NamedBy, Scope, way_back};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_sdk::http::Method;

use super::change::{Change, ChangeRequest};

/// Nothing is removed unless all names are known, and all questions answered.
pub(super) async fn run(scope: Scope, names: &[String], change: Change) -> Result<(), Failure> {
    let (marathon, mut all) = (Api::marathon(&change.cluster.marathon), Vec::new());
    for name in names {
        let found = Found::find(&marathon, scope, name).await?;
        match found.named_by {
            NamedBy::Task | NamedBy::Group => {
                change.confirmation.require(&format!("{name} means {}", found.id))?;
            }
            NamedBy::Itself | NamedBy::Beginning => found.confirm(name, change.confirmation)?,
        }
        let members = found.members();
        if found.kind == Kind::Group && !members.is_empty() {
            let ids = Vec::from_iter(members.iter().map(|it| &*it.id)).join(", ");
            let concern = format!("this removes the group {} with {ids}", found.id);
            match scope == Scope::Groups && found.id != "/" {
                true => change.confirmation.ask_or_warn(&concern)?,
                false => change.confirmation.require(&concern)?,
            }
        }
        confirm_data_loss(
            &change,
            &members.iter().map(Found::workload).collect::<Result<Vec<_>, _>>()?,
        )?;
        all.push(found);
    }
    remove(&all, change).await
}

/// Asks no question.
pub async fn remove(all: &[Found], change: Change) -> Result<(), Failure> {
    let ids = |found: &Found| Vec::from_iter(found.members().into_iter().map(|it| it.id));
    let all = Vec::from_iter(all.iter().map(|found| (found, ids(found))));
    let everything = Vec::from_iter(all.iter().flat_map(|(_, ids)| ids).map(String::as_str));
    let mut removed: Vec<&Path> = Vec::new();
    for (found, apps) in &all {
        if removed.iter().any(|earlier| Path::new(&found.id).starts_with(earlier)) {
            continue;
        }
        let (path, apps) = (found.path(), apps.clone());
        let request =
            ChangeRequest { method: Method::DELETE, path, body: None, apps, name_field: &|_| None };
        unlocking(change.clone(), &everything).await.make(request).await.map_err(explain_wait)?;
        removed.push(Path::new(&found.id));
    }
    Ok(())
}

/// A removal that takes too long has no use for the advice for updates.
fn explain_wait(failure: Failure) -> Failure {
    match failure.is_timeout {
        true => failure.hint(
            "the removal goes on. It waits for grace periods, and for agents that don't answer: `meros agent list` shows \
             them, and `meros agent drain --gone HOST` gives one up",
        ),
        false => failure,
    }
}

/// Asks before those of the apps and pods are removed that have persistent volumes.
pub(super) fn confirm_data_loss(change: &Change, definitions: &[Workload]) -> Result<(), Failure> {
    let losses = definitions.iter().filter_map(|definition| {
        let volumes = persistent_volumes(definition);
        (!volumes.is_empty()).then(|| format!("{}: {}", definition.id(), volumes.join(", ")))
    });
    let losses = Vec::from_iter(losses).join("; ");
    if losses.is_empty() {
        return Ok(());
    }
    let concern = format!("this deletes the data in the persistent volumes of {losses}");
    let answer = change.confirmation.ask_or_warn(&concern);
    answer.map_err(|failure| failure.hint("scaling to 0 instances keeps the data"))
}

/// Asks before `deployment` is stopped or overridden, if it removes other apps with data than `kept`.
/// Undoing it is the only way to bring them back.
pub(super) fn confirm_pending_removals(
    confirmation: Confirmation,
    deployment: &Deployment,
    kept: &[String],
) -> Result<(), Failure> {
    let lost = deployment.removed_volumes.iter().filter(|volume| !kept.contains(&volume.app));
    let named = lost.map(|it| format!("{}: {} ({} MiB)", it.app, it.container_path, it.size));
    let (losses, id) = (Vec::from_iter(named).join("; "), &deployment.id);
    if losses.is_empty() {
        return Ok(());
    }
    let concern = format!(
        "this completes the removals of deployment {id}, and deletes the data in the persistent volumes of {losses}"
    );
    confirmation.ask_or_warn(&concern).map_err(|failure| failure.hint(way_back(id)))
}

/// The same for the deployments that a forced change of `apps` overrides.
pub(super) async fn confirm_override(
    marathon: &Api,
    confirmation: Confirmation,
    apps: &[String],
) -> Result<(), Failure> {
    // If these can't be read, the change itself fails.
    let all = running(marathon).await.unwrap_or_default();
    all.iter()
        .filter(|deployment| apps.iter().any(|app| deployment.affects(app)))
        .try_for_each(|deployment| confirm_pending_removals(confirmation, deployment, apps))
}

/// The persistent volumes of an app or pod, as `data (500 MiB)`.
pub fn persistent_volumes(definition: &Workload) -> Vec<String> {
    let all = definition.volumes().iter().filter(|volume| volume.persistent.is_given());
    all.map(|volume| {
        let name = volume.name.given().unwrap_or(&volume.container_path);
        format!("{name} ({} MiB)", volume.persistent.size.as_f64())
    })
    .collect()
}

/// Forces `change` if the deployments that lock the apps `removed` have nothing left to do for other apps. The
/// deployment of an app that can't start never ends.
pub async fn unlocking(change: Change, removed: &[&str]) -> Change {
    let marathon = Api::marathon(&change.cluster.marathon);
    // If these can't be read, the removal itself reports the lock.
    let all = running(&marathon).await.unwrap_or_default();
    let locks = all.iter().filter(|deployment| removed.iter().any(|id| deployment.affects(id)));
    let locked = BTreeSet::from_iter(locks.flat_map(Deployment::affected));
    if locked.is_empty() {
        return change;
    }
    let others = locked.into_iter().filter(|id| !removed.contains(id)).map(str::to_owned);
    let others = BTreeSet::from_iter(others);
    let are_done = others.is_empty()
        || AppState::read(&marathon, &others).await.is_ok_and(|states| {
            states.len() == others.len() && states.iter().all(AppState::is_settled)
        });
    if are_done { change.forced() } else { change }
}
