//! Bounds what is stored for the jobs of one namespace by its limit `store-bytes`.
//!
//! Rows are counted as they are encoded. At the limit the oldest finished runs go, except each job's last one, which
//! `deleteAfterSeconds` counts from. If that isn't enough, larger definitions and new runs are refused, and unfinished
//! runs go on without growing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use meros_namespaces::{Limit, Rules, of_name};

use crate::machine::{Batch, Timer};
use crate::run::{Run, RunId, RunInfo};
use crate::{Millis, Refusal};

/// An unfinished run counts so much more, for the attempts that it stores even in a full namespace.
pub(crate) const RUN_RESERVE: u64 = 8 << 10;
/// About the size of a new row that holds nothing of a user's. It counts until the row is encoded.
pub(crate) const NEW_ROW: u64 = 300;
/// A namespace far above its limit shrinks in steps, each in a transaction of its own.
const FREED_PER_ROUND: u64 = 4 << 20;

/// A row that counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Job(String),
    JobState(String),
    Definition(RunId),
    /// With index and number, one of its attempts.
    Run(RunId, Option<(u32, u32)>),
}

fn items_of(run: RunId) -> RangeInclusive<Item> {
    Item::Run(run, None)..=Item::Run(run, Some((u32::MAX, u32::MAX)))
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
    /// It is above its limit, and removing runs hasn't helped.
    is_full: bool,
    /// The runs that begin no further index while it is full.
    held: BTreeSet<RunId>,
}

impl Account {
    /// How far `more` bytes would take it beyond its limit.
    fn excess(&self, more: u64) -> u64 {
        let limit = self.rules.spec.limit(Limit::StoreBytes);
        (self.stored + self.promised + more).saturating_sub(limit)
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

    pub(crate) fn is_full(&self, job: &str) -> bool {
        self.get(job).is_some_and(|it| it.is_full)
    }

    pub(crate) fn size(&self, job: &str, item: &Item) -> u64 {
        self.get(job).map_or(0, |it| it.size(item))
    }

    /// Without a size the row is removed.
    pub(crate) fn set(&mut self, job: &str, item: Item, size: Option<u64>) {
        if let Some(account) = self.change(job) {
            account.set(item, size);
        }
    }

    /// A finished run is no longer the last one of its job.
    pub(crate) fn add_spare(&mut self, run: &RunInfo) {
        if let Some(account) = self.change(&run.spec.id) {
            account.spare.insert((run.ended_at, run.id));
        }
    }

    pub(crate) fn forget_run(&mut self, run: &RunInfo) {
        let Some(account) = self.change(&run.spec.id) else { return };
        account.spare.remove(&(run.ended_at, run.id));
        account.held.remove(&run.id);
        let items = Vec::from_iter(account.sizes.range(items_of(run.id)).map(|it| it.0.clone()));
        items.into_iter().for_each(|item| account.set(item, None));
    }

    /// Whether a run's next launch would add to its unfinished attempts in a full namespace.
    pub(crate) fn holds(&self, run: &Run) -> bool {
        run.ready.is_empty() && !run.live.is_empty() && self.is_full(&run.info.spec.id)
    }

    /// The same, and such a run is queued again when there is room.
    pub(crate) fn hold(&mut self, run: &Run) -> bool {
        let holds = self.holds(run);
        if holds && let Some(account) = self.change(&run.info.spec.id) {
            account.held.insert(run.info.id);
        }
        holds
    }

    fn get(&self, job: &str) -> Option<&Account> {
        self.accounts.get(of_name(job))
    }

    fn change(&mut self, job: &str) -> Option<&mut Account> {
        let name = of_name(job);
        let account = self.accounts.get_mut(name)?;
        if !self.changed.contains(name) {
            self.changed.insert(name.to_owned());
        }
        Some(account)
    }
}

impl Batch {
    /// The bytes that count against the limit `store-bytes` of a namespace, as of the last round.
    pub fn stored_bytes(&self, namespace: &str) -> u64 {
        self.space.get(namespace).map_or(0, |it| it.stored)
    }

    /// Follows a change of a namespace. The jobs that a new one finds are counted once.
    pub(crate) fn set_account(&mut self, name: &str, rules: Option<Rules>) {
        let Some(rules) = rules else { return drop(self.space.accounts.remove(name)) };
        if let Some(account) = self.space.change(name) {
            account.rules = rules;
            return;
        }
        let earlier = self.jobs_of(name).flat_map(|job| job.history.iter().rev().skip(1));
        let account = Account {
            rules,
            sizes: BTreeMap::new(),
            stored: 0,
            promised: 0,
            spare: earlier.map(|id| (self.runs[id].info.ended_at, *id)).collect(),
            is_full: false,
            held: BTreeSet::new(),
        };
        self.space.accounts.insert(name.to_owned(), account);
        for job in Vec::from_iter(self.jobs_of(name).map(|job| job.spec.id.clone())) {
            self.count_rows_of(&job);
        }
    }

    /// Makes room for `more` bytes of a job. A refusal removes nothing.
    pub(crate) fn admit(&mut self, job: &str, more: u64) -> Result<(), Refusal> {
        let Some(account) = self.space.get(job) else { return Ok(()) };
        let (runs, freed) = self.oldest_runs(account, account.excess(more).min(more));
        let before = account.stored + account.promised;
        let verdict = account.rules.judge_count(Limit::StoreBytes, before, before + more - freed);
        verdict.map_err(|why| Refusal::invalid("/", &why))?;
        runs.into_iter().for_each(|run| self.expire(run));
        if let Some(account) = self.space.change(job) {
            account.promised += more;
        }
        Ok(())
    }

    /// Comes after a round's rows are counted.
    pub(crate) fn review_accounts(&mut self) {
        let now = self.now();
        for name in std::mem::take(&mut self.space.changed) {
            let Some(account) = self.space.accounts.get_mut(&name) else { continue };
            account.promised = 0;
            let is_above = account.excess(0) > 0;
            if is_above != account.is_full || (is_above && !account.spare.is_empty()) {
                self.timers.set(Timer::Space(name), now);
            }
        }
    }

    /// A namespace has passed its limit, in either direction.
    pub(crate) fn settle_account(&mut self, name: &str) {
        let Some(account) = self.space.get(name) else { return };
        let (runs, _) = self.oldest_runs(account, account.excess(0).min(FREED_PER_ROUND));
        runs.into_iter().for_each(|run| self.expire(run));
        let Some(account) = self.space.change(name) else { return };
        account.is_full = account.excess(0) > 0 && (account.is_full || account.spare.is_empty());
        if !account.is_full {
            std::mem::take(&mut account.held).into_iter().for_each(|run| self.update_queue(run));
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
            freed += account.sizes.range(items_of(id)).map(|it| it.1).sum::<u64>();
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
