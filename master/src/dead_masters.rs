//! Removes a master that has been silent for long, once another has joined in its place.
//!
//! An even number of voters needs as large a majority as the next odd one. So with three masters and a dead fourth, one
//! more failure would stop the cluster. Nothing is removed while the number is odd.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_master_raft::{MemberId, Progress};
use meros_master_term::Term;
use meros_proto::raft::Change;
use meros_proto::raft::change::Kind;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

/// For a change that was refused because another is under way, and for a policy that is off.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Runs for the whole term. Silence counts from its beginning at most.
pub(crate) async fn remove_replaced(term: Arc<Term>, timeout: Duration) {
    let Ok(mut active) = term.masters.active_members() else { return };
    let (mut membership, mut silent_since) = (term.masters.membership(), BTreeMap::new());
    while let Ok(members) = term.masters.members() {
        let (now, silent) = (Instant::now(), members.all.iter().filter(|it| !it.is_active));
        let since =
            |it: &Progress| (it.member.id, *silent_since.get(&it.member.id).unwrap_or(&now));
        silent_since = silent.map(since).collect();
        let dead = surplus(&members.all, &silent_since)
            .map(|(it, since)| (it.member.clone(), since + timeout));
        if let Some((member, _)) = dead.clone().filter(|(_, due)| *due <= now)
            && term.objects.read(|it| it.table.replaces_dead_hosts())
        {
            let address = member.address.clone();
            let change = Change { kind: Kind::Removed.into(), member: Some(member) };
            if term.masters.change(change).await.is_ok() {
                warn!(address, "removed a dead master, which has a successor");
            }
        }
        tokio::select! {
            Ok(()) = active.changed() => {}
            Ok(()) = membership.changed() => {}
            () = sleep_until(dead.as_ref().map_or(now, |(_, due)| (*due).max(now + RETRY_PAUSE))), if dead.is_some() => {}
            else => return,
        }
    }
}

/// The voter that has been silent for the longest time, if the cluster tolerates more failures without it.
fn surplus<'a>(
    members: &'a [Progress],
    silent_since: &BTreeMap<MemberId, Instant>,
) -> Option<(&'a Progress, Instant)> {
    let voters = Vec::from_iter(members.iter().filter(|it| it.is_voter));
    let silent = voters.iter().filter_map(|it| Some((*it, *silent_since.get(&it.member.id)?)));
    silent.min_by_key(|(_, since)| *since).filter(|_| voters.len() >= 4 && voters.len() % 2 == 0)
}

#[cfg(test)]
mod tests {
    use meros_proto::raft::Member;

    use super::*;

    #[test]
    fn only_an_even_number_of_at_least_four_voters_has_one_too_many() {
        let now = Instant::now();
        let silent = BTreeMap::from([(1, now + RETRY_PAUSE), (2, now)]);
        for (voters, learners, expected) in [
            (2, 0, None),
            (3, 0, None),
            (3, 1, None),
            (4, 0, Some(2)),
            (5, 0, None),
            (6, 1, Some(2)),
        ] {
            let member = |id| Progress {
                member: Member { id, address: String::new() },
                is_voter: id <= voters,
                matched: 0,
                is_active: id > 2,
            };
            let members = Vec::from_iter((1..=voters + learners).map(member));
            assert_eq!(
                surplus(&members, &silent).map(|(it, _)| it.member.id),
                expected,
                "{voters}"
            );
        }
    }
}
