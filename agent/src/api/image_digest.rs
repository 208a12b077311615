//! `/sessions/image-digest`: what a tag means now, by this agent's mirrors, certificates and logins.
//!
//! The caller decides whether a namespace's rules apply, so it needs the right to start any image here.

use std::time::Duration;

use http::{Method, StatusCode};
use meros_api::images::{CurrentDigest, DigestQuestion};
use meros_images::{ImageName, KEPT_VOLUMES_MAX, PullRequest, Settings, look_up};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::ContainerId;
use tokio::time::timeout;

use super::answer::{invalid, lacks};
use super::transfers::ROOT;
use super::{Answer, Api, Request};

/// A user waits, and can do without the answer.
const LOOKUP_TIME: Duration = Duration::from_secs(10);

impl Api {
    pub(super) async fn image_digest(&self, request: &Request) -> Result<Answer, Answer> {
        if request.method != Method::POST {
            return Err(Answer::empty(StatusCode::METHOD_NOT_ALLOWED).with("allow", "POST"));
        }
        // No executor has this container.
        let nobody = ContainerId::parse("images").expect("it is plain").to_proto();
        let (access, _) = self.access(request, Some(&nobody))?;
        if !self.may(request, Action::LaunchStandaloneContainer, &Object::User(ROOT)) {
            return Err(lacks(Action::LaunchStandaloneContainer, "look up images"));
        }
        let DigestQuestion { image, confined } =
            serde_json::from_slice(&request.body).map_err(|why| invalid(why.to_string()))?;
        let pull = PullRequest {
            name: ImageName::parse(&image).map_err(invalid)?,
            platform: None,
            credentials: None,
            force: true,
            is_confined: confined,
        };
        let settings =
            Settings { retry_time: Duration::ZERO, ..access.containerizer.image_settings() };
        let found = timeout(LOOKUP_TIME, look_up(settings, &pull)).await;
        match found.unwrap_or_else(|_| Err(std::io::Error::other("its registry doesn't answer"))) {
            Ok(found) => {
                let (digest, config) = found.unzip();
                let volumes = config.and_then(|it| it.volumes).unwrap_or_default().into_keys();
                let current = CurrentDigest {
                    digest: digest.map(|it| it.to_string()),
                    volumes: volumes.take(KEPT_VOLUMES_MAX).collect(),
                };
                Ok(Answer::json(&serde_json::json!(current), None))
            }
            Err(why) => Err(Answer::text(StatusCode::CONFLICT, why.to_string())),
        }
    }
}
