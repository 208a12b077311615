//! Applies the options to all apps and pods in a group, for one deployment.
//!
//! Options that make sense only for one app, such as `--image`, are refused. An option that removes
//! something applies to the members that have it, and `--replicas` to those that aren't global.

use meros_cli_shared::failure::Failure;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::{ChangeRequest, Edit, Flags, Found, Kind};

/// The route that takes pods beside apps.
const WITH_PODS: &str = "/v2/members";

/// # Errors
/// The group is empty, or one member can't have an option.
pub(super) fn edits(flags: &Flags, group: &Found) -> Result<Vec<Edit>, Failure> {
    let mut edits = Vec::new();
    for member in group.members() {
        flags.typed.check(&member)?;
        let id = member.id.clone();
        let mut edit = flags.edit(member).map_err(|failure| failure.about(&id))?;
        if edit.draft.is_global() && flags.typed.first_of("--replicas").is_some() {
            keep_instances(&mut edit);
        }
        edits.push(edit);
    }
    match edits.is_empty() {
        true => Err(Failure::new(format!("there are no apps or pods in {}", group.id))),
        false => Ok(edits),
    }
}

/// As with `meros app scale`, a group's number of instances isn't that of its global members.
fn keep_instances(edit: &mut Edit) {
    let count = edit.before.instances();
    edit.draft.edit("--replicas").instances.set(count);
    match edit.before.kind {
        Kind::Pod => edit.body["scaling"]["instances"] = count.into(),
        _ => edit.body["instances"] = count.into(),
    }
}

pub(super) fn request(edits: &[Edit]) -> ChangeRequest<'static> {
    let bodies = |kind| {
        Vec::from_iter(of_kind(edits, kind).map(|edit| {
            let mut body = edit.body.clone();
            body["id"] = json!(edit.before.id);
            body
        }))
    };
    let (path, body) = match (bodies(Kind::App), bodies(Kind::Pod)) {
        (apps, pods) if pods.is_empty() => ("/v2/apps", Value::from(apps)),
        (apps, pods) => (WITH_PODS, json!({"apps": apps, "pods": pods})),
    };
    ChangeRequest {
        method: Method::PATCH,
        path: path.to_owned(),
        body: Some(body),
        apps: edits.iter().map(|it| it.before.id.clone()).collect(),
        name_field: &|_| None,
    }
}

/// The member and the option for a path in that request, such as `/pods(1)/environment`.
pub(super) fn option(edits: &[Edit], path: &str) -> Option<String> {
    let (list, rest) = path.split_once('(')?;
    let (index, rest) = rest.split_once(')')?;
    let kind = if list == "/pods" { Kind::Pod } else { Kind::App };
    let edit = of_kind(edits, kind).nth(index.parse().ok()?)?;
    Some(format!("{}: {}", edit.before.id, edit.option(rest).as_deref().unwrap_or(rest)))
}

fn of_kind(edits: &[Edit], kind: Kind) -> impl Iterator<Item = &Edit> {
    edits.iter().filter(move |it| it.before.kind == kind)
}
