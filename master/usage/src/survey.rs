//! Adds up the samples of a snapshot's tasks by app and agent, and for the cluster.
//!
//! The tasks of other frameworks than Marathon form an app by their name. A pod's instance counts once. A
//! task whose app gets no history still counts for its agent and the cluster.

use std::collections::{HashMap, HashSet};
use std::hint::black_box;
use std::mem::take;
use std::sync::Arc;

use meros_master_core::{FrameworkSpec, Snapshot, Task};
use meros_master_term::objects::Objects;
use meros_master_usage_core::{
    APPS_MAX, AgentReport, Allocation, App, History, Observation, Owner, Round,
};
use meros_proto::ids::AgentId;
use meros_proto::resources::Resources;
use meros_proto::task_state::holds_resources;
use meros_proto::v1::TaskState;
use meros_services::task::{app_of, safe_app_of};

use super::events::{Event, instance_of};
use super::handle::{Reports, Usage};
use super::watch::TasksByApp;

/// The apps of a framework in a namespace that can get a history in one interval. Each task may have its own name.
const NEW_APPS_MAX: usize = 1_000;
/// Many frameworks get fewer each, down to this: the history would have no place for more.
const NEW_APPS_MIN: usize = 10;
const PREFETCHED: usize = 32;

/// A framework's name, a role, and the app's part of a task's id or else the task's name.
type AppSource<'a> = (&'a str, &'a str, Result<&'a str, &'a str>);

pub(super) struct Survey<'a> {
    objects: &'a Objects,
    usage: &'a Usage,
    /// The apps that have a history.
    known: HashSet<&'a App>,
    reports: Reports,
    /// By role.
    namespaces: HashMap<&'a str, &'a str>,
    /// By namespace and framework.
    new_apps: HashMap<(&'a str, &'a str), usize>,
    new_apps_max: usize,
    /// That of the current task. It is reused, to spare allocations.
    app: App,
    /// What `app` was derived from, and its place in `sums`. The tasks of an app follow each other.
    last: Option<(AppSource<'a>, Option<usize>)>,
    apps: HashMap<App, usize>,
    sums: Vec<Observation>,
    /// Places in `of_agents`.
    agents: HashMap<&'a AgentId, usize>,
    of_agents: Vec<(Option<Arc<AgentReport>>, Observation)>,
    cluster: Observation,
    watched: TasksByApp,
}

impl<'a> Survey<'a> {
    pub(super) fn new(
        objects: &'a Objects,
        usage: &'a Usage,
        history: &'a History,
        frameworks: usize,
    ) -> Self {
        Self {
            objects,
            usage,
            known: history.apps().collect(),
            reports: usage.recent_reports(),
            namespaces: HashMap::new(),
            new_apps: HashMap::new(),
            new_apps_max: (APPS_MAX / frameworks.max(1)).clamp(NEW_APPS_MIN, NEW_APPS_MAX),
            app: App::default(),
            last: None,
            apps: HashMap::new(),
            sums: Vec::new(),
            agents: HashMap::new(),
            of_agents: Vec::new(),
            cluster: Observation::default(),
            watched: usage.watchers.wanted(),
        }
    }

    pub(super) fn add_tasks(&mut self, snapshot: &'a Snapshot) {
        for framework in &snapshot.frameworks {
            let mut last_pod = None;
            for task in prefetched(framework.tasks.iter()).filter(|it| holds_resources(it.state)) {
                let runs = matches!(task.state, TaskState::TaskRunning | TaskState::TaskKilling);
                // Tasks are ordered by id, so those of a pod's instance follow each other.
                let pod = task.executor.as_ref().and_then(|_| instance_of(task));
                let is_instance = runs && pod.is_none_or(|it| last_pod.replace(it) != Some(it));
                let agent = self.place_of_agent(&task.agent);
                let report = self.of_agents[agent].0.as_ref();
                let sample = report.map(|it| it.task(self.usage.key_of(task)).copied());
                let allocated = allocation(&task.resources);
                self.update(&framework.spec, task, agent, |sum| {
                    sum.instances += u32::from(is_instance);
                    sum.allocated.cpus += allocated.cpus;
                    sum.allocated.mem += allocated.mem;
                    match &sample {
                        _ if !runs => {}
                        Some(sample) => sum.tasks.add(sample.as_ref()),
                        None => sum.tasks.add_unreported(),
                    }
                });
                if let Some((tasks, sample)) = self.watched.get_mut(&self.app).zip(sample.flatten())
                {
                    tasks.push((task.id.clone(), sample));
                }
            }
        }
    }

    pub(super) fn add_events(&mut self, events: &'a [Event]) {
        let mut counted = HashSet::new();
        for event in events {
            let (task, revision) = (&*event.task, event.revision());
            // Each launch of a pod has its own executor.
            let pod = task.executor.as_ref().filter(|_| instance_of(task).is_some());
            let launch = (&task.framework, pod.map_or(task.id.as_str(), |it| it.as_str()));
            let is_restart = event.is_restart() && counted.insert(launch);
            let agent = self.place_of_agent(&task.agent);
            self.update(&event.framework, task, agent, |sum| {
                sum.restarts += u32::from(is_restart);
                sum.revisions.extend(revision);
            });
        }
    }

    pub(super) fn finish(mut self, snapshot: &'a Snapshot) -> (Round, TasksByApp) {
        let (mut agents, mut allocated) = (Vec::new(), Allocation::default());
        for agent in &snapshot.agents {
            let at = self.place_of_agent(&agent.id);
            let (report, mut sum) = take(&mut self.of_agents[at]);
            // With executors, as on the agent's page.
            sum.allocated = allocation(&agent.used);
            allocated.cpus += sum.allocated.cpus;
            allocated.mem += sum.allocated.mem;
            match report {
                Some(report) => sum.host = report.host,
                None => sum.tasks.add_unreported(),
            }
            agents.push((agent.id.to_string(), sum));
        }
        let round = Round {
            time: snapshot.taken.as_millis() / 1_000,
            traffic_secs: None,
            cluster: Observation { allocated, ..self.cluster },
            agents,
            apps: self.apps.into_iter().map(|(app, at)| (app, take(&mut self.sums[at]))).collect(),
        };
        (round, self.watched)
    }

    /// Changes the sums that a task belongs to, and leaves its app in `self.app`.
    fn update(
        &mut self,
        framework: &'a FrameworkSpec,
        task: &'a Task,
        agent: usize,
        change: impl Fn(&mut Observation),
    ) {
        change(&mut self.cluster);
        change(&mut self.of_agents[agent].1);
        let app = safe_app_of(task.id.as_str()).ok_or(&*task.name);
        let source = (&*framework.name, task.role.as_str(), app);
        let known = self.last.filter(|last| last.0 == source).map(|last| last.1);
        let place = known.unwrap_or_else(|| self.place_of_app(framework, task));
        self.last = Some((source, place));
        if let Some(sum) = place.map(|at| &mut self.sums[at]) {
            change(sum);
            note_owner(&mut sum.owners, framework, task);
        }
    }

    fn place_of_agent(&mut self, agent: &'a AgentId) -> usize {
        *self.agents.entry(agent).or_insert_with(|| {
            let report = self.reports.remove(agent).map(|it| it.1);
            self.of_agents.push((report, Observation::default()));
            self.of_agents.len() - 1
        })
    }

    /// `None`: the task's framework has too many new apps.
    fn place_of_app(&mut self, framework: &'a FrameworkSpec, task: &'a Task) -> Option<usize> {
        let (role, objects) = (task.role.as_str(), self.objects);
        let look_up = || objects.read(|it| it.table.namespace_of_role(role));
        let namespace = *self.namespaces.entry(role).or_insert_with(look_up);
        self.app.namespace.replace_range(.., namespace);
        self.app.framework.replace_range(.., &framework.name);
        self.app.name.replace_range(.., app_of(task.id.as_str()).as_deref().unwrap_or(&task.name));
        if let Some(at) = self.apps.get(&self.app) {
            return Some(*at);
        }
        let new = self.new_apps.entry((namespace, &framework.name)).or_default();
        match self.known.contains(&self.app) {
            true => {}
            false if *new < self.new_apps_max => *new += 1,
            false => return None,
        }
        self.apps.insert(self.app.clone(), self.sums.len());
        self.sums.push(Observation::default());
        Some(self.sums.len() - 1)
    }
}

/// A survey mostly waits for memory. The misses of the cache overlap if those of many tasks come in one loop.
fn prefetched<'a>(
    mut tasks: impl Iterator<Item = &'a Arc<Task>>,
) -> impl Iterator<Item = &'a Arc<Task>> {
    let chunks = std::iter::repeat_with(move || Vec::from_iter(tasks.by_ref().take(PREFETCHED)));
    chunks.take_while(|chunk| !chunk.is_empty()).flat_map(|chunk| {
        for task in &chunk {
            black_box((task.state, task.id.as_str().len(), task.resources.len(), task.name.len()));
        }
        for task in &chunk {
            let ends = |text: &str| (text.bytes().next(), text.bytes().next_back());
            black_box((ends(task.id.as_str()), ends(task.agent.as_str())));
            task.resources.iter().for_each(|it| _ = black_box(it.is_empty()));
        }
        chunk
    })
}

fn note_owner(owners: &mut Vec<Owner>, framework: &FrameworkSpec, task: &Task) {
    let (id, user) = (task.framework.as_str(), task.info.user().unwrap_or(&framework.user));
    // One more than the history keeps tells it that there are too many.
    if owners.len() <= Owner::PER_APP_MAX
        && !owners.iter().any(|it| it.framework_id == id && it.user == user)
    {
        owners.push(Owner {
            framework_id: id.to_owned(),
            principal: framework.principal.clone(),
            framework_user: framework.user.to_string(),
            user: user.to_owned(),
        });
    }
}

fn allocation(resources: &Resources) -> Allocation {
    Allocation { cpus: resources.cpus().as_f64(), mem: resources.mem().as_f64() }
}
