//! Creates a namespace, and on request makes it of the role, group and jobs that have its name.

use meros_namespaces::{Namespace, Privilege};
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::contents::{Addresses, Contents, items, text};
use super::namespaces;
use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::confirmation::Confirmation;

const ADOPT: &str = "--adopt takes it over, and shows first what restarts";

pub(super) async fn create(
    name: &str,
    spec: &Namespace,
    confirmation: Confirmation,
    addresses: Addresses<'_>,
) -> Result<(), Failure> {
    let all = namespaces(addresses.0);
    if all.get(name).await.is_ok() {
        return Err(Failure::new(format!("the namespace {name} exists already"))
            .hint("`meros namespace update` changes it"));
    }
    let mut contents = Contents::of(name, addresses).await?;
    let moved = Vec::from_iter(contents.apps.iter().filter(|it| text(&it.1["role"]) != name));
    if spec.adopt {
        contents.failures.pop().map_or(Ok(()), Err)?;
        preview(name, spec, &contents, &moved)?;
        confirmation.require(&format!("the members of {name} will own all that has this name"))?;
    } else if let found @ [_, ..] = &contents.summary()[..] {
        return Err(Failure::new(format!(
            "the namespace {name} would take over {}",
            found.join(", ")
        ))
        .hint(ADOPT));
    }
    for failure in &contents.failures {
        errln!("warning: apps or jobs with this name may exist: {}", failure.what());
    }
    let hinted = |it: Failure| match it.has_status(StatusCode::CONFLICT)
        && it.what().contains("take over")
    {
        true => it.hint(ADOPT),
        false => it,
    };
    outln!("{} is created", all.create(name, json!(spec)).await.map_err(hinted)?.key);
    let Some(marathon) = &contents.marathon else { return Ok(()) };
    let (method, path) = match contents.has_group {
        true => (Method::PATCH, format!("/v2/groups/{name}?force=true")),
        false => (Method::PUT, format!("/v2/groups/{name}")),
    };
    let mut failed = 0;
    for (kind, app) in moved {
        if let Err(failure) = move_app(marathon, kind, app, name).await {
            errln!(
                "{} stays in the role {}: {}",
                text(&app["id"]),
                text(&app["role"]),
                failure.what()
            );
            failed += 1;
        }
    }
    if failed > 0 {
        let hint =
            format!("change them or the namespace's settings, and then give them the role {name}");
        return Err(Failure::new("not all apps were adopted").hint(hint));
    }
    marathon.call(method, &path, Some(&json!({"enforceRole": true}))).await.map(drop)
}

fn preview(
    name: &str,
    spec: &Namespace,
    contents: &Contents,
    moved: &[&(&str, Value)],
) -> Result<(), Failure> {
    for (_, app) in moved {
        let (id, role) = (text(&app["id"]), text(&app["role"]));
        let mut volumes = items(&app["container"]["volumes"]).chain(items(&app["volumes"]));
        if volumes.any(|it| !it["persistent"].is_null()) {
            let what = format!(
                "{id} has persistent volumes in the role {role}, which can't move to {name}"
            );
            return Err(
                Failure::new(what).hint("move its data to another app, or choose another name")
            );
        }
        outln!("{id} restarts in the role {name}");
    }
    contents.jobs.iter().for_each(|id| outln!("job {id} runs in the role {name} from now on"));
    contents.frameworks.iter().for_each(|id| outln!("framework {id} keeps its tasks"));
    if !spec.has(Privilege::Host) {
        outln!("from their next start on, all tasks are restricted, unless --allow says otherwise");
    }
    Ok(())
}

async fn move_app(marathon: &Api, kind: &str, app: &Value, role: &str) -> Result<(), Failure> {
    // A pod can only be replaced.
    let (method, mut body) =
        if kind == "pods" { (Method::PUT, app.clone()) } else { (Method::PATCH, json!({})) };
    body["role"] = role.into();
    marathon.call(method, &format!("/v2/{kind}{}", text(&app["id"])), Some(&body)).await.map(drop)
}
