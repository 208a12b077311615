//! A framework's copy of the masters' objects: namespaces, secrets, configs, claims and volumes.

use std::sync::Arc;

use meros_objects::{Event, Key, Object, Table};

/// What the shell has learned about the masters' objects.
#[derive(Debug, Clone)]
pub enum ObjectEvent {
    /// The masters are those of Mesos, which have none, or they show this framework none.
    Absent,
    /// The first after each connection is [`Event::All`], with the objects of all kinds.
    Changed(Event),
}

/// The objects as last seen. They stay while the masters are away.
#[derive(Debug, Clone, Default)]
pub struct Mirror {
    table: Table,
    /// `None` until the masters have answered.
    has_objects: Option<bool>,
}

impl Mirror {
    /// Applies an event, and returns the keys of what it has created, changed or removed.
    pub fn apply(&mut self, event: &ObjectEvent) -> Vec<Key> {
        self.has_objects = Some(matches!(event, ObjectEvent::Changed(_)));
        let event = match event {
            ObjectEvent::Changed(event) => event,
            ObjectEvent::Absent => &Event::All(Vec::new()),
        };
        let changed = match event {
            Event::Put(object) => object.key.clone(),
            Event::Remove(key) => key.clone(),
            Event::All(_) => {
                let old = std::mem::take(&mut self.table);
                self.table.apply(event);
                let differs = |it: &&Arc<Object>| old.get(&it.key) != Some(it);
                let removed = old.all().filter(|it| self.table.get(&it.key).is_none());
                let changed = self.table.all().filter(differs).chain(removed);
                return changed.map(|it| it.key.clone()).collect();
            }
        };
        self.table.apply(event);
        vec![changed]
    }

    /// Whether the masters have answered in this term. Until then the table is empty, and means nothing.
    pub fn is_known(&self) -> bool {
        self.has_objects.is_some()
    }

    /// Whether the masters are known to keep objects.
    pub fn has_objects(&self) -> bool {
        self.has_objects == Some(true)
    }

    /// The objects.
    pub fn table(&self) -> &Table {
        &self.table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(objects: &[(&str, u64)]) -> ObjectEvent {
        let object = |&(name, version): &(&str, u64)| {
            let key = Key { name: name.into(), ..Key::default() };
            Arc::new(Object { key, version, ..Object::default() })
        };
        ObjectEvent::Changed(Event::All(objects.iter().map(object).collect()))
    }

    #[test]
    fn a_new_connection_reports_only_what_has_changed_meanwhile() {
        let mut mirror = Mirror::default();
        assert!(!mirror.is_known());
        mirror.apply(&all(&[("same", 1), ("changed", 2), ("removed", 3)]));
        let changed = mirror.apply(&all(&[("same", 1), ("changed", 4), ("new", 5)]));
        assert_eq!(
            Vec::from_iter(changed.iter().map(|it| &it.name)),
            ["changed", "new", "removed"]
        );
        assert_eq!(mirror.apply(&ObjectEvent::Absent).len(), 3);
        assert!(mirror.is_known() && !mirror.has_objects());
    }
}
