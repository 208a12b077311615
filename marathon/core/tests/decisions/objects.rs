//! The masters' secrets and claims, with their rules, as a watch reports them.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_marathon_core::input::{Input, MasterEvent};
use meros_marathon_core::routes::RouteWrite;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::secret::{Secret, Version, Versions};
use meros_objects::kinds::secret_claim::SecretClaim;
use meros_objects::{Event, Key, Object, Table};
use meros_service_core::{ClaimWrite, ObjectEvent};
use serde_json::json;

/// Far fewer than the masters keep, so that a missing claim shows.
const VERSIONS_KEPT: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Objects {
    pub(crate) table: Table,
    revision: u64,
    /// What Marathon has yet to hear.
    news: Vec<Event>,
    /// Writes of claims get lost.
    pub(crate) drops_claims: bool,
    pub(crate) drops_routes: bool,
}

impl Objects {
    /// A new watch begins.
    pub(crate) fn connect(&mut self) {
        self.news = vec![Event::All(self.table.all().cloned().collect())];
    }

    pub(crate) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    pub(crate) fn hear(&mut self) -> impl Iterator<Item = Input> {
        self.news.drain(..).map(|it| MasterEvent::Objects(ObjectEvent::Changed(it)).into())
    }

    /// Adds a version to a secret.
    pub(crate) fn store(&mut self, name: &str) {
        let key = Key::of::<Secret>("default", name);
        let Versions { current, mut versions } =
            self.table.get(&key).map(|it| Versions::of(it)).unwrap_or_default();
        let (current, claims) = (current + 1, self.table.claims_on(&key));
        versions.push(Version {
            number: current,
            id: String::new(),
            created: String::new(),
            bytes: 1,
        });
        versions.retain(|it| {
            current - it.number < VERSIONS_KEPT as u64
                || claims.iter().any(|claim| claim.2 == Some(it.number))
        });
        self.put(Object {
            key,
            status: json!(Versions { current, versions }),
            ..Object::default()
        });
    }

    pub(crate) fn remove_key(&mut self, key: Key) {
        self.change(Event::Remove(key));
    }

    pub(crate) fn remove_namespace(&mut self, name: &str) {
        self.change(Event::Remove(Key::of::<Namespace>("", name)));
    }

    /// Returns whether nothing has claimed the secret.
    pub(crate) fn remove(&mut self, name: &str) -> bool {
        let key = Key::of::<Secret>("default", name);
        let is_free = self.table.claims_on(&key).is_empty();
        if is_free && self.table.get(&key).is_some() {
            self.change(Event::Remove(key));
        }
        is_free
    }

    pub(crate) fn has(&self, key: &Key, version: Option<u64>) -> bool {
        self.table.get(key).is_some_and(|it| Versions::of(it).get(version).is_some())
    }

    /// The references of each claim, by its holder.
    pub(crate) fn claims(&self) -> BTreeMap<String, Vec<String>> {
        let all = self.table.all().filter_map(|it| it.spec::<SecretClaim>());
        all.map(|it| (it.holder, it.references)).collect()
    }

    /// The references of all claims.
    pub(crate) fn claimed(&self) -> Vec<String> {
        self.claims().into_values().flatten().collect()
    }

    pub(crate) fn write(&mut self, ClaimWrite { key, version, claim }: &ClaimWrite) {
        let is_valid = claim
            .iter()
            .flat_map(|it| it.claimed("default"))
            .all(|it| it.1.is_none() || self.has(&it.0, it.1));
        if self.drops_claims
            || !is_valid
            || self.table.get(key).map_or(0, |it| it.version) != *version
        {
            return;
        }
        match claim {
            Some(claim) => {
                self.put(Object { key: key.clone(), spec: json!(claim), ..Object::default() });
            }
            None => self.change(Event::Remove(key.clone())),
        }
    }

    pub(crate) fn write_route(&mut self, RouteWrite { key, version, route }: RouteWrite) {
        match route {
            _ if self.drops_routes
                || self.table.get(&key).map_or(0, |it| it.version) != version => {}
            Some(route) => self.put(Object { key, spec: json!(route), ..Object::default() }),
            None => self.change(Event::Remove(key)),
        }
    }

    pub(crate) fn put(&mut self, object: Object) {
        self.revision += 1;
        self.change(Event::Put(Arc::new(Object { version: self.revision, ..object })));
    }

    fn change(&mut self, event: Event) {
        self.table.apply(&event);
        self.news.push(event);
    }
}
