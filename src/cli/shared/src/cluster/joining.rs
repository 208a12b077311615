//! What the cluster has of the networks that a new definition joins.

use meros_api::networks::Networks;
use meros_draft::networks::DEFAULT;
use meros_objects::kinds::network::Network;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_sdk::http::StatusCode;

use crate::client::api::Api;
use crate::client::credential::Credential;
use crate::client::session::encoded;
use crate::failure::Failure;
use crate::objects::{Objects, namespace_of};

const SUMMARY: &str = "/networks?summary=true";
const SUBJECT: &str = "the cluster's networks";

/// Whether a new app or project joins networks. It keeps that choice, so no failure is silent.
///
/// With a token or a key the masters must answer. Other users may work with the frameworks alone, and get a warning.
pub async fn is_default(master: &str) -> Result<bool, Failure> {
    match has_pool(master).await {
        Err(failure) if is_closed(&failure) && !needs_master() => {
            errln!(
                "warning: no master says whether the cluster has networks, so containers join \
                 none: {}",
                failure.what()
            );
            Ok(false)
        }
        answer => answer.map_err(|it| it.about(SUBJECT)),
    }
}

/// Whether a request has failed because this user works with the frameworks alone, and no master answers or lets them in.
pub fn lacks_masters(failure: &Failure) -> bool {
    (failure.is_unanswered || failure.is_answer() && is_closed(failure)) && !needs_master()
}

fn needs_master() -> bool {
    matches!(Credential::chosen(), Some(Credential::Token(_) | Credential::Key(_)))
}

/// A master of Mesos has no such path.
async fn has_pool(master: &str) -> Result<bool, Failure> {
    match Api::master(master).get::<Networks>(SUMMARY).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(false),
        summary => Ok(summary?.enabled),
    }
}

fn is_closed(failure: &Failure) -> bool {
    let statuses = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
    !failure.is_answer() || statuses.iter().any(|it| failure.has_status(*it))
}

/// With a pool, refuses a name that is neither a network in the namespace of the app or job `id`, nor an agent's.
pub async fn check(master: &str, id: &str, names: &[&str]) -> Result<(), Failure> {
    let found = first_missing(master, id, names).await?;
    found.map_or(Ok(()), |(name, namespace)| Err(missing(&name, &namespace)))
}

/// The name that [`check`] refuses, with the namespace.
pub async fn first_missing(
    master: &str,
    id: &str,
    names: &[&str],
) -> Result<Option<(String, String)>, Failure> {
    if names.iter().all(|it| *it == DEFAULT) {
        return Ok(None);
    }
    match has_pool(master).await {
        Ok(true) => {}
        Err(failure) if !is_closed(&failure) => return Err(failure.about(SUBJECT)),
        _ => return Ok(None),
    }
    let namespace = namespace_of(master, id).await?;
    let networks = Objects::new(master, Network::KIND, Some(namespace.clone())).all().await?;
    for name in names.iter().filter(|it| **it != DEFAULT) {
        let of_agents = format!("{SUMMARY}&onAgents={}", encoded(name));
        if networks.iter().all(|it| it.key.name != *name)
            && Api::master(master).get::<Networks>(&of_agents).await?.on_agents != Some(true)
        {
            return Ok(Some(((*name).to_owned(), namespace)));
        }
    }
    Ok(None)
}

pub fn missing(name: &str, namespace: &str) -> Failure {
    let (place, option) = match namespace {
        DEFAULT_NAMESPACE => Default::default(),
        _ => (format!(" in the namespace {namespace}"), format!(" --namespace {namespace}")),
    };
    Failure::new(format!("there is no network {name}{place}"))
        .hint(format!("`meros network create {name}{option}` creates it"))
}
