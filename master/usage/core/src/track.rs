//! Values at one resolution.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::Latencies;

/// The stored history has these by position, so new ones go to the end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    Cpus,
    CpusAllocated,
    HostCpus,
    /// In MiB, like the next two.
    Mem,
    MemAllocated,
    HostMem,
    Instances,
    /// The number in a step.
    Restarts,
    /// Per second, like the next.
    Requests,
    Errors,
    /// In milliseconds, like the next two.
    LatencyP50,
    LatencyP95,
    LatencyP99,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Range {
    Hour,
    Day,
}

impl Range {
    pub const fn step_secs(self) -> u64 {
        match self {
            Self::Hour => 60,
            Self::Day => 600,
        }
    }

    pub const fn steps(self) -> u64 {
        match self {
            Self::Hour => 60,
            Self::Day => 144,
        }
    }

    /// When the first step begins, if the last one contains `now`.
    pub const fn start(self, now: u64) -> u64 {
        (now / self.step_secs()).saturating_sub(self.steps() - 1) * self.step_secs()
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Track {
    /// The number of the current step, counted from 1970.
    step: u64,
    columns: Vec<Column>,
    /// Of the current step: quantiles can't be averaged.
    latencies: Latencies,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Column {
    metric: Metric,
    /// How many values the current step has got.
    count: u32,
    /// The current step first. NaN is a gap.
    values: VecDeque<f32>,
}

impl Track {
    /// Makes the step of `now` the current one. If the clock was set back, later values are dropped.
    pub(crate) fn advance(&mut self, range: Range, now: u64) {
        let step = now / range.step_secs();
        if step == self.step {
            return;
        }
        for Column { count, values, .. } in &mut self.columns {
            values.drain(..values.len().min(self.step.saturating_sub(step) as usize));
            let added = step.saturating_sub(self.step).min(range.steps()) as usize;
            values.truncate(range.steps() as usize - added);
            values.reserve_exact(added);
            (0..added).for_each(|_| values.push_front(f32::NAN));
            *count = 0;
        }
        self.columns.retain(|it| it.values.iter().any(|value| !value.is_nan()));
        (self.step, self.latencies) = (step, Latencies::default());
    }

    pub(crate) fn has(&self, metric: Metric) -> bool {
        self.columns.iter().any(|it| it.metric == metric)
    }

    /// Adds a value to the current step.
    pub(crate) fn add(&mut self, metric: Metric, value: f64) {
        let value = value as f32;
        let Some(column) = self.columns.iter_mut().find(|it| it.metric == metric) else {
            return self.columns.push(Column { metric, count: 1, values: [value].into() });
        };
        let Some(current) = column.values.front_mut() else { return };
        column.count = column.count.saturating_add(1);
        *current = match metric {
            _ if current.is_nan() => value,
            Metric::Restarts => *current + value,
            Metric::LatencyP50 | Metric::LatencyP95 | Metric::LatencyP99 => value,
            _ => *current + (value - *current) / column.count as f32,
        };
    }

    pub(crate) fn add_latencies(&mut self, more: &Latencies) {
        self.latencies.add(more);
        for (metric, share) in
            [(Metric::LatencyP50, 0.5), (Metric::LatencyP95, 0.95), (Metric::LatencyP99, 0.99)]
        {
            if let Some(value) = self.latencies.quantile(share) {
                self.add(metric, value);
            }
        }
    }

    pub(crate) fn read(&self, metric: Metric, range: Range, now: u64) -> Vec<Option<f32>> {
        let column = self.columns.iter().find(|it| it.metric == metric);
        let value = |step| column?.values.get(self.step.checked_sub(step)? as usize).copied();
        let first = range.start(now) / range.step_secs();
        (first..first + range.steps()).map(|step| value(step).filter(|it| it.is_finite())).collect()
    }
}
