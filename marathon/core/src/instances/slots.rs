//! Numbers the instances of an app from 1, for `{{.Task.Slot}}`.
//!
//! A new instance takes over the number of one that it replaces, so that both use the same volumes.
//! As in Swarm, the two share it while both run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Instance;
use crate::apps::RunSpec;

/// How firmly a number is held, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Hold {
    Free,
    /// By an instance that is ending, or is being replaced as unreachable.
    Ending,
    /// By an instance of another revision.
    Outdated,
    /// Free, but above the number of instances.
    Beyond,
    Taken,
}

/// The numbers for new instances of `spec` beside `others`, the best first. None if it has no slots.
pub(crate) fn vacant<'a>(
    spec: &RunSpec,
    wanted: usize,
    others: impl Iterator<Item = &'a Arc<Instance>>,
) -> std::vec::IntoIter<u32> {
    if !spec.has_slots() {
        return Vec::new().into_iter();
    }
    let (mut held, mut count) = (BTreeMap::new(), 0);
    let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
    for (instance, slot) in others.filter_map(|it| Some((it, it.slot?))) {
        let hold = match instance.counts() {
            // It keeps its number with its data.
            _ if instance.reservation.is_some() || instance.has_state() => Hold::Taken,
            false if slot > wanted => Hold::Beyond,
            false => Hold::Ending,
            true if instance.spec.revision() != spec.revision() => Hold::Outdated,
            true => Hold::Taken,
        };
        held.entry(slot).and_modify(|it: &mut Hold| *it = hold.max(*it)).or_insert(hold);
        count += 1;
    }
    for slot in 1..=wanted.saturating_add(count) {
        held.entry(slot).or_insert(if slot <= wanted { Hold::Free } else { Hold::Beyond });
    }
    let mut all = Vec::from_iter(held.into_iter().filter(|it| it.1 != Hold::Taken));
    all.sort_by_key(|(slot, hold)| (*hold, *slot));
    Vec::from_iter(all.into_iter().map(|(slot, _)| slot)).into_iter()
}

/// The numbers that several of `instances` have.
pub(crate) fn shared<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>) -> BTreeSet<u32> {
    let mut seen = BTreeSet::new();
    instances.filter_map(|it| it.slot).filter(|slot| !seen.insert(*slot)).collect()
}
