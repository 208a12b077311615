//! The endpoint table of a master, or an agent's part of it.
//!
//! Invariant: an endpoint stays until an update removes it, or a complete report of its agent lacks
//! it. So a new leader's incomplete table removes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use meros_proto::services::endpoint::Readiness;
use meros_proto::services::{Endpoint, Filter, Update};

use crate::{records, routes};

/// The most names that one subscriber may watch.
pub const NAMES_MAX: usize = 8_192;

#[derive(Debug, Default)]
pub struct Table {
    ids: BTreeMap<String, u64>,
    entries: BTreeMap<u64, Arc<Entry>>,
    by_name: BTreeSet<(NameHash, u64)>,
    /// Entries with a route, unless only hosts that serve all service ports have it.
    routed: BTreeSet<u64>,
    /// Agents that the source hasn't heard from, with the keys that it hasn't confirmed.
    awaited: BTreeMap<String, BTreeSet<String>>,
    next_id: u64,
}

#[derive(Debug)]
pub struct Entry {
    pub endpoint: Endpoint,
    /// Of all its DNS names, sorted.
    pub names: Box<[NameHash]>,
}

/// Stands for a DNS name in indexes. Two names may share one, so readers compare the names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameHash(u64);

/// What an update changed.
#[derive(Debug, Default)]
pub struct Applied {
    pub changes: Vec<Change>,
    /// Agents that aren't awaited any more.
    pub settled_agents: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct Change {
    pub before: Option<Arc<Entry>>,
    pub after: Option<Arc<Entry>>,
}

impl Table {
    pub fn apply(&mut self, update: Update) -> Applied {
        let mut applied = Applied::default();
        if update.reset {
            self.reset(&update, &mut applied);
        }
        for endpoint in update.endpoints {
            applied.changes.extend(self.put(endpoint));
        }
        for key in &update.removed {
            applied.changes.extend(self.remove(key));
        }
        for agent in update.settled_agents {
            let Some(unconfirmed) = self.awaited.remove(&agent) else { continue };
            applied.changes.extend(unconfirmed.iter().filter_map(|key| self.remove(key)));
            applied.settled_agents.push(agent);
        }
        applied
    }

    /// In the order in which they were added.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    /// The entries that may have a record of this name.
    pub fn named(&self, name: NameHash) -> impl Iterator<Item = &Arc<Entry>> {
        let ids = self.by_name.range((name, 0)..=(name, u64::MAX));
        ids.filter_map(|(_, id)| self.entries.get(id))
    }

    /// The entries that a filter selects.
    pub fn selected<'a>(&'a self, filter: &Filter) -> Vec<&'a Arc<Entry>> {
        let mut entries: Vec<_> =
            match filter.all || filter.service_port_groups.iter().any(|it| it == "*") {
                true => self.entries().collect(),
                false => self.routed.iter().filter_map(|id| self.entries.get(id)).collect(),
            };
        entries.retain(|entry| routes::selects(filter, &entry.endpoint));
        entries
    }

    pub fn awaited_agents(&self) -> impl Iterator<Item = &String> {
        self.awaited.keys()
    }

    /// Removes what a new source doesn't have, unless it can't know it yet.
    fn reset(&mut self, update: &Update, applied: &mut Applied) {
        let awaited = update.awaited_agents.iter().map(|agent| (agent.clone(), BTreeSet::new()));
        let before = std::mem::replace(&mut self.awaited, awaited.collect());
        applied
            .settled_agents
            .extend(before.into_keys().filter(|it| !self.awaited.contains_key(it)));
        let sent: BTreeSet<&String> = update.endpoints.iter().map(|it| &it.key).collect();
        let missing = self.entries().filter(|entry| !sent.contains(&entry.endpoint.key));
        for entry in Vec::from_iter(missing.cloned()) {
            match self.awaited.get_mut(&entry.endpoint.agent_id) {
                Some(unconfirmed) => _ = unconfirmed.insert(entry.endpoint.key.clone()),
                None => applied.changes.extend(self.remove(&entry.endpoint.key)),
            }
        }
    }

    fn put(&mut self, mut endpoint: Endpoint) -> Option<Change> {
        let known = self.ids.get(&endpoint.key).and_then(|id| self.entries.get(id));
        if let Some(known) = known.map(|entry| &entry.endpoint) {
            // Also if the task's id is in use on another agent now.
            if let Some(unconfirmed) = self.awaited.get_mut(&known.agent_id) {
                unconfirmed.remove(&known.key);
            }
            if endpoint.readiness() == Readiness::Unknown && endpoint.agent_id == known.agent_id {
                endpoint.readiness = known.readiness;
            }
            if endpoint == *known {
                return None;
            }
        }
        let before = self.remove(&endpoint.key).and_then(|change| change.before);
        let id = self.next_id;
        self.next_id += 1;
        let entry = Arc::new(Entry::new(endpoint));
        self.by_name.extend(entry.names.iter().map(|name| (*name, id)));
        if entry
            .endpoint
            .ports
            .iter()
            .any(|it| routes::is_routed(it) || !it.service_port_groups.is_empty())
        {
            self.routed.insert(id);
        }
        self.ids.insert(entry.endpoint.key.clone(), id);
        self.entries.insert(id, Arc::clone(&entry));
        Some(Change { before, after: Some(entry) })
    }

    fn remove(&mut self, key: &str) -> Option<Change> {
        let id = self.ids.remove(key)?;
        let entry = self.entries.remove(&id)?;
        self.routed.remove(&id);
        for name in &entry.names {
            self.by_name.remove(&(*name, id));
        }
        Some(Change { before: Some(entry), after: None })
    }
}

impl Entry {
    fn new(endpoint: Endpoint) -> Self {
        let records = records::of(&endpoint);
        let names = BTreeSet::from_iter(records.iter().map(|record| NameHash::of(&record.name)));
        Self { endpoint, names: names.into_iter().collect() }
    }
}

impl NameHash {
    pub fn of(name: &str) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish())
    }
}

impl Change {
    /// The entry before and after, as far as they exist.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.before.iter().chain(&self.after)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::samples::task;

    fn keys(table: &Table) -> BTreeSet<&str> {
        table.entries().map(|entry| &*entry.endpoint.key).collect()
    }

    fn reset(endpoints: Vec<Endpoint>, awaited: &[&str]) -> Update {
        let awaited_agents = awaited.iter().map(|agent| (*agent).to_owned()).collect();
        Update { reset: true, endpoints, awaited_agents, ..Update::default() }
    }

    #[test]
    fn an_incomplete_table_removes_only_what_its_agents_have_reported() {
        let mut table = Table::default();
        table.apply(reset(vec![task(1, 1), task(2, 2), task(3, 2)], &[]));
        table.apply(reset(vec![], &["c-S2"]));
        assert_eq!(keys(&table), ["t2", "t3"].into());
        let settled_agents = vec!["c-S2".to_owned()];
        let applied = table.apply(Update {
            endpoints: vec![task(2, 2)],
            settled_agents,
            ..Update::default()
        });
        assert_eq!((keys(&table), applied.changes.len()), (["t2"].into(), 1));
    }

    #[test]
    fn unknown_readiness_keeps_the_previous_one() {
        let mut table = Table::default();
        let unknown = |id| Endpoint { readiness: Readiness::Unknown.into(), ..task(id, 1) };
        table.apply(reset(vec![task(1, 1)], &[]));
        table.apply(reset(vec![unknown(1), unknown(2)], &[]));
        let all = Vec::from_iter(table.entries().map(|entry| entry.endpoint.readiness()));
        assert_eq!(all, [Readiness::Ready, Readiness::Unknown]);
    }

    /// Tasks start and end, also on agents that a new leader hasn't heard from.
    #[test]
    fn no_history_of_leaders_loses_a_running_task_or_keeps_an_ended_one() {
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut table, mut running) = (Table::default(), BTreeSet::new());
            let (mut awaited, mut published) = (BTreeSet::new(), BTreeSet::new());
            for step in 0..200 {
                let id = rng.random_range(0..20);
                let agent = id % 4;
                let mut update = Update::default();
                match rng.random_range(0..10) {
                    0 => {
                        awaited.extend(0..4);
                        update = reset(vec![], &["c-S0", "c-S1", "c-S2", "c-S3"]);
                    }
                    1..4 if awaited.remove(&agent) => {
                        let own = running.iter().filter(|id| *id % 4 == agent);
                        update.endpoints = own.map(|id| task(*id, agent)).collect();
                        update.settled_agents = vec![format!("c-S{agent}")];
                    }
                    _ if running.insert(id) => update.endpoints.push(task(id, agent)),
                    _ => {
                        running.remove(&id);
                        update.removed.push(format!("t{id}"));
                    }
                }
                if update.reset || !awaited.contains(&agent) {
                    table.apply(update);
                }
                published.retain(|id| awaited.contains(&(id % 4)));
                published
                    .extend(running.iter().filter(|id| !awaited.contains(&(*id % 4))).copied());
                let expected =
                    BTreeSet::from_iter(published.iter().map(|id: &u32| format!("t{id}")));
                assert!(keys(&table).iter().eq(&expected), "seed={seed} step={step}");
                assert_eq!(
                    table.named(NameHash::of("db-shop.marathon.mesos.")).count(),
                    expected.len()
                );
            }
        }
    }
}
