//! Lets the tests of all crates wait for conditions with a timeout.

use std::time::{Duration, Instant};

/// This is much longer than anything in a test takes, even on a busy machine that is three times slower.
pub const PATIENCE: Duration = Duration::from_secs(90);

/// The pause between two checks of a condition is a tenth of the wait so far, within these bounds. On a busy
/// machine, constant checks would take the processor from what they wait for.
const PAUSE_MIN: Duration = Duration::from_millis(30);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Waits for a `bool` begin with this pause, because tests of one role react to their conditions at once.
const SHORT_PAUSE_MIN: Duration = Duration::from_millis(5);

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
            Err(_) => tokio::time::sleep(pause(began, PAUSE_MIN)).await,
        }
    }
}

/// Repeats `holds` until it returns `true`.
///
/// # Panics
/// After [`PATIENCE`], also if `holds` hangs.
pub async fn until_true(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    let checks = async {
        while !holds().await {
            tokio::time::sleep(pause(began, SHORT_PAUSE_MIN)).await;
        }
    };
    within_patience(what, checks).await;
}

/// Blocks the thread until `holds` returns `true`.
///
/// # Panics
/// After [`PATIENCE`].
#[track_caller]
pub fn block_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "waited {PATIENCE:?} for {what}");
        std::thread::sleep(pause(began, SHORT_PAUSE_MIN));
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

fn pause(began: Instant, least: Duration) -> Duration {
    (began.elapsed() / 10).clamp(least, PAUSE_MAX)
}
