//! Keeps the masters' claims equal to what a framework's definitions use, so that those secrets can't be removed.
//!
//! Nothing is stored. A new leader compares its definitions with the claims in the [`Mirror`], so it also finds those
//! of a change that was claimed and never stored. Each write names the version that it replaces.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use meros_objects::kinds::secret::{Config, Versions};
use meros_objects::kinds::secret_claim::SecretClaim;
use meros_objects::{Key, Spec, Table};
use meros_proto::time::Mono;

use crate::{Call, Mirror, Timers, stable_hash};

/// A write that the mirror doesn't show after this time is repeated. The pause doubles.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_DOUBLINGS_MAX: u32 = 6;
/// Somebody else's change is undone after this time, so that two frameworks of one name cause no busy loop.
const REPAIR_DELAY: Duration = Duration::from_secs(2);

/// Secrets and configs, each with a version if a certain one is needed.
pub type Needed = BTreeSet<(Key, Option<u64>)>;

/// Claims that have to change, each with the version that it has; 0 if it doesn't exist.
pub type AwaitedClaims = BTreeMap<Key, u64>;

/// A change of one claim.
#[derive(Debug, Clone, PartialEq)]
pub struct ClaimWrite {
    /// Which.
    pub key: Key,
    /// The version that it must have; 0 if it must not exist.
    pub version: u64,
    /// `None` removes it.
    pub claim: Option<SecretClaim>,
}

/// The claims of one framework. `H` identifies a definition, and is shown to whoever tries to remove its secrets.
#[derive(Debug)]
pub struct Claims<H> {
    framework: String,
    /// What a definition is called: `app`.
    noun: &'static str,
    needs: BTreeMap<H, Needed>,
    users: BTreeMap<Key, BTreeSet<H>>,
    /// By the key of their claim.
    holders: BTreeMap<Key, H>,
    /// When claims are compared with the mirror.
    due: Timers<Key>,
    /// Those whose last write the mirror hasn't shown, with the number of tries.
    unconfirmed: BTreeMap<Key, u32>,
}

impl<H: Ord + Clone + Display> Claims<H> {
    /// Those of the framework of this name, which stays when its id changes.
    pub fn new(framework: &str, noun: &'static str) -> Self {
        Self {
            framework: framework.to_owned(),
            noun,
            needs: BTreeMap::new(),
            users: BTreeMap::new(),
            holders: BTreeMap::new(),
            due: Timers::default(),
            unconfirmed: BTreeMap::new(),
        }
    }

    /// Sets all that a definition needs.
    pub fn set(&mut self, now: Mono, holder: &H, needed: Needed) {
        if self.needs.get(holder).map_or(needed.is_empty(), |old| *old == needed) {
            return;
        }
        for (object, _) in self.needs.remove(holder).unwrap_or_default() {
            let claim = self.key_of(holder, &object.namespace);
            self.holders.remove(&claim);
            self.compare_soon(now, claim);
            if self.users.get_mut(&object).is_some_and(|it| it.remove(holder) && it.is_empty()) {
                self.users.remove(&object);
            }
        }
        for (object, _) in &needed {
            let claim = self.key_of(holder, &object.namespace);
            self.holders.insert(claim.clone(), holder.clone());
            self.compare_soon(now, claim);
            self.users.entry(object.clone()).or_default().insert(holder.clone());
        }
        self.needs.extend((!needed.is_empty()).then(|| (holder.clone(), needed)));
    }

    /// What has to change until the masters keep `needed` for a definition, and no write of ours may undo that.
    pub fn awaited(&self, mirror: &Mirror, holder: &H, needed: &Needed) -> AwaitedClaims {
        let table = mirror.table();
        let awaited =
            needed.iter().filter(|_| mirror.has_objects()).filter_map(|(object, version)| {
                let key = self.key_of(holder, &object.namespace);
                let reference = reference(table, object, *version);
                let claim = table.spec::<SecretClaim>(&key.namespace, &key.name);
                let is_kept = !self.unconfirmed.contains_key(&key)
                    && claim.is_some_and(|it| it.references.contains(&reference));
                let seen = table.get(&key).map_or(0, |it| it.version);
                (!is_kept).then_some((key, seen))
            });
        awaited.collect()
    }

    /// Takes note of a change in the mirror. Returns the definitions that it concerns.
    pub fn note_change(&mut self, now: Mono, table: &Table, key: &Key) -> Vec<H> {
        if key.kind != SecretClaim::KIND.name {
            let users = Vec::from_iter(self.users.get(key).into_iter().flatten().cloned());
            users.iter().for_each(|it| self.compare_soon(now, self.key_of(it, &key.namespace)));
            return users;
        }
        if self.unconfirmed.remove(key).is_some() {
            self.due.set(key.clone(), now);
        } else if self.holders.contains_key(key) || self.is_own(table, key) {
            self.due.set_once(key.clone(), now + REPAIR_DELAY);
        }
        self.holders.get(key).cloned().into_iter().collect()
    }

    /// The writes that are due.
    pub fn flush(&mut self, now: Mono, mirror: &Mirror) -> Vec<Call> {
        let mut calls = Vec::new();
        while let Some(key) = self.due.take_due(now) {
            let (table, tries) = (mirror.table(), self.unconfirmed.remove(&key).unwrap_or(0));
            let (found, claim) = (table.get(&key), self.wanted(table, &key));
            if !mirror.has_objects() || found.and_then(|it| it.spec()) == claim {
                continue;
            }
            self.due.set(key.clone(), now + RETRY_MIN * (1 << tries.min(RETRY_DOUBLINGS_MAX)));
            self.unconfirmed.insert(key.clone(), tries.saturating_add(1));
            let version = found.map_or(0, |it| it.version);
            calls.push(Call::Claim(ClaimWrite { key, version, claim }));
        }
        calls
    }

    /// The mirror has been loaded: all claims are compared with it.
    pub fn start_over(&mut self, now: Mono) {
        for key in self.holders.keys().chain(self.unconfirmed.keys()) {
            self.due.set(key.clone(), now);
        }
    }

    /// When [`flush`](Self::flush) has something to do.
    pub fn deadline(&self) -> Option<Mono> {
        self.due.next()
    }

    /// The claim of a definition in one namespace.
    fn key_of(&self, holder: &H, namespace: &str) -> Key {
        Key::of::<SecretClaim>(namespace, &self.name_of(&format!("{} {holder}", self.noun)))
    }

    /// One write of a claim is under way at a time.
    fn compare_soon(&mut self, now: Mono, key: Key) {
        if !self.unconfirmed.contains_key(&key) {
            self.due.set(key, now);
        }
    }

    fn wanted(&self, table: &Table, key: &Key) -> Option<SecretClaim> {
        let holder = self.holders.get(key)?;
        let needed = self.needs.get(holder)?.iter().filter(|it| it.0.namespace == key.namespace);
        let references = BTreeSet::from_iter(needed.map(|it| reference(table, &it.0, it.1)));
        let holder = format!("{} {holder}", self.noun);
        Some(SecretClaim { holder, references: references.into_iter().collect() })
    }

    fn is_own(&self, table: &Table, key: &Key) -> bool {
        let claim = table.spec::<SecretClaim>(&key.namespace, &key.name);
        claim.is_some_and(|it| self.name_of(&it.holder) == key.name)
    }

    /// Later releases must find these names again. The hash tells apart what is cut off or replaced.
    fn name_of(&self, holder: &str) -> String {
        let bytes = self.framework.bytes().chain([0]).chain(holder.bytes());
        let words =
            holder.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
        let words = Vec::from_iter(words).join("-");
        format!("{words:.100}.{:016x}", stable_hash(bytes))
    }
}

/// What of `needed` doesn't exist, for people.
pub fn missing_secret(mirror: &Mirror, needed: &Needed) -> Option<String> {
    if !mirror.is_known() {
        return Some("the master has not listed the secrets yet".to_owned());
    }
    let missing = |(key, version): &(Key, Option<u64>)| match (mirror.table().get(key), version) {
        (None, _) => Some(format!("there is no {key}")),
        (Some(object), Some(number)) if Versions::of(object).get(*version).is_none() => {
            Some(format!("there is no version {number} of the {key}"))
        }
        (Some(_), _) => None,
    };
    needed.iter().filter(|_| mirror.has_objects()).find_map(missing)
}

/// A claim may name an object before it exists, but not a version.
fn reference(table: &Table, object: &Key, version: Option<u64>) -> String {
    let store = if object.kind == Config::KIND.name { "config:" } else { "" };
    let exists =
        |_: &u64| table.get(object).is_some_and(|it| Versions::of(it).get(version).is_some());
    let version = version.filter(exists).map(|number| format!("@{number}")).unwrap_or_default();
    format!("{store}{}{version}", object.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_claims_never_change() {
        let name = |framework, app: &str| Claims::new(framework, "app").key_of(&app, "shop").name;
        assert_eq!(name("marathon", "/shop/web"), "app-shop-web.6cd8e37cfb99056c");
        assert_ne!(name("marathon", "/shop/web"), name("other", "/shop/web"));
        assert_eq!(meros_objects::check_name(&name("m", &"/a".repeat(200))), Ok(()));
    }
}
