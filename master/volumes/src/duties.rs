//! Volumes and deletions by the work directory that they concern, so that a change wakes only its agents.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use meros_link::volumes::{self as link, Claim, Duties, Inquiry};
use meros_objects::kinds::volume::{Status, Storage, Volume};
use meros_objects::kinds::volume_deletion::VolumeDeletion;
use meros_objects::{Event, Key, Object, Spec, Table};
use meros_proto::time::Timestamp;
use serde_json::json;
use tokio::sync::watch;

/// The parts of an object whose change an agent has to hear of at once.
#[derive(Clone, Default, PartialEq)]
struct Urgent {
    claim: Option<u64>,
    /// The move's id, and whether it stops the tasks.
    moving: Option<(String, bool)>,
    /// Present in a conflict.
    awaits_home: Option<bool>,
    /// The id of a copy that leaves the trash.
    reinstated: Option<String>,
    /// The version of a deletion.
    deletion: u64,
}

#[derive(Default)]
pub(super) struct Index {
    /// By disk: the objects that name it.
    keys: HashMap<String, BTreeSet<Key>>,
    /// The reverse.
    disks: BTreeMap<Key, BTreeMap<String, Urgent>>,
    /// By disk: the id of the agent that has joined last, and its signal.
    joined: HashMap<String, (String, watch::Sender<()>)>,
}

impl Index {
    pub(super) fn load(&mut self, table: &Table) {
        self.keys.clear();
        self.disks.clear();
        let kinds = [Volume::KIND.name, VolumeDeletion::KIND.name];
        for object in kinds.into_iter().flat_map(|kind| table.list(kind, None)) {
            self.set(&object.key, disks_of(object));
        }
        self.wake_all();
    }

    /// Has all agents sent their duties again.
    pub(super) fn wake_all(&self) {
        self.joined.values().for_each(|it| it.1.send_replace(()));
    }

    /// Returns false if the index has to be loaded again.
    pub(super) fn apply(&mut self, event: &Event) -> bool {
        match event {
            Event::All(_) => return false,
            Event::Put(object) => self.set(&object.key, disks_of(object)),
            Event::Remove(key) => self.set(key, BTreeMap::new()),
        }
        true
    }

    fn set(&mut self, key: &Key, new: BTreeMap<String, Urgent>) {
        let old = self.disks.remove(key).unwrap_or_default();
        for disk in old.keys().chain(new.keys()).filter(|it| old.get(*it) != new.get(*it)) {
            let keys = self.keys.entry(disk.clone()).or_default();
            if new.contains_key(disk) {
                keys.insert(key.clone());
            } else if keys.remove(key) && keys.is_empty() {
                self.keys.remove(disk);
            }
            self.joined.get(disk).inspect(|it| it.1.send_replace(()));
        }
        if !new.is_empty() {
            self.disks.insert(key.clone(), new);
        }
    }

    pub(super) fn keys_of(&self, disk: &str) -> Vec<Key> {
        self.keys.get(disk).into_iter().flatten().cloned().collect()
    }

    /// The agent with this work directory whose stream is open.
    pub(super) fn agent_of(&self, disk: &str) -> Option<&str> {
        self.joined.get(disk).filter(|it| !it.1.is_closed()).map(|it| &*it.0)
    }

    /// Changes with the duties, and closes when an agent joins with the same work directory.
    pub(super) fn join(&mut self, disk: &str, agent: &str) -> watch::Receiver<()> {
        if self.joined.len() == self.joined.capacity() {
            self.joined.retain(|_, it| !it.1.is_closed());
        }
        let (sender, receiver) = watch::channel(());
        self.joined.insert(disk.to_owned(), (agent.to_owned(), sender));
        receiver
    }
}

fn disks_of(object: &Object) -> BTreeMap<String, Urgent> {
    if object.key.kind != Volume::KIND.name {
        let urgent = Urgent { deletion: object.version, ..Urgent::default() };
        return deletion(object).map(|(disk, _)| (disk, urgent)).into_iter().collect();
    }
    let Status { id, agent, claims, moving, conflict, reinstating, .. } = object.volume_status();
    let common = Urgent {
        moving: moving.map(|it| (it.id, it.stops_tasks)),
        awaits_home: conflict.map(|conflict| conflict.awaits_home),
        reinstated: reinstating.then_some(id),
        ..Urgent::default()
    };
    let urgent = |claim| Urgent { claim, ..common.clone() };
    let claims = claims.into_iter().map(|it| (it.disk, urgent(Some(it.number))));
    agent.map(|it| (it.disk, urgent(None))).into_iter().chain(claims).collect()
}

/// The duties that one agent has for each object. A change of one volume parses no other.
#[derive(Default)]
pub(super) struct KnownDuties(BTreeMap<Key, (Arc<Object>, Duties)>);

impl KnownDuties {
    pub(super) fn is_current(&self, object: &Arc<Object>) -> bool {
        self.0.get(&object.key).is_some_and(|it| Arc::ptr_eq(&it.0, object))
    }

    /// `objects` are all that concern `disk`.
    pub(super) fn update(
        &mut self,
        objects: Vec<Arc<Object>>,
        disk: &str,
        now: Timestamp,
    ) -> Duties {
        let (mut before, mut all) = (std::mem::take(&mut self.0), Duties::default());
        for object in objects {
            // A retired copy becomes a deletion with time.
            let kept = before.remove_entry(&object.key).filter(|(_, (known, duties))| {
                Arc::ptr_eq(known, &object) && duties.retired.is_empty()
            });
            let (key, own) = match kept {
                Some((key, (_, duties))) => (key, duties),
                None => (object.key.clone(), duties_for(&object, disk, now)),
            };
            all.claims.extend_from_slice(&own.claims);
            all.moves.extend_from_slice(&own.moves);
            all.retired.extend_from_slice(&own.retired);
            all.newly_retired.extend_from_slice(&own.newly_retired);
            all.deletions.extend_from_slice(&own.deletions);
            all.unfinished.extend_from_slice(&own.unfinished);
            all.inquiries.extend_from_slice(&own.inquiries);
            self.0.insert(key, (object, own));
        }
        all
    }
}

fn duties_for(object: &Object, disk: &str, now: Timestamp) -> Duties {
    let mut duties = Duties::default();
    if let Some(((_, entry), (_, volume))) = object.discarded().zip(deletion(object)) {
        if entry.is_kept(now) {
            duties.newly_retired.extend(entry.awaits_agent().then(|| volume.clone()));
            duties.retired.push(volume);
        } else {
            duties.unfinished.extend(entry.is_unfinished().then(|| volume.id.clone()));
            duties.deletions.push(volume);
        }
        return duties;
    }
    let status = object.volume_status();
    if let Some(claim) = status.claim_of(disk) {
        duties.claims.push(Claim { volume: Some(described(object)), number: claim.number });
    }
    if status.asks(disk) {
        let reinstated = status.reinstating.then(|| json!(status.history()).to_string());
        duties.inquiries.push(Inquiry { volume: Some(described(object)), reinstated });
    } else if status.is_at(disk) {
        duties.moves.extend(move_of(object, &status));
    }
    duties
}

/// Whether the agent that creates a volume has to know of an earlier one of its name. For a plugin's volume it deletes
/// all that it is told of, so those must not be in the trash.
pub(super) fn concerns_creation(earlier: &link::Volume, new: &Volume) -> bool {
    let is_of_plugin = |spec: &Volume| matches!(spec.storage(), Ok(Storage::Plugin(_)));
    !is_of_plugin(new) || serde_json::from_str(&earlier.spec).is_ok_and(|it| is_of_plugin(&it))
}

pub(super) fn described(volume: &Object) -> link::Volume {
    let (Key { namespace, name, .. }, id) = (volume.key.clone(), volume.volume_status().id);
    link::Volume { id, namespace, name, spec: volume.spec.to_string() }
}

pub(super) fn move_of(volume: &Object, status: &Status) -> Option<link::Move> {
    let moving = status.moving.as_ref()?;
    Some(link::Move {
        volume: Some(described(volume)),
        copy: moving.id.clone(),
        round: moving.round,
        is_stopped: status.is_stopped(),
        is_frozen: status.is_frozen(),
        history: json!(status.history_of_successor()).to_string(),
    })
}

/// The disk and the volume of a deletion.
pub(super) fn deletion(object: &Object) -> Option<(String, link::Volume)> {
    let VolumeDeletion { namespace, name, volume, agent, .. } = object.spec()?;
    let (id, spec) = (object.key.name.clone(), json!(volume).to_string());
    Some((agent.disk, link::Volume { id, namespace, name, spec }))
}
