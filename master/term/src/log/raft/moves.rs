//! Masters that change their addresses.
//!
//! A member names its address whenever it connects, and the leader records it. That is enough while one of two masters
//! knows where the other is. After they have swapped addresses, or all have moved, [`look_for_peers`] introduces them.
//!
//! Invariant: two hosts never vote under one id. A member has moved only if nobody answers for it where it was.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use meros_master_raft::MemberId;
use meros_proto::raft::Member;
use meros_runtime::tls::connect::MasterConnector;
use tokio::time::timeout;

use super::driver::Membership;
use super::node::{Node, RaftStatus};
use super::peer_connection::{self, PEER_TIMEOUT};
use super::state_machine::StateMachine;

/// Leaves time for the answer to the member that waits for the result.
const PROBE_TIMEOUT: Duration = Duration::from_millis(PEER_TIMEOUT.as_millis() as u64 / 2);
/// Longer than an election takes.
const SEARCH_PAUSE: Duration = Duration::from_secs(3);

/// While the group has no leader, greets the other members at `given` and wherever any member has been. Never returns.
pub async fn look_for_peers<M: StateMachine>(node: Node<M>, given: Vec<String>) {
    let (mut status, is_electing) =
        (node.status(), |status: &RaftStatus| *status == RaftStatus::Electing);
    while status.wait_for(is_electing).await.is_ok() {
        if timeout(SEARCH_PAUSE, status.wait_for(|status| !is_electing(status))).await.is_ok() {
            continue;
        }
        let Membership { addresses, recorded_addresses, votes, .. } =
            node.membership().borrow().clone();
        let all = BTreeSet::from_iter(given.iter().chain(&addresses).chain(&recorded_addresses));
        let others = votes.into_keys().filter(|id| *id != node.id());
        let places = others.flat_map(|id| all.iter().map(move |address| (id, *address)));
        join_all(places.map(|(id, address)| answers(&node, id, address))).await;
    }
}

/// The address at which `member` still answers, if it names another one: then the caller is a copy of it.
pub(super) async fn original_of<M: StateMachine>(
    node: &Node<M>,
    member: &Member,
) -> Option<String> {
    let known = node.members().ok()?.all.into_iter().find(|it| it.member.id == member.id)?.member;
    let has_moved = !known.address.is_empty() && known.address != member.address;
    let answer =
        has_moved.then(|| timeout(PROBE_TIMEOUT, answers(node, known.id, &known.address)))?;
    // A member that has several addresses answers at all of them, and names the same one.
    let named = answer.await.ok()??;
    (named != member.address).then_some(known.address)
}

/// The address that the member `id` names, if it is at `address`. It learns this member's address in turn.
async fn answers<M: StateMachine>(node: &Node<M>, id: MemberId, address: &str) -> Option<String> {
    let connector = MasterConnector::new(node.identities().borrow().clone());
    let (_, answer) =
        peer_connection::greet(&connector, address, node.opening(id).ok()?).await.ok()?;
    answer.from.map(|from| from.address)
}
