//! Why a request failed, and when it is sent again.
//!
//! After 408, 429, a server error or a broken connection, a request is repeated for a minute, and
//! never sooner than `Retry-After`. If that lies beyond the minute, the pull fails at once. Any
//! progress of a download restarts the minute. A host that has never answered gets five attempts.

use std::io;
use std::time::{Duration, SystemTime};

use reqwest::Response;
use reqwest::header::RETRY_AFTER;
use tokio::time::Instant;

/// Before the first retry; it doubles.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A host that has never answered is more often a mistyped name than a restart.
const UNREACHABLE_RETRIES: u32 = 4;

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) error: io::Error,
    pub(super) retry: Retry,
    /// The server has answered TLS with something else.
    pub(super) is_plain_text: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    Never,
    /// The host has not answered yet.
    Briefly,
    /// Not before so long, as the server asked.
    After(Duration),
}

/// The failures of one request since it last made progress.
pub(super) struct Backoff {
    patience: Duration,
    failures: u32,
    first: Option<Instant>,
}

impl Failure {
    pub(super) fn new(retry: Retry, message: impl Into<String>) -> Self {
        Self { error: io::Error::other(message.into()), retry, is_plain_text: false }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self { error, retry: Retry::Never, is_plain_text: false }
    }
}

impl Retry {
    pub(super) const SOON: Self = Self::After(Duration::ZERO);

    /// For an answer that is no success.
    pub(super) fn of(response: &Response) -> Self {
        let asked = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok());
        match response.status().as_u16() {
            501 | 505 => Self::Never,
            408 | 429 | 500.. => Self::After(asked.and_then(wait_of).unwrap_or_default()),
            _ => Self::Never,
        }
    }
}

impl Backoff {
    pub(super) fn new(patience: Duration) -> Self {
        Self { patience, failures: 0, first: None }
    }

    /// When to try again. The error is that of the last attempt.
    pub(super) fn next(
        &mut self,
        Failure { error, retry, .. }: Failure,
    ) -> io::Result<(Instant, String)> {
        let now = Instant::now();
        let left = self.patience.saturating_sub(now - *self.first.get_or_insert(now));
        let asked = match retry {
            _ if left.is_zero() => return Err(error),
            Retry::Briefly if self.failures < UNREACHABLE_RETRIES => Duration::ZERO,
            Retry::After(asked) if asked <= left => asked,
            Retry::After(asked) => {
                let seconds = asked.as_secs();
                return Err(io::Error::other(format!("{error}; it asks to wait for {seconds} s")));
            }
            Retry::Never | Retry::Briefly => return Err(error),
        };
        let own = PAUSE_MAX.min(PAUSE * (1 << self.failures.min(10)));
        self.failures += 1;
        // Agents that were refused together must not return together.
        let chance = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_micros() % 256;
        Ok((now + own.min(left).max(asked) + own * chance / 1024, error.to_string()))
    }

    pub(super) fn reset(&mut self) {
        *self = Self::new(self.patience);
    }
}

/// `Retry-After` has seconds or a date.
fn wait_of(text: &str) -> Option<Duration> {
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.trim().parse().ok().map(Duration::from_secs).or_else(until)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds until the last attempt, and how many there were.
    async fn attempts(retry: Retry) -> (u64, usize) {
        let (mut backoff, began) = (Backoff::new(Duration::from_secs(60)), Instant::now());
        let mut count = 1;
        while let Ok((due, _)) = backoff.next(Failure::new(retry, "no")) {
            tokio::time::sleep_until(due).await;
            count += 1;
        }
        (began.elapsed().as_secs(), count)
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_repeated_for_a_minute_and_never_sooner_than_asked() {
        let after = |seconds| Retry::After(Duration::from_secs(seconds));
        assert_eq!(attempts(Retry::Never).await, (0, 1));
        assert_eq!(attempts(Retry::Briefly).await, (1, 5));
        assert_eq!(attempts(after(25)).await, (50, 3));
        assert_eq!(attempts(after(u64::MAX)).await, (0, 1));
        let (seconds, count) = attempts(Retry::SOON).await;
        assert!((60..63).contains(&seconds) && count < 15, "{count} in {seconds} s");
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        assert_eq!(wait_of("7"), Some(Duration::from_secs(7)));
        assert!(wait_of("Fri, 31 Dec 9999 23:59:59 GMT") > Some(PAUSE_MAX));
        assert_eq!(["Sun, 06 Nov 1994 08:49:37 GMT", "-1", "soon"].map(wait_of), [None; 3]);
    }
}
