//! How long to wait before the next master is tried.
//!
//! All known masters at once, then quickly in turn for as long as an election may take, then with
//! full jitter, from 1 s doubling to 1 min, so that a cluster's agents don't come all together.

use std::time::Duration;

use meros_runtime::follow::Pauses;
use rand::{Rng, RngExt};

/// Between two quick turns, over all masters.
const QUICK: Duration = Duration::from_millis(100);
/// Quick turns over all masters: together longer than an election of masters takes.
const QUICK_TURNS: usize = 30;
const CEILING_MIN: Duration = Duration::from_secs(1);
const CEILING_MAX: Duration = Duration::from_secs(60);

/// The waits of one outage.
#[derive(Debug)]
pub struct Backoff {
    /// Since the agent was last registered.
    failures: usize,
    /// How many are tried in turn.
    masters: usize,
}

impl Backoff {
    /// The waits of an agent that was never registered.
    pub const FIRST: Self = Self { failures: 0, masters: 1 };

    /// So many masters are known now.
    pub fn set_masters(&mut self, count: usize) {
        self.masters = count.max(1);
    }

    /// The masters are there: nothing is gained by asking quickly.
    pub fn go_slowly(&mut self) {
        self.failures = self.failures.max((QUICK_TURNS + 1) * self.masters - 1);
    }

    /// How long to wait after another attempt that failed.
    pub fn next_wait(&mut self, rng: &mut impl Rng) -> Duration {
        let masters = self.masters;
        self.failures += 1;
        let turn = self.failures / masters;
        match turn {
            0 => Duration::ZERO,
            1..=QUICK_TURNS => QUICK / u32::try_from(masters).unwrap_or(u32::MAX),
            // One wait a turn, before its first master.
            _ if !self.failures.is_multiple_of(masters) => Duration::ZERO,
            slow => {
                let doubled = 1 << (slow - QUICK_TURNS - 1).min(16);
                rng.random_range(Duration::ZERO..=(CEILING_MIN * doubled).min(CEILING_MAX))
            }
        }
    }
}

impl Pauses for Backoff {
    fn draw(&mut self) -> Duration {
        self.next_wait(&mut rand::rng())
    }

    fn start_over(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    #[test]
    fn a_lost_master_is_looked_for_quickly_and_then_ever_more_seldom() {
        for masters in [1, 3] {
            let (mut backoff, mut rng) = (Backoff::FIRST, StdRng::seed_from_u64(7));
            backoff.set_masters(masters);
            let waits: Vec<Duration> =
                (0..masters * 60).map(|_| backoff.next_wait(&mut rng)).collect();
            assert_eq!(
                waits.iter().take(masters - 1).max().copied().unwrap_or_default(),
                Duration::ZERO
            );
            let quick: Duration = waits[..masters * QUICK_TURNS].iter().sum();
            assert!(quick > Duration::from_secs(2) && quick < Duration::from_secs(4), "{quick:?}");
            let slow = &waits[masters * (QUICK_TURNS + 1)..];
            assert!(slow.iter().all(|wait| *wait <= CEILING_MAX), "{slow:?}");
            assert!(slow.iter().any(|wait| *wait > Duration::from_secs(20)), "{slow:?}");
            backoff.start_over();
            assert!(backoff.next_wait(&mut rng) <= QUICK);
            backoff.go_slowly();
            let waits: Vec<Duration> =
                (0..masters * 10).map(|_| backoff.next_wait(&mut rng)).collect();
            let is_slow = |wait: &Duration| *wait > QUICK;
            assert!(waits.iter().filter(|wait| is_slow(wait)).count() >= 8, "{waits:?}");
        }
    }
}
