//! What keeps an app's tasks from reaching others in the cluster's networks, for `meros app why`.

use std::collections::BTreeSet;

use meros_cli_objects::network::Hosts;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::joining;

const LINES_MAX: usize = 5;

/// Nothing if the master doesn't say. `names` are the networks of the app's or pod's definition.
pub(super) async fn problems(master: &str, names: &[&str], state: &AppState) -> Vec<String> {
    if names.is_empty() {
        return Vec::new();
    }
    let missing = joining::first_missing(master, state.id(), names).await.ok().flatten();
    let missing = missing.map(|(name, namespace)| {
        format!(
            "the network {name} doesn't exist in the namespace {namespace}, so it connects nothing and takes no \
             new task; `meros network create {name} --namespace {namespace}` creates it"
        )
    });
    let agents = BTreeSet::from_iter(state.details.tasks.iter().map(|task| task.agent_id.as_str()));
    let hosts = Hosts::read(&Api::master(master)).await.unwrap_or_default();
    let mut lines = Vec::from_iter(missing.into_iter().chain(hosts.problems_around(&agents)));
    if lines.len() > LINES_MAX {
        let more = format!("`meros network hosts` lists {} more problems", lines.len() - LINES_MAX);
        lines.splice(LINES_MAX.., [more]);
    }
    lines
}
