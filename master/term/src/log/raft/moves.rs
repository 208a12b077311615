//! Masters that change their addresses.
//!
//! A member names its address whenever it connects, and the leader records it. That is enough while one of two masters
//! knows where the other is. After all have moved, [`look_for_peers`] introduces them.
//!
//! Invariant: two hosts never vote under one id. A member has moved only if nobody answers for it where it was.

use std::time::Duration;

use futures_util::future::join_all;
use meros_master_raft::MemberId;
use meros_proto::raft::Member;
use meros_runtime::tls::connect::MasterConnector;
use tokio::time::{sleep, timeout};

use super::node::{Node, RaftStatus};
use super::peer_connection::{self, PEER_TIMEOUT};
use super::state_machine::StateMachine;

/// Leaves time for the answer to the member that waits for the result.
const PROBE_TIMEOUT: Duration = Duration::from_millis(PEER_TIMEOUT.as_millis() as u64 / 2);
const SEARCH_PAUSE: Duration = Duration::from_secs(1);

/// Greets the other members at each of `addresses` whenever the group has no leader. Never returns.
pub async fn look_for_peers<M: StateMachine>(node: Node<M>, addresses: Vec<String>) {
    let mut status = node.status();
    while status.wait_for(|status| *status == RaftStatus::Electing).await.is_ok() {
        let members = Vec::from_iter(node.membership().borrow().votes.keys().copied());
        let others = members.into_iter().filter(|id| *id != node.id());
        let places = others.flat_map(|id| addresses.iter().map(move |address| (id, address)));
        join_all(places.map(|(id, address)| answers(&node, id, address))).await;
        sleep(SEARCH_PAUSE).await;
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
    // Earlier releases name none.
    Some(answer.from.map_or_else(|| address.to_owned(), |from| from.address))
}
