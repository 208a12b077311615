//! The state of an app or group in one word, and the health of its instances.
//!
//! The pages show it, and the command line reads it from `/v2/statuses`.

use std::collections::BTreeMap;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::{Condition, Instance};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_proto::time::Timestamp;

/// The most urgent first. A group has the first of its apps' states.
pub(super) const STATES: &[&str] = &[
    "failed",
    "failing",
    "unhealthy",
    "paused",
    "waiting",
    "deploying",
    "starting",
    "running",
    "idle",
    "completed",
    "suspended",
];

#[derive(Clone, Copy)]
pub(super) struct Status {
    pub(super) state: &'static str,
    pub(super) wanted: usize,
    /// Also those that aren't healthy.
    pub(super) running: usize,
    pub(super) serving: usize,
    pub(super) unhealthy: usize,
    pub(super) starting: usize,
    /// Of the instances of apps that are being updated.
    pub(super) updated: usize,
    pub(super) to_update: usize,
    pub(super) restarts: u64,
    pub(super) cpus: f64,
    pub(super) mem: f64,
}

impl Status {
    pub(super) const EMPTY: Self = Self {
        state: "empty",
        wanted: 0,
        running: 0,
        serving: 0,
        unhealthy: 0,
        starting: 0,
        updated: 0,
        to_update: 0,
        restarts: 0,
        cpus: 0.0,
        mem: 0.0,
    };

    pub(super) fn add(&mut self, other: &Self) {
        self.state = more_urgent(self.state, other.state);
        self.wanted += other.wanted;
        self.running += other.running;
        self.restarts += other.restarts;
        self.serving += other.serving;
        self.unhealthy += other.unhealthy;
        self.starting += other.starting;
        self.updated += other.updated;
        self.to_update += other.to_update;
        self.cpus += other.cpus;
        self.mem += other.mem;
    }
}

/// Finds the status of many apps without searching deployments and the queue for each.
pub(super) struct Statuses<'a> {
    view: &'a View,
    now: Timestamp,
    pending: BTreeMap<&'a PathId, &'static str>,
}

impl<'a> Statuses<'a> {
    pub(super) fn new(view: &'a View, now: Timestamp) -> Self {
        let plans = || view.deployments.iter().map(|it| &it.plan);
        let mut pending = BTreeMap::from_iter(
            plans().flat_map(|it| it.affected.keys()).map(|id| (id, "deploying")),
        );
        for item in view.queue.iter().filter(|item| item.count > 0) {
            let has_ended = has_failed(view, &item.app) || view.restarts.of(&item.app).is_some();
            let is_failing = item.delay.is_some() && has_ended;
            pending.insert(&item.app.id, if is_failing { "failing" } else { "waiting" });
        }
        for (app, wait) in &view.fetches {
            if wait.is_failing {
                pending.insert(app, "failing");
            } else if wait.secret.is_some() {
                let state = pending.entry(app).or_insert("waiting");
                *state = more_urgent(state, "waiting");
            }
        }
        pending.extend(plans().flat_map(|it| it.control.paused.keys()).map(|id| (id, "paused")));
        Self { view, now, pending }
    }

    pub(super) fn of(&self, app: &RunSpec) -> Status {
        let restarts = self.view.restarts.of(app);
        let mut status = Status { restarts: restarts.map_or(0, |it| it.count), ..Status::EMPTY };
        let (mut is_looping, mut has_given_up, mut completed) = (false, false, 0);
        for instance in self.view.instances_of(&app.id) {
            completed += usize::from(instance.is_complete());
            has_given_up |= instance.has_given_up();
            let Some(task) = &instance.task else { continue };
            is_looping |=
                instance.counts() && restarts.is_some_and(|it| it.is_looping(task, self.now));
            status.running += usize::from(task.condition == Condition::Running);
            match (instance.condition(), health(instance)) {
                (Condition::Running, Some("unhealthy")) => status.unhealthy += 1,
                (Condition::Running, None | Some("healthy")) => status.serving += 1,
                (Condition::Unreachable, _) => status.unhealthy += 1,
                _ => status.starting += usize::from(instance.counts()),
            }
            let (cpus, mem) = size(&instance.spec);
            status.cpus += cpus;
            status.mem += mem;
        }
        status.wanted = if app.global {
            self.view.instances_of(&app.id).filter(|it| it.counts()).count()
        } else {
            app.instances as usize
        };
        if let Some(progress) = self.view.progress_of(app) {
            (status.updated, status.to_update) = (progress.updated, progress.instances);
        }
        status.serving += completed;
        let pending = self.pending.get(&app.id).copied();
        let own = match status {
            _ if has_given_up => "failed",
            _ if is_looping && pending != Some("paused") => "failing",
            Status { unhealthy: 1.., .. } => "unhealthy",
            _ if app.is_idle => "idle",
            _ if app.instances == 0 => "suspended",
            _ if status.serving < status.wanted => "starting",
            _ if completed > 0 && completed == status.serving => "completed",
            _ => "running",
        };
        Status { state: more_urgent(own, pending.unwrap_or(own)), ..status }
    }
}

/// The CPUs and memory of one instance, with a pod's containers and executor.
pub(super) fn size(spec: &RunSpec) -> (f64, f64) {
    let containers = spec.containers().iter().map(|it| (it.task.cpus, it.task.mem));
    let parts = containers.chain(spec.executor_resources.map(|it| (it.cpus, it.mem)));
    parts.fold((spec.cpus, spec.mem), |sum, part| (sum.0 + part.0, sum.1 + part.1))
}

/// What an app runs, in one line.
pub(super) fn program(app: &RunSpec) -> String {
    if let Some(pod) = &app.pod {
        return format!(
            "Pod: {}",
            Vec::from_iter(pod.containers.iter().map(|it| &*it.name)).join(", ")
        );
    }
    let image = app.container.iter().filter_map(|it| it.image());
    let mut line =
        Vec::from_iter(image.chain(app.cmd.iter().chain(&app.args).map(String::as_str))).join(" ");
    if let Some((end, _)) = line.char_indices().nth(80) {
        line.replace_range(end.., "…");
    }
    line
}

/// Why gateways don't treat an app as its definition says.
pub(super) fn route_notes(view: &View, app: &RunSpec) -> Vec<String> {
    let problem = view
        .route_problems
        .get(&app.id)
        .map(|why| format!("its route isn't stored as defined: {why}"));
    problem.into_iter().chain(app.label_notes()).collect()
}

/// `None` without health checks.
pub(super) fn health(instance: &Instance) -> Option<&'static str> {
    let has_checks = instance.task.is_some() && instance.health_checks() > 0;
    has_checks.then(|| match instance.healthy() {
        Some(true) => "healthy",
        Some(false) => "unhealthy",
        None => "not yet healthy",
    })
}

/// Whether a task of the current configuration has failed.
pub(super) fn has_failed(view: &View, app: &RunSpec) -> bool {
    view.failures.get(&app.id).is_some_and(|it| it.version >= app.version_info.last_config_change)
}

fn more_urgent(a: &'static str, b: &'static str) -> &'static str {
    STATES.iter().find(|state| [a, b].contains(state)).unwrap_or(&a)
}
