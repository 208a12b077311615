//! Counters that show which situations a run has covered.

use std::collections::BTreeMap;
use std::fmt;

use crate::faults;
use meros_marathon_core::deployment::ActionKind;
use meros_marathon_core::events::EventKind;
use meros_master_core::Notice;

/// Situations that must occur somewhere in a batch of seeds, or the simulation proves too little.
pub(crate) const EXPECTED: &[&str] = &[
    "a call was sent again",
    "a custom executor was given a task",
    "a default executor was started",
    "a feed of endpoints fell behind",
    "a framework was sent to another master",
    "a launch came to nothing",
    "a leader was not sure that it still led",
    "a master began to lead",
    "a master ceased to lead",
    "a master got its vote",
    "a master joined",
    "a master was sent a snapshot",
    "a start failed",
    "a task used a volume",
    "a volume was created",
    "a volume was destroyed",
    "a volume was made larger",
    "a volume was made smaller",
    "agent became unreachable",
    "agent gave up a silent master",
    "agent registered again",
    "agent started and found containers",
    "agent was drained",
    "agent was stopped in order",
    "an agent got an incomplete endpoint table",
    "an agent was sent to another master",
    "an agent was suspect",
    "an agent's log was shortened",
    "an executor did not listen",
    "an executor subscribed again",
    "connections were cut",
    "deployment finished",
    "deployment was given up",
    "died of a full disk",
    "framework failed over",
    "framework tore itself down",
    "framework was removed",
    "killed after a sync, before its effects",
    "killed before a sync",
    "killed between two effects",
    "killed in the middle of a sync",
    "operation was refused",
    "operator cancelled a drain",
    "marathon adopted instances",
    "marathon resumed deployments",
    "operator deactivated an agent",
    "operator drained an agent",
    "operator maintained machines",
    "operator marked an agent gone",
    "operator reactivated an agent",
    "operator tore a framework down",
    "something was fetched for a task",
    "stray task ended",
    "tasks were killed",
    "the master's log was shortened",
    "upgrade finished",
];

/// The same for seeds with named volumes.
pub(crate) const EXPECTED_OF_VOLUMES: &[&str] = &[
    "a claim was refused",
    "a job wrote to a named volume",
    "a move stopped a task",
    "a move was cancelled",
    "a named volume was removed",
    "a volume was moved",
    "an app wrote to a named volume",
];

/// Counters by name.
#[derive(Debug, Default, Clone)]
pub(crate) struct Counts(BTreeMap<&'static str, u64>);

impl Counts {
    /// Increments a counter.
    pub(crate) fn add(&mut self, what: &'static str) {
        *self.0.entry(what).or_default() += 1;
    }

    /// Lists the expected situations that did not occur.
    pub(crate) fn missing(&self) -> Vec<&'static str> {
        self.missing_of(EXPECTED.iter().chain(faults::names()))
    }

    pub(crate) fn missing_of(
        &self,
        expected: impl IntoIterator<Item = &'static &'static str>,
    ) -> Vec<&'static str> {
        expected.into_iter().filter(|what| !self.0.contains_key(**what)).copied().collect()
    }

    /// Adds the counters of another run.
    pub(crate) fn absorb(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, count) in &self.0 {
            writeln!(f, "{count:>10}  {what}")?;
        }
        Ok(())
    }
}

impl Counts {
    /// Counts an event that Marathon published.
    pub(crate) fn count_event(&mut self, event: &EventKind) {
        match event {
            EventKind::DeploymentSuccess { plan, .. } => {
                let mut actions = plan.steps.iter().flat_map(|step| &step.actions);
                if actions.any(|action| action.kind == ActionKind::Restart) {
                    self.add("upgrade finished");
                } else if !plan.steps.is_empty() {
                    self.add("deployment finished");
                }
            }
            EventKind::DeploymentFailed { .. } => self.add("deployment was given up"),
            EventKind::UnknownInstanceTerminated { .. } => self.add("stray task ended"),
            _ => {}
        }
    }

    /// Counts a notice of the master.
    pub(crate) fn count_notice(&mut self, notice: &Notice) {
        match notice {
            Notice::AgentRegistered { again: true, .. } => self.add("agent registered again"),
            Notice::AgentUnreachable { .. } => self.add("agent became unreachable"),
            Notice::AgentDrained { .. } => self.add("agent was drained"),
            Notice::FrameworkRemoved { .. } => self.add("framework was removed"),
            _ => {}
        }
    }
}
