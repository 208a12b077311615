//! The reserved resources and persistent volumes in an agent's object of `/slaves`.

use meros_draft::json::{items, text};
use serde_json::{Value, json};

/// What a resource is once its volume is destroyed.
pub fn without_volume(resource: &Value) -> Value {
    let mut plain = resource.clone();
    match resource["disk"].get("source") {
        Some(source) => plain["disk"] = json!({"source": source}),
        None => drop(plain.as_object_mut().and_then(|it| it.remove("disk"))),
    }
    plain
}

/// Endpoints show a reservation in its old form too, which a request must not have beside the new one.
pub fn as_request(resource: &Value) -> Value {
    let mut resource = resource.clone();
    if let Some(fields) = resource.as_object_mut().filter(|it| it.contains_key("reservations")) {
        fields.retain(|key, _| key != "role" && key != "reservation");
    }
    resource
}

/// The volumes in an agent's object of `/slaves`.
pub fn all(agent: &Value) -> impl Iterator<Item = &Value> {
    reserved(agent).filter(|it| !name(it).is_empty())
}

/// All of its reserved resources.
pub fn reserved(agent: &Value) -> impl Iterator<Item = &Value> {
    let by_role = agent["reserved_resources_full"].as_object();
    by_role.into_iter().flat_map(|roles| roles.values()).flat_map(items)
}

pub fn name(volume: &Value) -> &str {
    text(&volume["disk"]["persistence"]["id"])
}

/// In MiB.
pub fn size(volume: &Value) -> f64 {
    volume["scalar"]["value"].as_f64().unwrap_or_default()
}
