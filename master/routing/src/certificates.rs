//! Chooses one certificate for each name: a valid one, then a supplied one, then the one that lasts longest.
//!
//! A supplied certificate counts only for those of its names that belong to its namespace. But gateways show
//! a wildcard certificate also for a name that was granted to another namespace, until that name has its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_link::gateway as link;
use meros_objects::kinds::certificate::Certificate;
use meros_objects::kinds::route::ALL_NAMES;
use meros_objects::{Key, Spec, Table};
use meros_proto::time::Timestamp;

use crate::pem::Bundle;
use crate::routes::{link_key, wildcard_over};

/// What the leader has read for a supplied or ordered certificate.
#[derive(Clone, Default, PartialEq)]
pub struct Loaded {
    pub bundle: Option<Arc<Bundle>>,
    /// Why there is none, or why it is from an earlier version of the secret.
    pub problem: Option<String>,
    /// It is also for clients that name no domain with a certificate.
    pub is_default: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Certificates {
    pub(crate) loaded: BTreeMap<Key, Loaded>,
    by_name: BTreeMap<String, (Key, Arc<Bundle>)>,
    /// The certificates that gateways have, with their names.
    pub(crate) shown: BTreeMap<Key, Vec<String>>,
}

impl Certificates {
    /// Returns the certificates whose names have changed.
    pub(crate) fn choose(&mut self, grants: &Table, now: Timestamp) -> Vec<Key> {
        let rank = |key: &Key, bundle: &Bundle| (bundle.not_after > now, is_supplied(key));
        let mut all = Vec::from_iter(self.bundles());
        all.sort_by_key(|(key, bundle)| (rank(key, bundle), bundle.not_after));
        let mut by_name = BTreeMap::<String, (Key, Arc<Bundle>)>::new();
        let mut shown = BTreeMap::<Key, Vec<String>>::new();
        let others = ALL_NAMES.to_owned();
        for (key, bundle) in all.into_iter().rev() {
            for name in bundle.names.iter().chain(self.loaded[key].is_default.then_some(&others)) {
                let owner = grants.owner_of_domain(name);
                let is_own =
                    if is_supplied(key) { owner == key.namespace } else { *name == key.name };
                // Gateways prefer an exact name, so it has to give way here.
                let wildcard = wildcard_over(name).and_then(|it| by_name.get(&it));
                let is_outranked = wildcard.is_some_and(|it| {
                    it.0.namespace == owner && rank(&it.0, &it.1) > rank(key, bundle)
                });
                if is_own && !is_outranked && !by_name.contains_key(name) {
                    by_name.insert(name.clone(), (key.clone(), Arc::clone(bundle)));
                    shown.entry(key.clone()).or_default().push(name.clone());
                }
            }
        }
        let keys = shown.keys().chain(self.shown.keys());
        let changed = keys.filter(|it| shown.get(it) != self.shown.get(it)).cloned().collect();
        (self.by_name, self.shown) = (by_name, shown);
        changed
    }

    pub(crate) fn next_expiry(&self, now: Timestamp) -> Option<Timestamp> {
        self.bundles().map(|it| it.1.not_after).filter(|it| *it > now).min()
    }

    /// The certificate that gateways show for a domain.
    pub(crate) fn of_domain(&self, domain: &str) -> Option<&(Key, Arc<Bundle>)> {
        self.by_name.get(domain).or_else(|| self.by_name.get(&wildcard_over(domain)?))
    }

    pub(crate) fn message(&self, key: &Key) -> Option<link::Certificate> {
        let (names, bundle) = (self.shown.get(key)?, self.loaded.get(key)?.bundle.as_ref()?);
        Some(link::Certificate {
            key: link_key(key),
            names: names.clone(),
            chain: bundle.chain.clone(),
            private_key: bundle.private_key.clone(),
        })
    }

    fn bundles(&self) -> impl Iterator<Item = (&Key, &Arc<Bundle>)> {
        self.loaded.iter().filter_map(|(key, it)| Some((key, it.bundle.as_ref()?)))
    }
}

pub(crate) fn is_supplied(key: &Key) -> bool {
    key.kind == Certificate::KIND.name
}
