//! Runs a core as its shell does: it takes inputs in batches, makes a batch's records durable with
//! one sync, and only then releases its effects.
//!
//! A crash can happen at any point: before the batch, during its sync (when some records may
//! already be durable), after the sync, and between two effects.

use std::mem;

use meros_proto::machine::{Core, Outputs};
use rand::RngExt;

use crate::clock::Time;
use crate::kernel::Kernel;
use crate::network::Node;
use crate::schedule::Timer;

/// The number of deferred records at which they are synced anyway.
const LATE_MAX: usize = 1_000;

/// A running core.
#[derive(Debug)]
pub(crate) struct Gate<C: Core> {
    node: Node,
    pub(crate) core: C,
    inbox: Vec<C::Input>,
    turn_is_due: bool,
    wakes: u64,
    wake_at: Option<Time>,
    waiting: Outputs<C::Record, C::Effect>,
    syncing: Option<Outputs<C::Record, C::Effect>>,
    may_be_late: fn(&C::Record) -> bool,
    late: Vec<C::Record>,
    /// Set if another component makes the records durable, and the next ones were not passed to it
    /// yet.
    hands_over: Option<bool>,
    /// Effects are held back, because another master may act in this one's place.
    pub(crate) is_shut: bool,
}

/// Records that became durable, and effects that may be released.
#[derive(Debug)]
pub(crate) struct Released<C: Core> {
    pub(crate) records: Vec<C::Record>,
    pub(crate) effects: Vec<C::Effect>,
}

impl<C: Core> Gate<C> {
    /// `may_be_late` selects records whose loss does no harm. They don't need a sync of their own.
    pub(crate) fn new(node: Node, core: C, may_be_late: fn(&C::Record) -> bool) -> Self {
        Self {
            node,
            core,
            inbox: Vec::new(),
            turn_is_due: false,
            wakes: 0,
            wake_at: None,
            waiting: Outputs::default(),
            syncing: None,
            may_be_late,
            late: Vec::new(),
            hands_over: None,
            is_shut: false,
        }
    }

    /// Creates a gate whose records another component makes durable: see [`Gate::begins`].
    pub(crate) fn without_disk(node: Node, core: C) -> Self {
        Self { hands_over: Some(false), ..Self::new(node, core, |_| false) }
    }

    /// Takes the records that are to be made durable now. [`Gate::synced`] must follow.
    pub(crate) fn take_records(&mut self) -> Option<&[C::Record]> {
        let begins = self.hands_over.as_mut().is_some_and(mem::take);
        self.syncing.as_ref().filter(|_| begins).map(|batch| &batch.records[..])
    }

    /// Queues an input for the core's next turn.
    pub(crate) fn feed(&mut self, kernel: &mut Kernel, input: C::Input) {
        self.inbox.push(input);
        self.schedule_turn(kernel);
    }

    /// Schedules a turn of the core, with or without an input.
    pub(crate) fn schedule_turn(&mut self, kernel: &mut Kernel) {
        if !self.turn_is_due {
            self.turn_is_due = true;
            let pause = kernel.micros(1..120);
            kernel.after(pause, self.node, Timer::Turn);
        }
    }

    /// Whether a timer is for the core's latest deadline.
    pub(crate) fn is_deadline(&self, number: u64) -> bool {
        number == self.wakes
    }

    /// Lets the core handle the waiting inputs. Returns the effects that need no sync.
    pub(crate) fn turn(&mut self, kernel: &mut Kernel) -> Option<Released<C>> {
        self.turn_is_due = false;
        let now = kernel.read_clock(self.node);
        let mut out = Outputs::default();
        for input in self.inbox.drain(..) {
            self.core.handle(now, input, &mut out);
        }
        self.core.round(now, &mut out);
        self.waiting.records.append(&mut out.records);
        self.waiting.effects.append(&mut out.effects);
        self.wake_up(kernel);
        self.pump(kernel)
    }

    fn wake_up(&mut self, kernel: &mut Kernel) {
        let Some(deadline) = self.core.deadline() else {
            self.wake_at = None;
            self.wakes += 1;
            return;
        };
        let clock = kernel.process(self.node).clock;
        let at = clock.when(deadline).max(Time(kernel.now().0 + 1));
        if self.wake_at != Some(at) {
            self.wakes += 1;
            self.wake_at = Some(at);
            kernel.at(at, self.node, Timer::Wake(self.wakes));
        }
    }

    /// The deadline has passed.
    pub(crate) fn deadline_passed(&mut self) {
        self.wake_at = None;
    }

    fn pump(&mut self, kernel: &mut Kernel) -> Option<Released<C>> {
        let only_effects = self.waiting.records.is_empty();
        if self.syncing.is_some() || self.waiting.is_empty() || (only_effects && self.is_shut) {
            return None;
        }
        let mut batch = mem::take(&mut self.waiting);
        let can_wait = batch.records.iter().all(self.may_be_late) && self.late.len() < LATE_MAX;
        if can_wait {
            self.late.append(&mut batch.records);
            return Some(Released { records: Vec::new(), effects: batch.effects });
        }
        let mut records = mem::take(&mut self.late);
        records.append(&mut batch.records);
        batch.records = records;
        self.syncing = Some(batch);
        match &mut self.hands_over {
            Some(begins) => *begins = true,
            None => {
                let sync = kernel.sync_time(self.node);
                kernel.after(sync, self.node, Timer::Synced);
            }
        }
        None
    }

    /// The current sync is complete.
    pub(crate) fn synced(&mut self) -> Option<Released<C>> {
        let Outputs { records, effects } = self.syncing.take()?;
        Some(Released { records, effects })
    }

    /// Starts the next sync, or releases effects that need none.
    pub(crate) fn go_on(&mut self, kernel: &mut Kernel) -> Option<Released<C>> {
        self.pump(kernel)
    }

    /// Whether nothing waits for the core or the disk.
    pub(crate) fn is_idle(&self) -> bool {
        self.inbox.is_empty() && self.waiting.is_empty() && self.syncing.is_none()
    }

    /// [`Gate::crash`] for a store that keeps all records of a sync or none.
    pub(crate) fn crash_in_transaction(self, kernel: &mut Kernel) -> Vec<C::Record> {
        let whole = self.syncing.as_ref().map_or(0, |batch| batch.records.len());
        Some(self.crash(kernel)).filter(|kept| kept.len() == whole).unwrap_or_default()
    }

    /// The process dies. Returns the records of the current sync that happen to be on disk already.
    pub(crate) fn crash(mut self, kernel: &mut Kernel) -> Vec<C::Record> {
        let Some(Outputs { mut records, .. }) = self.syncing.take() else { return Vec::new() };
        let kept = kernel.chance.random_range(0..=records.len());
        kernel.counts.add(match kept {
            0 => "killed before a sync",
            kept if kept < records.len() => "killed in the middle of a sync",
            _ => "killed after a sync, before its effects",
        });
        records.truncate(kept);
        records
    }
}
