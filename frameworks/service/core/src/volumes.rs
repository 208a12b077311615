//! Where tasks that name volumes of the cluster can run.
//!
//! The masters bind a local volume to the agent that uses it first, and refuse it to all others. Until the
//! [`Mirror`] shows that, the volume is *pinned* to the agent of its first launch. Nothing of this is stored: a wrong
//! choice only fails a task.

use std::collections::{BTreeMap, BTreeSet};

use meros_objects::kinds::volume::{Volume, csi};
use meros_objects::{Key, Object, Spec};
use meros_placement::Agent;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::v1::TaskState::{TaskKilling, TaskRunning, TaskStaging, TaskStarting};

use crate::{AgentFeed, AgentState, CsiNeeds, Mirror, TaskUpdate, VolumeUse};

/// The agents of the volumes.
#[derive(Debug, Default)]
pub struct VolumePlaces {
    /// `None` until the masters have answered.
    has_volumes: Option<bool>,
    /// `None`: every agent can use it. Unbound volumes are missing.
    bound: BTreeMap<Key, Option<VolumeHome>>,
    /// Of the volumes of CSI drivers.
    needs: BTreeMap<Key, csi::Need>,
    /// Each with the number of its unfinished tasks.
    pins: BTreeMap<Key, (VolumeHome, usize)>,
    pinned_by: BTreeMap<TaskId, BTreeSet<Key>>,
    /// Those that no agent can claim, with the reason.
    blocked: BTreeMap<Key, String>,
}

/// A volume and the only agent that can use it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeHome {
    /// The volume's namespace.
    pub namespace: String,
    /// Its name.
    pub volume: String,
    /// The agent.
    pub agent: AgentId,
    /// Its host name.
    pub hostname: String,
    /// The data is on no host, so another agent can have it after this one.
    pub is_movable: bool,
}

/// Where all volumes of a task are usable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumePlace {
    /// On each agent.
    Anywhere,
    /// On those with certain CSI drivers.
    Among(CsiNeeds),
    /// On one.
    Only(VolumeHome),
    /// On none, for this reason.
    Nowhere(String),
}

impl VolumePlaces {
    /// Follows the objects that `mirror` has `changed`. Returns whether a task may now have another place.
    pub fn follow(&mut self, mirror: &Mirror, changed: &[Key]) -> bool {
        let has_volumes = Some(mirror.has_objects());
        let mut has_moved = std::mem::replace(&mut self.has_volumes, has_volumes) != has_volumes;
        for key in changed.iter().filter(|it| it.kind == Volume::KIND.name) {
            has_moved |= match mirror.table().get(key).and_then(|it| need_of(it)) {
                Some(need) => self.needs.insert(key.clone(), need.clone()) != Some(need),
                None => self.needs.remove(key).is_some(),
            };
            let before = self.home(key).cloned();
            let status = mirror.table().volume(&key.namespace, &key.name);
            has_moved |= match status.as_ref().and_then(|it| it.obstacle()) {
                Some(why) => self.blocked.insert(key.clone(), why).is_none(),
                None => self.blocked.remove(key).is_some(),
            };
            match status.filter(|it| !it.is_unbound()) {
                Some(status) => {
                    let home = status.agent.and_then(|it| {
                        let home = VolumeHome::new(key, it.id.parse().ok()?, it.hostname);
                        Some(VolumeHome { is_movable: status.movable, ..home })
                    });
                    self.bound.insert(key.clone(), home);
                }
                None => drop(self.bound.remove(key)),
            }
            // Only a removed volume ends its pin here. Otherwise the binding hides it until its tasks run.
            if mirror.table().get(key).is_none() {
                self.unpin(key);
            }
            has_moved |= before.as_ref() != self.home(key);
        }
        has_moved
    }

    /// Where a task of `namespace` can use the volumes `names`.
    pub fn place(&self, namespace: &str, names: &[String]) -> VolumePlace {
        let Some(first) = names.first() else { return VolumePlace::Anywhere };
        let why = match self.has_volumes {
            None => "the masters have not listed their volumes yet",
            Some(false) => "the masters have no volumes, or show this framework none",
            Some(true) => return self.common_home(namespace, names),
        };
        VolumePlace::Nowhere(format!("it waits for the volume {first}: {why}"))
    }

    /// The same with the drivers and the topologies of CSI volumes.
    pub fn place_among(
        &self,
        agents: &AgentFeed,
        namespace: &str,
        uses: &[VolumeUse],
    ) -> VolumePlace {
        let needs = uses.iter().filter_map(|VolumeUse { name, need }| {
            let known = self.needs.get(&Key::of::<Volume>(namespace, name));
            Some((name.clone(), known.or(need.as_ref())?.clone()))
        });
        let needs = CsiNeeds(needs.collect());
        let is_unfit = |id: &AgentId| {
            agents.get(id).and_then(|it| it.agent.as_ref()).is_some_and(|it| !needs.are_met_by(it))
        };
        match &self.place(namespace, &Vec::from_iter(uses.iter().map(|it| it.name.clone()))) {
            VolumePlace::Anywhere if !needs.0.is_empty() => VolumePlace::Among(needs),
            VolumePlace::Only(home) if is_unfit(&home.agent) => VolumePlace::Nowhere(format!(
                "{}, but the volume {} is on {}",
                needs.explain(),
                home.volume,
                home.hostname
            )),
            place => place.clone(),
        }
    }

    /// Whether the next use of a volume may bind it to an agent.
    pub fn is_unbound(&self, namespace: &str, name: &str) -> bool {
        let key = Key::of::<Volume>(namespace, name);
        !self.bound.contains_key(&key) && !self.pins.contains_key(&key)
    }

    /// Notes the launch of a task with the volumes `names`. Returns whether that has pinned one.
    pub fn note_launch(
        &mut self,
        task: &TaskId,
        agent: &Agent,
        namespace: &str,
        names: &[String],
    ) -> bool {
        let keys = names.iter().map(|name| Key::of::<Volume>(namespace, name));
        let keys = BTreeSet::from_iter(keys.filter(|key| !self.bound.contains_key(key)));
        let mut is_news = false;
        for key in &keys {
            let home = VolumeHome::new(key, agent.id.clone(), agent.hostname.clone());
            let (_, tasks) = self.pins.entry(key.clone()).or_insert((home, 0));
            is_news |= *tasks == 0;
            *tasks += 1;
        }
        self.pinned_by.extend((!keys.is_empty()).then(|| (task.clone(), keys)));
        is_news
    }

    /// Notes a task's status. Returns whether a volume that was pinned may now go to any agent.
    pub fn note_status(&mut self, update: &TaskUpdate) -> bool {
        if matches!(update.state, TaskStaging | TaskStarting | TaskRunning | TaskKilling) {
            return false;
        }
        let mut is_free = false;
        for key in self.pinned_by.remove(&update.task).into_iter().flatten() {
            match self.pins.get_mut(&key) {
                Some((_, tasks @ 2..)) => *tasks -= 1,
                _ => is_free |= self.pins.remove(&key).is_some() && !self.bound.contains_key(&key),
            }
        }
        is_free
    }

    fn unpin(&mut self, key: &Key) {
        if self.pins.remove(key).is_some() {
            self.pinned_by.values_mut().for_each(|keys| _ = keys.remove(key));
        }
    }

    fn home(&self, key: &Key) -> Option<&VolumeHome> {
        self.bound.get(key).map_or_else(|| Some(&self.pins.get(key)?.0), Option::as_ref)
    }

    fn common_home(&self, namespace: &str, names: &[String]) -> VolumePlace {
        let blocked = |name| Some((name, self.blocked.get(&Key::of::<Volume>(namespace, name))?));
        if let Some((name, why)) = names.iter().map(String::as_str).find_map(blocked) {
            return VolumePlace::Nowhere(format!("the volume {name} {why}"));
        }
        let mut homes = names.iter().filter_map(|it| self.home(&Key::of::<Volume>(namespace, it)));
        let Some(first) = homes.next() else { return VolumePlace::Anywhere };
        match homes.find(|it| it.agent != first.agent) {
            None => VolumePlace::Only(first.clone()),
            Some(other) => VolumePlace::Nowhere(format!(
                "no agent has all of its volumes: {} is on {}, and {} on {}",
                first.volume, first.hostname, other.volume, other.hostname
            )),
        }
    }
}

fn need_of(volume: &Object) -> Option<csi::Need> {
    Some(csi::Need::of(&volume.spec::<Volume>()?.csi()?, &volume.volume_status().csi?))
}

impl VolumeHome {
    fn new(key: &Key, agent: AgentId, hostname: String) -> Self {
        Self {
            namespace: key.namespace.clone(),
            volume: key.name.clone(),
            agent,
            hostname,
            is_movable: false,
        }
    }
}

impl VolumePlace {
    /// Whether the task can run on this agent.
    pub fn allows(&self, agent: &Agent) -> bool {
        match self {
            Self::Anywhere => true,
            Self::Only(home) => home.agent == agent.id,
            Self::Among(needs) => needs.are_met_by(agent),
            Self::Nowhere(_) => false,
        }
    }

    /// For a user who asks why the task waits. `None`: its volumes have no part in that.
    pub fn explain(&self, agents: &AgentFeed) -> Option<String> {
        let VolumeHome { namespace, volume, agent, hostname, is_movable } = match self {
            Self::Among(needs) => return Some(needs.explain()),
            Self::Anywhere => return None,
            Self::Only(home) => home,
            Self::Nowhere(why) => return Some(why.clone()),
        };
        let state = agents.get(agent).map(|it| it.state);
        let is_unknown = state.is_none() && agents.is_complete();
        let aside = match is_unknown {
            true => ", which the master doesn't know",
            false => state.map_or("", AgentState::aside),
        };
        // With the namespace, since another one may have a volume of this name.
        let removal = format!(
            "`meros volume remove --namespace {namespace} {volume}`, or instead `meros backup restore --replace`"
        );
        let hint = match state {
            Some(AgentState::Unreachable | AgentState::Disconnected) if *is_movable => {
                format!("; if that host is off, `meros agent remove {agent}` frees the volume")
            }
            _ if *is_movable => String::new(),
            Some(AgentState::Unreachable) => {
                format!("; to give the data up: `meros agent remove {agent}`, then {removal}")
            }
            _ if is_unknown || state == Some(AgentState::Gone) => {
                format!("; to give the data up: {removal}")
            }
            _ => String::new(),
        };
        Some(format!("it needs the volume {volume} on {hostname} (agent {agent}){aside}{hint}"))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meros_objects::{Event, Object};
    use meros_proto::v1::TaskState;

    use super::*;
    use crate::ObjectEvent;

    #[derive(Default)]
    struct Framework(Mirror, VolumePlaces);

    impl Framework {
        fn hear(&mut self, event: Event) -> bool {
            let changed = self.0.apply(&ObjectEvent::Changed(event));
            self.1.follow(&self.0, &changed)
        }

        fn put(&mut self, name: &str, status: &str) -> bool {
            let (key, status) = (Key::of::<Volume>("n", name), status.parse().unwrap());
            self.hear(Event::Put(Arc::new(Object { key, status, ..Object::default() })))
        }

        fn launch(&mut self, task: &str, agent: &str) -> bool {
            let agent = Agent::new(agent.parse().unwrap(), "host", &[], None);
            self.1.note_launch(&task.parse().unwrap(), &agent, "n", &["a".into()])
        }

        fn end(&mut self, task: &str) -> bool {
            let task = task.parse().unwrap();
            self.1.note_status(&TaskUpdate::new(task, TaskState::TaskFailed, String::new()))
        }

        fn agents(&self, namespace: &str, names: &[&str]) -> Vec<&str> {
            let place = self.1.place(namespace, &Vec::from_iter(names.iter().map(|&it| it.into())));
            let agent = |id: &str| Agent::new(id.parse().unwrap(), "host", &[], None);
            ["x", "y"].into_iter().filter(|it| place.allows(&agent(it))).collect()
        }
    }

    #[test]
    fn a_task_runs_only_where_all_its_volumes_are() {
        let mut it = Framework::default();
        assert!(it.agents("n", &["a"]).is_empty(), "the volumes aren't known yet");
        assert!(it.hear(Event::All(Vec::new())));
        assert!(
            it.put("a", r#"{"agent": {"id": "x"}}"#) && it.put("b", r#"{"agent": {"id": "y"}}"#)
        );
        assert!(!it.put("a", r#"{"agent": {"id": "x"}, "lastClaim": 2}"#));
        assert_eq!(it.agents("n", &["new", "a"]), ["x"]);
        assert_eq!(it.agents("other", &["a"]), ["x", "y"]);
        assert!(it.agents("n", &["a", "b"]).is_empty());
        assert!(it.hear(Event::Remove(Key::of::<Volume>("n", "b"))));
        assert_eq!(it.agents("n", &["a", "b"]), ["x"]);
    }

    #[test]
    fn an_unbound_volume_stays_with_its_first_launch_while_one_of_its_tasks_lasts() {
        let mut it = Framework::default();
        it.hear(Event::All(Vec::new()));
        assert!(it.launch("1", "x") && !it.launch("2", "x") && !it.put("a", "{}") && !it.end("1"));
        assert_eq!(it.agents("n", &["a"]), ["x"]);
        assert!(it.end("2") && it.launch("3", "y"));
        assert!(it.put("a", r#"{"shared": true}"#) && !it.end("3") && !it.launch("4", "y"));
        assert_eq!(it.agents("n", &["a"]), ["x", "y"]);
    }
}
