//! The bytes that each namespace's objects take in the store, and what is set aside for it.
//!
//! An object of any kind counts with all its rows. No change or check visits other objects or namespaces.
//!
//! Invariant: what is set aside for all namespaces is at most [`SHARES_BYTES`], and each one's rows fit into its part.
//!
//! An eighth of a share is left for tokens and claims. Members who fill that too must remove some before an
//! app can use another secret or version, since Marathon first has to store its claim.

use std::collections::BTreeMap;

use meros_namespaces::{Limit, Namespace};
use meros_objects::kinds::secret_claim::SecretClaim;
use meros_objects::kinds::token::Token;
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Object, Spec, Table};

use super::rows;
use crate::objects::{SEAL_BYTES_MAX, row_of};

/// What the shares of all namespaces add up to at most: three quarters of Marathon's store, and of that of the
/// objects. Jobs get half as much. The rest is left to `default`.
const SHARES_BYTES: u64 = 768 << 20;
/// However low its limits are, a namespace has room for some objects.
const SHARE_BYTES_MIN: u64 = 64 << 10;
/// One of so many parts of a share is only for tokens and claims, without which a full namespace could not be
/// cleaned up or rolled back.
const RESERVED_PART: u64 = 8;
/// An object's version, its times and the names of its fields.
const ENVELOPE_BYTES: usize = 128;

/// An account for each namespace except `default`.
#[derive(Debug, Default)]
pub struct Space {
    accounts: BTreeMap<String, Account>,
    /// The sum over all accounts.
    set_aside: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Account {
    pub share: u64,
    pub used: u64,
}

impl Account {
    /// What stays above a lowered limit can't be given to another namespace.
    fn set_aside(self) -> u64 {
        self.share.max(self.used)
    }
}

impl Space {
    /// Follows an event that `table` doesn't have yet.
    pub fn apply(&mut self, table: &Table, event: &Event) {
        match event {
            Event::All(objects) => {
                *self = Self::default();
                objects.iter().for_each(|it| self.replace(&it.key, None, Some(it)));
            }
            Event::Put(new) => {
                self.replace(&new.key, table.get(&new.key).map(AsRef::as_ref), Some(new));
            }
            Event::Remove(key) => self.replace(key, table.get(key).map(AsRef::as_ref), None),
        }
    }

    pub fn account(&self, namespace: &str) -> Account {
        self.accounts.get(namespace).copied().unwrap_or_default()
    }

    /// Checks a namespace's new settings. Shares don't overlap, so no member can take space that another namespace
    /// has or will get.
    pub fn check_share(&self, key: &Key, spec: &Namespace) -> Result<(), String> {
        let (own, wanted) = (self.account(&key.name).set_aside(), share_of(spec));
        let left = SHARES_BYTES.saturating_sub(self.set_aside - own);
        if wanted <= own.max(left) {
            return Ok(());
        }
        Err(format!(
            "the {key} needs {wanted} bytes of the store, and the other namespaces leave {left} of {SHARES_BYTES}: \
             lower its limits store-bytes and secret-bytes, or theirs with `meros namespace update`. \
             With `--limit store-bytes:768k` for each, 1,000 namespaces fit"
        ))
    }

    /// Checks that `new` fits in the place of `old`. What doesn't grow always does.
    pub(crate) fn check_object(&self, old: Option<&Object>, new: &Object) -> Result<(), String> {
        let Key { kind, namespace, .. } = &new.key;
        let Some(&Account { share, used }) = self.accounts.get(namespace) else { return Ok(()) };
        let after = used - old.map_or(0, size_of_rows) + size_of_rows(new);
        let is_needed = kind == Token::KIND.name || kind == SecretClaim::KIND.name;
        let reserved = if is_needed { 0 } else { share / RESERVED_PART };
        if after <= used.max(share - reserved) {
            return Ok(());
        }
        let reserve = match reserved {
            0 => String::new(),
            bytes => format!(", of which {bytes} are only for tokens and claims"),
        };
        Err(format!(
            "the namespace {namespace} has a share of {share} bytes{reserve}. Its objects use {used}, and this \
             would make {after}: remove some, or have its limit store-bytes raised"
        ))
    }

    fn replace(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        if key.kind == Namespace::KIND.name {
            let spec = new.filter(|it| !it.is_removed()).map(|it| it.spec().unwrap_or_default());
            self.change(&key.name, |it| it.share = spec.as_ref().map_or(0, share_of));
        } else if !key.namespace.is_empty() && key.namespace != DEFAULT_NAMESPACE {
            let (old, new) = (old.map_or(0, size_of_rows), new.map_or(0, size_of_rows));
            self.change(&key.namespace, |it| it.used = it.used - old + new);
        }
    }

    fn change(&mut self, namespace: &str, change: impl FnOnce(&mut Account)) {
        let mut account = self.accounts.remove(namespace).unwrap_or_default();
        self.set_aside -= account.set_aside();
        change(&mut account);
        self.set_aside += account.set_aside();
        if account != Account::default() {
            self.accounts.insert(namespace.to_owned(), account);
        }
    }
}

/// The space that is set aside for a namespace, whether it uses it or not.
fn share_of(spec: &Namespace) -> u64 {
    spec.limit(Limit::StoreBytes).max(spec.limit(Limit::SecretBytes)).max(SHARE_BYTES_MIN)
}

/// The most that the keys and values of an object's rows take: its own, and those of a secret's versions. It is the
/// same before and after the object gets its version and times, and with every key of the secrets.
fn size_of_rows(object: &Object) -> u64 {
    let Object { key, labels, spec, status, version: _, created: _, updated: _ } = object;
    let fields = serde_json::to_vec(&(key, labels, spec, status)).expect("an object is JSON");
    let own = rows::row_key(key).len() + fields.len() + ENVELOPE_BYTES;
    let ids =
        status["versions"].as_array().into_iter().flatten().filter_map(|it| it["id"].as_str());
    let beside_values: usize = ids.map(|id| row_of(key, id).len() + SEAL_BYTES_MAX).sum();
    (own + beside_values) as u64 + object.value_bytes()
}
