//! The next steps of an ordered app: a function of the state of each number.

use std::collections::BTreeMap;

/// What the instance of a number is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// There is none.
    Absent,
    /// It was stopped, and its task has ended.
    Parked,
    /// It was stopped, and its task may still run.
    Stopping,
    Unreachable,
    /// It is known not to serve.
    Down,
    /// It runs, and a new leader has yet to learn whether it serves.
    Unknown,
    /// It is healthy and ready.
    Up,
}

/// Which revision an instance has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    Target,
    /// An earlier one that has worked.
    Proven,
    /// An earlier one that has never worked for the whole app.
    Unproven,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Member {
    pub(super) state: State,
    pub(super) age: Age,
    /// It hasn't been up for long.
    pub(super) is_overdue: bool,
}

/// The limits of an open update.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    pub(super) partition: u32,
    /// How many numbers may be missing for it.
    pub(super) at_once: usize,
    /// New instances that are up, but not yet for the rollout's delay.
    pub(super) on_trial: usize,
}

#[derive(Debug)]
pub(super) struct Situation {
    pub(super) members: BTreeMap<u32, Member>,
    pub(super) size: u32,
    pub(super) wanted: u32,
    pub(super) starts_in_parallel: bool,
    pub(super) stops_in_parallel: bool,
    pub(super) update: Option<Pace>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Revision {
    Target,
    Stable,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The number, which has no task, gets one. The size grows to include it.
    Start(u32, Revision),
    /// Its instance is stopped, or gets the revision if it has no task.
    Update(u32, Revision),
    /// Its instance runs again as it was, if it is still parked.
    Resume(u32),
    /// Its instance is stopped, and the size shrinks to exclude it.
    Remove(u32),
}

impl Situation {
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = self.update.map_or_else(|| self.repairs(), |pace| self.updates(pace));
        // Numbers that have had their turn don't wait for others: a quorum may need them to recover.
        for number in 0..self.size {
            match self.state(number) {
                State::Absent if number < self.wanted => steps.push(self.start(number)),
                State::Parked => steps.push(Step::Resume(number)),
                _ => {}
            }
        }
        steps.extend(self.starts());
        steps.extend(self.removals());
        steps
    }

    /// Whether it has the wanted numbers, and no task of another.
    pub(super) fn is_scaled(&self) -> bool {
        self.size == self.wanted && self.ending().is_none()
    }

    /// Whether an open update has numbers left to replace.
    pub(super) fn has_updates_left(&self) -> bool {
        let partition = self.update.map_or(u32::MAX, |it| it.partition);
        self.present().any(|(number, it)| number >= partition && it.age != Age::Target)
    }

    /// The highest number beyond the size whose task may still run.
    pub(super) fn ending(&self) -> Option<u32> {
        let mut beyond = self.members.range(self.size..).rev();
        beyond.find(|(_, it)| it.state == State::Stopping).map(|(number, _)| *number)
    }

    /// The lowest number that stays and isn't up.
    pub(super) fn first_missing(&self) -> Option<u32> {
        (0..self.size.min(self.wanted)).find(|number| self.state(*number) != State::Up)
    }

    pub(super) fn state(&self, number: u32) -> State {
        self.members.get(&number).map_or(State::Absent, |it| it.state)
    }

    fn present(&self) -> impl DoubleEndedIterator<Item = (u32, Member)> {
        self.members.range(..self.size).map(|(number, member)| (*number, *member))
    }

    /// A number that an update hasn't reached yet starts with the stable revision.
    fn start(&self, number: u32) -> Step {
        let mut higher = self.present().rev().take_while(|(other, _)| *other > number);
        let is_reached = self.update.is_some_and(|it| number >= it.partition)
            && higher.all(|(_, it)| (it.age, it.state) == (Age::Target, State::Up));
        Step::Start(number, if is_reached { Revision::Target } else { Revision::Stable })
    }

    fn starts(&self) -> impl Iterator<Item = Step> {
        let most = match self.starts_in_parallel {
            true => usize::MAX,
            false => usize::from(self.first_missing().is_none()),
        };
        let is_free = |number: &u32| matches!(self.state(*number), State::Absent | State::Parked);
        (self.size..self.wanted).take_while(is_free).take(most).map(|number| self.start(number))
    }

    /// One that serves stays until all that remain are up.
    fn removals(&self) -> impl Iterator<Item = Step> {
        let may_serve =
            matches!(self.state(self.size.saturating_sub(1)), State::Up | State::Unknown);
        let waits = self.ending().is_some() || (may_serve && self.first_missing().is_some());
        let most = if self.stops_in_parallel { usize::MAX } else { usize::from(!waits) };
        (self.wanted..self.size).rev().take(most).map(Step::Remove)
    }

    /// Without an open update, a stopped number doesn't run again with a revision that never worked.
    fn repairs(&self) -> Vec<Step> {
        let broken =
            self.present().filter(|(_, it)| (it.state, it.age) == (State::Parked, Age::Unproven));
        broken.map(|(number, _)| Step::Update(number, Revision::Stable)).collect()
    }

    /// From the highest number down. Instances that are down cost nothing to replace, but a broken target must not
    /// spread to each one that restarts. So they too wait while new ones aren't up.
    fn updates(&self, pace: Pace) -> Vec<Step> {
        let absent = (0..self.size.min(self.wanted)).filter(|it| !self.members.contains_key(it));
        let unsettled = absent.count() + pace.on_trial;
        let not_up = || self.present().filter(|(_, it)| it.state != State::Up).map(|(_, it)| it);
        let is_replaced = |it: &Member| it.age == Age::Target || it.state == State::Stopping;
        let mut missing = unsettled + not_up().count();
        let mut underway = unsettled + not_up().filter(is_replaced).count();

        let (mut steps, mut is_turn) = (Vec::new(), true);
        for (number, member) in self.present().rev().filter(|(_, it)| !is_replaced(it)) {
            let is_included = number >= pace.partition;
            let has_room = is_included && underway < pace.at_once;
            let goes = match member.state {
                State::Down | State::Parked if member.age == Age::Unproven => true,
                State::Down | State::Parked => has_room && (is_turn || member.is_overdue),
                State::Unknown => has_room && member.is_overdue,
                State::Up => is_included && is_turn && missing < pace.at_once && self.is_scaled(),
                State::Absent | State::Stopping | State::Unreachable => false,
            };
            is_turn &= goes;
            if goes {
                let revision = if is_included { Revision::Target } else { Revision::Stable };
                steps.push(Step::Update(number, revision));
                underway += 1;
                missing += usize::from(member.state == State::Up);
            }
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A word for each number: its state, then `o` for a proven and `x` for an unproven revision, and `!` if overdue.
    fn situation(members: &str, size: u32, wanted: u32) -> Situation {
        let member = |word: &str| {
            let (state, marks) = word.split_once(':').unwrap_or((word, ""));
            let state = match state {
                "-" => return None,
                "parked" => State::Parked,
                "stopping" => State::Stopping,
                "lost" => State::Unreachable,
                "down" => State::Down,
                "unknown" => State::Unknown,
                _ => State::Up,
            };
            let age = match marks.chars().next() {
                Some('o') => Age::Proven,
                Some(_) => Age::Unproven,
                None => Age::Target,
            };
            Some(Member { state, age, is_overdue: marks.ends_with('!') })
        };
        let members = (0..).zip(members.split_whitespace());
        Situation {
            members: members.filter_map(|(number, word)| Some((number, member(word)?))).collect(),
            size,
            wanted,
            starts_in_parallel: false,
            stops_in_parallel: false,
            update: None,
        }
    }

    fn steps(situation: &Situation) -> String {
        Vec::from_iter(situation.steps().iter().map(|step| format!("{step:?}"))).join(" ")
    }

    #[test]
    fn scaling_takes_one_number_at_a_time_unless_it_is_parallel() {
        for (members, size, wanted, in_order, in_parallel) in [
            ("", 0, 2, "Start(0, Stable)", "Start(0, Stable) Start(1, Stable)"),
            ("down", 1, 2, "", "Start(1, Stable)"),
            ("up parked", 1, 2, "Start(1, Stable)", "Start(1, Stable)"),
            ("up stopping", 1, 2, "", ""),
            ("down parked -", 3, 3, "Resume(1) Start(2, Stable)", "Resume(1) Start(2, Stable)"),
            ("up parked:x", 2, 2, "Update(1, Stable) Resume(1)", "Update(1, Stable) Resume(1)"),
            ("up up up", 3, 1, "Remove(2)", "Remove(2) Remove(1)"),
            ("up up stopping", 2, 1, "", "Remove(1)"),
            ("down up", 2, 1, "", "Remove(1)"),
            ("down down", 2, 1, "Remove(1)", "Remove(1)"),
            ("up lost up", 3, 3, "", ""),
        ] {
            let mut situation = situation(members, size, wanted);
            assert_eq!(steps(&situation), in_order, "{members}");
            (situation.starts_in_parallel, situation.stops_in_parallel) = (true, true);
            assert_eq!(steps(&situation), in_parallel, "{members}, in parallel");
        }
    }

    #[test]
    fn an_update_goes_down_to_the_partition_and_repairs_what_is_broken() {
        for (members, partition, at_once, expected) in [
            ("up:o up:o up:o", 0, 1, "Update(2, Target)"),
            ("up:o up:o up:o", 0, 2, "Update(2, Target) Update(1, Target)"),
            ("up:o up:o stopping:o", 0, 1, ""),
            ("up:o up:o parked:o", 0, 1, "Update(2, Target) Resume(2)"),
            ("up:o up:o down", 0, 1, ""),
            ("up:o up:o up", 0, 1, "Update(1, Target)"),
            ("up:o up:o up", 2, 1, ""),
            ("lost:o! up:o up:o", 0, 1, ""),
            ("unknown:o unknown:o unknown:o", 0, 1, ""),
            ("down:o up:o up:o", 0, 1, ""),
            ("down:o! up:o up:o", 0, 1, "Update(0, Target)"),
            ("down:o! down:o! down:o!", 0, 1, "Update(2, Target)"),
            ("up:o parked:o! down", 0, 1, "Resume(1)"),
            ("up:o - down", 0, 1, "Start(1, Stable)"),
            ("up:o - up", 0, 1, "Start(1, Target)"),
            ("up:o down:x down:x", 2, 1, "Update(2, Target) Update(1, Stable)"),
        ] {
            let update = Some(Pace { partition, at_once, on_trial: 0 });
            let situation = Situation { update, ..situation(members, 3, 3) };
            assert_eq!(steps(&situation), expected, "{members}, from {partition}");
        }
    }
}
