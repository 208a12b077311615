//! Counts failed sign-ins, by their source and the user that they name.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// All counts start anew after this time.
pub(crate) const PERIOD: Duration = Duration::from_secs(60);
/// Failures in a period, of one address with one user.
const FAILURES_MAX: u32 = 20;
/// The users that one address may fail with in a period. Further ones share a count.
const USERS_MAX: usize = 16;
/// The addresses that are counted in a period. Further ones share their counts.
const SOURCES_MAX: usize = 10_000;

#[derive(Default)]
pub struct Failures {
    began: Option<Instant>,
    /// Users by a hash, since callers choose their length.
    counts: HashMap<Option<IpAddr>, HashMap<Option<u64>, u32>>,
    hasher: RandomState,
}

impl Failures {
    pub const PERIOD: Duration = PERIOD;

    /// Whether `source` has used up its attempts for `user`.
    pub fn is_limited(&mut self, source: Option<IpAddr>, user: &str, now: Instant) -> bool {
        let (source, user) = self.key(source, user, now);
        self.counts.get(&source).and_then(|it| it.get(&user)).is_some_and(|it| *it >= FAILURES_MAX)
    }

    pub fn add(&mut self, source: Option<IpAddr>, user: &str, now: Instant) {
        let (source, user) = self.key(source, user, now);
        let count = self.counts.entry(source).or_default().entry(user).or_default();
        *count = count.saturating_add(1);
    }

    fn key(
        &mut self,
        source: Option<IpAddr>,
        user: &str,
        now: Instant,
    ) -> (Option<IpAddr>, Option<u64>) {
        if self.began.is_none_or(|began| now >= began + PERIOD) {
            (self.began, self.counts) = (Some(now), HashMap::new());
        }
        let source = source.map(network);
        let has_room = self.counts.len() < SOURCES_MAX || self.counts.contains_key(&source);
        let (source, user) = (source.filter(|_| has_room), Some(self.hasher.hash_one(user)));
        let users = self.counts.get(&source);
        let has_room = users.is_none_or(|it| it.len() < USERS_MAX || it.contains_key(&user));
        (source, user.filter(|_| has_room))
    }
}

/// A host with IPv6 can choose any address of its /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_limit_only_their_network_and_user_and_only_for_a_period() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        let at = |text: &str| text.parse().ok();
        for host in 0..FAILURES_MAX {
            assert!(!failures.is_limited(at("fd00::1"), "ann", now));
            failures.add(at(&format!("fd00::{host}")), "ann", now);
        }
        assert!(failures.is_limited(at("fd00::1"), "ann", now));
        assert!(!failures.is_limited(at("fd00::1"), "bob", now));
        assert!(!failures.is_limited(at("fd01::1"), "ann", now));
        assert!(!failures.is_limited(at("fd00::1"), "ann", now + PERIOD));
    }

    #[test]
    fn trying_many_users_is_limited_too() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        (0..100).for_each(|user| failures.add(None, &user.to_string(), now));
        assert!(failures.is_limited(None, "another", now));
    }
}
