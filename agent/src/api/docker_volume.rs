//! `/docker-volume?name=NAME`: GET says whether the daemon has that volume. POST, with a `grant`, makes it the data of
//! the cluster's volume of that name.
//!
//! The daemon's volumes belong to no tenant, so both need the right to change that volume in the namespace `default`.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use http::{Method, StatusCode};
use meros_agent_storage::volumes::granted_namespace;
use meros_api::hosts::DockerVolume;
use meros_images::Digest;
use meros_plugin_api::authz::{Action, Object};
use meros_runtime::http::media;
use meros_runtime::spawn::spawn;
use meros_volumes::Reference;
use serde_json::json;

use super::answer::{invalid, lacks};
use super::transfers::required;
use super::{Answer, Api, Request};

const NAMESPACE: &str = "default";

impl Api {
    pub(super) async fn docker_volume(&self, request: &Request) -> Result<Answer, Answer> {
        let name = required(request, "name")?;
        let grant = request.query.filled("grant");
        let reference = Reference::parse(name, grant.map(|it| ("grant", it))).map_err(invalid)?;
        let stored = Object::Stored { kind: "volume", namespace: Some(NAMESPACE), name };
        if !self.may(request, Action::UpdateObject, &stored) {
            return Err(lacks(Action::UpdateObject, "take over Docker's volumes"));
        }
        let volumes = self.volumes.clone().ok_or_else(|| invalid("This agent has no volumes"))?;
        let failed = |why| Answer::text(StatusCode::CONFLICT, format!("volume '{name}': {why}"));
        match request.method {
            Method::GET => {
                let found = volumes.find_in_docker(name).await.map_err(failed)?;
                Ok(Answer::json(
                    &json!(DockerVolume { data: found.map(|it| self.identify(&it)) }),
                    None,
                ))
            }
            Method::POST => {
                let grant = grant.filter(|_| granted_namespace(&reference) == Some(NAMESPACE));
                let grant =
                    grant.ok_or_else(|| invalid("Expecting a 'grant' of the namespace default"))?;
                // A task of its own, so that a client that leaves interrupts no step.
                let adopted = spawn(volumes.adopt(reference.name, grant.to_owned())).await;
                adopted.unwrap_or_else(|panic| Err(panic.to_string())).map_err(failed)?;
                Ok(Answer::empty(StatusCode::NO_CONTENT))
            }
            _ => {
                let refusal = media::unexpected_method("GET", &request.method);
                Err(Answer::text(StatusCode::METHOD_NOT_ALLOWED, refusal)
                    .with("allow", "GET, POST"))
            }
        }
    }

    /// The same text on all agents that share a daemon.
    fn identify(&self, directory: &Path) -> String {
        let file = directory.metadata().ok().map(|it| (it.dev(), it.ino()));
        Digest::of(format!("{} {directory:?} {file:?}", self.host.boot_id).as_bytes())
            .hex()
            .to_owned()
    }
}
