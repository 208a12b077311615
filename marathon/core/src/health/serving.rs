//! Tells the master which tasks may get connections, where only Marathon can know: by its own
//! health checks, by readiness checks, and before a blue-green switch.
//!
//! What isn't known isn't reported. A new task then waits, and after a failover of Marathon the
//! master keeps what it was told before.

use std::collections::BTreeMap;

use meros_proto::ids::TaskId;

use super::verdict::is_ready;
use crate::apps::RunSpec;
use crate::instances::{Goal, Instance, InstanceId};
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::version::Version;

/// The most tasks in one call.
const REPORT_MAX: usize = 4_096;

/// What the master was told in this subscription.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    by_app: BTreeMap<PathId, ReportedApp>,
}

#[derive(Debug, Default)]
struct ReportedApp {
    /// As it was when the app's instances were last looked at.
    phase: Phase,
    instances: BTreeMap<InstanceId, (TaskId, bool)>,
}

/// What decides whether an app's instances serve, apart from themselves.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct Phase {
    /// The version from which on readiness is asked.
    checked: Option<Version>,
    /// The version from which on instances wait for a switch.
    standby: Option<Version>,
}

impl RunSpec {
    /// Whether its tasks wait for Marathon's report before they get connections.
    pub(crate) fn reports_readiness(&self) -> bool {
        self.health_checks.iter().any(|check| check.kind.is_run_here())
            || !self.readiness_checks.is_empty()
            || self.rollout.as_ref().is_some_and(|rollout| rollout.blue_green)
    }
}

impl Marathon {
    /// Has everything reported again.
    pub(crate) fn forget_reports(&mut self) {
        self.reported = Reported::default();
        self.instances.touch_all();
    }

    /// Has an app's instances looked at if its deployment began, switched or ended.
    pub(crate) fn review_serving(&mut self, app: &PathId) {
        let Some(known) = self.reported.by_app.get(app) else { return };
        if known.phase != self.phase_of(app) {
            self.instances.touch_app(app);
        }
    }

    /// Reports the instances that changed. Comes before kills, so that a successor serves first.
    pub(crate) fn report_readiness(&mut self, out: &mut Out) {
        let mut tasks = Vec::new();
        for id in self.instances.take_touched() {
            let phase = self.phase_of(id.app());
            let found = self
                .instances
                .get(&id)
                .and_then(|it| Some((it.task.as_ref()?, self.serves(it, phase.standby))));
            let app = self.reported.by_app.entry(id.app().clone()).or_default();
            app.phase = phase;
            match found {
                Some((task, Some(serves))) => {
                    let report = (task.id.clone(), serves);
                    if app.instances.insert(id, report.clone()) != Some(report) {
                        tasks.extend(task.live_ids().map(|id| (id.clone(), serves)));
                    }
                }
                Some((_, None)) => {}
                None if self.instances.has_any(id.app()) => _ = app.instances.remove(&id),
                None => _ = self.reported.by_app.remove(id.app()),
            }
        }
        for tasks in tasks.chunks(REPORT_MAX).filter(|_| self.connection.is_up()) {
            out.effect(Effect::Call(Call::ReportReadiness { tasks: tasks.to_vec() }));
        }
    }

    fn serves(&self, instance: &Instance, standby: Option<Version>) -> Option<bool> {
        let (spec, task) = (&instance.spec, instance.task.as_ref()?);
        if standby.is_some_and(|from| spec.version >= from) {
            return Some(false);
        }
        // It may have waited for a switch that never came.
        if instance.goal != Goal::Running && spec.rollout.as_ref().is_some_and(|it| it.blue_green) {
            return None;
        }
        if spec.health_checks.iter().any(|check| check.kind.is_run_here()) && !instance.healthy()? {
            return Some(false);
        }
        // Readiness checks only run while a deployment waits for them.
        let is_checked = !is_ready(instance) && self.brings_up(instance);
        match is_checked {
            true => (!task.readiness.is_empty()).then_some(false),
            false => Some(true),
        }
    }

    fn phase_of(&self, app: &PathId) -> Phase {
        let standby = self.root.apps.get(app).and_then(|it| self.reconciler.of(app).standby(it));
        Phase { checked: self.checks_readiness_from(app), standby }
    }
}
