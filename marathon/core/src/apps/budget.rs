//! The disruption budget: how many instances must stay available during drains, rebalancing and
//! preemption. Updates follow the upgrade strategy instead.

use serde::{Deserialize, Serialize};

use super::{RunSpec, Share};

/// A disruption budget. Percentages are of the wanted number of instances, rounded up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Budget {
    /// So many instances stay available.
    MinAvailable(Share),
    /// At most so many of the wanted instances are missing.
    MaxUnavailable(Share),
}

impl RunSpec {
    /// Whether an instance has to end before its replacement starts, outside of updates.
    pub fn stops_first(&self) -> bool {
        self.global
            || self.ordered.is_some()
            || self.has_exclusive_volumes()
            || self.upgrade.maximum_over_capacity == 0.0
    }

    /// How many of `wanted` instances must stay available when one is stopped voluntarily.
    ///
    /// The default is the minimum health capacity. An app that stops first may always spare one
    /// instance by default, because none of its instances could move otherwise. An ordered app spares just that one.
    pub fn min_available(&self, wanted: usize) -> usize {
        match self.budget {
            Some(Budget::MinAvailable(share)) => share.of(wanted),
            Some(Budget::MaxUnavailable(share)) => wanted.saturating_sub(share.of(wanted)),
            None if self.ordered.is_some() => wanted.saturating_sub(1),
            None => {
                let healthy = (wanted as f64 * self.upgrade.minimum_health_capacity).ceil();
                (healthy as usize).min(wanted.saturating_sub(usize::from(self.stops_first())))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::UpgradeStrategy;
    use crate::apps::tests::app;

    #[test]
    fn the_budget_is_the_given_one_or_follows_from_the_upgrade_strategy() {
        for (budget, min_health, over, wanted, required) in [
            (None, 1.0, 1.0, 4, 4),
            (None, 0.5, 1.0, 3, 2),
            (None, 1.0, 0.0, 4, 3),
            (None, 0.5, 0.0, 1, 0),
            (Some(Budget::MinAvailable(Share::Count(9))), 0.0, 0.0, 4, 4),
            (Some(Budget::MinAvailable(Share::Percent(50))), 1.0, 1.0, 5, 3),
            (Some(Budget::MaxUnavailable(Share::Count(0))), 0.0, 0.0, 4, 4),
            (Some(Budget::MaxUnavailable(Share::Percent(25))), 1.0, 1.0, 5, 3),
        ] {
            let upgrade = UpgradeStrategy {
                minimum_health_capacity: min_health,
                maximum_over_capacity: over,
            };
            let spec = RunSpec { budget, upgrade, ..app("/a", 1) };
            assert_eq!(spec.min_available(wanted), required, "{budget:?} {upgrade:?} {wanted}");
        }
    }
}
