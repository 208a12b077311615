//! Objects in memory, and the changes that keep them current.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Key, Object, Spec};

/// A change of a [`Table`], and a line of the API's stream.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Event {
    /// These objects replace all others.
    All(Vec<Arc<Object>>),
    /// An object was created or changed.
    Put(Arc<Object>),
    /// An object was removed.
    Remove(Key),
}

/// Objects in the order of kind, namespace and name.
#[derive(Debug, Clone, Default)]
pub struct Table {
    objects: BTreeMap<Key, Arc<Object>>,
    /// By kind and namespace, if it has any.
    totals: BTreeMap<(String, String), Total>,
}

/// What the objects of one kind in one namespace amount to, without held names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Total {
    /// Their number.
    pub count: usize,
    /// The size of their values, in all versions.
    pub value_bytes: u64,
}

impl Table {
    /// Applies a change.
    pub fn apply(&mut self, event: &Event) {
        match event {
            Event::All(objects) => {
                *self = Self::default();
                objects.iter().for_each(|object| self.put(object));
            }
            Event::Put(object) => self.put(object),
            Event::Remove(key) => self.remove(key),
        }
    }

    fn put(&mut self, object: &Arc<Object>) {
        let key = &object.key;
        self.remove(key);
        self.objects.insert(key.clone(), Arc::clone(object));
        if !object.is_removed() {
            let total = self.totals.entry((key.kind.clone(), key.namespace.clone())).or_default();
            total.count += 1;
            total.value_bytes += object.value_bytes();
        }
    }

    fn remove(&mut self, key: &Key) {
        let Some(old) = self.objects.remove(key).filter(|it| !it.is_removed()) else { return };
        let group = (key.kind.clone(), key.namespace.clone());
        if let Some(total) = self.totals.remove(&group).filter(|it| it.count > 1) {
            let value_bytes = total.value_bytes - old.value_bytes();
            self.totals.insert(group, Total { count: total.count - 1, value_bytes });
        }
    }

    /// Visits no object. `namespace` is empty for kinds that have none.
    pub fn total(&self, kind: &str, namespace: &str) -> Total {
        self.totals.get(&(kind.to_owned(), namespace.to_owned())).copied().unwrap_or_default()
    }

    /// An object.
    pub fn get(&self, key: &Key) -> Option<&Arc<Object>> {
        self.objects.get(key)
    }

    /// The objects of all kinds.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.values()
    }

    /// The spec of an object. `namespace` is empty for kinds that have none.
    pub fn spec<S: Spec>(&self, namespace: &str, name: &str) -> Option<S> {
        self.get(&Key::of::<S>(namespace, name))?.spec()
    }

    /// The objects of a kind, in one namespace or in all.
    pub fn list<'a>(
        &'a self,
        kind: &'a str,
        namespace: Option<&'a str>,
    ) -> impl Iterator<Item = &'a Arc<Object>> {
        let first = Key {
            kind: kind.into(),
            namespace: namespace.unwrap_or_default().into(),
            name: String::new(),
        };
        self.objects.range(first..).map(|(_, object)| object).take_while(move |object| {
            object.key.kind == kind && namespace.is_none_or(|it| it == object.key.namespace)
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(kind: &str, namespace: &str, name: &str) -> Arc<Object> {
        let key = Key { kind: kind.into(), namespace: namespace.into(), name: name.into() };
        Arc::new(Object { key, ..Object::default() })
    }

    #[test]
    fn a_list_has_only_its_kind_and_namespace() {
        let mut table = Table::default();
        table.apply(&Event::Put(object("a", "x", "replaced")));
        let all = [("a", "x", "1"), ("a", "x", "2"), ("a", "xy", "3"), ("ab", "x", "4")];
        table.apply(&Event::All(all.map(|it| object(it.0, it.1, it.2)).into()));
        table.apply(&Event::Remove(object("a", "x", "2").key.clone()));
        let names = |namespace| Vec::from_iter(table.list("a", namespace).map(|it| &*it.key.name));
        assert_eq!(names(Some("x")), ["1"]);
        assert_eq!(names(None), ["1", "3"]);
    }

    #[test]
    fn totals_follow_all_changes() {
        let secret = |name, sizes: &[u64]| {
            let versions = Vec::from_iter(sizes.iter().map(|it| json!({"bytes": it})));
            let status = json!({"versions": versions});
            Arc::new(Object { status, ..Object::clone(&object("secret", "x", name)) })
        };
        let remove = |name| Event::Remove(secret(name, &[]).key.clone());
        let mut table = Table::default();
        for (event, count, value_bytes) in [
            (Event::Put(secret("z", &[100])), 1, 100),
            (Event::All(vec![secret("a", &[1]), object("secret", "y", "a")]), 1, 1),
            (Event::Put(secret("b", &[2])), 2, 3),
            (Event::Put(secret("b", &[2, 4])), 2, 7),
            (Event::Put(Arc::new(Object::held_name(secret("z", &[]).key.clone()))), 2, 7),
            (remove("z"), 2, 7),
            (remove("a"), 1, 6),
            (remove("b"), 0, 0),
        ] {
            table.apply(&event);
            assert_eq!(table.total("secret", "x"), Total { count, value_bytes }, "{event:?}");
        }
    }
}
