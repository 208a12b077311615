//! Names the app, pod or group whose id is in the way. Marathon's refusal only states the rule.

use meros_api::workload::Workload;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_proto::phrase::ID_TAKEN;
use serde_json::Value;

/// Replaces `failure` if it is the refusal of a taken id among `wanted`, the ids in a request to `path`.
pub(super) async fn explain(
    marathon: &Api,
    failure: Failure,
    path: &str,
    wanted: &[String],
) -> Failure {
    if !ID_TAKEN.is_in(&failure.to_string()) {
        return failure;
    }
    let stored = marathon::definitions(marathon).await.unwrap_or_default();
    let kind_of = |it: &Workload| if it.as_app().is_some() { Kind::App } else { Kind::Pod };
    let existing = Vec::from_iter(stored.iter().map(|it| (kind_of(it), it.id())));
    let is_pods = path.starts_with("/v2/pods") || path.starts_with("/v2/preview/pods");
    let kind = if is_pods { Kind::Pod } else { Kind::App };
    let with_existing =
        wanted.iter().find_map(|id| existing.iter().find_map(|other| between((kind, id), *other)));
    let among_wanted = || {
        let pairs = wanted.iter().flat_map(|id| wanted.iter().map(move |group| (id, group)));
        let (id, group) = pairs.into_iter().find(|(id, group)| is_in(id, group))?;
        let what = format!("{group} can't be both an app or pod and the group of {id}");
        Some(Failure::new(what).hint("choose another id for one of them"))
    };
    with_existing.or_else(among_wanted).unwrap_or(failure)
}

/// The command that removes an app or pod.
pub fn removal_command(kind: Kind, id: &str) -> String {
    format!("`meros {} remove {id}`", kind.name())
}

/// The kind of the object that has exactly this id, unless it is a group.
pub async fn owner(marathon: &Api, id: &str) -> Option<Kind> {
    for (kind, collection) in [(Kind::App, "apps"), (Kind::Pod, "pods")] {
        let found = marathon.get::<Value>(&path_in(collection, id)).await;
        if found.is_ok_and(|it| it["app"]["id"] == id || it["id"] == id) {
            return Some(kind);
        }
    }
    None
}

fn between((kind, id): (Kind, &str), (other_kind, other): (Kind, &str)) -> Option<Failure> {
    let (name, other_name) = (kind.name(), other_kind.name());
    let what = if is_in(other, id) {
        let what = format!("the {name} {id} can't be created: {id} is the group of {other}");
        return Some(Failure::new(what).hint("choose another id"));
    } else if is_in(id, other) {
        format!("the {other_name} {other} exists, and {id} needs a group of that name")
    } else if id == other && kind != other_kind {
        format!("the {other_name} {other} exists, and the {name} can't have the same id")
    } else {
        return None;
    };
    let hint =
        format!("choose another id, or remove it with {}", removal_command(other_kind, other));
    Some(Failure::new(what).hint(hint))
}

fn is_in(id: &str, group: &str) -> bool {
    id.strip_prefix(group).is_some_and(|rest| rest.starts_with('/'))
}
