//! Moves: the only caller of those methods of `Status`. Rounds overlap, and each of their steps may come late.

use meros_objects::kinds::volume::Home;
use rand::RngExt;

use super::{Location, Volumes, can_talk, is_removed, later};
use crate::clock::Time;
use crate::kernel::Kernel;
use crate::network::Node;
use crate::processes::agent::AgentProcess;

/// One copying from the source to the target.
#[derive(Debug)]
pub(super) struct Round {
    volume: String,
    source: Location,
    /// A host.
    target: usize,
    /// The id of the copy.
    id: String,
    number: u64,
    /// The volume had no tasks at its beginning, and could get none.
    is_last: bool,
    has_copied: bool,
    /// The time of its next step.
    due: Time,
}

impl Round {
    pub(super) fn will_write(&self, id: &str) -> bool {
        self.id == id && !self.has_copied
    }
}

impl Volumes {
    /// It may be refused.
    pub(super) fn begin_move(&mut self, name: &str, to: &Home) {
        let id = self.new_id();
        if let Some(status) = self.statuses.get_mut(name).filter(|it| !it.movable) {
            let _ = status.begin_move(&id, &to.id, 0);
        }
    }

    pub(super) fn cancel_move(&mut self, kernel: &mut Kernel, name: &str) {
        if let Some(ended) = self.statuses.get_mut(name).and_then(|it| it.moving.take()) {
            kernel.counts.add("a move was cancelled");
            self.deletions.extend((ended.round > 0).then_some((ended.to.disk, ended.id)));
        }
    }

    pub(super) fn advance_moves(
        &mut self,
        kernel: &mut Kernel,
        agents: &[AgentProcess],
        leader: Node,
    ) {
        for mut round in Vec::from_iter(self.rounds.extract_if(.., |it| it.due <= kernel.now())) {
            let (source, target) =
                (&agents[round.source.0.expect("a host")], &agents[round.target]);
            if round.has_copied {
                self.end_round(kernel, &round, &target.host.hostname);
            } else if let Some(write) = self.disks.get(&round.source).copied()
                && can_talk(kernel, source.node, target.node)
                && !kernel.process(target.node).disk_full
            {
                self.disks.insert((Some(round.target), round.id.clone()), write);
                (round.has_copied, round.due) = (true, later(kernel));
                self.rounds.push(round);
            }
        }
        let moves = self
            .statuses
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.moving.as_ref()?.to.id.clone())));
        for (name, target) in Vec::from_iter(moves) {
            if is_removed(kernel, &target) {
                self.cancel_move(kernel, &name);
            } else if self.rounds.iter().all(|it| it.volume != name)
                || kernel.chance.random_bool(0.03)
            {
                let due = later(kernel);
                for agent in agents.iter().filter(|it| can_talk(kernel, it.node, leader)) {
                    // All but the target are refused.
                    let round = agent
                        .home(kernel)
                        .and_then(|it| self.begin_round(&name, agents, (agent.index, &it)));
                    self.rounds.extend(round.map(|it| Round { due, ..it }));
                }
            }
        }
    }

    fn begin_round(
        &mut self,
        name: &str,
        agents: &[AgentProcess],
        (target, home): (usize, &Home),
    ) -> Option<Round> {
        let status = self.statuses.get_mut(name)?;
        status.begin_round(home).ok()?;
        let (moving, disk) = (status.moving.as_ref()?, &status.agent.as_ref()?.disk);
        // An agent copies one round at a time.
        self.rounds.retain(|it| !it.will_write(&moving.id));
        Some(Round {
            volume: name.to_owned(),
            source: (agents.iter().position(|it| it.host.hostname == *disk), status.id.clone()),
            target,
            id: moving.id.clone(),
            number: moving.round,
            is_last: status.is_frozen(),
            has_copied: false,
            due: Time(0),
        })
    }

    fn end_round(&mut self, kernel: &mut Kernel, round: &Round, disk: &str) {
        let Some(status) = self.statuses.get_mut(&round.volume) else { return };
        let source = status.agent.as_ref().map(|it| (it.disk.clone(), status.id.clone()));
        if !round.is_last {
            // The move may have ended.
            let _ = status.stop_for_move(&round.id);
        } else if status.switch(&round.id, disk, round.number).is_ok() {
            kernel.counts.add("a volume was moved");
            self.deletions.extend(source);
        }
    }
}
