//! How a frontend's connections are divided among its backends.

use std::net::SocketAddr;

use meros_services::names;

/// The slots of a pool with affinity, and the most that weights may add up to.
const SLOTS: usize = 1_024;

/// Each connection goes to one slot, and a backend has slots according to its weight.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Pool {
    pub(super) slots: Vec<SocketAddr>,
    /// The client's address chooses the slot, instead of chance.
    pub(super) has_affinity: bool,
}

pub(super) struct Backend<'a> {
    /// The same on all hosts.
    pub(super) key: &'a str,
    pub(super) address: SocketAddr,
    /// Not 0.
    pub(super) weight: u32,
}

impl Pool {
    /// Takes turns among the backends, so that the proxy's round robin does too.
    pub(super) fn weighted(backends: &[Backend<'_>]) -> Self {
        let divisor = backends.iter().fold(0, |divisor, it| gcd(divisor, it.weight as usize));
        let total = backends.iter().map(|it| it.weight as usize).sum::<usize>();
        let unit = divisor.max(total.div_ceil(SLOTS));
        let count = |backend: &Backend<'_>| (backend.weight as usize / unit).max(1);
        let rounds = 0..backends.iter().map(count).max().unwrap_or(0);
        let slots = rounds.flat_map(|round| backends.iter().filter(move |it| round < count(it)));
        Self { slots: slots.map(|backend| backend.address).collect(), has_affinity: false }
    }

    /// Weighted rendezvous hashing: when a backend comes or goes, only its own clients move.
    pub(super) fn with_affinity(backends: &[Backend<'_>]) -> Self {
        let seeds = Vec::from_iter(backends.iter().map(|backend| names::digest(backend.key)));
        let owner = |slot: usize| {
            let score = |(backend, seed): (&Backend<'_>, &u64)| {
                let uniform =
                    ((mix(seed.wrapping_add(slot as u64)) >> 11) + 1) as f64 / (1_u64 << 53) as f64;
                (uniform.ln() / f64::from(backend.weight), backend.address)
            };
            Some(backends.iter().zip(&seeds).map(score).max_by(|a, b| a.0.total_cmp(&b.0))?.1)
        };
        Self { slots: (0..SLOTS).filter_map(owner).collect(), has_affinity: true }
    }
}

/// The finaliser of SplitMix64.
fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

fn gcd(a: usize, b: usize) -> usize {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backends(weights: &[u32]) -> Vec<Backend<'static>> {
        let backend = |((key, port), weight): ((_, u16), &u32)| Backend {
            key,
            address: ([192, 0, 2, 1], port).into(),
            weight: *weight,
        };
        ["a", "b", "c", "d"].into_iter().zip(0..).zip(weights).map(backend).collect()
    }

    fn shares(pool: &Pool, count: usize) -> Vec<usize> {
        (0..count)
            .map(|port| pool.slots.iter().filter(|it| usize::from(it.port()) == port).count())
            .collect()
    }

    #[test]
    fn slots_follow_the_weights_and_leave_no_backend_out() {
        for (weights, expected) in [
            (&[5, 5][..], &[1, 1][..]),
            (&[90, 10], &[9, 1]),
            (&[1_000, 1_000, 1], &[500, 500, 1]),
            (&[], &[]),
        ] {
            assert_eq!(shares(&Pool::weighted(&backends(weights)), weights.len()), expected);
        }
    }

    #[test]
    fn a_new_backend_takes_only_its_own_share_of_clients() {
        let [before, after] =
            [&[1, 1, 2][..], &[1, 1, 2, 4]].map(|it| Pool::with_affinity(&backends(it)));
        assert!(
            before.slots.iter().zip(&after.slots).all(|(old, new)| old == new || new.port() == 3)
        );
        for (share, expected) in shares(&after, 4).into_iter().zip([128, 128, 256, 512]) {
            assert!(share.abs_diff(expected) < 50, "{share} instead of {expected}");
        }
    }
}
