//! A histogram of the time until requests are answered.

use serde::{Deserialize, Serialize};

/// One count for each of [`Latencies::BOUNDS_MS`], and one for slower answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latencies([u32; 14]);

impl Latencies {
    pub const BOUNDS_MS: [u32; 13] =
        [1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000];

    /// Missing counts are zero, and further ones are ignored.
    pub fn new(counts: &[u32]) -> Self {
        Self(std::array::from_fn(|at| counts.get(at).copied().unwrap_or(0)))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, more)| *own = own.saturating_add(more));
    }

    /// In milliseconds, interpolated within its bucket, and at most the last bound.
    pub(crate) fn quantile(&self, share: f64) -> Option<f64> {
        let counts = self.0.map(f64::from);
        let mut rank = Some(counts.iter().sum::<f64>() * share).filter(|it| *it > 0.0)?;
        let mut lower = 0.0;
        for (count, upper) in counts.into_iter().zip(Self::BOUNDS_MS.map(f64::from)) {
            if rank <= count {
                return Some(lower + (upper - lower) * rank / count);
            }
            (rank, lower) = (rank - count, upper);
        }
        Some(lower)
    }
}
