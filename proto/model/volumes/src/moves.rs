//! The steps of a volume's move to another agent: begin, copy, stop the tasks, copy the rest, switch.
//!
//! A move is a field of the volume's status, and a duty of its agent. That source shows the target a ticket, which
//! the leader checks, and sends what differs from the target's listing of checksums (`proto/archive/src/changes`).
//! Their reports advance the move: the leader refuses claims, the source ends the tasks, and a round that begins
//! without claims is the last.
//!
//! In a drain a move stops nothing, and goes on when the claim has ended. So only frameworks know budgets. The
//! command chooses targets among those that Marathon names.
//!
//! Invariants: the copy has an id of its own, which the switch makes the volume's. So no earlier copy is ever found
//! again. Only the end of a move lets tasks start again, so a source without claims stays as it is under that id.

use serde::{Deserialize, Serialize};

use crate::{Home, Status};

/// The most volumes that move together. Their switch is one transaction.
pub const TOGETHER_MAX: usize = 32;

/// An unfinished move.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Move {
    /// That of the copy.
    pub id: String,
    /// The target. It has only its id until it begins to copy.
    pub to: Home,
    /// How often the target has begun to copy. Only the last round can end the move.
    pub round: u64,
    /// The volume's tasks are stopped, and none can start.
    pub stops_tasks: bool,
    /// How long the source keeps its files after the switch.
    pub keep_seconds: u32,
    /// The names of the volumes that are stopped, switched and cancelled together, with its own.
    pub together: Vec<String>,
    /// The move stops no task. It goes on when the last one has ended, as in a drain.
    pub waits_for_tasks: bool,
    /// The digest of the secret by which the target recognizes the source.
    pub ticket: String,
    /// The target has all but the latest changes.
    pub is_ready: bool,
    /// The round in which the copy was completed, or 0.
    pub completed_round: u64,
}

/// What a user asks of the masters. Each may be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "camelCase", rename_all_fields = "camelCase")]
#[serde(deny_unknown_fields)]
pub enum MoveOrder {
    /// Begins a move, or goes on with the one to this agent.
    Begin {
        /// The target's id.
        agent: String,
        /// As in [`Move`].
        keep_seconds: u32,
        /// Further volumes of the same namespace and agent.
        #[serde(default)]
        with: Vec<String>,
        /// As in [`Move`].
        #[serde(default)]
        waits_for_tasks: bool,
    },
    /// Ends the move, if it is unfinished.
    Cancel {
        /// The move's.
        id: String,
    },
}

impl Move {
    /// For messages.
    pub fn target(&self) -> &str {
        if self.to.hostname.is_empty() { &self.to.id } else { &self.to.hostname }
    }
}

/// Each error is the end of a sentence about the volume.
impl Status {
    /// Whether a move keeps its tasks from running.
    pub fn is_stopped(&self) -> bool {
        self.moving.as_ref().is_some_and(|it| it.stops_tasks)
    }

    /// Whether a move has stopped its tasks, and the last one has ended.
    pub fn is_frozen(&self) -> bool {
        self.is_stopped() && self.claims.is_empty()
    }

    /// Begins a move whose copy gets `id`, unless there is one to that agent.
    ///
    /// # Errors
    /// It has nothing to move there, or has another move.
    pub fn begin_move(&mut self, id: &str, agent: &str, keep_seconds: u32) -> Result<(), String> {
        self.trouble().map_or(Ok(()), Err)?;
        let home = self.agent.as_ref().filter(|_| self.generation > 0).ok_or("has no data yet")?;
        if home.id == agent {
            return Err(format!("is on the agent {} already", home.hostname));
        }
        let to = Home { id: agent.to_owned(), ..Home::default() };
        let moving = self.moving.get_or_insert(Move { id: id.to_owned(), to, ..Move::default() });
        if moving.to.id != agent {
            return Err(format!("is being moved to {}: cancel that move first", moving.target()));
        }
        (moving.keep_seconds, self.move_failure) = (keep_seconds, None);
        Ok(())
    }

    /// The target begins to copy.
    ///
    /// # Errors
    /// That agent is no target.
    pub fn begin_round(&mut self, by: &Home) -> Result<(), String> {
        let is_source = self.agent.as_ref().is_some_and(|it| it.disk == by.disk);
        let moving = self.moving.as_mut().filter(|it| it.to.id == by.id && !is_source);
        let moving = moving.ok_or("is not being moved to this agent")?;
        if moving.round > 0 && moving.to.disk != by.disk {
            return Err("was being moved to another work directory of this agent".to_owned());
        }
        (moving.to, moving.round) = (by.clone(), moving.round + 1);
        Ok(())
    }

    /// Stops the tasks for the move `id`.
    ///
    /// # Errors
    /// That move has ended, or nothing was copied.
    pub fn stop_for_move(&mut self, id: &str) -> Result<(), String> {
        let moving = self.moving.as_mut().filter(|it| it.id == id).ok_or("has no such move")?;
        if moving.round == 0 {
            return Err("has not been copied yet".to_owned());
        }
        moving.stops_tasks = true;
        Ok(())
    }

    /// Makes the copy `id` the volume. Returns the move.
    ///
    /// # Errors
    /// The move has ended, a later round has begun, or a task may have changed the source.
    pub fn switch(&mut self, id: &str, disk: &str, round: u64) -> Result<Move, String> {
        let is_frozen = self.is_frozen();
        let is_due =
            |it: &mut Move| is_frozen && (&*it.id, &*it.to.disk, it.round) == (id, disk, round);
        let moving = self.moving.take_if(is_due).ok_or("has no move that this copy completes")?;
        self.switch_copy(&moving.id);
        self.agent = Some(moving.to.clone());
        Ok(moving)
    }
}

/// Takes the next step of volumes that move together, once all of them are far enough.
///
/// # Errors
/// As for the steps. Then none of the statuses may be stored.
pub fn advance_moves(all: &mut [Status]) -> Result<(), String> {
    let is_ready = |status: &Status| {
        let moving = status.moving.as_ref();
        moving.is_some_and(|it| it.is_ready && (!it.waits_for_tasks || status.claims.is_empty()))
    };
    if !all.iter().all(is_ready) {
        return Ok(());
    }
    let are_complete =
        all.iter().flat_map(|it| &it.moving).all(|it| it.completed_round == it.round);
    for status in all {
        let Move { id, to, round, .. } = status.moving.clone().unwrap_or_default();
        match are_complete {
            true => drop(status.switch(&id, &to.disk, round)?),
            false => status.stop_for_move(&id)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn home(id: &str) -> Home {
        Home { id: id.into(), hostname: id.into(), disk: id.into() }
    }

    #[test]
    fn volumes_that_move_together_stop_and_switch_together() {
        for waits_for_tasks in [false, true] {
            let mut all = ["x", "y"].map(|copy| {
                let mut status = Status::default();
                status.claim(&home("a")).unwrap();
                status.set_created("a", false);
                status.begin_move(copy, "b", 0).unwrap();
                status.begin_round(&home("b")).unwrap();
                status.moving.as_mut().unwrap().waits_for_tasks = waits_for_tasks;
                status
            });
            // Whether they are stopped, and their generation.
            let mut after = |at: usize, change: fn(&mut Status)| {
                change(&mut all[at]);
                advance_moves(&mut all).unwrap();
                let [one, other] = all.each_ref().map(|it| (it.is_stopped(), it.generation));
                assert_eq!(one, other);
                one
            };
            let ready = |it: &mut Status| it.moving.as_mut().unwrap().is_ready = true;
            let complete =
                |it: &mut Status| it.moving.iter_mut().for_each(|it| it.completed_round = it.round);
            assert_eq!(after(0, ready), (false, 1));
            assert_eq!(after(1, ready), (!waits_for_tasks, 1));
            assert_eq!(after(0, |it| it.end_claims(|_| true)), (!waits_for_tasks, 1));
            assert_eq!(after(1, |it| it.end_claims(|_| true)), (true, 1));
            assert_eq!(after(0, complete), (true, 1));
            after(0, |it| it.begin_round(&home("b")).unwrap());
            assert_eq!(after(1, complete), (true, 1), "the first one's copy may be changing");
            assert_eq!(after(0, complete), (false, 2));
        }
    }

    #[test]
    fn only_the_last_round_of_a_volume_without_tasks_switches() {
        let (source, target) = (home("a"), home("b"));
        let mut status = Status { id: "first".into(), ..Status::default() };
        status.claim(&source).unwrap();
        assert!(status.begin_move("copy", "b", 0).is_err());
        status.set_created("a", false);
        assert!(status.begin_move("copy", "a", 0).is_err());
        status.begin_move("copy", "b", 0).unwrap();
        status.begin_move("repeated", "b", 0).unwrap();
        assert!(status.begin_move("other", "c", 0).is_err());
        assert!(status.stop_for_move("copy").is_err() && status.begin_round(&home("c")).is_err());
        status.begin_round(&target).unwrap();
        status.end_claims(|_| true);
        assert!(status.switch("copy", "b", 1).is_err(), "a task could have started");
        status.claim(&source).unwrap();
        status.stop_for_move("copy").unwrap();
        assert!(status.claim(&source).is_err() && status.claim(&target).is_err());
        assert!(status.switch("copy", "b", 1).is_err(), "a task still runs");
        status.end_claims(|_| true);
        status.begin_round(&target).unwrap();
        for (id, disk, round) in [("copy", "b", 1), ("copy", "c", 2), ("other", "b", 2)] {
            assert!(status.switch(id, disk, round).is_err());
        }
        status.switch("copy", "b", 2).unwrap();
        assert_eq!((&*status.id, &*status.lineage, status.generation), ("copy", "first", 2));
        assert!(status.claim(&source).is_err() && status.claim(&target).is_ok());
    }
}
