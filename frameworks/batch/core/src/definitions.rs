//! The definitions that runs were made from. Runs with the same definition share one row, which is
//! named after the first of them and removed with the last.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::run::{RunId, RunInfo};
use crate::spec::JobSpec;

/// Each definition with the number of its runs.
#[derive(Debug, Default)]
pub(crate) struct Definitions(BTreeMap<RunId, (Arc<JobSpec>, usize)>);

impl Definitions {
    pub(crate) fn get(&self, id: RunId) -> Option<&Arc<JobSpec>> {
        self.0.get(&id).map(|(spec, _)| spec)
    }

    pub(crate) fn runs(&self, id: RunId) -> usize {
        self.0.get(&id).map_or(0, |(_, runs)| *runs)
    }

    /// Adds a stored definition, whose runs follow.
    pub(crate) fn restore(&mut self, id: RunId, spec: Arc<JobSpec>) {
        self.0.insert(id, (spec, 0));
    }

    /// Counts a run. Returns whether it is the first of its definition.
    pub(crate) fn acquire(&mut self, run: &RunInfo) -> bool {
        let (spec, runs) =
            self.0.entry(run.definition).or_insert_with(|| (Arc::clone(&run.spec), 0));
        spec.clone_from(&run.spec);
        *runs += 1;
        *runs == 1
    }

    /// Returns whether `run` was the last of its definition.
    pub(crate) fn release(&mut self, run: &RunInfo) -> bool {
        let Some((_, runs)) = self.0.get_mut(&run.definition) else { return false };
        *runs -= 1;
        *runs == 0 && self.0.remove(&run.definition).is_some()
    }
}
