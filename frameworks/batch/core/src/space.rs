//! Bounds what is stored for the jobs of one namespace by its room: half of its limit `store-bytes`. The masters keep
//! the sum of those limits so low that all rooms fit into the journal.
//!
//! Each [`Item`] counts for the most that it can take without another admission. At the limit the oldest finished runs
//! go, except each job's last one, which `deleteAfterSeconds` counts from. If that isn't enough, larger definitions and
//! new runs are refused, and unfinished runs go on within their reserves.
//!
//! Invariant: the rows of a namespace never grow beyond its room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_namespaces::{Limit, Rules, of_name};

use crate::machine::{Batch, Timer};
use crate::notices::NoticeId;
use crate::reserves::ATTEMPT_BYTES;
use crate::run::{Run, RunId, RunInfo};
use crate::{Millis, Refusal};

/// A namespace far above its limit shrinks in steps, each in a transaction of its own.
const FREED_PER_ROUND: u64 = 4 << 20;

/// What counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Job(String),
    JobState(String),
    Definition(RunId),
    /// With its attempts.
    Run(RunId),
    Notice(NoticeId),
}

#[derive(Debug)]
struct Account {
    rules: Rules,
    sizes: BTreeMap<Item, u64>,
    /// The sum of `sizes`.
    stored: u64,
    /// For what was admitted in this round, and has no rows yet.
    promised: u64,
    /// The finished runs that may go, by their ends.
    spare: BTreeSet<(Option<Millis>, RunId)>,
    /// The runs that begin no further index until there is room for an attempt.
    held: BTreeSet<RunId>,
}

impl Account {
    fn used(&self) -> u64 {
        self.stored + self.promised
    }

    fn room(&self) -> u64 {
        self.rules.spec.limit(Limit::StoreBytes) / 2
    }

    /// How far `more` bytes would take it beyond its room.
    fn excess(&self, more: u64) -> u64 {
        (self.used() + more).saturating_sub(self.room())
    }

    /// What is to be freed: for it to fit, and for held runs to go on.
    fn wanted(&self) -> u64 {
        self.excess(if self.held.is_empty() { 0 } else { ATTEMPT_BYTES })
    }

    /// What is above its room may stay or shrink.
    fn judge(&self, after: u64) -> Result<(), String> {
        if after <= self.used() {
            return Ok(());
        }
        self.rules.judge_open()?;
        let (name, limit) = (&self.rules.name, self.rules.spec.limit(Limit::StoreBytes));
        match after <= self.room() {
            true => Ok(()),
            false => Err(format!(
                "the namespace {name} has the limit store-bytes:{limit}, of which its jobs get half, \
                 and this would make {after}; they use {} bytes",
                self.used()
            )),
        }
    }

    fn size(&self, item: &Item) -> u64 {
        self.sizes.get(item).copied().unwrap_or(0)
    }

    fn set(&mut self, item: Item, size: Option<u64>) {
        let old = match size {
            Some(size) => self.sizes.insert(item, size),
            None => self.sizes.remove(&item),
        };
        self.stored = self.stored + size.unwrap_or(0) - old.unwrap_or(0);
    }
}

/// An account for each namespace. Its methods take a job's id, and ignore jobs outside namespaces.
#[derive(Debug, Default)]
pub(crate) struct Space {
    accounts: BTreeMap<String, Account>,
    /// The namespaces whose accounts have changed in this round.
    changed: BTreeSet<String>,
}

impl Space {
    pub(crate) fn counts(&self, job: &str) -> bool {
        self.get(job).is_some()
    }

    pub(crate) fn size(&self, job: &str, item: &Item) -> u64 {
        self.get(job).map_or(0, |it| it.size(item))
    }

    /// Without a size the row is removed.
    pub(crate) fn set(&mut self, job: &str, item: Item, size: Option<u64>) {
        self.change(job, |account| account.set(item, size));
    }

    /// A finished run is no longer the last one of its job.
    pub(crate) fn add_spare(&mut self, run: &RunInfo) {
        self.change(&run.spec.id, |account| account.spare.insert((run.ended_at, run.id)));
    }

    pub(crate) fn forget_run(&mut self, run: &RunInfo) {
        self.change(&run.spec.id, |account| {
            account.spare.remove(&(run.ended_at, run.id));
            account.held.remove(&run.id);
            account.set(Item::Run(run.id), None);
        });
    }

    /// Whether a run's next launch waits for room.
    pub(crate) fn holds(&self, run: &Run) -> bool {
        run.needs_room_to_launch()
            && self.get(&run.info.spec.id).is_some_and(|it| it.held.contains(&run.info.id))
    }

    fn get(&self, job: &str) -> Option<&Account> {
        self.accounts.get(of_name(job))
    }

    fn change<T>(&mut self, job: &str, change: impl FnOnce(&mut Account) -> T) -> Option<T> {
        let name = of_name(job);
        let account = self.accounts.get_mut(name)?;
        if !self.changed.contains(name) {
            self.changed.insert(name.to_owned());
        }
        Some(change(account))
    }
}

impl Batch {
    /// The bytes that count against the limit `store-bytes` of a namespace, as of the last round.
    pub fn stored_bytes(&self, namespace: &str) -> u64 {
        self.space.get(namespace).map_or(0, |it| it.stored)
    }

    /// What a namespace's jobs use without the finished runs that would go to make room, and their room. `None` if
    /// there is no such namespace.
    pub fn space_of(&self, namespace: &str) -> Option<(u64, u64)> {
        let account = self.space.accounts.get(namespace)?;
        let spare = self.oldest_runs(account, u64::MAX).1;
        Some((account.used().saturating_sub(spare), account.room()))
    }

    /// Follows a change of a namespace. The jobs that a new one finds are counted once.
    pub(crate) fn set_account(&mut self, name: &str, rules: Option<Rules>) {
        let Some(rules) = rules else {
            self.space.accounts.remove(name);
            return;
        };
        if self.space.counts(name) {
            self.space.change(name, |account| account.rules = rules);
            return;
        }
        let earlier = self.jobs_of(name).flat_map(|job| job.history.iter().rev().skip(1));
        let account = Account {
            rules,
            sizes: BTreeMap::new(),
            stored: 0,
            promised: 0,
            spare: earlier.map(|id| (self.runs[id].info.ended_at, *id)).collect(),
            held: BTreeSet::new(),
        };
        self.space.accounts.insert(name.to_owned(), account);
        self.count_rows_of(name);
    }

    /// Makes room for `more` bytes of a job. A refusal removes nothing.
    pub(crate) fn admit(&mut self, job: &str, more: u64) -> Result<(), Refusal> {
        let Some(account) = self.space.get(job) else { return Ok(()) };
        let (runs, freed) = self.oldest_runs(account, account.excess(more).min(more));
        let verdict = account.judge(account.used() + more - freed);
        verdict.map_err(|why| Refusal::invalid("/", &why))?;
        self.promise(job, more, runs);
        Ok(())
    }

    /// The same for what follows from an admitted run, which a closed namespace doesn't prevent.
    pub(crate) fn find_room(&mut self, job: &str, more: u64) -> bool {
        let Some(account) = self.space.get(job) else { return true };
        let wanted = account.excess(more).min(more);
        let (runs, freed) = self.oldest_runs(account, wanted);
        if freed >= wanted {
            self.promise(job, more, runs);
        }
        freed >= wanted
    }

    /// Whether a run may launch its next task. If not, it leaves the queue until there is room.
    pub(crate) fn admit_launch(&mut self, id: RunId) -> bool {
        let run = &self.runs[&id];
        let spec = Arc::clone(&run.info.spec);
        if !run.needs_room_to_launch() || self.find_room(&spec.id, ATTEMPT_BYTES) {
            return true;
        }
        self.space.change(&spec.id, |account| account.held.insert(id));
        self.update_queue(id);
        false
    }

    fn promise(&mut self, job: &str, more: u64, expired: Vec<RunId>) {
        expired.into_iter().for_each(|run| self.expire(run));
        self.space.change(job, |account| account.promised += more);
    }

    /// Comes after a round's rows are counted.
    pub(crate) fn review_accounts(&mut self) {
        let now = self.now();
        for name in std::mem::take(&mut self.space.changed) {
            self.space.change(&name, |account| account.promised = 0);
            let Some(account) = self.space.get(&name) else { continue };
            let has_work = match account.wanted() {
                0 => !account.held.is_empty(),
                _ => !account.spare.is_empty(),
            };
            if has_work {
                self.timers.set(Timer::Space(name), now);
            }
        }
        self.space.changed.clear();
    }

    /// Removes finished runs of a namespace that is short of room, and lets held runs go on.
    pub(crate) fn settle_account(&mut self, name: &str) {
        let Some(account) = self.space.get(name) else { return };
        let wanted = account.wanted();
        let (runs, freed) = self.oldest_runs(account, wanted.min(FREED_PER_ROUND));
        runs.into_iter().for_each(|run| self.expire(run));
        if freed >= wanted {
            let held = self.space.change(name, |account| std::mem::take(&mut account.held));
            held.into_iter().flatten().for_each(|run| self.update_queue(run));
        }
    }

    /// The spare runs that free `wanted` bytes, or else all of them, and what they free.
    fn oldest_runs(&self, account: &Account, wanted: u64) -> (Vec<RunId>, u64) {
        let (mut runs, mut freed, mut released) = (Vec::new(), 0, BTreeMap::new());
        for &(_, id) in &account.spare {
            if freed >= wanted {
                break;
            }
            runs.push(id);
            freed += account.size(&Item::Run(id));
            let definition = self.runs[&id].info.definition;
            let count = released.entry(definition).or_insert(0);
            *count += 1;
            if *count == self.definitions.runs(definition) {
                freed += account.size(&Item::Definition(definition));
            }
        }
        (runs, freed)
    }

    fn expire(&mut self, id: RunId) {
        if let Some(job) = self.jobs.get_mut(&self.runs[&id].info.spec.id)
            && let Some(at) = job.history.iter().position(|it| *it == id)
        {
            job.history.remove(at);
        }
        self.forget_run(id);
    }
}
