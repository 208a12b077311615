//! Pauses between attempts that keep failing.

use std::time::Duration;

/// Each pause is longer than the one before, up to a limit.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    next: Duration,
    factor: f64,
}

impl Backoff {
    /// The pauses double.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, next: first, factor: 2.0 }
    }

    /// They grow by a fifth instead, so that the end of an outage is noticed soon.
    #[must_use]
    pub const fn gentle(self) -> Self {
        Self { factor: 1.2, ..self }
    }

    /// Replaces the next pause, which may exceed the limit: for a failure that won't pass soon.
    pub fn postpone(&mut self, pause: Duration) {
        self.next = pause;
    }

    pub fn next_pause(&mut self) -> Duration {
        let longer = self.next.mul_f64(self.factor).min(self.longest);
        std::mem::replace(&mut self.next, longer)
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

    #[test]
    fn a_postponement_holds_once() {
        let mut backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(9)).gentle();
        assert_eq!([(); 2].map(|()| backoff.next_pause().as_secs()), [5, 6]);
        backoff.postpone(Duration::from_secs(30));
        assert_eq!([(); 2].map(|()| backoff.next_pause().as_secs()), [30, 9]);
    }
}
