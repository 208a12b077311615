//! The CPUs and the memory that the framework's tasks have on each agent.

use std::collections::BTreeMap;

use crate::run::{Attempt, RunInfo};

/// With the number of tasks.
#[derive(Debug, Default)]
pub(crate) struct Loads(BTreeMap<String, (usize, [f64; 2])>);

impl Loads {
    pub(crate) fn on(&self, agent: &str) -> [f64; 2] {
        self.0.get(agent).map(|it| it.1).unwrap_or_default()
    }

    pub(crate) fn add(&mut self, run: &RunInfo, attempt: &Attempt) {
        let Some(place) = &attempt.place else { return };
        let (count, [cpus, mem]) = self.0.entry(place.agent.clone()).or_default();
        (*count, *cpus, *mem) = (*count + 1, *cpus + run.spec.task.cpus, *mem + run.spec.task.mem);
    }

    pub(crate) fn remove(&mut self, run: &RunInfo, attempt: &Attempt) {
        let Some(place) = &attempt.place else { return };
        match self.0.get_mut(&place.agent) {
            Some((count @ 2.., [cpus, mem])) => {
                (*count, *cpus, *mem) =
                    (*count - 1, *cpus - run.spec.task.cpus, *mem - run.spec.task.mem);
            }
            _ => drop(self.0.remove(&place.agent)),
        }
    }
}
