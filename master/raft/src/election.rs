//! Leadership: elections, transfers and the leader's lease.

use std::ops::Range;

use meros_proto::time::Mono;
use raft::eraftpb::MessageType;
use rand::RngExt;

use crate::{Group, MemberId, Role};

/// The `raft` crate draws election timeouts above this value, to distinguish them from ours.
const DRAWN_BY_CRATE: usize = 1 << 20;

impl Group {
    /// Transfers the leadership to another member, as soon as that one has all entries.
    pub fn transfer(&mut self, to: MemberId) {
        self.raw.transfer_leader(to);
        if self.is_transferring() {
            // The others elect the new leader regardless of the lease.
            self.lease.end();
        }
    }

    /// Until when this member is certainly the only leader. It must not act as the leader after
    /// that.
    pub fn leads_until(&self) -> Option<Mono> {
        match self.role() {
            Role::Leader if self.is_alone() => Some(Mono::from_nanos(u64::MAX)),
            Role::Leader => self.lease.until(self.term()),
            _ => None,
        }
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }

    /// Restarts the leadership if a transfer wasn't completed in time. The TimeoutNow message may
    /// still be on its way, and its receiver would be elected at once, regardless of the lease.
    /// Starting a new term makes the message invalid.
    pub(crate) fn restart_leadership(&mut self) {
        let (id, term) = (self.id(), self.term());
        if self.role() == Role::Leader && self.transfer_term == term && !self.is_transferring() {
            // The only voter wins at once, and the crate panics if a winner has unwritten entries.
            // It can wait: no other member is elected without its vote.
            let log = &self.raw.raft.raft_log;
            if self.raw.raft.prs().is_singleton() && log.persisted < log.last_index() {
                return;
            }
            self.raw.raft.become_follower(term, raft::INVALID_ID);
            let mut word = raft::eraftpb::Message::default();
            word.set_msg_type(MessageType::MsgTimeoutNow);
            (word.from, word.to, word.term) = (id, id, term);
            // Messages of an older term are ignored, but this one is of the current term.
            let _ = self.raw.raft.step(word);
        }
    }

    /// Renews the lease if it is due, by asking the other members to confirm the leader.
    pub(crate) fn renew_lease(&mut self) {
        if self.role() == Role::Leader
            && self.lease.is_due(self.term())
            && !self.is_alone()
            && !self.is_transferring()
            && self.raw.raft.commit_to_current_term()
        {
            let request = self.lease.request(self.term());
            self.raw.read_index(request);
        }
    }

    /// Starts an election at once.
    pub(crate) fn campaign(&mut self) {
        // Fails if this member can't win; then the election timeout decides.
        let _ = self.raw.campaign();
        self.draw_election_timeout();
    }

    /// Draws the election timeout. Replaces the crate's own choice, and ours when the leader or the
    /// members have changed.
    pub(crate) fn draw_election_timeout(&mut self) {
        let (drawn, timeout_range) =
            (self.raw.raft.randomized_election_timeout(), self.timeout_range());
        let has_leader = self.raw.raft.leader_id != raft::INVALID_ID;
        if drawn >= DRAWN_BY_CRATE || has_leader && !timeout_range.contains(&drawn) {
            let drawn = self.rng.random_range(timeout_range);
            self.raw.raft.set_randomized_election_timeout(drawn);
        }
    }

    /// Each member has its own range after the election timeout, so that campaigns don't collide.
    /// The first of the remaining members campaigns first, so clients that lost the leader know
    /// whom to try.
    fn timeout_range(&self) -> Range<usize> {
        let (me, leader) = (self.id(), self.raw.raft.leader_id);
        let voters = self.raw.raft.prs().conf().voters().ids();
        let others = voters.iter().filter(|id| *id != me && *id != leader);
        let (before, count) =
            others.fold((0, 1), |(before, count), id| (before + usize::from(id < me), count + 1));
        let ticks = self.settings.election_ticks;
        let length = (ticks / 2 / count).max(1);
        let first = ticks + before * length;
        first..first + length
    }
}

/// Whether this is a vote request that wasn't caused by a transfer. A member that has just started
/// must ignore those, because it may have confirmed the previous leader's lease.
pub(crate) fn is_vote_request(message: &raft::eraftpb::Message) -> bool {
    let kind = message.get_msg_type();
    matches!(kind, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
        && message.context != raft::CAMPAIGN_TRANSFER
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use meros_proto::raft::change::Kind;
    use meros_proto::raft::{Change, Member};

    use super::*;
    use crate::{PersistedState, Settings};

    const SETTINGS: Settings = Settings {
        tick: Duration::from_millis(20),
        heartbeat_ticks: 5,
        election_ticks: 50,
        message_bytes_max: 1 << 20,
        uncommitted_bytes_max: 1 << 20,
    };

    /// Members connected without latency. One of them may be unreachable.
    struct Cluster {
        members: Vec<Group>,
        lost: Option<MemberId>,
        ticks: u64,
    }

    impl Cluster {
        /// Starts one member, and adds the others.
        fn of(count: u64, seed: u64) -> Self {
            let member = |id| Member { id, address: format!("host-{id}:5050") };
            let mut cluster = Self { members: Vec::new(), lost: None, ticks: 0 };
            for id in 1..=count {
                let saved = match id {
                    1 => PersistedState::founding(member(1), Bytes::new()),
                    _ => PersistedState { member: id, ..PersistedState::default() },
                };
                let group = Group::new(SETTINGS, saved, seed + id).expect("a member's log");
                cluster.members.push(group);
                for kind in [Kind::Learner, Kind::Voter] {
                    let change = Change { kind: kind.into(), member: Some(member(id)) };
                    if id > 1 {
                        cluster.members[0].change(&change).expect("no other is on its way");
                    }
                    (0..100).for_each(|_| cluster.tick());
                }
            }
            cluster
        }

        fn there(&mut self) -> impl Iterator<Item = &mut Group> {
            let lost = self.lost;
            self.members.iter_mut().filter(move |it| Some(it.id()) != lost)
        }

        fn tick(&mut self) {
            self.ticks += 1;
            let now = Mono::from_nanos(self.ticks * 20_000_000);
            self.there().for_each(|it| it.tick(now));
            loop {
                let mut said = Vec::new();
                for member in self.there() {
                    while let Some(ready) = member.ready() {
                        said.extend(ready.messages);
                        said.extend(member.written().messages);
                    }
                    if member.wants_snapshot() {
                        let snapshot = member.snapshot_metadata();
                        member.compact(snapshot, 0);
                    }
                }
                if said.is_empty() {
                    return;
                }
                for message in said {
                    if let Some(member) = self.there().find(|it| it.id() == message.to) {
                        member.step(message).expect("it is for this member");
                    }
                }
            }
        }

        /// Elects a leader. Returns it and its term.
        fn elect(&mut self) -> (MemberId, u64) {
            for _ in 0..1_000 {
                self.tick();
                if let Some(leader) = self.there().find(|it| it.role() == Role::Leader) {
                    return (leader.id(), leader.term());
                }
            }
            panic!("nobody came to lead");
        }
    }

    #[test]
    fn the_first_of_the_remaining_members_becomes_the_next_leader() {
        for (count, seed) in
            [3, 5].into_iter().flat_map(|count| (0..50).map(move |it| (count, it * 100)))
        {
            let mut cluster = Cluster::of(count, seed);
            let (mut leader, mut term) = cluster.elect();
            for _ in 0..5 {
                (0..100).for_each(|_| cluster.tick());
                cluster.lost = Some(leader);
                let first = if leader == 1 { 2 } else { 1 };
                assert_eq!(cluster.elect(), (first, term + 1), "{count} members, seed {seed}");
                (leader, term) = (first, term + 1);
                cluster.lost = None;
            }
        }
    }
}
