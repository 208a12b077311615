//! How much history a namespace keeps once its changes are no longer recent.
//!
//! Only the leader asks, before it proposes. No operation depends on this rule, so releases may differ in it.

use std::sync::Arc;

use crate::namespace::Namespace;
use crate::{Op, State, Usage};

/// A namespace with more rows keeps as much as those take: a watcher that is further behind lists them faster.
const KEPT_BYTES_MIN: u64 = 8 << 20;
/// About what a transaction takes besides the rows that it has replaced.
const TRANSACTION_BYTES: u64 = 256;
/// For each operation, so that none keeps the store busy for long.
const REMOVED_MAX: usize = 2_000;
const REMOVED_BYTES_MAX: u64 = 256 << 10;

impl Usage {
    /// False: [`State::trimmings`] has nothing to do.
    pub fn may_need_trimming(&self) -> bool {
        weight(self) > KEPT_BYTES_MIN
    }
}

impl State {
    /// The next operations that shorten long histories. They remove nothing after the revision `through`.
    pub fn trimmings(&self, through: u64) -> Vec<Op> {
        let trimming = |(name, namespace): (&Arc<str>, &Namespace)| {
            let through = last_removed(namespace, through)?;
            Some(Op::Compact { namespace: Arc::clone(name), through })
        };
        self.namespaces.iter().filter_map(trimming).collect()
    }
}

fn last_removed(namespace: &Namespace, through: u64) -> Option<u64> {
    let excess = weight(&namespace.usage()).checked_sub(namespace.bytes.max(KEPT_BYTES_MIN))?;
    let mut excess = excess.min(REMOVED_BYTES_MAX);
    // The last transaction always stays.
    let removable = namespace.history.len().saturating_sub(1).min(REMOVED_MAX);
    let old = namespace.history.iter().take(removable).take_while(|it| it.revision <= through);
    let removed = old.take_while(|transaction| {
        let is_needed = excess > 0;
        excess = excess.saturating_sub(transaction.bytes_before() + TRANSACTION_BYTES);
        is_needed
    });
    removed.last().map(|it| it.revision)
}

fn weight(usage: &Usage) -> u64 {
    usage.history_bytes + usage.history_revisions * TRANSACTION_BYTES
}
