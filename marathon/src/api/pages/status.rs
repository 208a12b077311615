//! The state of an app or group in one word, and the health of its instances.

use std::collections::BTreeMap;

use maud::Markup;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::instances::{Condition, Instance};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::view::View;
use meros_web::show;

/// The most urgent first. A group has the first of its apps' states.
pub(super) const STATES: &[&str] =
    &["failing", "unhealthy", "paused", "waiting", "deploying", "starting", "running", "suspended"];

#[derive(Clone, Copy)]
pub(super) struct Status {
    pub(super) state: &'static str,
    wanted: usize,
    serving: usize,
    unhealthy: usize,
    starting: usize,
    /// Of the instances of apps that are being updated.
    updated: usize,
    to_update: usize,
    cpus: f64,
    mem: f64,
}

impl Status {
    pub(super) const EMPTY: Self = Self {
        state: "empty",
        wanted: 0,
        serving: 0,
        unhealthy: 0,
        starting: 0,
        updated: 0,
        to_update: 0,
        cpus: 0.0,
        mem: 0.0,
    };

    pub(super) fn add(&mut self, other: &Self) {
        self.state = more_urgent(self.state, other.state);
        self.wanted += other.wanted;
        self.serving += other.serving;
        self.unhealthy += other.unhealthy;
        self.starting += other.starting;
        self.updated += other.updated;
        self.to_update += other.to_update;
        self.cpus += other.cpus;
        self.mem += other.mem;
    }

    pub(super) fn bar(&self) -> Markup {
        let parts = [("good", self.serving), ("bad", self.unhealthy), ("busy", self.starting)];
        let mut text = format!("{} of {} up", show::count(self.serving), show::count(self.wanted));
        if self.to_update > 0 {
            text += &format!(
                ", {} of {} updated",
                show::count(self.updated),
                show::count(self.to_update)
            );
        }
        show::bar(&text, &parts.map(|(tone, count)| (tone, count as f64)), self.wanted as f64)
    }

    pub(super) fn allocated(&self) -> String {
        if self.cpus + self.mem > 0.0 { show::size(self.cpus, self.mem) } else { String::new() }
    }
}

/// Finds the status of many apps without searching deployments and the queue for each.
pub(super) struct Statuses<'a> {
    view: &'a View,
    pending: BTreeMap<&'a PathId, &'static str>,
}

impl<'a> Statuses<'a> {
    pub(super) fn new(view: &'a View) -> Self {
        let plans = || view.deployments.iter().map(|it| &it.plan);
        let mut pending = BTreeMap::from_iter(
            plans().flat_map(|it| it.affected.keys()).map(|id| (id, "deploying")),
        );
        for item in view.queue.iter().filter(|item| item.count > 0) {
            let is_failing = item.delay.is_some() && has_failed(view, &item.app);
            pending.insert(&item.app.id, if is_failing { "failing" } else { "waiting" });
        }
        pending.extend(plans().flat_map(|it| it.control.paused.keys()).map(|id| (id, "paused")));
        Self { view, pending }
    }

    pub(super) fn of(&self, app: &RunSpec) -> Status {
        let mut status = Status::EMPTY;
        for instance in self.view.instances_of(&app.id).filter(|it| it.task.is_some()) {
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
        let own = match status {
            Status { unhealthy: 1.., .. } => "unhealthy",
            _ if app.instances == 0 => "suspended",
            _ if status.serving < status.wanted => "starting",
            _ => "running",
        };
        Status { state: more_urgent(own, self.pending.get(&app.id).unwrap_or(&own)), ..status }
    }
}

/// The CPUs and memory of one instance, with a pod's containers and executor.
pub(super) fn size(spec: &RunSpec) -> (f64, f64) {
    let containers = spec.containers().iter().map(|it| (it.task.cpus, it.task.mem));
    let parts = containers.chain(spec.executor_resources.map(|it| (it.cpus, it.mem)));
    parts.fold((spec.cpus, spec.mem), |sum, part| (sum.0 + part.0, sum.1 + part.1))
}

/// `None` without health checks.
pub(super) fn health(instance: &Instance) -> Option<&'static str> {
    let has_checks = instance.task.is_some() && !instance.spec.health_checks.is_empty();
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
