//! Pauses between attempts that keep failing.

use std::time::Duration;

/// Each pause is twice as long as the one before, up to a limit.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first }
    }

    pub fn next_pause(&mut self) -> Duration {
        let doubled = self.next.saturating_mul(2).min(self.longest);
        std::mem::replace(&mut self.next, doubled)
    }

    /// Call it after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }

    /// The pause after an attempt that has failed. A success needs none, and resets the pauses.
    pub fn pause_if(&mut self, has_failed: bool) -> Option<Duration> {
        if !has_failed {
            self.reset();
        }
        has_failed.then(|| self.next_pause())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_begin_again_after_a_success() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        let failures = [true, true, true, true, true, false, true];
        let pauses = failures.map(|it| backoff.pause_if(it).map(|pause| pause.as_secs()));
        assert_eq!(pauses, [Some(1), Some(2), Some(4), Some(5), Some(5), None, Some(1)]);
    }
}
