//! The role of each job, and the roles in which the framework is subscribed and wants offers.
//!
//! A job runs in the role of its namespace, or else in the framework's.

use std::collections::{BTreeMap, BTreeSet};

use meros_namespaces::{Rules, of_name};
use meros_service_core::Call;

/// Beyond so many, roles without waiting runs are given up when another is needed.
const ROLES_KEPT: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Roles {
    own: String,
    /// Each namespace, with the networks of hosts that it may use if its tasks are confined.
    namespaces: BTreeMap<String, Option<BTreeSet<String>>>,
    /// The number of the launch queue's classes in each role that has any.
    wanted: BTreeMap<String, usize>,
    subscribed: BTreeSet<String>,
    /// Those that the master may make offers in.
    active: BTreeSet<String>,
}

impl Roles {
    pub(crate) fn new(own: &str) -> Self {
        let only = BTreeSet::from([own.to_owned()]);
        Self { own: own.into(), subscribed: only.clone(), active: only, ..Self::default() }
    }

    pub(crate) fn own(&self) -> &str {
        &self.own
    }

    pub(crate) fn of_job<'a>(&'a self, id: &'a str) -> &'a str {
        Some(of_name(id)).filter(|it| self.namespaces.contains_key(*it)).unwrap_or(&self.own)
    }

    pub(crate) fn confines(&self, job: &str) -> bool {
        self.granted_networks(job).is_some()
    }

    pub(crate) fn granted_networks(&self, job: &str) -> Option<&BTreeSet<String>> {
        self.namespaces.get(of_name(job))?.as_ref()
    }

    /// Whether a task of `role` may use an offer. Masters of Mesos before 1.3 don't say whose it is.
    pub(crate) fn fits(&self, role: &str, offered: &str) -> bool {
        role == offered || role == self.own && offered == "*"
    }

    /// Sets how a namespace confines its tasks; `None` removes it. Returns whether that is news.
    pub(crate) fn set_namespace(&mut self, name: &str, rules: Option<&Rules>) -> bool {
        let before = match rules.map(|it| it.confines().then(|| it.spec.networks.clone())) {
            Some(networks) => self.namespaces.insert(name.to_owned(), networks),
            None => self.namespaces.remove(name),
        };
        before.as_ref() != self.namespaces.get(name)
    }

    pub(crate) fn want(&mut self, role: &str) {
        *self.wanted.entry(role.to_owned()).or_default() += 1;
    }

    pub(crate) fn release(&mut self, role: &str) {
        let Some(count) = self.wanted.get_mut(role) else { return };
        *count -= 1;
        if *count == 0 {
            self.wanted.remove(role);
        }
    }

    /// A new subscription may have any of the roles so far, and suppresses none.
    pub(crate) fn resubscribed(&mut self) {
        self.active.clone_from(&self.subscribed);
        self.subscribed = [self.own.clone()].into();
    }

    /// The call that adds the roles that runs wait in, or stops the offers of the others, if one is needed.
    pub(crate) fn adjust(&mut self) -> Option<Call> {
        let is_idle = |role: &&String| !self.wanted.contains_key(*role);
        if self.wanted.keys().chain(&self.active).any(|it| !self.subscribed.contains(it)) {
            if self.subscribed.len() > ROLES_KEPT {
                self.subscribed = [self.own.clone()].into();
            }
            self.subscribed.extend(self.wanted.keys().cloned());
            let suppressed = self.subscribed.iter().filter(is_idle).cloned().collect();
            self.active = self.wanted.keys().cloned().collect();
            return Some(Call::ChangeRoles {
                roles: self.subscribed.iter().cloned().collect(),
                suppressed,
            });
        }
        let roles = Vec::from_iter(self.active.iter().filter(is_idle).cloned());
        self.active.retain(|it| self.wanted.contains_key(it));
        (!roles.is_empty()).then_some(Call::Suppress { roles })
    }

    /// The call that asks for all offers in the roles that runs wait in.
    pub(crate) fn revive(&mut self) -> Call {
        self.active.extend(self.wanted.keys().cloned());
        Call::Revive { roles: self.wanted.keys().cloned().collect() }
    }
}
