//! `/sessions/upgrade`: GET shows what the host runs, PUT hands it a package, and POST restarts one of its roles.
//!
//! A package becomes root's program, so the caller needs the rights of the cluster's admin. The orders are in the
//! query, which the audit log keeps.

use std::io;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use http::{Method, StatusCode};
use meros_api::upgrades::{PACKAGE_BYTES_MAX, PACKAGE_MEDIA_TYPE};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::ContainerId;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;
use tracing::info;

use super::answer::{forbidden, invalid, lacks};
use super::transfers::{ROOT, required};
use super::{Answer, Api, Request};
use crate::upgrade_step::{Reply, Step};

/// A stalled upload must not keep other commands from the host.
const UPLOAD_PAUSE_MAX: Duration = Duration::from_secs(60);

impl Api {
    pub(super) async fn upgrade(&self, request: &Request) -> Result<Answer, Answer> {
        self.admit_upgrade(request)?;
        let step = match request.method {
            Method::GET => Step::start(&["show".to_owned()]).map_err(failed)?,
            Method::PUT => receive_package(request).await?,
            Method::POST => {
                required(request, "role")?;
                start(request, "restart", &["role", "sha256", "timeout"])?
            }
            _ => {
                let refusal = Answer::empty(StatusCode::METHOD_NOT_ALLOWED);
                return Err(refusal.with("allow", "GET, PUT, POST"));
            }
        };
        match step.reply().await.map_err(failed)? {
            Reply::Accepted(installation) => Ok(Answer::json(&json!(installation), None)),
            Reply::Busy => {
                Err(Answer::text(StatusCode::LOCKED, "Another command is at work on this host"))
            }
            Reply::Refused(why) => Err(Answer::text(StatusCode::CONFLICT, why)),
        }
    }

    fn admit_upgrade(&self, request: &Request) -> Result<(), Answer> {
        let by_hand = || Answer::text(StatusCode::NOT_IMPLEMENTED, "This agent was set up by hand");
        if !self.guard.is_cluster() {
            return Err(by_hand());
        }
        // No executor has this container.
        let container = ContainerId::parse("upgrade").expect("it is plain").to_proto();
        self.access(request, Some(&container))?;
        if request.caller.principal.is_none() {
            return Err(forbidden("upgrade this host without a credential"));
        }
        for (action, object) in [
            (Action::UpdateSystem, Object::Path(meros_api::upgrades::PATH)),
            (Action::LaunchStandaloneContainer, Object::User(ROOT)),
        ] {
            if !self.may(request, action, &object) {
                return Err(lacks(action, "upgrade this host"));
            }
        }
        if self.upgrades_host { Ok(()) } else { Err(by_hand()) }
    }
}

async fn receive_package(request: &Request) -> Result<Step, Answer> {
    required(request, "sha256")?;
    let body = request.records.as_ref();
    let body = body.ok_or_else(|| invalid(format!("Expecting {PACKAGE_MEDIA_TYPE}")))?;
    // The server reads no more of a body than this header says.
    let length = request.header("content-length").and_then(|it| it.parse::<usize>().ok());
    if length.ok_or_else(|| Answer::empty(StatusCode::LENGTH_REQUIRED))? > PACKAGE_BYTES_MAX {
        let refusal = format!("A package may have {} MiB", PACKAGE_BYTES_MAX >> 20);
        return Err(Answer::text(StatusCode::PAYLOAD_TOO_LARGE, refusal));
    }
    let (mut step, mut chunks) =
        (start(request, "receive", &["sha256"])?, body.take_chunks().await);
    let stalled = |_| Answer::empty(StatusCode::REQUEST_TIMEOUT);
    while let Some(chunk) =
        timeout(UPLOAD_PAUSE_MAX, chunks.try_next()).await.map_err(stalled)?.map_err(invalid)?
    {
        if let Some(input) = step.input() {
            // A step that has refused reads nothing, and a client that still writes would miss its reply.
            let _ = input.write_all(&chunk).await;
        }
    }
    Ok(step)
}

/// Passes these `parameters` of the query on as options, which the step checks.
fn start(request: &Request, step: &str, parameters: &[&str]) -> Result<Step, Answer> {
    let option = |name: &&str| Some(format!("--{name}={}", request.query.filled(name)?));
    let options = parameters.iter().filter_map(option);
    let arguments = Vec::from_iter([step.to_owned()].into_iter().chain(options));
    info!(principal = ?request.caller.principal, ?arguments, "run a step of an upgrade");
    Step::start(&arguments).map_err(failed)
}

fn failed(error: io::Error) -> Answer {
    match error.kind() {
        // An argument has a zero byte, or is too long.
        io::ErrorKind::InvalidInput | io::ErrorKind::ArgumentListTooLong => invalid(error),
        _ => Answer::text(StatusCode::INTERNAL_SERVER_ERROR, format!("The step failed: {error}")),
    }
}
