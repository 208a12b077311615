//! Counts of instances, kept up to date with each change, so that nobody has to count.

use std::ops::{Add, AddAssign, SubAssign};

use super::{Goal, Instance};
use crate::health::{self, Verdict};

/// Counts of instances by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Tally {
    /// All.
    pub(crate) all: usize,
    /// Those that are to run.
    pub(crate) wanted: usize,
    /// Those of them that count towards the number that their app wants.
    pub(crate) counted: usize,
    /// Those that count and are healthy.
    pub(crate) healthy: usize,
    /// Those that count, are healthy, and ready.
    pub(crate) up: usize,
    /// Those that are to run but don't work: not running, or unhealthy.
    pub(crate) broken: usize,
    /// Those of them that get no further task.
    pub(crate) given_up: usize,
    /// Those whose task takes resources, as far as is known.
    pub(crate) active: usize,
    /// Those that are to end, unless they keep volumes or a number on an agent that nobody can reach.
    pub(crate) ending: usize,
    /// Those that are to end, on an agent that can be reached.
    pub(crate) stopping: usize,
    /// Those that only keep their volumes.
    pub(crate) parked: usize,
    /// Those that are tied to the agents with their state.
    pub(crate) with_state: usize,
}

impl Tally {
    /// One instance.
    pub(crate) fn of(instance: &Instance) -> Self {
        let wanted = instance.goal == Goal::Running;
        let counted = instance.counts();
        let verdict = health::verdict(instance);
        let healthy = counted && verdict == Verdict::Healthy;
        let (ends, is_cut_off) =
            (!wanted && !instance.is_parked(), instance.condition().ignores_kills());
        let is_awaited = instance.goal == Goal::Stopped || instance.number().is_some();
        Self {
            all: 1,
            wanted: usize::from(wanted),
            counted: usize::from(counted),
            healthy: usize::from(healthy),
            up: usize::from(healthy && health::is_ready(instance)),
            broken: usize::from(wanted && verdict == Verdict::Unhealthy),
            given_up: usize::from(wanted && instance.has_given_up()),
            active: usize::from(instance.condition().is_active()),
            ending: usize::from(ends && !(is_cut_off && is_awaited)),
            stopping: usize::from(ends && !is_cut_off),
            parked: usize::from(instance.is_parked()),
            with_state: usize::from(instance.has_state()),
        }
    }
}

impl Add for Tally {
    type Output = Self;

    fn add(mut self, other: Self) -> Self {
        self += other;
        self
    }
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.all += other.all;
        self.wanted += other.wanted;
        self.counted += other.counted;
        self.healthy += other.healthy;
        self.up += other.up;
        self.broken += other.broken;
        self.given_up += other.given_up;
        self.active += other.active;
        self.ending += other.ending;
        self.stopping += other.stopping;
        self.parked += other.parked;
        self.with_state += other.with_state;
    }
}

impl SubAssign for Tally {
    /// Takes out what was added before.
    fn sub_assign(&mut self, other: Self) {
        self.all -= other.all;
        self.wanted -= other.wanted;
        self.counted -= other.counted;
        self.healthy -= other.healthy;
        self.up -= other.up;
        self.broken -= other.broken;
        self.given_up -= other.given_up;
        self.active -= other.active;
        self.ending -= other.ending;
        self.stopping -= other.stopping;
        self.parked -= other.parked;
        self.with_state -= other.with_state;
    }
}
