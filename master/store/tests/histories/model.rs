//! A model of the store that keeps all versions and searches them linearly.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meros_master_store::{Change, Commit, LeaseId, LeaseMode, Limits, Op, Refused};

type Rows = BTreeMap<String, (u64, Bytes, Option<LeaseId>)>;

/// A completed transaction.
pub(crate) struct CompletedTransaction {
    pub(crate) revision: u64,
    pub(crate) namespace: String,
    id: u128,
    /// All rows of the namespace after it.
    pub(crate) rows: Rows,
    /// The size of the replaced versions.
    replaced: u64,
}

impl CompletedTransaction {
    fn new((revision, namespace, id): (u64, String, u128), before: &Rows, rows: Rows) -> Self {
        let gone = before.iter().filter(|(key, row)| rows.get(*key) != Some(*row));
        let replaced = gone.map(|(key, row)| (key.len() + row.1.len()) as u64).sum();
        Self { revision, namespace, id, rows, replaced }
    }
}

pub(crate) struct Model {
    limits: Limits,
    pub(crate) all: Vec<CompletedTransaction>,
    owners: BTreeMap<String, Option<String>>,
    pub(crate) leases: BTreeMap<LeaseId, String>,
    /// The revisions that were removed on request.
    compacted: BTreeSet<u64>,
}

impl Model {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            all: Vec::new(),
            owners: BTreeMap::new(),
            leases: BTreeMap::new(),
            compacted: BTreeSet::new(),
        }
    }

    pub(crate) fn revision(&self) -> u64 {
        self.all.last().map_or(0, |done| done.revision)
    }

    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &String> {
        self.owners.keys()
    }

    /// The rows of a namespace at a revision.
    pub(crate) fn rows_at(&self, namespace: &str, revision: u64) -> Rows {
        let past =
            |done: &&CompletedTransaction| done.namespace == namespace && done.revision <= revision;
        self.all.iter().rev().find(past).map(|done| done.rows.clone()).unwrap_or_default()
    }

    /// The readable transactions of a namespace.
    pub(crate) fn readable(&self, namespace: &str) -> Vec<&CompletedTransaction> {
        let of: Vec<&CompletedTransaction> =
            self.all.iter().filter(|done| done.namespace == namespace).collect();
        // The history is trimmed after each transaction, and its start never moves back.
        let mut first = 0;
        for end in 1..=of.len() {
            while end - first > 1
                && (end - first > self.limits.history
                    || self.compacted.contains(&of[first].revision)
                    || of[first..end].iter().map(|done| done.replaced).sum::<u64>()
                        > self.limits.history_bytes)
            {
                first += 1;
            }
        }
        of[first..].to_vec()
    }

    pub(crate) fn apply(&mut self, op: &Op) -> Result<u64, Refused> {
        match op {
            Op::Commit(commit) => self.commit(commit),
            Op::End { namespace, principal, lease } => {
                self.check_owner(namespace, principal.as_deref())?;
                if self.leases.get(lease).is_none_or(|of| **of != **namespace) {
                    return Err(Refused::LeaseEnded(*lease));
                }
                Ok(self.end(*lease))
            }
            Op::Expire { lease } => Ok(self.end(*lease)),
            Op::Compact { namespace, through } => {
                let earlier = self.readable(namespace).into_iter().rev().skip(1);
                let gone = Vec::from_iter(earlier.map(|it| it.revision).filter(|it| it <= through));
                self.compacted.extend(gone);
                Ok(self.revision())
            }
        }
    }

    fn check_owner(&self, namespace: &str, principal: Option<&str>) -> Result<(), Refused> {
        let owner = self.owners.get(namespace).cloned().flatten();
        match (owner, principal) {
            (Some(owner), Some(principal)) if owner != principal => {
                Err(Refused::NotOwner(namespace.to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn commit(&mut self, commit: &Commit) -> Result<u64, Refused> {
        commit.check(&self.limits)?;
        let name = commit.namespace.to_string();
        self.check_owner(&name, commit.principal.as_deref())?;
        let said = self.readable(&name).into_iter().find(|done| done.id == commit.id);
        if let Some(done) = said.filter(|_| commit.id != 0) {
            return Ok(done.revision);
        }
        if let LeaseMode::Under(lease) = commit.lease_mode
            && self.leases.get(&lease) != Some(&name)
        {
            return Err(Refused::LeaseEnded(lease));
        }
        let before = self.rows_at(&name, u64::MAX);
        for change in &commit.changes {
            let found = before.get(&**change.key()).map(|row| row.0);
            if !change.precondition().holds(found) {
                return Err(Refused::Conflict { key: change.key().to_string(), found });
            }
        }
        let revision = self.revision() + 1;
        let lease = match commit.lease_mode {
            LeaseMode::Nothing => None,
            LeaseMode::Under(lease) => Some(lease),
            LeaseMode::Begin { .. } => Some(LeaseId(revision)),
        };
        let (mut rows, mut touched) = (before.clone(), BTreeSet::new());
        for change in &commit.changes {
            let key = change.key().to_string();
            match change {
                Change::Put { value, leased, .. } => {
                    let row = (revision, value.clone(), lease.filter(|_| *leased));
                    rows.insert(key.clone(), row);
                    touched.insert(key);
                }
                Change::Delete { .. } => {
                    rows.remove(&key);
                    touched.insert(key);
                }
                Change::Check { .. } => {}
            }
        }
        if !touched.iter().any(|key| before.contains_key(key) || rows.contains_key(key)) {
            return Ok(self.revision());
        }
        if !self.owners.contains_key(&name) && self.owners.len() >= self.limits.namespaces {
            return Err(Refused::TooManyNamespaces(self.owners.len()));
        }
        let (bytes, most) = (size(&rows), self.limits.namespace_bytes);
        if bytes > most && bytes > size(&before) {
            return Err(Refused::Full { namespace: name, bytes, most });
        }
        if let LeaseMode::Under(lease) = commit.lease_mode {
            // Rows deleted in the same transaction still count.
            let held = |rows: &Rows| -> BTreeSet<String> {
                let of = rows.iter().filter(|(_, row)| row.2 == Some(lease));
                of.map(|(key, _)| key.clone()).collect()
            };
            if held(&before).union(&held(&rows)).count() > self.limits.changes
                && !held(&rows).is_subset(&held(&before))
            {
                return Err(Refused::LeaseFull(lease));
            }
        }
        let principal = commit.principal.as_deref().map(str::to_owned);
        let owner = self.owners.entry(name.clone()).or_default();
        *owner = owner.take().or(principal);
        if let LeaseMode::Begin { .. } = commit.lease_mode {
            self.leases.insert(LeaseId(revision), name.clone());
        }
        self.all.push(CompletedTransaction::new((revision, name, commit.id), &before, rows));
        Ok(revision)
    }

    fn end(&mut self, lease: LeaseId) -> u64 {
        let Some(namespace) = self.leases.remove(&lease) else { return self.revision() };
        let before = self.rows_at(&namespace, u64::MAX);
        let mut rows = before.clone();
        rows.retain(|_, row| row.2 != Some(lease));
        if rows != before {
            let revision = self.revision() + 1;
            self.all.push(CompletedTransaction::new((revision, namespace, 0), &before, rows));
        }
        self.revision()
    }
}

fn size(rows: &Rows) -> u64 {
    rows.iter().map(|(key, row)| (key.len() + row.1.len()) as u64).sum()
}
