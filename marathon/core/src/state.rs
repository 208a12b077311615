//! The state of the core, and what all of its modules use: marking apps, publishing events, snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_proto::ids::FrameworkId;
use meros_proto::machine::Outputs;
use meros_proto::time::Now;
use meros_proto::time::Timestamp;
use meros_service_core::{AgentFeed, Mirror, VolumeFacts};
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::apps::RunSpec;
use crate::autoscaler::Autoscaler;
use crate::config::Config;
use crate::connection::Connection;
use crate::deployment::running::Deployments;
use crate::events::{Event, EventKind};
use crate::eviction_requests::EvictionRequests;
use crate::footprint::Footprints;
use crate::groups::Root;
use crate::groups::history::RootHistory;
use crate::health::announce::Announced;
use crate::health::probing::Probes;
use crate::health::serving::Reported;
use crate::instances::kill::Kills;
use crate::instances::registry::Registry;
use crate::instances::restarts::Restarts;
use crate::instances::strays::Strays;
use crate::launch_queue::LaunchQueue;
use crate::offers::Offer;
use crate::offers::demand::ReportedDemand;
use crate::offers::placer::Placer;
use crate::offers::vacancies::Vacancies;
use crate::output::Effect;
use crate::path_id::PathId;
use crate::rebalancing::Rebalancer;
use crate::reconciler::{Reconciler, history};
use crate::records::Record;
use crate::routes::Routes;
use crate::routes::closed_ports::ClosedPorts;
use crate::secrets::SecretUse;
use crate::timers::Timers;
use crate::version::{Version, Versions};
use crate::view::{TaskFailure, VersionsOfApp, View};
use crate::volumes::left_paths::AllLeftPaths;
use crate::volumes::{KeepOrders, NamedVolumes, Overdue, Releases, Returning};

/// The records and effects of a batch.
pub(crate) type Out = Outputs<Record, Effect>;

/// Marathon: apps, instances, deployments, and the connection to the master.
#[derive(Debug)]
pub struct Marathon {
    pub(crate) config: Config,
    /// When it began to lead.
    pub(crate) started: Timestamp,
    pub(crate) generators: Generators,
    pub(crate) versions: Versions,
    pub(crate) root: Arc<Root>,
    /// The version in the root's row.
    pub(crate) stored_root: Version,
    pub(crate) root_history: Arc<RootHistory>,
    pub(crate) history: Arc<BTreeMap<PathId, VersionsOfApp>>,
    pub(crate) footprints: Footprints,
    pub(crate) failures: Arc<BTreeMap<PathId, Arc<TaskFailure>>>,
    pub(crate) restarts: Restarts,
    pub(crate) deployments: Deployments,
    pub(crate) reconciler: Reconciler,
    pub(crate) instances: Registry,
    pub(crate) kills: Kills,
    pub(crate) strays: Strays,
    pub(crate) releases: Releases,
    pub(crate) left_paths: AllLeftPaths,
    pub(crate) overdue: Overdue,
    pub(crate) named: NamedVolumes,
    pub(crate) volume_facts: VolumeFacts<PathId>,
    /// When the last instance with data was retired.
    pub(crate) last_retirement: Timestamp,
    pub(crate) returning: Returning,
    pub(crate) keep_orders: KeepOrders,
    pub(crate) vacancies: Vacancies,
    pub(crate) placer: Placer,
    pub(crate) demand: ReportedDemand,
    pub(crate) probes: Probes,
    pub(crate) announced: Announced,
    pub(crate) reported: Reported,
    pub(crate) queue: LaunchQueue,
    /// Offers that came in this batch.
    pub(crate) offers: Vec<Offer>,
    pub(crate) connection: Connection,
    pub(crate) agents: AgentFeed,
    pub(crate) objects: Mirror,
    pub(crate) secrets: SecretUse,
    pub(crate) routes: Routes,
    pub(crate) closed_ports: ClosedPorts,
    pub(crate) autoscaler: Autoscaler,
    pub(crate) eviction_requests: EvictionRequests,
    pub(crate) rebalancer: Rebalancer,
    pub(crate) timers: Timers,
    /// Apps that are to be compared with what is wanted of them, before the batch ends.
    pub(crate) dirty: BTreeSet<PathId>,
    /// Shared by consecutive reads. `dispatch` drops it before anything else happens.
    pub(crate) snapshot: Option<Arc<View>>,
}

/// Random number generators, one for each purpose: a draw for one doesn't change the others.
#[derive(Debug)]
pub(crate) struct Generators {
    pub(crate) instances: StdRng,
    pub(crate) deployments: StdRng,
    pub(crate) matching: StdRng,
    pub(crate) ports: StdRng,
}

impl Generators {
    pub(crate) fn new(seed: u64) -> Self {
        let mut root = StdRng::seed_from_u64(seed);
        let mut split = || StdRng::from_rng(&mut root);
        Self { instances: split(), deployments: split(), matching: split(), ports: split() }
    }
}

impl Marathon {
    /// A Marathon that has never run anything.
    pub(crate) fn new(config: Config, seed: u64, started: Timestamp) -> Self {
        Self {
            queue: LaunchQueue::new(config.launch_tokens),
            secrets: SecretUse::new(&config.framework_name),
            routes: Routes::new(&config.framework_name),
            closed_ports: ClosedPorts::default(),
            autoscaler: Autoscaler::default(),
            config,
            started,
            generators: Generators::new(seed),
            versions: Versions::default(),
            root: Arc::default(),
            history: Arc::default(),
            footprints: Footprints::default(),
            failures: Arc::default(),
            restarts: Restarts::default(),
            deployments: Deployments::default(),
            reconciler: Reconciler::default(),
            instances: Registry::default(),
            kills: Kills::default(),
            strays: Strays::default(),
            releases: Releases::default(),
            left_paths: AllLeftPaths::new(),
            overdue: Overdue::default(),
            named: NamedVolumes::default(),
            volume_facts: VolumeFacts::default(),
            last_retirement: Timestamp::from_nanos(0),
            returning: Returning::default(),
            keep_orders: KeepOrders::default(),
            vacancies: Vacancies::default(),
            placer: Placer::default(),
            demand: ReportedDemand::default(),
            stored_root: Version::default(),
            root_history: Arc::default(),
            probes: Probes::default(),
            announced: Announced::default(),
            reported: Reported::default(),
            offers: Vec::new(),
            connection: Connection::default(),
            agents: AgentFeed::default(),
            objects: Mirror::default(),
            eviction_requests: EvictionRequests::default(),
            rebalancer: Rebalancer::default(),
            timers: Timers::default(),
            dirty: BTreeSet::new(),
            snapshot: None,
        }
    }

    /// The id to subscribe with. `None`: the master is to give one.
    pub fn framework(&self) -> Option<&FrameworkId> {
        self.connection.framework.as_ref()
    }

    /// The roles to subscribe with: the framework's own, and those of all apps and instances.
    pub fn roles(&self) -> BTreeSet<String> {
        let revisions = self.root.apps.values().flat_map(|spec| [spec, self.stable_of(spec)]);
        let of_apps = revisions.map(|spec| spec.role.clone());
        let of_instances = self.instances.all().map(|instance| instance.spec.role.clone());
        of_apps
            .chain(of_instances)
            .chain(self.releases.roles())
            .chain([self.config.role.clone()])
            .collect()
    }

    /// Has `app` compared with what is wanted of it before the batch ends.
    pub(crate) fn mark(&mut self, app: &PathId) {
        self.connection.demand.touch(app);
        if !self.dirty.contains(app) {
            self.dirty.insert(app.clone());
        }
    }

    /// Publishes an event.
    pub(crate) fn publish(&mut self, now: Now, kind: EventKind, out: &mut Out) {
        out.effect(Effect::Publish(Event { at: now.wall, kind }));
    }

    /// A snapshot of everything. Taken anew only when something changed.
    pub(crate) fn view(&mut self, now: Now) -> Arc<View> {
        if let Some(view) = &self.snapshot {
            return Arc::clone(view);
        }
        let view = Arc::new(View {
            framework: self.connection.framework.clone(),
            master: self.connection.master.as_ref().map(|master| master.host.clone()),
            root: Arc::clone(&self.root),
            root_history: Arc::clone(&self.root_history),
            versions: Arc::clone(&self.history),
            revisions: self.reconciler.share(),
            fetches: self.waiting_updates(),
            ordered_waits: self.reconciler.ordered.waits(),
            instances: self.instances.share(),
            deployments: self.deployments.views(),
            queue: self.queue_items(now),
            failures: Arc::clone(&self.failures),
            restarts: self.restarts.clone(),
            rollbacks: Arc::clone(&self.reconciler.rollbacks),
            route_problems: self.routes.problems(),
            autoscaling: self.autoscaler.reports(),
            absent_agents: Arc::clone(self.agents.absent()),
        });
        self.snapshot = Some(Arc::clone(&view));
        view
    }

    /// Keeps a version of an app, and drops the oldest that nothing runs and no rollback needs.
    pub(crate) fn remember(&mut self, spec: &Arc<RunSpec>, out: &mut Out) {
        out.persist(Record::App(Arc::clone(spec)));
        let all = Arc::make_mut(&mut self.history);
        let history = Arc::make_mut(all.entry(spec.id.clone()).or_default());
        history.insert(spec.version, Arc::clone(spec));
        let surplus = history.len().saturating_sub(self.config.max_versions.max(1));
        if surplus == 0 {
            return;
        }
        let mut spare = self.spare_versions(&spec.id);
        spare.truncate(surplus);
        self.drop_versions(&spec.id, &spare, out);
    }

    /// The earlier versions of an app that nothing runs and no rollback needs, the oldest first.
    pub(crate) fn spare_versions(&self, app: &PathId) -> Vec<Version> {
        let Some(history) = self.history.get(app) else { return Vec::new() };
        let mut in_use = self.versions_for_rollbacks(app);
        in_use.extend(self.instances.versions(app));
        history.keys().filter(|version| !in_use.contains(version)).copied().collect()
    }

    /// The last version of an app, and those that it can be rolled back to by default.
    pub(crate) fn versions_for_rollbacks(&self, app: &PathId) -> BTreeSet<Version> {
        let Some(history) = self.history.get(app) else { return BTreeSet::new() };
        let Some(last) = history.values().next_back() else { return BTreeSet::new() };
        let revisions = self.reconciler.of(app);
        let earlier = history::list(history, revisions);
        let previous = history::rollback_target(&earlier).filter(|_| self.config.max_versions > 1);
        let others = [revisions.other_stable(last), previous.map(|it| it.spec.version)];
        others.into_iter().flatten().chain([last.version]).collect()
    }

    /// Drops some of an app's [spare versions](Self::spare_versions).
    pub(crate) fn drop_versions(&mut self, app: &PathId, versions: &[Version], out: &mut Out) {
        let Some(history) = Arc::make_mut(&mut self.history).get_mut(app) else { return };
        let history = Arc::make_mut(history);
        for version in versions {
            history.remove(version);
            out.persist(Record::AppGone(app.clone(), *version));
        }
        let is_kept = |revision| history.values().any(|it| it.revision() == revision);
        self.reconciler.change(app, |it| it.prune(is_kept));
    }

    /// Forgets all about an app of which nothing is left.
    pub(crate) fn forget(&mut self, app: &PathId, out: &mut Out) {
        let history = Arc::make_mut(&mut self.history).remove(app);
        for version in history.iter().flat_map(|history| history.keys()) {
            out.persist(Record::AppGone(app.clone(), *version));
        }
        if self.failures.contains_key(app) {
            Arc::make_mut(&mut self.failures).remove(app);
            out.persist(Record::FailureGone(app.clone()));
        }
        self.footprints.note_shrinking(app);
        self.restarts.forget(app);
        self.forget_delay(app);
        self.queue.forget(app);
        self.placer.forget(app);
        self.reconciler.forget(app);
    }
}
