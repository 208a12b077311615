//! Waits at other masters for the leader's successor. See [`meros_proto::succession`].

use std::collections::BTreeSet;

use futures_util::future::select_all;
use meros_proto::succession::{ANSWER_TIMEOUT, PAUSE, TERM_HEADER, is_later, path_after};
use tokio::time::sleep;

use super::address::Address;
use super::discovery::DiscoveredMasters;
use crate::http::{HttpClient, Limits};

/// Returns when another master knows the leader of a later term than `term`, in which `leader` leads.
pub(super) async fn replaced(
    leader: &Address,
    term: u64,
    configured: &[Address],
    discovered: &DiscoveredMasters,
) {
    let client = HttpClient::with_limits(Limits { answer: ANSWER_TIMEOUT, ..Limits::default() });
    let mut discovered = discovered.subscribe();
    loop {
        let mut others = BTreeSet::from_iter(discovered.borrow_and_update().iter().cloned());
        others.extend(configured.iter().cloned());
        others.remove(leader);
        let waits = others.iter().map(|master| Box::pin(wait_at(&client, master, term)));
        tokio::select! {
            _ = async { select_all(waits).await }, if !others.is_empty() => return,
            // The caller keeps the sender.
            _ = discovered.changed() => {}
        }
    }
}

async fn wait_at(client: &HttpClient, master: &Address, term: u64) {
    let url = master.url(&path_after(term));
    while !client.get(&url).await.is_ok_and(|answer| is_later(answer.header(TERM_HEADER), term)) {
        sleep(PAUSE).await;
    }
}
