//! Creates a namespace, and on request makes it of the role, group and jobs that have its name.

use std::collections::BTreeSet;

use meros_api::workload::{Pod, Workload};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::terminal::escape;
use meros_namespaces::{Namespace, Privilege};
use meros_proto::error_code::ErrorCode;
use meros_sdk::http::Method;
use serde_json::json;

use super::contents::{Addresses, Contents};
use super::left_behind::Surroundings;
use super::namespaces;

const ADOPT: &str = "--adopt takes it over, and shows first what restarts";

/// Fails if a new namespace would give its members what has its name already.
pub async fn refuse_takeover(name: &str, addresses: Addresses<'_>) -> Result<(), Failure> {
    check_unused(name, &Contents::of(name, addresses).await?)
        .map_err(|it| it.hint(format!("`meros namespace create {name} --adopt` does that")))
}

fn check_unused(name: &str, contents: &Contents) -> Result<(), Failure> {
    match &contents.summary()[..] {
        [] => Ok(()),
        found => {
            Err(Failure::new(format!("the namespace {name} would take over {}", found.join(", "))))
        }
    }
}

/// With `is_partial`, what would leave objects behind doesn't stop the adoption of the rest. A later call goes on.
pub(super) async fn create(
    name: &str,
    spec: &Namespace,
    is_partial: bool,
    confirmation: Confirmation,
    addresses: Addresses<'_>,
) -> Result<(), Failure> {
    let all = namespaces(addresses.0);
    let existing = all.get(name).await.ok().map(|it| it.spec().unwrap_or_default());
    let mut contents = Contents::of(name, addresses).await?;
    let mut moved = Vec::from_iter(contents.apps.iter().filter(|it| it.role() != name));
    if existing.is_some() && (!spec.adopt || moved.is_empty()) {
        return Err(Failure::new(format!("the namespace {name} exists already"))
            .hint("`meros namespace update` changes it"));
    }
    let mut held_back = BTreeSet::new();
    if spec.adopt {
        contents.failures.pop().map_or(Ok(()), Err)?;
        // Jobs, and apps that have the role already, change their namespace when it is created.
        let changing = contents.apps.iter().chain(&contents.jobs).filter(|definition| {
            existing.is_none() || moved.iter().any(|it| it.id() == definition.id())
        });
        held_back = print_left_behind(&addresses.0.master, name, changing.collect()).await?;
        if !held_back.is_empty() && !is_partial && existing.is_none() {
            return Err(not_adoptable(&held_back).hint(format!(
                "--partly creates {name} and adopts the rest; then do as above, and repeat this command"
            )));
        }
        moved.retain(|it| !held_back.contains(it.id()));
        preview(name, existing.as_ref().unwrap_or(spec), &contents, &moved)?;
        confirmation.require(&format!("the members of {name} will own all that has this name"))?;
    } else {
        check_unused(name, &contents).map_err(|it| it.hint(ADOPT))?;
    }
    for failure in &contents.failures {
        errln!("warning: apps or jobs with this name may exist: {}", failure.what());
    }
    let hinted = |it: Failure| match it.has_code(ErrorCode::WouldTakeOver) {
        true => it.hint(ADOPT),
        false => it,
    };
    if existing.is_none() {
        outln!("{} is created", all.create(name, json!(spec)).await.map_err(hinted)?.key);
    }
    let unfinished = (!held_back.is_empty()).then(|| {
        let hint =
            format!("do as above; `meros namespace create {name} --adopt` then moves the apps");
        not_adoptable(&held_back).hint(hint)
    });
    let Some(marathon) = &contents.marathon else { return unfinished.map_or(Ok(()), Err) };
    let (method, path) = match contents.has_group {
        true => (Method::PATCH, format!("/v2/groups/{name}?force=true")),
        false => (Method::PUT, format!("/v2/groups/{name}")),
    };
    let mut failed = 0;
    for app in moved {
        if let Err(failure) = move_app(marathon, app, name).await {
            errln!("{} stays in the role {}: {}", app.id(), app.role(), failure.what());
            failed += 1;
        }
    }
    if failed > 0 {
        let hint =
            format!("change them or the namespace's settings, and then give them the role {name}");
        return Err(Failure::new("not all apps were adopted").hint(hint));
    }
    unfinished.map_or(Ok(()), Err)?;
    marathon.call(method, &path, Some(&json!({"enforceRole": true}))).await.map(drop)
}

/// Prints what these apps, pods and jobs would lose in the namespace. Returns the ids of those that would.
async fn print_left_behind(
    master: &str,
    name: &str,
    definitions: Vec<&Workload>,
) -> Result<BTreeSet<String>, Failure> {
    let mut ids = BTreeSet::new();
    if definitions.is_empty() {
        return Ok(ids);
    }
    let surroundings = Surroundings::read(master, name).await?;
    for definition in definitions {
        let (id, lines) = (definition.id(), surroundings.left_behind(definition));
        if !lines.is_empty() {
            errln!("{id} needs what stays in the namespace default:");
            lines.iter().for_each(|line| errln!("  {}", escape(line)));
            ids.insert(id.to_owned());
        }
    }
    Ok(ids)
}

fn not_adoptable(ids: &BTreeSet<String>) -> Failure {
    let ids = Vec::from_iter(ids.iter().map(String::as_str)).join(", ");
    Failure::new(format!("{ids} would lose volumes or other objects in the new namespace"))
}

fn preview(
    name: &str,
    spec: &Namespace,
    contents: &Contents,
    moved: &[&Workload],
) -> Result<(), Failure> {
    for app in moved {
        let (id, role) = (app.id(), app.role());
        if app.volumes().iter().any(|it| it.persistent.is_given()) {
            let what = format!(
                "{id} has persistent volumes in the role {role}, which can't move to {name}"
            );
            return Err(
                Failure::new(what).hint("move its data to another app, or choose another name")
            );
        }
        outln!("{id} restarts in the role {name}");
    }
    contents
        .jobs
        .iter()
        .for_each(|job| outln!("job {} runs in the role {name} from now on", job.id()));
    contents.frameworks.iter().for_each(|id| outln!("framework {id} keeps its tasks"));
    if !spec.has(Privilege::Host) {
        outln!("from their next start on, all tasks are restricted, unless --allow says otherwise");
    }
    Ok(())
}

async fn move_app(marathon: &Api, app: &Workload, role: &str) -> Result<(), Failure> {
    let (method, kind, body) = match app {
        // A pod can only be replaced.
        Workload::Pod(pod) => {
            (Method::PUT, "pods", json!(Pod { role: role.into(), ..*pod.clone() }))
        }
        _ => (Method::PATCH, "apps", json!({"role": role})),
    };
    marathon.call(method, &format!("/v2/{kind}{}", app.id()), Some(&body)).await.map(drop)
}
