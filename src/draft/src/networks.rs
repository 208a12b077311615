//! The container networks of an app or a job.

use serde_json::{Value, json};

use crate::Draft;
use crate::json::{items, text};

/// The cluster network that each namespace has.
pub const DEFAULT: &str = "default";

/// The entry of `networks` for the cluster's [`DEFAULT`]. Its label keeps the app off a Docker daemon's bridge.
pub fn cluster_default() -> Value {
    let mut entry = named(DEFAULT);
    entry["labels"] = json!({ meros_proto::labels::CLUSTER_NETWORK: "true" });
    entry
}

/// An entry of `networks`.
pub fn named(name: &str) -> Value {
    json!({ "mode": "container", "name": name })
}

/// The names among an app's `networks`.
pub fn names(networks: &Value) -> impl Iterator<Item = &str> {
    items(networks).filter_map(|it| it["name"].as_str())
}

/// Makes the `networkNames` of port mappings fit the networks. Of several, Marathon wants one for each host port.
pub fn assign_ports(draft: &mut Draft, option: &str) {
    let joined = Vec::from_iter(names(draft.get("networks")).map(str::to_owned));
    let mappings = draft.get("container")["portMappings"].clone();
    for (index, mapping) in items(&mappings).enumerate() {
        let before = Vec::from_iter(items(&mapping["networkNames"]).map(text));
        let mut after = before.clone();
        after.retain(|name| joined.iter().any(|it| it == name));
        if joined.len() > 1 && !mapping["hostPort"].is_null() {
            after = vec![after.first().copied().unwrap_or(&joined[0])];
        }
        if after != before {
            draft.edit("container", option)["portMappings"][index]["networkNames"] = json!(after);
        }
    }
}

/// Names the networks in a job's `task.docker`. A single one has a field of its own.
pub fn set_of_job(docker: &mut Value, names: &[String]) {
    match names {
        [] => {}
        [only] => docker["network"] = json!(only),
        all => docker["networks"] = json!(all),
    }
}
