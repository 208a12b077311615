//! Tells the master which tasks may get connections, where only Marathon can know: by its own
//! health checks, by readiness checks, and before a blue-green switch.
//!
//! What isn't known isn't reported. A new task then waits, and after a failover of Marathon the
//! master keeps what it was told before.

use std::collections::BTreeMap;

use meros_proto::ids::TaskId;

use super::verdict::is_ready;
use crate::apps::RunSpec;
use crate::deployment::DeploymentId;
use crate::instances::{Instance, InstanceId};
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
    /// The app's deployment and its waiting version, when its instances were last looked at.
    phase: Option<(DeploymentId, Option<Version>)>,
    instances: BTreeMap<InstanceId, (TaskId, bool)>,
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
            let standby = phase.as_ref().and_then(|(_, standby)| *standby);
            let found = self
                .instances
                .get(&id)
                .and_then(|it| Some((it.task.as_ref()?, self.serves(it, standby))));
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
        if standby == Some(spec.version) {
            return Some(false);
        }
        if spec.health_checks.iter().any(|check| check.kind.is_run_here()) && !instance.healthy()? {
            return Some(false);
        }
        // Readiness checks only run while a deployment waits for them.
        let is_checked = !is_ready(instance) && self.deployments.brings_up(instance);
        match is_checked {
            true => (!task.readiness.is_empty()).then_some(false),
            false => Some(true),
        }
    }

    fn phase_of(&self, app: &PathId) -> Option<(DeploymentId, Option<Version>)> {
        let id = self.deployments.lock_of(app)?;
        Some((id.clone(), self.deployments.plan(id)?.standby_version(app)))
    }
}
