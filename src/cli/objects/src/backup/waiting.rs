//! Waits for a run, a verification or a restore, also through a change of the leader.

use std::time::{Duration, Instant};

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// How long the masters may be without a leader that answers.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Posts to `path`, and after each loss of the answer to `again`, which starts no second piece of work. `master` has
/// just answered, and has no timeout.
pub(super) async fn post_until_answered<T: DeserializeOwned>(
    master: &Api,
    [mut path, again]: [&str; 2],
    body: &Value,
) -> Result<T, Failure> {
    loop {
        match master.unless_silent(master.post(path, Some(body))).await {
            Some(Err(failure)) if is_passing(&failure) => {}
            Some(answer) => return answer,
            None => {}
        }
        let hint = "the masters go on with it when they are back: see `meros status`";
        until_led(master).await.map_err(|failure| failure.hint(hint))?;
        path = again;
    }
}

async fn until_led(master: &Api) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        match master.get::<Value>("/objects/pauses").await {
            Err(failure)
                if (is_passing(&failure) || !failure.is_answer())
                    && began.elapsed() < LEADER_WAIT_MAX => {}
            answer => return answer.map(drop),
        }
    }
}

/// Whether another leader may answer differently.
fn is_passing(failure: &Failure) -> bool {
    let statuses =
        [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];
    failure.is_unanswered || statuses.into_iter().any(|status| failure.has_status(status))
}
