//! Places the instances that name volumes of the cluster.
//!
//! Volumes that one app uses together have to be on one agent. So an unbound volume goes where the others of its
//! *circle* are: those that apps connect with it, also through further volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Spec};
use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_service_core::{AgentState, CsiNeeds, TaskUpdate, VolumePlace, VolumePlaces, VolumeUse};

use crate::apps::RunSpec;
use crate::instances::Instance;
use crate::offers::blockers::{Blocker, RESTART_TIME};
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::version::Version;

/// None of it is stored.
#[derive(Debug, Default)]
pub(crate) struct NamedVolumes {
    places: VolumePlaces,
    /// By namespace and name, for volumes that aren't alone.
    circles: BTreeMap<(String, String), Arc<[String]>>,
    /// The root from which `circles` follow.
    circles_of: Option<Version>,
}

/// The waiting instances of a revision that go first: one for each agent that has its volumes, and one that can go
/// to any agent.
#[derive(Debug, Default)]
pub(crate) struct NextInstances {
    pub(crate) bound: BTreeMap<AgentId, Arc<Instance>>,
    /// Those that need CSI drivers.
    pub(crate) among: Vec<(CsiNeeds, Arc<Instance>)>,
    pub(crate) free: Option<Arc<Instance>>,
}

impl NextInstances {
    pub(crate) fn for_agent(&self, agent: &Agent) -> Option<&Arc<Instance>> {
        let among = || self.among.iter().find(|it| it.0.are_met_by(agent)).map(|it| &it.1);
        self.bound.get(&agent.id).or_else(among).or(self.free.as_ref())
    }
}

impl Marathon {
    /// Where the volumes of an instance let it run.
    pub(crate) fn volume_place(&self, instance: &Instance) -> VolumePlace {
        let (places, names) = (&self.named.places, instance.volume_names());
        if names.is_empty() {
            return VolumePlace::Anywhere;
        }
        let namespace = self.namespace_of(&instance.spec);
        let uses = instance.spec.named_volumes().map(|it| {
            let options = it.options.iter().map(|it| (&*it.key, &*it.value));
            VolumeUse::new(it.name_for(instance.number()), options)
        });
        let other_volume = self.other_volume(&instance.spec, instance.number());
        if let Some(why) = other_volume.or_else(|| self.other_writer(instance)) {
            return VolumePlace::Nowhere(why);
        }
        let place = places.place_among(&self.agents, namespace, &Vec::from_iter(uses));
        if !matches!(place, VolumePlace::Anywhere | VolumePlace::Among(_)) {
            return place;
        }
        let unbound = names.into_iter().filter(|name| places.is_unbound(namespace, name));
        let circles = unbound.filter_map(|name| self.named.circles.get(&(namespace.into(), name)));
        let mut of_circles = circles.map(|circle| places.place(namespace, circle));
        let fits = |id: &AgentId| {
            self.agents.get(id).and_then(|it| it.agent.as_ref()).is_none_or(|it| place.allows(it))
        };
        // A circle that is divided already says nothing.
        of_circles
            .find(|it| matches!(it, VolumePlace::Only(home) if fits(&home.agent)))
            .unwrap_or(place)
    }

    pub(crate) fn next_instances(&self, spec: &RunSpec) -> NextInstances {
        let mut next = NextInstances::default();
        let distinct = spec.distinct_volume_users().saturating_add(self.returning.count(&spec.id));
        for instance in self.unplaced(spec).take(distinct) {
            let home = match self.volume_place(instance) {
                VolumePlace::Anywhere => self.returning.home(&instance.id).cloned(),
                VolumePlace::Only(home)
                    if instance.state_host.as_ref().is_some_and(|host| host.id != home.agent) =>
                {
                    continue;
                }
                VolumePlace::Only(home) => Some(home.agent),
                // Its last task had these volumes at its home.
                VolumePlace::Among(needs) => match self.returning.home(&instance.id) {
                    Some(home) => Some(home.clone()),
                    None => {
                        next.among.push((needs, Arc::clone(instance)));
                        continue;
                    }
                },
                VolumePlace::Nowhere(_) => continue,
            };
            match home {
                Some(agent) => next.bound.entry(agent).or_insert_with(|| Arc::clone(instance)),
                None => next.free.get_or_insert_with(|| Arc::clone(instance)),
            };
        }
        next
    }

    /// An instance has got its task.
    pub(crate) fn pin_volumes(&mut self, instance: &Instance) {
        let (names, Some(task)) = (instance.volume_names(), &instance.task) else { return };
        let Some(id) = task.live_ids().next().filter(|_| !names.is_empty()) else { return };
        let namespace = self.namespace_of(&instance.spec).to_owned();
        if self.named.places.note_launch(id, &task.agent, &namespace, &names) {
            self.waiting_for_volumes().iter().for_each(|app| self.demand.touch(app));
        }
    }

    pub(crate) fn unpin_volumes(&mut self, update: &TaskUpdate) {
        if self.named.places.note_status(update) {
            self.wake_volume_users();
        }
    }

    /// The mirror has `changed` these objects.
    pub(crate) fn volumes_changed(&mut self, changed: &[Key]) {
        let are_namespaces_new = changed.iter().any(|it| it.kind == Namespace::KIND.name);
        if self.named.places.follow(&self.objects, changed) || are_namespaces_new {
            self.wake_volume_users();
        }
        if are_namespaces_new {
            self.named.circles_of = None;
        }
    }

    /// Finds the circles again if the root has changed.
    pub(crate) fn review_circles(&mut self) {
        if self.named.circles_of.replace(self.root.version) == Some(self.root.version) {
            return;
        }
        let mut neighbours = BTreeMap::<_, BTreeSet<&str>>::new();
        for spec in self.root.apps.values().filter(|it| it.named_volumes().nth(1).is_some()) {
            let namespace = self.namespace_of(spec);
            let local = spec.named_volumes().filter(|it| {
                let status = self.objects.table().volume(namespace, &it.name);
                (spec.ordered.is_none() || it.shared) && status.is_none_or(|it| !it.shared)
            });
            let names = Vec::from_iter(local.map(|it| it.name.as_str()));
            for (one, other) in names.iter().zip(names.iter().skip(1)) {
                neighbours.entry((namespace, *one)).or_default().insert(other);
                neighbours.entry((namespace, *other)).or_default().insert(one);
            }
        }
        let mut circles = BTreeMap::new();
        while let Some(((namespace, first), others)) = neighbours.pop_first() {
            let (mut circle, mut open) = (vec![first.to_owned()], Vec::from_iter(others));
            while let Some(name) = open.pop() {
                let Some(further) = neighbours.remove(&(namespace, name)) else { continue };
                circle.push(name.to_owned());
                open.extend(further);
            }
            let circle = Arc::<[String]>::from(circle);
            let entry = |it: &String| ((namespace.to_owned(), it.clone()), Arc::clone(&circle));
            circles.extend(circle.iter().map(entry));
        }
        if circles != self.named.circles {
            self.named.circles = circles;
            self.wake_volume_users();
        }
    }

    /// The volumes that an app's instances wait for.
    pub(crate) fn volume_blockers(&self, now: Now, app: &PathId) -> Vec<Blocker> {
        let mut all = Vec::new();
        for ids in self.instances.waiting(app).into_iter().flat_map(BTreeMap::values) {
            let mut waiting = ids.iter().filter_map(|id| self.instances.get(id)).peekable();
            let count = waiting.peek().map_or(0, |it| it.spec.distinct_volume_users());
            all.extend(waiting.take(count).filter_map(|it| self.volume_blocker(now, it)));
        }
        all.extend(self.home_blockers(now, app));
        all.dedup();
        all
    }

    fn volume_blocker(&self, now: Now, instance: &Instance) -> Option<Blocker> {
        let place = self.volume_place(instance);
        let why = place.explain(&self.agents)?;
        let VolumePlace::Only(home) = place else {
            let mut agents = self.agents.iter().filter_map(|it| it.1.agent.as_ref());
            let is_starting = matches!(place, VolumePlace::Among(_))
                && now.wall < instance.since + RESTART_TIME
                && agents.any(|it| place.allows(it));
            return (!is_starting).then_some(Blocker::NamedVolume { why, home: None });
        };
        let is_starting = now.wall < instance.since + RESTART_TIME
            && self.agent_state(&home.agent) == Some(AgentState::Active);
        (!is_starting).then_some(Blocker::NamedVolume { why, home: Some(home) })
    }

    /// The master goes by a task's role.
    pub(crate) fn namespace_of<'a>(&'a self, spec: &'a RunSpec) -> &'a str {
        self.objects.table().namespace_of_role(&spec.role)
    }

    fn wake_volume_users(&mut self) {
        self.waiting_for_volumes().iter().for_each(|app| self.request_offers(app));
    }

    fn waiting_for_volumes(&self) -> Vec<PathId> {
        let has_volumes = |app: &&PathId| self.waiting_specs(app).any(|it| it.has_named_volumes());
        self.instances.all_waiting().keys().filter(has_volumes).cloned().collect()
    }
}
