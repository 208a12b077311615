//! Sends the core's writes of claims to the master. The core learns the result from the mirror, and repeats them.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use meros_sdk::http::{Method, StatusCode};
use meros_service_core::ClaimWrite;
use serde_json::json;
use tokio::sync::mpsc;
use tracing::{debug, warn};

use crate::OperatorClient;
use crate::objects::path_of;
use crate::operator::Outcome;

/// The writes that may wait. Others are dropped.
pub(crate) const WAITING_MAX: usize = 16_384;
const AT_ONCE: usize = 16;

pub(crate) async fn write_all(master: Arc<OperatorClient>, mut writes: mpsc::Receiver<ClaimWrite>) {
    let master = &*master;
    let one = |write: ClaimWrite| async move {
        if let Err(error) = send(master, &write).await {
            debug!(%error, claim = write.key.name, "a claim was not written");
        }
    };
    stream::poll_fn(|context| writes.poll_recv(context)).for_each_concurrent(AT_ONCE, one).await;
}

async fn send(
    master: &OperatorClient,
    ClaimWrite { key, version, claim }: &ClaimWrite,
) -> Outcome<()> {
    let path = path_of(key)?;
    let answer = match claim {
        Some(claim) => {
            let body = json!({"version": version, "spec": claim}).to_string();
            master.send(Method::PUT, &path, body.into()).await?
        }
        None => {
            master.send(Method::DELETE, &format!("{path}&version={version}"), Vec::new()).await?
        }
    };
    // Others follow from an outdated mirror, or from a failover.
    let lasting = [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN];
    if lasting.contains(&answer.status) {
        warn!(claim = key.name, why = answer.text(), "the master refuses a claim on secrets");
    }
    if answer.status.is_success() { Ok(()) } else { Err(answer.text().into()) }
}
