//! Earlier versions of the root. Each change keeps what it replaced, so its cost doesn't grow with
//! the number of apps.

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
    apps: Replaced<Arc<RunSpec>>,
    groups: Replaced<Group>,
}

type Replaced<T> = BTreeMap<PathId, Option<T>>;

/// The latest changes, the oldest first.
#[derive(Debug, Clone, Default)]
pub struct RootHistory(VecDeque<Arc<Undo>>);

impl Undo {
    pub(crate) fn between(old: &Root, new: &Root) -> Self {
        Self {
            version: new.version,
            previous: old.version,
            apps: replaced(&old.apps, &new.apps, Arc::ptr_eq),
            groups: replaced(&old.groups, &new.groups, Group::eq),
        }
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
    /// Adds a change. Returns the versions of those that are no longer kept.
    pub(crate) fn push(&mut self, undo: Arc<Undo>, most: usize) -> Vec<Version> {
        self.0.push_back(undo);
        self.0.drain(..self.0.len().saturating_sub(most)).map(|undo| undo.version).collect()
    }

    /// Drops the change to `last` and all before it. Returns their versions.
    pub(crate) fn drop_through(&mut self, last: Version) -> Vec<Version> {
        let count = self.0.iter().take_while(|undo| undo.version <= last).count();
        self.0.drain(..count).map(|undo| undo.version).collect()
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = &Arc<Undo>> {
        self.0.iter()
    }

    /// The versions in which a group changed, the newest first.
    pub fn versions_of(&self, root: &Root, group: &PathId) -> Vec<Version> {
        let earlier = self.back_from(root).filter_map(|undo| undo.groups.get(group)?.as_ref());
        root.groups.get(group).into_iter().chain(earlier).map(|it| it.version).collect()
    }

    /// A root in which `group` is as it was at `version`, if that is known.
    pub fn at(&self, root: &Root, group: &PathId, version: Version) -> Option<Root> {
        let mut old = root.clone();
        for undo in self.back_from(root).take_while(|undo| undo.version > version) {
            restore(&mut old.apps, &undo.apps);
            restore(&mut old.groups, &undo.groups);
            old.version = undo.previous;
        }
        (old.groups.get(group)?.version == version || old.version == version).then_some(old)
    }

    /// Stops at a gap, which the changes of a release without this history leave.
    fn back_from(&self, root: &Root) -> impl Iterator<Item = &Arc<Undo>> {
        let mut expected = root.version;
        self.0
            .iter()
            .rev()
            .take_while(move |undo| undo.version == std::mem::replace(&mut expected, undo.previous))
    }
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

fn restore<T: Clone>(map: &mut BTreeMap<PathId, T>, replaced: &BTreeMap<PathId, Option<T>>) {
    for (id, before) in replaced {
        match before {
            Some(before) => map.insert(id.clone(), before.clone()),
            None => map.remove(id),
        };
    }
}
