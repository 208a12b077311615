//! Whether a definition may use the volumes that its names lead to: they are the ones that it had, and it may write.
//!
//! A framework stores [`RememberedVolumes`] with each app or job. Everything else follows from the [`Mirror`].

use std::collections::{BTreeMap, BTreeSet};

use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::{Volume, Writing, accept_command};
use meros_objects::{DEFAULT_NAMESPACE, Key, Spec};
use serde::{Deserialize, Serialize};

use crate::Mirror;

/// The most that one remembered volume takes in a row, besides its name: a number, the id, and punctuation.
const ENTRY_BYTES: u64 = 64;
/// Frameworks don't see the trash, so they can't tell whether it has a volume.
const TRASH_HINT: &str = "if the trash has that, `meros volume reinstate` brings it back";

/// The identity of each volume with data that a definition names, by the volume's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RememberedVolumes(BTreeMap<String, String>);

/// What the masters say of their volumes, and which definitions name them. `H` identifies a definition.
#[derive(Debug)]
pub struct VolumeFacts<H> {
    /// Whether the masters have listed their objects. Until then, an unknown volume may well exist.
    is_listed: bool,
    known: BTreeMap<Key, Facts>,
    /// The names as the definitions have them, without an instance's number.
    names: BTreeMap<H, BTreeSet<String>>,
    users: BTreeMap<String, BTreeSet<H>>,
}

#[derive(Debug, PartialEq)]
struct Facts {
    identity: String,
    has_data: bool,
    replaces: Vec<String>,
    writing: Writing,
}

/// The definitions that have to be looked at after a change of the mirror.
#[derive(Debug)]
pub enum VolumeUsers<H> {
    /// All with volumes: a namespace has changed, or the masters have begun or ceased to list their objects.
    All,
    /// These.
    Only(BTreeSet<H>),
}

impl RememberedVolumes {
    /// No volume.
    pub const NONE: Self = Self(BTreeMap::new());

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the volumes whose names aren't to be kept.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&str) -> bool) {
        self.0.retain(|name, _| is_kept(name));
    }

    /// The most that a volume with this name adds to a row.
    pub fn bytes_for(name: &str) -> u64 {
        ENTRY_BYTES + name.len() as u64
    }
}

impl Facts {
    fn stands_for(&self, identity: &str) -> bool {
        self.identity == identity || self.replaces.iter().any(|replaced| replaced == identity)
    }
}

impl<H> Default for VolumeFacts<H> {
    fn default() -> Self {
        Self {
            is_listed: false,
            known: BTreeMap::new(),
            names: BTreeMap::new(),
            users: BTreeMap::new(),
        }
    }
}

impl<H: Ord + Clone> VolumeFacts<H> {
    /// Follows the objects that `mirror` has `changed`.
    pub fn follow(&mut self, mirror: &Mirror, changed: &[Key]) -> VolumeUsers<H> {
        let mut users = BTreeSet::new();
        for key in changed.iter().filter(|key| key.kind == Volume::KIND.name) {
            let facts = mirror.table().volume(&key.namespace, &key.name).map(|mut status| {
                status.forget_ended_writers();
                let (identity, has_data) = (status.identity().to_owned(), status.generation > 0);
                Facts { identity, has_data, replaces: status.replaces, writing: status.writing }
            });
            if self.known.remove(key) != facts {
                let without_number = key.name.rsplit_once('-').map(|(name, _)| name);
                let names = without_number.into_iter().chain([key.name.as_str()]);
                users.extend(names.filter_map(|name| self.users.get(name)).flatten().cloned());
            }
            self.known.extend(facts.map(|facts| (key.clone(), facts)));
        }
        let was_listed = std::mem::replace(&mut self.is_listed, mirror.has_objects());
        if was_listed != self.is_listed
            || changed.iter().any(|key| key.kind == Namespace::KIND.name)
        {
            return VolumeUsers::All;
        }
        VolumeUsers::Only(users)
    }

    /// Sets the names of the volumes in a definition.
    pub fn set_names(&mut self, user: &H, names: BTreeSet<String>) {
        for name in self.names.remove(user).unwrap_or_default().difference(&names) {
            if self.users.get_mut(name).is_some_and(|all| all.remove(user) && all.is_empty()) {
                self.users.remove(name);
            }
        }
        for name in &names {
            self.users.entry(name.clone()).or_default().insert(user.clone());
        }
        self.names.extend((!names.is_empty()).then(|| (user.clone(), names)));
    }

    /// Adds the volume that a name leads to, once that has data, unless it would replace one that no user gave up.
    pub fn remember(&self, namespace: &str, name: &str, memory: &mut RememberedVolumes) {
        let Some(facts) = self.get(namespace, name) else { return };
        if facts.has_data && memory.0.get(name).is_none_or(|known| facts.stands_for(known)) {
            memory.0.insert(name.to_owned(), facts.identity.clone());
        }
    }

    /// Why a task must not start with the volume that a name leads to now.
    pub fn mismatch(
        &self,
        namespace: &str,
        name: &str,
        memory: &RememberedVolumes,
    ) -> Option<String> {
        let identity = memory.0.get(name).filter(|_| self.is_listed)?;
        self.explain(DEFAULT_NAMESPACE, namespace, name, identity)
    }

    /// Why a definition would lose its data if it went from the namespace `from` to `to`.
    pub fn left_behind(&self, from: &str, to: &str, name: &str) -> Option<String> {
        let facts = self.get(from, name).filter(|facts| facts.has_data)?;
        self.explain(from, to, name, &facts.identity)
    }

    /// Whether a volume exists, and an agent has created its storage.
    pub fn has_data(&self, namespace: &str, name: &str) -> bool {
        self.get(namespace, name).is_some_and(|facts| facts.has_data)
    }

    /// Whether a volume is known to exist neither in this namespace nor in `default`, from where apps are adopted.
    pub fn is_removed(&self, namespace: &str, name: &str) -> bool {
        self.is_listed
            && [namespace, DEFAULT_NAMESPACE].iter().all(|it| self.get(it, name).is_none())
    }

    /// The rules and the writers of a volume to which only one instance of an app may write.
    pub fn limit(&self, namespace: &str, name: &str) -> Option<&Writing> {
        let writing = &self.get(namespace, name)?.writing;
        writing.is_limited().then_some(writing)
    }

    fn get(&self, namespace: &str, name: &str) -> Option<&Facts> {
        self.known.get(&Key::of::<Volume>(namespace, name))
    }

    /// `from` is a namespace in which the volume with this `identity` may be.
    fn explain(&self, from: &str, namespace: &str, name: &str, identity: &str) -> Option<String> {
        let found = self.get(namespace, name);
        if found.is_some_and(|facts| facts.stands_for(identity)) {
            return None;
        }
        let cause = match found {
            _ if self.get(from, name).is_some_and(|facts| facts.identity == identity) => format!(
                "its volume {name} is in the namespace {from}, not in {namespace}: while no task writes to it, \
                 copy it with `meros volume export {name} - --namespace {from} | meros volume import {name} - --namespace {namespace}`"
            ),
            Some(_) => format!("the volume {name} is not the one that it had; {TRASH_HINT}"),
            None => format!("its volume {name} no longer exists; {TRASH_HINT}"),
        };
        let other = if found.is_some() { "the present one" } else { "a copy, or an empty one" };
        Some(format!(
            "{cause}; to go on with {other}: `{}`",
            accept_command(namespace, name, identity)
        ))
    }
}
