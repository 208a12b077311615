//! Timers of a core. A timer has one time: setting it again moves it.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::time::Mono;

/// All pending timers, by time.
#[derive(Debug)]
pub struct Timers<T, At = Mono> {
    by_time: BTreeSet<(At, T)>,
    set: BTreeMap<T, At>,
}

impl<T, At> Default for Timers<T, At> {
    fn default() -> Self {
        Self { by_time: BTreeSet::new(), set: BTreeMap::new() }
    }
}

impl<T: Ord + Clone, At: Ord + Copy> Timers<T, At> {
    /// Sets `timer` to `at`, whatever it was set to before.
    pub fn set(&mut self, timer: T, at: At) {
        self.cancel(&timer);
        self.by_time.insert((at, timer.clone()));
        self.set.insert(timer, at);
    }

    /// Sets `timer` to `at`, unless it is set.
    pub fn set_once(&mut self, timer: T, at: At) {
        if !self.set.contains_key(&timer) {
            self.set(timer, at);
        }
    }

    /// Makes sure that `timer` is not set.
    pub fn cancel(&mut self, timer: &T) {
        if let Some((timer, at)) = self.set.remove_entry(timer) {
            self.by_time.remove(&(at, timer));
        }
    }

    /// Takes out the earliest timer that is due.
    pub fn take_due(&mut self, now: At) -> Option<T> {
        let (at, _) = self.by_time.first()?;
        if *at > now {
            return None;
        }
        let (_, timer) = self.by_time.pop_first()?;
        self.set.remove(&timer);
        Some(timer)
    }

    /// When the next one is due.
    pub fn next(&self) -> Option<At> {
        self.by_time.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_come_out_in_order_of_their_last_times() {
        let at = Mono::from_nanos;
        let mut timers = Timers::default();
        timers.set("reconcile", at(5));
        timers.set("scalecheck", at(3));
        timers.set("reconcile", at(2));
        timers.set_once("reconcile", at(1));
        timers.set("refilltokens", at(1));
        timers.cancel(&"refilltokens");
        assert_eq!(timers.next(), Some(at(2)));
        assert_eq!(timers.take_due(at(1)), None);
        assert_eq!(timers.take_due(at(9)), Some("reconcile"));
        assert_eq!(timers.take_due(at(9)), Some("scalecheck"));
        assert_eq!(timers.take_due(at(9)), None);
    }
}
