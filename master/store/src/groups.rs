//! What the namespaces called `GROUP`, `GROUP.…` or `GROUP/…` take together.
//!
//! Only the leader asks, before it proposes. No operation depends on these rules, so releases may differ in them.

use std::cmp::Reverse;
use std::ops::Bound;
use std::sync::Arc;

use crate::namespace::Namespace;
use crate::{Op, State};

/// About what a row takes in memory, and an entry of the history.
const ROW_BYTES_MIN: u64 = 128;
/// So much more is removed than necessary, so that few transactions have to wait for that.
const COMPACTED_AHEAD_MAX: u64 = 256 << 10;

impl State {
    /// Their names and sizes. Small rows count for the memory that they take, and so do leases, which are stored
    /// with that name until they end, also without rows.
    pub fn sizes_below(&self, group: &str) -> Vec<(Arc<str>, u64)> {
        let size = |name: &str, it: &Namespace| {
            let leases = it.leases * (ROW_BYTES_MIN + name.len() as u64);
            it.bytes.max(it.rows.len() as u64 * ROW_BYTES_MIN) + leases
        };
        self.below(group).map(|(name, it)| (Arc::clone(name), size(name, it))).collect()
    }

    /// The operations that bring their histories within `most` bytes, apart from the last transaction of each. The
    /// largest history is cut first, and none far below an equal part.
    pub fn compactions_below(&self, group: &str, most: u64) -> Vec<Op> {
        let size = |it: &Namespace| it.history_bytes + it.history_entries * ROW_BYTES_MIN;
        let mut all = Vec::from_iter(self.below(group));
        let sum = all.iter().map(|it| size(it.1)).sum::<u64>();
        if sum <= most {
            return Vec::new();
        }
        let goal = most - (most / 4).min(COMPACTED_AHEAD_MAX);
        let (mut excess, part, mut ops) = (sum - goal, goal / all.len() as u64, Vec::new());
        all.sort_by_key(|it| Reverse(size(it.1)));
        for (name, namespace) in all {
            let wanted = excess.min(size(namespace).saturating_sub(part));
            let (mut freed, mut through) = (0, None);
            for transaction in
                namespace.history.iter().take(namespace.history.len().saturating_sub(1))
            {
                if freed >= wanted {
                    break;
                }
                freed += transaction.bytes_before() + transaction.entries() * ROW_BYTES_MIN;
                through = Some(transaction.revision);
            }
            excess = excess.saturating_sub(freed);
            ops.extend(through.map(|through| Op::Compact { namespace: Arc::clone(name), through }));
        }
        ops
    }

    fn below(&self, group: &str) -> impl Iterator<Item = (&Arc<str>, &Namespace)> {
        // These two separators are the characters before `0`.
        let (first, end) = (format!("{group}."), format!("{group}0"));
        let below =
            self.namespaces.range::<str, _>((Bound::Included(&*first), Bound::Excluded(&*end)));
        self.namespaces.get_key_value(group).into_iter().chain(below)
    }
}
