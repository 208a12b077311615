//! The store's state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::lease::Lease;
use crate::namespace::{Namespace, NewRow, NewRows, Usage};
use crate::{Change, Commit, LeaseId, LeaseMode, Limits, Op, Refused, Write};

/// All namespaces and leases, without the values of rows. Only [`State::apply`] changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) limits: Limits,
    /// The last revision.
    pub(crate) revision: u64,
    pub(crate) namespaces: BTreeMap<Arc<str>, Namespace>,
    pub(crate) leases: BTreeMap<LeaseId, Lease>,
    /// The sum over all namespaces.
    pub(crate) usage: Usage,
}

impl State {
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Applies an operation, and adds the necessary changes on disk to `writes`. Returns the
    /// operation's revision, or the last one if nothing had to change.
    ///
    /// # Errors
    /// [`Refused`]: nothing has changed, and nothing must be written.
    pub fn apply(&mut self, op: &Op, writes: &mut Vec<Write>) -> Result<u64, Refused> {
        match op {
            Op::Commit(commit) => self.commit(commit, writes),
            Op::End { namespace, principal, lease } => {
                self.check_access(namespace, principal.as_deref())?;
                match self.lease_in(namespace, *lease) {
                    Some(_) => Ok(self.end(*lease, writes)),
                    None => Err(Refused::LeaseEnded(*lease)),
                }
            }
            Op::Expire { lease } => Ok(self.end(*lease, writes)),
            Op::Compact { namespace, through } => {
                self.compact(namespace, *through, writes);
                Ok(self.revision)
            }
        }
    }

    /// Continues a store whose latest changes may be lost, as after a restore. `revision` must be
    /// beyond all that were handed out, so that versions and fencing tokens never repeat.
    ///
    /// Clients may remember the lost changes. All leases end and the history is dropped, which
    /// makes leaders and watchers read the rows again.
    pub fn restart_at(&mut self, revision: u64, writes: &mut Vec<Write>) {
        if self.namespaces.is_empty() {
            return;
        }
        self.revision = self.revision.max(revision);
        for lease in self.leases.keys().copied().collect::<Vec<_>>() {
            self.end(lease, writes);
        }
        for (name, namespace) in &mut self.namespaces {
            // Two empty transactions: the history keeps the last, and begins after the first.
            for _ in 0..2 {
                self.revision += 1;
                namespace.change(name, (self.revision, 0), NewRows::new(), writes);
            }
            namespace.compact(name, &self.limits, self.revision, writes);
            writes.push(namespace_write(name, namespace));
        }
        self.usage = Usage::of(self.namespaces.values());
    }

    /// Checks that `principal` may use the namespace. Without authentication, everyone may use
    /// every namespace.
    ///
    /// # Errors
    /// [`Refused::NotOwner`].
    pub fn check_access(&self, namespace: &str, principal: Option<&str>) -> Result<(), Refused> {
        let owner = self.namespaces.get(namespace).and_then(|known| known.owner.as_deref());
        match (owner, principal) {
            (Some(owner), Some(principal)) if owner != principal => {
                Err(Refused::NotOwner(namespace.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// All active leases with their time to live.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, Duration)> {
        self.leases.iter().map(|(id, lease)| (*id, lease.ttl))
    }

    /// The time to live of a lease of `namespace`; `None`: it isn't active.
    pub fn lease_in(&self, namespace: &str, lease: LeaseId) -> Option<Duration> {
        let found = self.leases.get(&lease).filter(|lease| &*lease.namespace == namespace);
        found.map(|lease| lease.ttl)
    }

    /// The last revision; 0: none.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The size of all namespaces together.
    pub fn usage(&self) -> Usage {
        self.usage
    }

    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    fn commit(&mut self, commit: &Commit, writes: &mut Vec<Write>) -> Result<u64, Refused> {
        commit.check(&self.limits)?;
        let Commit { namespace: name, principal, id, lease_mode, changes } = commit;
        self.check_access(name, principal.as_deref())?;
        let known = self.namespaces.get(name);
        if let Some(revision) = known.and_then(|known| known.revisions_by_id.get(id)) {
            return Ok(*revision);
        }
        if let LeaseMode::Under(lease) = lease_mode
            && self.lease_in(name, *lease).is_none()
        {
            return Err(Refused::LeaseEnded(*lease));
        }
        let version = |key: &Arc<str>| known?.rows.get(key).map(|row| row.version);
        for change in changes {
            let found = version(change.key());
            if !change.precondition().holds(found) {
                return Err(Refused::Conflict { key: change.key().to_string(), found });
            }
        }
        let lease = match lease_mode {
            LeaseMode::Nothing => None,
            LeaseMode::Under(lease) => Some(*lease),
            LeaseMode::Begin { .. } => Some(LeaseId(self.revision + 1)),
        };
        let mut new_rows = new_rows_of(changes, lease);
        new_rows.retain(|key, row| row.is_some() || version(key).is_some());
        if new_rows.is_empty() {
            return Ok(self.revision);
        }
        self.check_limits(name, lease, &new_rows)?;

        let namespace = self.namespaces.entry(Arc::clone(name)).or_default();
        if update_owner(namespace, principal.as_ref()) {
            writes.push(namespace_write(name, namespace));
        }
        if let LeaseMode::Begin { ttl } = lease_mode {
            namespace.leases += 1;
            let lease = LeaseId(self.revision + 1);
            let (namespace, ttl, keys) = (Arc::clone(name), *ttl, BTreeSet::new());
            writes.push(Write::Lease { lease, namespace: Arc::clone(name), ttl });
            self.leases.insert(lease, Lease { namespace, ttl, keys });
        }
        Ok(self.change(name, *id, new_rows, writes))
    }

    /// Checks the limits for sizes and numbers.
    fn check_limits(
        &self,
        name: &Arc<str>,
        lease: Option<LeaseId>,
        new_rows: &NewRows,
    ) -> Result<(), Refused> {
        let empty = Namespace::default();
        let namespace = match self.namespaces.get(name) {
            Some(known) => known,
            None if self.namespaces.len() >= self.limits.namespaces => {
                return Err(Refused::TooManyNamespaces(self.namespaces.len()));
            }
            None => &empty,
        };
        let (bytes, most) = (namespace.bytes_after(new_rows), self.limits.namespace_bytes);
        // Changes that don't enlarge the namespace are always allowed.
        if bytes > most && bytes > namespace.bytes {
            return Err(Refused::Full { namespace: name.to_string(), bytes, most });
        }
        if let Some(id) = lease
            && let Some(lease) = self.leases.get(&id)
        {
            let leased = |row: &Option<NewRow>| row.as_ref().is_some_and(|row| row.lease.is_some());
            let more =
                new_rows.iter().filter(|(key, row)| leased(row) && !lease.keys.contains(*key));
            if lease.keys.len() + more.count() > self.limits.changes {
                return Err(Refused::LeaseFull(id));
            }
        }
        Ok(())
    }

    /// Ends a lease, if it is active, and deletes its rows.
    fn end(&mut self, id: LeaseId, writes: &mut Vec<Write>) -> u64 {
        let Some(Lease { namespace, keys, .. }) = self.leases.remove(&id) else {
            return self.revision;
        };
        if let Some(namespace) = self.namespaces.get_mut(&namespace) {
            namespace.leases -= 1;
        }
        writes.push(Write::ForgetLease { lease: id });
        if keys.is_empty() {
            return self.revision;
        }
        self.change(&namespace, 0, keys.into_iter().map(|key| (key, None)).collect(), writes)
    }

    /// Applies changes to an existing namespace, under the next revision.
    fn change(
        &mut self,
        name: &Arc<str>,
        id: u128,
        new_rows: NewRows,
        writes: &mut Vec<Write>,
    ) -> u64 {
        let Some(namespace) = self.namespaces.get_mut(name) else { return self.revision };
        for (key, row) in &new_rows {
            let before = namespace.rows.get(key).and_then(|row| row.lease);
            if let Some(lease) = before.and_then(|id| self.leases.get_mut(&id)) {
                lease.keys.remove(key);
            }
            let after = row.as_ref().and_then(|row| row.lease);
            if let Some(lease) = after.and_then(|id| self.leases.get_mut(&id)) {
                lease.keys.insert(Arc::clone(key));
            }
        }
        self.revision += 1;
        let before = namespace.usage();
        namespace.change(name, (self.revision, id), new_rows, writes);
        if namespace.compact(name, &self.limits, 0, writes) {
            writes.push(namespace_write(name, namespace));
        }
        self.usage = self.usage.replacing(before, namespace.usage());
        self.revision
    }

    fn compact(&mut self, name: &Arc<str>, through: u64, writes: &mut Vec<Write>) {
        let Some(namespace) = self.namespaces.get_mut(name) else { return };
        let before = namespace.usage();
        if namespace.compact(name, &self.limits, through, writes) {
            writes.push(namespace_write(name, namespace));
        }
        self.usage = self.usage.replacing(before, namespace.usage());
    }
}

/// The resulting row for each key in `changes`.
pub(crate) fn new_rows_of(changes: &[Change], lease: Option<LeaseId>) -> NewRows {
    let mut new_rows = NewRows::new();
    for change in changes {
        let row = match change {
            Change::Put { value, leased, .. } => {
                Some(NewRow { value: value.clone(), lease: lease.filter(|_| *leased) })
            }
            Change::Delete { .. } => None,
            Change::Check { .. } => continue,
        };
        new_rows.insert(Arc::clone(change.key()), row);
    }
    new_rows
}

/// Sets the owner if there is none. Returns whether the namespace is new or has a new owner.
fn update_owner(namespace: &mut Namespace, principal: Option<&Arc<str>>) -> bool {
    let is_new = namespace.history.is_empty();
    let is_adopted = namespace.owner.is_none() && principal.is_some();
    if is_adopted {
        namespace.owner = principal.cloned();
    }
    is_new || is_adopted
}

fn namespace_write(name: &Arc<str>, namespace: &Namespace) -> Write {
    Write::Namespace {
        name: Arc::clone(name),
        owner: namespace.owner.clone(),
        compacted: namespace.compacted,
    }
}
