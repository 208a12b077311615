//! Earlier versions of the root. Each change keeps what it replaced, so its cost doesn't grow with
//! the number of apps.
//!
//! Each namespace has a history of its own, and `default` has the rest. The version of a top-level
//! group links the changes within it, and that of the group `/` links those of `default`.
//!
//! Invariant: adding to one history, or cutting it, leaves all others as they are.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Group, Root};
use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::version::Version;

/// What one change replaced. `None` stands for what it added.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Undo {
    pub(crate) version: Version,
    previous: Version,
    /// The group of the namespace in whose history it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) namespace: Option<PathId>,
    apps: Replaced<Arc<RunSpec>>,
    groups: Replaced<Group>,
}

type Replaced<T> = BTreeMap<PathId, Option<T>>;

/// The latest changes of each namespace and of `default`, the oldest first.
#[derive(Debug, Clone, Default)]
pub struct RootHistory(BTreeMap<Option<PathId>, Arc<VecDeque<Arc<Undo>>>>);

impl Undo {
    /// One for each history that a change belongs in. Without the group `/`, unless its settings have changed.
    pub(crate) fn between(
        old: &Root,
        new: &Root,
        is_namespace: impl Fn(&PathId) -> bool,
    ) -> BTreeMap<Option<PathId>, Self> {
        let mut parts = BTreeMap::new();
        let empty = |namespace: &Option<PathId>| Self::empty(old, new, namespace.clone());
        for (id, app) in replaced(&old.apps, &new.apps, Arc::ptr_eq) {
            let namespace = id.parent().map(|it| top_of(&it)).filter(&is_namespace);
            parts.entry(namespace).or_insert_with_key(empty).apps.insert(id, app);
        }
        for (id, group) in replaced(&old.groups, &new.groups, Group::eq) {
            let is_same =
                |it: &Group| new.groups.get(&id).is_some_and(|new| new.has_settings_of(it));
            if !(id.is_root() && group.as_ref().is_some_and(is_same)) {
                let namespace = Some(top_of(&id)).filter(&is_namespace);
                parts.entry(namespace).or_insert_with_key(empty).groups.insert(id, group);
            }
        }
        parts
    }

    pub(crate) fn empty(old: &Root, new: &Root, namespace: Option<PathId>) -> Self {
        let (apps, groups) = (BTreeMap::new(), BTreeMap::new());
        Self { version: new.version, previous: old.version, namespace, apps, groups }
    }

    /// Makes it a link in the history of `default`.
    pub(crate) fn add_root_group(&mut self, old: &Root) {
        self.groups.insert(PathId::root(), old.groups.get(&PathId::root()).cloned());
    }

    /// Gives the root, and the groups that changed, the version of this change.
    pub(crate) fn redo_versions(&self, root: &mut Root) {
        root.version = root.version.max(self.version);
        for id in self.groups.keys() {
            if let Some(group) = root.groups.get_mut(id) {
                group.version = group.version.max(self.version);
            }
        }
    }

    /// Leaves out the top-level groups that have changed since in another history.
    fn apply(&self, root: &mut Root) {
        let is_later = |id: &PathId| {
            root.groups.get(id).is_some_and(|it| !id.is_root() && it.version > self.version)
        };
        let tops = self.groups.keys().filter(|id| id.segments().count() == 1);
        let later = Vec::from_iter(tops.filter(|id| is_later(id)).cloned());
        restore(&mut root.apps, &self.apps, &later);
        restore(&mut root.groups, &self.groups, &later);
    }

    /// The apps that were added, changed or removed.
    pub(crate) fn apps(&self) -> impl Iterator<Item = &PathId> {
        self.apps.keys()
    }

    /// The apps and groups as they were.
    pub(crate) fn contents(&self) -> (&Replaced<Arc<RunSpec>>, &Replaced<Group>) {
        (&self.apps, &self.groups)
    }
}

impl RootHistory {
    /// Adds a change. Returns those of its history that are no longer kept.
    pub(crate) fn push(&mut self, undo: Arc<Undo>, most: usize) -> Vec<Arc<Undo>> {
        let changes = Arc::make_mut(self.0.entry(undo.namespace.clone()).or_default());
        changes.push_back(undo);
        changes.drain(..changes.len().saturating_sub(most)).collect()
    }

    /// Drops the oldest `count` changes of a namespace, and returns them.
    pub(crate) fn drop_oldest(&mut self, top: &PathId, count: usize) -> Vec<Arc<Undo>> {
        let key = Some(top.clone());
        let Some(changes) = self.0.get_mut(&key).map(Arc::make_mut) else { return Vec::new() };
        let dropped = changes.drain(..count.min(changes.len())).collect();
        if changes.is_empty() {
            self.0.remove(&key);
        }
        dropped
    }

    /// Those of a namespace, or of `default`.
    pub(crate) fn changes(
        &self,
        namespace: Option<&PathId>,
    ) -> impl Iterator<Item = &Arc<Undo>> + use<'_> {
        self.0.get(&namespace.cloned()).into_iter().flat_map(|it| it.iter())
    }

    /// Those of all histories.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Undo>> {
        self.0.values().flat_map(|it| it.iter())
    }

    /// The groups of the namespaces that have a history.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &PathId> {
        self.0.keys().flatten()
    }

    /// The versions in which a group changed, the newest first.
    pub fn versions_of(&self, root: &Root, group: &PathId) -> Vec<Version> {
        let earlier = self.back_from(root, &top_of(group)).into_iter();
        let earlier = earlier.filter_map(|undo| undo.groups.get(group)?.as_ref());
        root.groups.get(group).into_iter().chain(earlier).map(|it| it.version).collect()
    }

    /// A root in which `group` is as it was at `version`, if that is known. In an earlier version of `/`,
    /// namespaces are as they are now.
    pub fn at(&self, root: &Root, group: &PathId, version: Version) -> Option<Root> {
        let (top, mut old) = (top_of(group), Root { version, ..root.clone() });
        let later = self.back_from(root, &top).into_iter().take_while(|it| it.version > version);
        later.for_each(|undo| undo.apply(&mut old));
        let mut all = self.changes(None).chain(self.changes(Some(&top)));
        let is_known = version == root.version
            || all.any(|it| it.version == version || it.previous == version);
        let is_reached = old.groups.get(&top)?.version <= version;
        (old.groups.get(group)?.version == version || is_known && is_reached).then_some(old)
    }

    /// The changes within `top`, the newest first. Stops at a gap, which dropped changes leave, and those of a
    /// release without this history.
    fn back_from(&self, root: &Root, top: &PathId) -> Vec<&Arc<Undo>> {
        let all = self.changes(None).chain(self.changes(Some(top)));
        let mut all = Vec::from_iter(all.filter(|undo| undo.groups.contains_key(top)));
        all.sort_by_key(|undo| std::cmp::Reverse(undo.version));
        let mut after = root.groups.get(top);
        let linked = all.into_iter().take_while(|&undo| {
            let group = std::mem::replace(&mut after, undo.groups[top].as_ref());
            group.is_none_or(|it| it.version == undo.version)
        });
        linked.collect()
    }
}

/// The top-level group that a group is or lies in; `/` for `/`.
fn top_of(group: &PathId) -> PathId {
    group.ancestors().into_iter().nth(1).unwrap_or_else(|| group.clone())
}

/// The entries of `old` that differ in `new`, in one pass over both.
pub(crate) fn replaced<T: Clone>(
    old: &BTreeMap<PathId, T>,
    new: &BTreeMap<PathId, T>,
    is_same: impl Fn(&T, &T) -> bool,
) -> BTreeMap<PathId, Option<T>> {
    let (mut found, mut new) = (BTreeMap::new(), new.iter().peekable());
    for (id, before) in old {
        // Most ids are shared, and equality sees that without reading them.
        while let Some((added, _)) = new.next_if(|(other, _)| *other != id && *other < id) {
            found.insert(added.clone(), None);
        }
        if new.next_if(|(other, _)| *other == id).is_none_or(|(_, after)| !is_same(before, after)) {
            found.insert(id.clone(), Some(before.clone()));
        }
    }
    found.extend(new.map(|(added, _)| (added.clone(), None)));
    found
}

fn restore<T: Clone>(map: &mut BTreeMap<PathId, T>, replaced: &Replaced<T>, except: &[PathId]) {
    let is_left = |id: &PathId| except.iter().any(|top| id == top || id.is_within(top));
    for (id, before) in replaced.iter().filter(|it| !is_left(it.0)) {
        match before {
            Some(before) => map.insert(id.clone(), before.clone()),
            None => map.remove(id),
        };
    }
}
