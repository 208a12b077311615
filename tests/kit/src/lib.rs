//! Lets the tests of all crates wait for conditions with a timeout.

use std::time::{Duration, Instant};

/// This is much longer than anything in a test takes, even on a busy machine that is three times slower.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The pause between two checks of a condition is a tenth of the wait so far, within these bounds. On a busy
/// machine, constant checks would take the processor from what they wait for.
const PAUSE_MIN: Duration = Duration::from_millis(30);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Repeats `look` until it succeeds.
///
/// # Panics
/// After [`PATIENCE`], with `what` and the last result.
pub async fn until<T, S: std::fmt::Display>(
    what: &str,
    look: impl AsyncFnMut() -> Result<T, S>,
) -> T {
    until_within(PATIENCE, what, look).await
}

/// The same with another timeout.
pub async fn until_within<T, S: std::fmt::Display>(
    patience: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> Result<T, S>,
) -> T {
    let began = Instant::now();
    loop {
        match look().await {
            Ok(found) => return found,
            Err(seen) if began.elapsed() > patience => {
                panic!("waited {patience:?} for {what}, and last saw {seen}")
            }
            Err(_) => tokio::time::sleep((began.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX)).await,
        }
    }
}

/// Waits for `event`.
///
/// # Panics
/// After [`PATIENCE`].
pub async fn within_patience<T>(what: &str, event: impl Future<Output = T>) -> T {
    let waited = tokio::time::timeout(PATIENCE, event).await;
    waited.unwrap_or_else(|_| panic!("waited {PATIENCE:?} for {what}"))
}
