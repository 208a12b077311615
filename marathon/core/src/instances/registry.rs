//! All instances, by app, with indexes of what is asked of them at every turn: how many there are
//! of what kind, and which wait for an offer.
//!
//! Every change of an instance goes through [`Registry::put`], [`Registry::change`] or
//! [`Registry::remove`], so the indexes are never stale.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use std::sync::Arc;

use meros_proto::ids::AgentId;

use super::tally::Tally;
use super::{Agent, Instance, InstanceId};
use crate::path_id::PathId;
use crate::version::Version;
use crate::view::InstancesOfApp;

/// Instances that wait for an offer, by the version of their app.
pub(crate) type Waiting = BTreeMap<Version, BTreeSet<InstanceId>>;

/// The instances on one agent.
#[derive(Debug, Default)]
struct Placed {
    by_version: BTreeMap<(PathId, Version), Vec<InstanceId>>,
    count: usize,
    /// As the last of them describes it.
    agent: Option<Arc<Agent>>,
}

/// All instances.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    by_app: Arc<BTreeMap<PathId, InstancesOfApp>>,
    tallies: BTreeMap<PathId, BTreeMap<Version, Tally>>,
    waiting: BTreeMap<PathId, Waiting>,
    placed: BTreeMap<AgentId, Placed>,
    /// Apps of which an instance has changed its agent, version or goal, or begun or ceased to wait.
    moved: BTreeSet<PathId>,
    /// Instances that are to be replaced, by app.
    leaving: BTreeMap<PathId, BTreeSet<InstanceId>>,
    /// Instances whose readiness is reported, and may have changed.
    touched: BTreeSet<InstanceId>,
}

impl Registry {
    /// One instance.
    pub(crate) fn get(&self, id: &InstanceId) -> Option<&Arc<Instance>> {
        self.by_app.get(id.app())?.get(id)
    }

    /// All instances of an app, in the order of their ids.
    pub(crate) fn of(&self, app: &PathId) -> impl Iterator<Item = &Arc<Instance>> + Clone {
        self.by_app.get(app).into_iter().flat_map(|instances| instances.values())
    }

    /// All instances.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.by_app.values().flat_map(|instances| instances.values())
    }

    /// All instances, by app. No app without an instance is among them.
    pub(crate) fn by_app(&self) -> &BTreeMap<PathId, InstancesOfApp> {
        &self.by_app
    }

    /// The same, to keep: it stays as it is now.
    pub(crate) fn share(&self) -> Arc<BTreeMap<PathId, InstancesOfApp>> {
        Arc::clone(&self.by_app)
    }

    /// Whether an app has an instance.
    pub(crate) fn has_any(&self, app: &PathId) -> bool {
        self.by_app.contains_key(app)
    }

    /// How many instances an app has of some of its versions.
    pub(crate) fn tally(&self, app: &PathId, versions: impl RangeBounds<Version>) -> Tally {
        let of_app = self.tallies.get(app).into_iter();
        of_app
            .flat_map(|of_app| of_app.range((versions.start_bound(), versions.end_bound())))
            .fold(Tally::default(), |sum, (_, tally)| sum + *tally)
    }

    /// The versions of an app that an instance is of, in order.
    pub(crate) fn versions(&self, app: &PathId) -> impl Iterator<Item = Version> + use<'_> {
        self.tallies.get(app).into_iter().flat_map(|of_app| of_app.keys().copied())
    }

    /// The instances of an app that wait for an offer. No version without one is among them.
    pub(crate) fn waiting(&self, app: &PathId) -> Option<&Waiting> {
        self.waiting.get(app)
    }

    /// All apps of which an instance waits for an offer.
    pub(crate) fn all_waiting(&self) -> &BTreeMap<PathId, Waiting> {
        &self.waiting
    }

    /// All instances that are to be replaced.
    pub(crate) fn leaving(&self) -> impl Iterator<Item = &InstanceId> {
        self.leaving.values().flatten()
    }

    /// Those of one app.
    pub(crate) fn leaving_of(
        &self,
        app: &PathId,
    ) -> impl Iterator<Item = &Arc<Instance>> + use<'_> {
        self.leaving.get(app).into_iter().flatten().filter_map(|id| self.get(id))
    }

    /// The number of an app's instances on an agent, from a version on.
    pub(crate) fn on_agent(&self, agent: &AgentId, app: &PathId, from: Version) -> usize {
        self.placed_on(agent, app, from).map(Vec::len).sum()
    }

    /// The instances of an app on an agent.
    pub(crate) fn of_agent(
        &self,
        agent: &AgentId,
        app: &PathId,
    ) -> impl Iterator<Item = &Arc<Instance>> {
        self.placed_on(agent, app, Version::default()).flatten().filter_map(|id| self.get(id))
    }

    /// All instances on an agent.
    pub(crate) fn all_of_agent(&self, agent: &AgentId) -> impl Iterator<Item = &Arc<Instance>> {
        let ids = self.placed.get(agent).into_iter().flat_map(|placed| placed.by_version.values());
        ids.flatten().filter_map(|id| self.get(id))
    }

    /// The agents that have instances.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &AgentId> {
        self.placed.keys()
    }

    /// The number of all instances on an agent.
    pub(crate) fn load(&self, agent: &AgentId) -> usize {
        self.placed.get(agent).map_or(0, |placed| placed.count)
    }

    /// An agent's description for a new task. The tasks there share one while it stays the same.
    pub(crate) fn shared(&self, agent: &Agent) -> Arc<Agent> {
        let known = self.placed.get(&agent.id).and_then(|placed| placed.agent.as_ref());
        known.filter(|known| ***known == *agent).map_or_else(|| Arc::new(agent.clone()), Arc::clone)
    }

    /// The apps whose placement has changed since the last call.
    pub(crate) fn take_moved(&mut self) -> BTreeSet<PathId> {
        std::mem::take(&mut self.moved)
    }

    /// The instances whose readiness may have changed since the last call, also removed ones.
    pub(crate) fn take_touched(&mut self) -> BTreeSet<InstanceId> {
        std::mem::take(&mut self.touched)
    }

    pub(crate) fn touch_app(&mut self, app: &PathId) {
        let all = self.by_app.get(app).into_iter().flat_map(|instances| instances.values());
        self.touched.extend(all.filter_map(|instance| reporting(instance)));
    }

    pub(crate) fn touch_all(&mut self) {
        self.share().keys().for_each(|app| self.touch_app(app));
    }

    /// Adds an instance, or replaces what is known of it.
    pub(crate) fn put(&mut self, instance: Arc<Instance>) {
        let by_app = Arc::make_mut(&mut self.by_app);
        let of_app = Arc::make_mut(by_app.entry(instance.id.app().clone()).or_default());
        let before = of_app.insert(instance.id.clone(), Arc::clone(&instance));
        self.touched.extend(reporting(&instance));
        self.recount(
            before.as_deref().map(IndexEntry::of),
            Some(IndexEntry::of(&instance)),
            &instance.id,
        );
    }

    /// Changes an instance where it is; nothing is copied unless a snapshot has it. Its id and
    /// its definition stay as they are.
    pub(crate) fn change(&mut self, id: &InstanceId, change: impl FnOnce(&mut Instance)) {
        let Some(of_app) = Arc::make_mut(&mut self.by_app).get_mut(id.app()) else { return };
        let Some(instance) = Arc::make_mut(of_app).get_mut(id) else { return };
        let before = IndexEntry::of(instance);
        change(Arc::make_mut(instance));
        let after = IndexEntry::of(instance);
        self.touched.extend(reporting(instance));
        self.recount(Some(before), Some(after), id);
    }

    /// Takes an instance out.
    pub(crate) fn remove(&mut self, id: &InstanceId) -> Option<Arc<Instance>> {
        let by_app = Arc::make_mut(&mut self.by_app);
        let of_app = Arc::make_mut(by_app.get_mut(id.app())?);
        let instance = of_app.remove(id)?;
        if of_app.is_empty() {
            by_app.remove(id.app());
        }
        self.touched.extend(reporting(&instance));
        self.recount(Some(IndexEntry::of(&instance)), None, id);
        Some(instance)
    }

    /// Brings the indexes up to date with an instance.
    fn recount(&mut self, before: Option<IndexEntry>, after: Option<IndexEntry>, id: &InstanceId) {
        if before == after {
            return;
        }
        let app = id.app();
        if after.as_ref().is_some_and(|it| it.leaves) {
            self.leaving.entry(app.clone()).or_default().insert(id.clone());
        } else if let Some(all) = self.leaving.get_mut(app)
            && all.remove(id)
            && all.is_empty()
        {
            self.leaving.remove(app);
        }
        if let Some(before) = &before {
            self.uncount(app, before);
        }
        if let Some(after) = &after {
            let of_app = self.tallies.entry(app.clone()).or_default();
            *of_app.entry(after.version).or_default() += after.tally;
        }
        if before.as_ref().map(IndexEntry::place) != after.as_ref().map(IndexEntry::place) {
            self.relocate(before.as_ref(), after.as_ref(), id);
        }
        let place =
            |traits: Option<IndexEntry>| traits.filter(|traits| traits.waits).map(|t| t.version);
        let (was, is) = (place(before), place(after));
        if was == is {
            return;
        }
        if let Some(version) = was {
            self.no_longer_waits(id, version);
        }
        if let Some(version) = is {
            let waiting = self.waiting.entry(app.clone()).or_default();
            waiting.entry(version).or_default().insert(id.clone());
        }
    }

    fn placed_on(
        &self,
        agent: &AgentId,
        app: &PathId,
        from: Version,
    ) -> impl Iterator<Item = &Vec<InstanceId>> {
        let placed = self.placed.get(agent).into_iter();
        let later = placed.flat_map(move |placed| placed.by_version.range((app.clone(), from)..));
        later.take_while(move |((other, _), _)| other == app).map(|(_, ids)| ids)
    }

    fn relocate(
        &mut self,
        before: Option<&IndexEntry>,
        after: Option<&IndexEntry>,
        id: &InstanceId,
    ) {
        let app = id.app();
        if !self.moved.contains(app) {
            self.moved.insert(app.clone());
        }
        if let Some(IndexEntry { agent: Some(agent), version, .. }) = before
            && let Some(placed) = self.placed.get_mut(&agent.id)
            && let Some((key, mut ids)) = placed.by_version.remove_entry(&(app.clone(), *version))
        {
            ids.retain(|other| other != id);
            placed.count -= 1;
            if !ids.is_empty() {
                placed.by_version.insert(key, ids);
            } else if placed.count == 0 {
                self.placed.remove(&agent.id);
            }
        }
        if let Some(IndexEntry { agent: Some(agent), version, .. }) = after {
            let placed = self.placed.entry(agent.id.clone()).or_default();
            // A spread app seldom has a second instance there.
            let ids = placed.by_version.entry((app.clone(), *version));
            ids.or_insert_with(|| Vec::with_capacity(1)).push(id.clone());
            placed.agent = Some(Arc::clone(agent));
            placed.count += 1;
        }
    }

    fn uncount(&mut self, app: &PathId, traits: &IndexEntry) {
        let Some(of_app) = self.tallies.get_mut(app) else { return };
        let Some(tally) = of_app.get_mut(&traits.version) else { return };
        *tally -= traits.tally;
        if tally.all == 0 {
            of_app.remove(&traits.version);
            if of_app.is_empty() {
                self.tallies.remove(app);
            }
        }
    }

    fn no_longer_waits(&mut self, id: &InstanceId, version: Version) {
        let Some(waiting) = self.waiting.get_mut(id.app()) else { return };
        let Some(of_version) = waiting.get_mut(&version) else { return };
        of_version.remove(id);
        if of_version.is_empty() {
            waiting.remove(&version);
            if waiting.is_empty() {
                self.waiting.remove(id.app());
            }
        }
    }
}

fn reporting(instance: &Instance) -> Option<InstanceId> {
    instance.spec.reports_readiness().then(|| instance.id.clone())
}

/// What the indexes keep of an instance.
#[derive(Debug, Clone, PartialEq, Eq)]
struct IndexEntry {
    agent: Option<Arc<Agent>>,
    version: Version,
    tally: Tally,
    waits: bool,
    leaves: bool,
}

impl IndexEntry {
    /// What placement depends on.
    fn place(&self) -> (Option<&AgentId>, Version, bool, usize, usize) {
        (
            self.agent.as_ref().map(|it| &it.id),
            self.version,
            self.waits,
            self.tally.wanted,
            self.tally.parked,
        )
    }

    fn of(instance: &Instance) -> Self {
        Self {
            version: instance.spec.version,
            tally: Tally::of(instance),
            waits: instance.is_scheduled(),
            leaves: instance.leaving.is_some(),
            agent: instance.shared_agent().cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::time::Timestamp;

    use super::*;
    use crate::groups::tests::id;
    use crate::instances::tests::{instance, with_task};
    use crate::instances::{Condition, Goal};

    /// What a count of all instances of `/a` comes to.
    fn counted(registry: &Registry) -> Tally {
        registry.of(&id("/a")).fold(Tally::default(), |sum, instance| sum + Tally::of(instance))
    }

    #[test]
    fn the_tallies_are_what_a_count_would_come_to() {
        let mut registry = Registry::default();
        let running = with_task("/a", Condition::Running, "h", Timestamp::default());
        let waiting = instance("/a");
        for instance in [&running, &waiting] {
            registry.put(Arc::clone(instance));
            assert_eq!(registry.tally(&id("/a"), ..), counted(&registry));
        }
        assert_eq!(registry.tally(&id("/a"), ..).up, 1);
        assert_eq!(registry.waiting(&id("/a")).map(BTreeMap::len), Some(1));
        registry.change(&waiting.id, |instance| instance.goal = Goal::Decommissioned);
        assert_eq!(registry.waiting(&id("/a")), None);
        assert_eq!(registry.tally(&id("/a"), ..), counted(&registry));
        let later = Version::from_millis(5)..;
        assert_eq!(registry.tally(&id("/a"), later), Tally::default());
        assert_eq!(registry.versions(&id("/a")).collect::<Vec<_>>(), [Version::default()]);
        registry.remove(&running.id);
        registry.remove(&waiting.id);
        assert_eq!(registry.tally(&id("/a"), ..), Tally::default());
        assert!(registry.tallies.is_empty() && registry.by_app.is_empty());
    }
}
