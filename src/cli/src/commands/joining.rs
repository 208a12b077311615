//! What the cluster has of the networks that a new definition joins.

use meros_draft::networks::DEFAULT;
use meros_objects::kinds::network::Network;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_sdk::http::StatusCode;
use serde_json::Value;

use super::objects::{Objects, namespace_of};
use crate::client::api::Api;
use crate::client::session::encoded;
use crate::failure::Failure;

const SUMMARY: &str = "/networks?summary=true";

/// Whether the cluster has a pool of addresses. A user who works with the frameworks alone sees none.
pub(crate) async fn has_pool(master: &str) -> Result<bool, Failure> {
    let is_closed = |failure: &Failure| {
        let statuses = [StatusCode::NOT_FOUND, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
        !failure.is_answer() || statuses.iter().any(|it| failure.has_status(*it))
    };
    match Api::master(master).get::<Value>(SUMMARY).await {
        Ok(summary) => Ok(summary["enabled"] == true),
        Err(failure) if is_closed(&failure) => Ok(false),
        Err(failure) => Err(failure.about("the cluster's networks")),
    }
}

/// With a pool, refuses a name that is neither a network in the namespace of the app or job `id`, nor an agent's.
pub(crate) async fn check(master: &str, id: &str, names: &[&str]) -> Result<(), Failure> {
    if names.iter().all(|it| *it == DEFAULT) || !has_pool(master).await? {
        return Ok(());
    }
    let namespace = namespace_of(master, id).await?;
    let networks = Objects::new(master, Network::KIND, Some(namespace.clone())).all().await?;
    for name in names.iter().filter(|it| **it != DEFAULT) {
        let of_agents = format!("{SUMMARY}&onAgents={}", encoded(name));
        if networks.iter().all(|it| it.key.name != *name)
            && Api::master(master).get::<Value>(&of_agents).await?["onAgents"] != true
        {
            return Err(missing(name, &namespace));
        }
    }
    Ok(())
}

pub(crate) fn missing(name: &str, namespace: &str) -> Failure {
    let (place, option) = match namespace {
        DEFAULT_NAMESPACE => Default::default(),
        _ => (format!(" in the namespace {namespace}"), format!(" --namespace {namespace}")),
    };
    Failure::new(format!("there is no network {name}{place}"))
        .hint(format!("`meros network create {name}{option}` creates it"))
}
