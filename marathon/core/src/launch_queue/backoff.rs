//! Growing pauses between launches of an app that fails.
//!
//! Kept per app and configuration: scaling keeps a delay, a changed definition starts without. Not
//! on record: a restart of Marathon starts without.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now, Timestamp};

use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::version::Version;
use crate::view::DelayLeft;

/// Back-off delays by app and configuration. During an update both revisions may be failing.
#[derive(Debug, Default)]
pub(crate) struct Delays {
    of: BTreeMap<PathId, BTreeMap<Version, Delay>>,
}

#[derive(Debug)]
struct Delay {
    /// The configuration that failed.
    config: Version,
    /// The present length of the pause.
    length: Duration,
    /// When the pause began.
    since: Mono,
    /// When the pause last grew. Tasks launched before that fail in the same round.
    grew: Timestamp,
}

/// When a delay ends and when it is forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Times {
    /// When launches go on.
    pub(crate) over: Mono,
    /// When it is as if nothing had failed.
    pub(crate) forgotten: Mono,
}

impl Delays {
    /// Notes that a task failed that was `launched` then: the first pause, or a longer one.
    /// Instances that fail together count as one failure.
    pub(crate) fn failed(&mut self, now: Now, launched: Timestamp, spec: &RunSpec) -> Times {
        let delay = Delay::after(self.find(spec), now, launched, spec);
        let mut times = delay.times(spec);
        // The next task can only prove itself after the pause.
        times.forgotten = times.forgotten + delay.length;
        self.of.entry(spec.id.clone()).or_default().insert(spec.revision(), delay);
        times
    }

    /// Notes that a launch came a step further: a pause that there is begins anew.
    pub(crate) fn went_on(&mut self, now: Mono, spec: &RunSpec) -> Option<Times> {
        let delay = self.of.get_mut(&spec.id)?.get_mut(&spec.revision())?;
        delay.since = now;
        Some(delay.times(spec))
    }

    /// Forgets an app's delays. Returns their configurations.
    pub(crate) fn forget(&mut self, app: &PathId) -> Vec<Version> {
        self.of.remove(app).unwrap_or_default().into_keys().collect()
    }

    /// Forgets the delay of one configuration.
    pub(crate) fn forget_one(&mut self, app: &PathId, config: Version) {
        if self.of.get_mut(app).is_some_and(|all| all.remove(&config).is_some() && all.is_empty()) {
            self.of.remove(app);
        }
    }

    /// Whether launches of `spec` have to wait.
    pub(crate) fn holds(&self, now: Mono, spec: &RunSpec) -> bool {
        self.end(spec).is_some_and(|end| now < end)
    }

    /// Until when they have to.
    pub(crate) fn end(&self, spec: &RunSpec) -> Option<Mono> {
        self.find(spec).map(|delay| delay.since + delay.length)
    }

    /// The delay of `spec`, for showing.
    pub(crate) fn left(&self, now: Now, spec: &RunSpec) -> Option<DelayLeft> {
        let delay = self.find(spec)?;
        let left = (delay.since + delay.length).since(now.mono);
        Some(DelayLeft { until: now.wall + left, length: delay.length })
    }

    fn find(&self, spec: &RunSpec) -> Option<&Delay> {
        self.of.get(&spec.id)?.get(&spec.revision())
    }
}

/// The back-offs of a global app, which has one for each agent.
#[derive(Debug, Default)]
pub(crate) struct AgentDelays {
    of: BTreeMap<AgentId, Delay>,
    /// The ends that [`AgentDelays::take_ended`] hasn't reported.
    ends: BTreeSet<Mono>,
}

impl AgentDelays {
    /// Notes that a task failed on `agent` that was `launched` then.
    pub(crate) fn failed(
        &mut self,
        now: Now,
        launched: Timestamp,
        spec: &RunSpec,
        agent: &AgentId,
    ) {
        let is_recent = |delay: &&Delay| now.wall <= launched + spec.backoff.max.max(delay.length);
        let delay = Delay::after(self.find(agent, spec).filter(is_recent), now, launched, spec);
        self.ends.insert(delay.since + delay.length);
        self.of.insert(agent.clone(), delay);
    }

    /// Until when launches of `spec` on `agent` wait, or waited.
    pub(crate) fn end(&self, agent: &AgentId, spec: &RunSpec) -> Option<Mono> {
        self.find(agent, spec).map(|delay| delay.since + delay.length)
    }

    pub(crate) fn next_end(&self) -> Option<Mono> {
        self.ends.first().copied()
    }

    /// Whether a back-off has ended since the last call.
    pub(crate) fn take_ended(&mut self, now: Mono) -> bool {
        self.ends.extract_if(..=now, |_| true).count() > 0
    }

    pub(crate) fn forget(&mut self, agent: &AgentId) {
        self.of.remove(agent);
    }

    /// Returns whether there were any.
    pub(crate) fn clear(&mut self) -> bool {
        !std::mem::take(self).of.is_empty()
    }

    fn find(&self, agent: &AgentId, spec: &RunSpec) -> Option<&Delay> {
        self.of.get(agent).filter(|delay| delay.config == spec.version_info.last_config_change)
    }
}

impl Delay {
    /// The delay after a failure: the first, or a longer one than `before`.
    fn after(before: Option<&Self>, now: Now, launched: Timestamp, spec: &RunSpec) -> Self {
        let backoff = &spec.backoff;
        let (length, grew) = match before {
            None => (backoff.initial, now.wall),
            Some(delay) if launched < delay.grew => (delay.length, delay.grew),
            Some(delay) => {
                let longer =
                    Duration::try_from_secs_f64(delay.length.as_secs_f64() * backoff.factor);
                // A product beyond all durations is beyond the longest pause, too.
                (longer.unwrap_or(backoff.max), now.wall)
            }
        };
        let config = spec.version_info.last_config_change;
        Self { config, length: length.min(backoff.max), since: now.mono, grew }
    }

    fn times(&self, spec: &RunSpec) -> Times {
        // A task that lives longer than the longest pause is not one that fails to start.
        let lives = spec.backoff.max.max(self.length) + Duration::from_millis(1);
        Times { over: self.since + self.length, forgotten: self.since + lives }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::tests::app;

    fn at(seconds: u64) -> Mono {
        Mono::from_nanos(seconds * 1_000_000_000)
    }

    impl Delays {
        /// A task fails as soon as it is launched.
        fn crashed(&mut self, mono: Mono, spec: &RunSpec) -> Times {
            let wall = Timestamp::from_nanos(mono.as_nanos());
            self.failed(Now { mono, wall }, wall, spec)
        }
    }

    #[test]
    fn the_pause_grows_by_its_factor_up_to_the_longest() {
        let spec = app("/a", 1);
        let mut delays = Delays::default();
        let mut pauses = Vec::new();
        for _ in 0..45 {
            let over = delays.crashed(at(100), &spec).over;
            pauses.push(over.since(at(100)).as_secs_f64());
        }
        for (nth, seconds) in [(0, 1.0), (1, 1.15), (2, 1.3225), (3, 1.520_875), (4, 1.749_006)] {
            assert!((pauses[nth] - seconds).abs() < 1e-5, "failure {nth}: {}", pauses[nth]);
        }
        assert!(pauses[40] < 300.0);
        assert_eq!(pauses[41], 300.0);
        assert_eq!(pauses[44], 300.0);
    }

    #[test]
    fn a_step_further_begins_the_pause_anew_and_a_long_life_ends_it() {
        let spec = app("/a", 1);
        let mut delays = Delays::default();
        assert_eq!(delays.went_on(at(1), &spec), None);
        delays.crashed(at(1), &spec);
        assert!(delays.holds(at(1), &spec));
        assert!(!delays.holds(at(2), &spec));
        let times = delays.went_on(at(10), &spec).unwrap();
        assert_eq!(times.over, at(11));
        assert!(times.forgotten > at(310) && times.forgotten < at(311));
        assert_eq!(delays.forget(&spec.id).len(), 1);
        assert!(!delays.holds(at(10), &spec));
    }

    #[test]
    fn scaling_keeps_a_delay_and_another_configuration_has_none() {
        let mut spec = app("/a", 1);
        let mut delays = Delays::default();
        delays.crashed(at(1), &spec);
        spec.instances = 5;
        spec.version_info.last_scaling = Version::from_millis(9);
        assert!(delays.holds(at(1), &spec));
        spec.version_info.last_config_change = Version::from_millis(9);
        assert!(!delays.holds(at(1), &spec));
        assert_eq!(delays.crashed(at(1), &spec).over, at(2));
    }

    #[test]
    fn the_first_pause_is_no_longer_than_the_longest() {
        let mut spec = app("/a", 1);
        spec.backoff.max = Duration::from_millis(500);
        let over = Delays::default().crashed(at(1), &spec).over;
        assert_eq!(over.since(at(1)), Duration::from_millis(500));
    }

    #[test]
    fn instances_that_fail_together_count_once() {
        let (spec, mut delays) = (app("/a", 20), Delays::default());
        for (launched, pause_ms) in [(0, 1_000), (10, 1_150)] {
            let now = Now {
                mono: at(launched + 1),
                wall: Timestamp::from_millis(launched * 1_000 + 1_000),
            };
            for _ in 0..20 {
                let over = delays.failed(now, Timestamp::from_millis(launched * 1_000), &spec).over;
                assert_eq!(over.since(now.mono).as_millis(), pause_ms);
            }
        }
    }

    #[test]
    fn the_longest_pause_is_remembered_beyond_its_end() {
        let mut spec = app("/a", 1);
        spec.backoff.initial = spec.backoff.max;
        let times = Delays::default().crashed(at(0), &spec);
        assert!(times.forgotten > times.over + spec.backoff.max);
    }
}
