//! When a host replaces its key. Pure.
//!
//! Only the leader passes the new key on, and a peer whose agent is down doesn't learn it. Either would cut members off.
//! So the host first asks the leader, which answers if the peers are connected. After one more period it asks without
//! regard to them, or one lost peer would keep the key forever.

use std::time::Duration;

/// The longest pause between two questions.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// In one period, at least.
const QUESTIONS: u32 = 4;

#[derive(Debug)]
pub(super) struct Rotation {
    period: Duration,
    /// The key's age from which the next question is due.
    next_question: Duration,
    /// The leader has just agreed.
    pub(super) is_allowed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    Ask { needs_peers: bool },
    Rotate,
}

impl Rotation {
    pub(super) fn new(period: Duration) -> Self {
        Self { period, next_question: period, is_allowed: false }
    }

    /// What to do now with a key of this age.
    pub(super) fn step(&mut self, age: Duration) -> Step {
        if std::mem::take(&mut self.is_allowed) && age >= self.period {
            self.next_question = self.period;
            Step::Rotate
        } else if age >= self.next_question {
            self.next_question = age.saturating_add(PAUSE_MAX.min(self.period / QUESTIONS));
            Step::Ask { needs_peers: age < self.period.saturating_mul(2) }
        } else {
            Step::Wait
        }
    }

    /// The time until the next question.
    pub(super) fn wait(&self, age: Duration) -> Duration {
        self.next_question.saturating_sub(age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_replaced_only_with_consent_and_waits_for_peers_for_one_more_period() {
        let (mut rotation, seconds) = (Rotation::new(Duration::from_secs(40)), Duration::from_secs);
        let ask = |needs_peers| Step::Ask { needs_peers };
        let steps = [39, 40, 49, 70, 80, 900].map(|age| rotation.step(seconds(age)));
        assert_eq!(steps, [Step::Wait, ask(true), Step::Wait, ask(true), ask(false), ask(false)]);
        assert_eq!(rotation.wait(seconds(901)), seconds(9));
        // The second consent is a late answer about the former key.
        for (age, expected) in [(901, Step::Rotate), (1, Step::Wait)] {
            rotation.is_allowed = true;
            assert_eq!(rotation.step(seconds(age)), expected);
        }
    }
}
