//! Has the store's leader shorten long histories, so that a small cluster's disk stays small.

use std::time::Duration;

use meros_master_store::Usage;
use tokio::time::{Instant, sleep};

use super::handle::StoreHandle;

/// Changes stay at least so long, for watchers and for requests that are repeated.
const RECENT: Duration = Duration::from_secs(30);
/// A pause after each step, as a multiple of its duration. Without it, every commit of a large batch waits for a step.
const PAUSE_FACTOR: u32 = 2;

/// Runs on every master, and never completes while the store runs.
pub async fn trim_histories(store: StoreHandle) {
    let mut usage = store.usage();
    while usage.wait_for(Usage::may_need_trimming).await.is_ok() {
        let (term, now) = (store.shared.leader_term(), store.trimmings(0).await);
        sleep(RECENT).await;
        if let Some(earlier) = now
            && term.is_some_and(|it| store.shared.leader_term() == Some(it))
        {
            trim(&store, earlier.revision).await;
        }
        if usage.changed().await.is_err() {
            return;
        }
    }
}

/// `None`: this master leads no more, or is busy. The next change of the store brings another attempt.
async fn trim(store: &StoreHandle, through: u64) -> Option<()> {
    loop {
        let ops = store.trimmings(through).await?.ops;
        if ops.is_empty() {
            return Some(());
        }
        let began = Instant::now();
        for op in ops {
            store.apply(op, 0).await.ok()?.ok()?;
        }
        store.shared.caught_up().await;
        sleep(began.elapsed() * PAUSE_FACTOR).await;
    }
}
