//! Lets a command that waits for something outlast a restart or a failover of the server.

use std::time::{Duration, Instant};

use meros_sdk::http::StatusCode;

use crate::failure::Failure;

/// How long the server may be away.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(250);
const PASSING: [StatusCode; 3] =
    [StatusCode::BAD_GATEWAY, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];

/// Repeats `read`, which must change nothing, until there is an answer. The server must have answered before.
pub async fn outlast<T>(mut read: impl AsyncFnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match read().await {
            Err(failure) if is_outage(&failure) && began.elapsed() >= OUTAGE_MAX => {
                return Err(failure
                    .hint("only the wait has ended: what was asked for is stored, and goes on"));
            }
            Err(failure) if is_outage(&failure) => tokio::time::sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}

pub fn is_outage(failure: &Failure) -> bool {
    !failure.is_answer() || PASSING.iter().any(|it| failure.has_status(*it))
}
