//! Ordered apps: which number starts, stops or gets another revision next.
//!
//! [`plan`] decides from the state of each number, [`hooks`] follows the commands that run before a stop, and
//! `steps` connects both with the instances. Only the app's *size* is stored: the numbers below it are
//! restarted whenever they end, and it moves towards the wanted number of instances in order.
//!
//! The command before a stop goes to the agent in a framework message, and runs there like a health check.
//!
//! Invariant: one instance holds a number, and with it the number's volumes. It has one task at a time, and is
//! forgotten only when that is known to have ended, or when a user gives it up. So no number runs twice.

mod hooks;
mod plan;
mod steps;

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::time::Mono;

use crate::path_id::PathId;
use hooks::Hooks;

/// An instance that is down for so long doesn't wait for its turn, because the update may be its repair.
const DOWN_MAX: Duration = Duration::from_secs(60);

/// What is seen of all ordered apps. A new leader begins without it.
#[derive(Debug, Default)]
pub(crate) struct OrderedApps(BTreeMap<PathId, Observations>);

#[derive(Debug, Default)]
struct Observations {
    /// For the outdated numbers that aren't up: when they stop waiting for their turn.
    overdue_at: BTreeMap<u32, Mono>,
    hooks: Hooks,
    /// For people.
    wait: Option<String>,
}

impl OrderedApps {
    pub(crate) fn waits(&self) -> BTreeMap<PathId, String> {
        self.0.iter().filter_map(|(app, it)| Some((app.clone(), it.wait.clone()?))).collect()
    }

    pub(super) fn forget(&mut self, app: &PathId) {
        self.0.remove(app);
    }
}

impl Observations {
    /// Notes which of the outdated numbers are `down` now.
    fn note_down(&mut self, now: Mono, down: impl Iterator<Item = u32>) {
        let due = |number| self.overdue_at.get(&number).copied().unwrap_or(now + DOWN_MAX);
        self.overdue_at = down.map(|number| (number, due(number))).collect();
    }

    fn is_overdue(&self, now: Mono, number: u32) -> bool {
        self.overdue_at.get(&number).is_some_and(|at| *at <= now)
    }

    fn next_review(&self, now: Mono) -> Option<Mono> {
        let times = self.overdue_at.values().copied().chain(self.hooks.times());
        times.filter(|at| *at > now).min()
    }
}
