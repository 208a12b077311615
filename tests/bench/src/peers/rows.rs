//! The rows of the comparison, and their cells.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::flags::Sizes;
use crate::report::number;

/// The rows that are measured on the same new cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub(super) enum Phase {
    Start,
    Idle,
    Submit,
    ColdStart,
    Restart,
    Update,
    Networks,
    Jobs,
    Simulated,
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) title: String,
    /// One for each system.
    pub(super) cells: Vec<Cell>,
}

/// A system's result in one row. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "value")]
pub(super) enum Cell {
    Measured(f64),
    /// From the rate until the time limit.
    Extrapolated(f64),
    /// Nothing had started at the time limit.
    MoreThan(f64),
    NotMeasured,
    Failed,
}

impl Phase {
    /// In the order of the phase's cells.
    pub(super) fn titles(self, sizes: Sizes) -> Vec<String> {
        let Sizes { samples, updated, updated_at_once, bridged, jobs, jobs_at_once, .. } = sizes;
        let count = |it: usize| number(it as f64).replace(".00", "");
        let (instances, nodes) = (count(sizes.simulated_instances), sizes.simulated_nodes);
        match self {
            Self::Start => vec!["new cluster to first running task, s".into()],
            Self::Idle => vec![
                "idle with one task: memory (PSS), MB".into(),
                "of that, not backed by files, MB".into(),
                "idle with one task: % of a core".into(),
            ],
            Self::Submit => vec![
                format!("submit to running, p50 of {samples}, ms"),
                "submit to running 0.1 s after the previous app, ms".into(),
            ],
            Self::ColdStart => vec!["submit to running with a large image to pull, s".into()],
            Self::Restart => vec![format!("SIGKILL to replacement, p50 of {samples}, ms")],
            Self::Update => {
                vec![format!("rolling update of {updated}, {updated_at_once} at a time, s")]
            }
            Self::Networks => vec![format!("{bridged} instances with own networks, s")],
            Self::Jobs => vec![format!("{jobs} jobs in containers, {jobs_at_once} at a time, s")],
            Self::Simulated => vec![
                format!("{instances} instances on {nodes} simulated nodes, s"),
                format!("control plane with {instances} instances: memory (PSS), MB"),
            ],
        }
    }
}

impl Cell {
    /// The time for `total` instances, of which `done` started within `seconds`.
    pub(super) fn of_step(seconds: f64, done: usize, total: usize) -> Self {
        match done {
            0 => Self::MoreThan(seconds),
            _ if done < total => Self::Extrapolated(seconds * total as f64 / done as f64),
            _ => Self::Measured(seconds),
        }
    }

    /// The median of several runs. It doesn't hide a failed one.
    pub(super) fn median(mut runs: Vec<Self>) -> Self {
        if runs.contains(&Self::Failed) {
            return Self::Failed;
        }
        let rank = |it: &Self| it.value().unwrap_or(f64::INFINITY);
        runs.sort_by(|a, b| rank(a).total_cmp(&rank(b)));
        runs.get(runs.len().saturating_sub(1) / 2).copied().unwrap_or(Self::NotMeasured)
    }

    pub(super) fn value(self) -> Option<f64> {
        match self {
            Self::Measured(value) | Self::Extrapolated(value) | Self::MoreThan(value) => {
                Some(value)
            }
            Self::NotMeasured | Self::Failed => None,
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Measured(value) => write!(f, "{}", number(value)),
            Self::Extrapolated(value) => write!(f, "~{}", number(value)),
            Self::MoreThan(value) => write!(f, ">{}", number(value)),
            Self::NotMeasured => Ok(()),
            Self::Failed => write!(f, "failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_that_reached_its_time_limit_is_marked() {
        for (done, text) in [(500, "120"), (125, "~480"), (0, ">120")] {
            assert_eq!(Cell::of_step(120.0, done, 500).to_string(), text);
        }
    }

    #[test]
    fn a_median_keeps_marks_and_failures() {
        let [low, middle, high] = [4, 2, 1].map(|done| Cell::of_step(1.0, done, 4));
        assert_eq!(Cell::median(vec![high, low, middle]), Cell::Extrapolated(2.0));
        assert_eq!(Cell::median(vec![low, Cell::Failed, low]), Cell::Failed);
        assert_eq!(Cell::median(Vec::new()), Cell::NotMeasured);
    }
}
