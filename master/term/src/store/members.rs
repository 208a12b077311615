//! Keeps the membership of the store's Raft group equal to that of the registry's.
//!
//! So masters join and leave only once. The store's leader makes the changes. Then it transfers
//! leadership to the registry's leader, so that frameworks find both in one place.

use std::time::Duration;

use meros_master_raft::{MemberId, Progress};
use meros_proto::raft::Change;
use meros_proto::raft::change::Kind;
use tracing::info;

use super::state_machine::StoreStateMachine;
use crate::log::raft::{Members, Node, RaftStatus, Registry};

/// The groups must differ for this long before anything is changed, since this master may learn of
/// one group's changes later than of the other's.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// A member that lacks at most this many entries catches up almost immediately.
const CAUGHT_UP_WITHIN: u64 = 1_024;

/// The next step towards equal groups.
#[derive(Debug, Clone, PartialEq)]
enum MembershipStep {
    /// Done by the leader.
    Change(Change),
    /// Make this member the leader.
    TransferLeadership(MemberId),
}

/// Runs until the store's group has stopped.
pub(super) async fn follow(registry: Node<Registry>, store: Node<StoreStateMachine>) {
    let (mut registry_members, mut store_members, mut status) =
        (registry.membership(), store.membership(), store.status());
    let mut registry_status = registry.status();
    let next = || next_step(&registry.members().ok()?, &store.members().ok()?);
    while !matches!(*status.borrow_and_update(), RaftStatus::Ended(_)) {
        registry_members.mark_unchanged();
        store_members.mark_unchanged();
        registry_status.mark_unchanged();
        let Some(step) = next() else {
            // Can't fail: the nodes keep the senders.
            let _ = tokio::select! {
                changed = registry_members.changed() => changed,
                changed = store_members.changed() => changed,
                changed = status.changed() => changed,
                changed = registry_status.changed() => changed,
            };
            continue;
        };
        tokio::time::sleep(SETTLE_TIME).await;
        if next().as_ref() != Some(&step) {
            continue;
        }
        match step {
            // During a transfer nothing can be written, so the successor should catch up first.
            MembershipStep::TransferLeadership(successor)
                if !store.members().is_ok_and(|members| is_ready(&members, successor)) => {}
            MembershipStep::TransferLeadership(successor) => store.transfer(successor),
            MembershipStep::Change(change) => {
                let (kind, member) = (change.kind(), change.member.clone().unwrap_or_default());
                // Retried if refused.
                if store.change(change).await.is_ok() {
                    info!(
                        address = member.address,
                        ?kind,
                        "changed the state store's membership to match the registry's"
                    );
                }
            }
        }
    }
}

fn is_ready(store: &Members, successor: MemberId) -> bool {
    let is_caught_up = |it: &Progress| it.is_active && it.matched + CAUGHT_UP_WITHIN >= store.last;
    // A follower doesn't know what it lacks. It requests leadership only if the leader wouldn't
    // transfer it.
    successor == store.me
        || store.all.iter().any(|it| it.member.id == successor && is_caught_up(it))
}

fn next_step(registry: &Members, store: &Members) -> Option<MembershipStep> {
    let has_vote = |id| registry.all.iter().find(|it| it.member.id == id).map(|it| it.is_voter);
    // Members that were removed or not added yet don't act.
    let is_voter_here = has_vote(registry.me)?;
    let leader = store.leader?;
    if leader != store.me {
        // A leader that was removed from the registry's group would not transfer leadership.
        let is_removed = has_vote(leader).is_none();
        return (is_removed && is_voter_here)
            .then_some(MembershipStep::TransferLeadership(store.me));
    }
    let change = |kind: Kind, member| {
        Some(MembershipStep::Change(Change { kind: kind.into(), member: Some(member) }))
    };
    let known = |id| store.all.iter().find(|it| it.member.id == id);
    if let Some(gone) = store.all.iter().find(|it| has_vote(it.member.id).is_none()) {
        return change(Kind::Removed, gone.member.clone());
    }
    if let Some(new) = registry.all.iter().find(|it| known(it.member.id).is_none()) {
        return change(Kind::Learner, new.member.clone());
    }
    // Most learners are promoted automatically once they have caught up.
    let promoted = registry.all.iter().filter(|it| it.is_voter).find(|it| {
        known(it.member.id).is_some_and(|ours| !ours.is_voter && ours.is_active && ours.matched > 0)
    });
    if let Some(promoted) = promoted {
        return change(Kind::Voter, promoted.member.clone());
    }
    let successor = known(registry.leader?).filter(|it| it.is_voter && it.member.id != store.me);
    successor.map(|it| MembershipStep::TransferLeadership(it.member.id))
}

#[cfg(test)]
mod tests {
    use meros_proto::raft::Member;

    use super::*;

    /// A group as `me` sees it, with members and whether they vote.
    fn members(me: MemberId, leader: MemberId, all: &[(MemberId, bool)]) -> Members {
        let member = |(id, is_voter): &(MemberId, bool)| Progress {
            member: Member { id: *id, address: format!("host-{id}") },
            is_voter: *is_voter,
            matched: 1,
            is_active: true,
        };
        let all = all.iter().map(member).collect();
        Members { me, leader: Some(leader), term: 1, last: 1, all }
    }

    #[test]
    fn the_stores_group_follows_that_of_the_registry() {
        let change = |kind: Kind, id: MemberId| {
            let member = Some(Member { id, address: format!("host-{id}") });
            Some(MembershipStep::Change(Change { kind: kind.into(), member }))
        };
        let three = [(1, true), (2, true), (3, true)];
        for (registry, leader, store, expected) in [
            (&three[..], 1, &three[..], Some(MembershipStep::TransferLeadership(2))),
            (&[(1, true), (2, false)], 1, &[(1, true), (2, false)], None),
            (&three, 1, &three[..2], change(Kind::Learner, 3)),
            (&three[..2], 1, &three, change(Kind::Removed, 3)),
            (&three, 1, &[(1, true), (2, false), (3, true)], change(Kind::Voter, 2)),
            (&three, 2, &three[..2], None),
            (&[(1, true), (3, true)], 2, &three, Some(MembershipStep::TransferLeadership(1))),
            (&[(1, false), (3, true)], 2, &three, None),
            (&[(2, true), (3, true)], 1, &three, None),
        ] {
            let (registry, store) = (members(1, 2, registry), members(1, leader, store));
            assert_eq!(
                next_step(&registry, &store),
                expected,
                "{:?} {:?}",
                registry.all,
                store.all
            );
        }
    }
}
