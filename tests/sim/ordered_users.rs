//! Simulated users of ordered apps.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Ordered, RunSpec, StopHook, UnreachableStrategy, UpgradeStrategy};
use meros_marathon_core::deployment::ActionKind;
use meros_marathon_core::input::{Expect, PutApp, RootChange};
use meros_marathon_core::reconciler::history::rollback_target;
use rand::RngExt;

use crate::group_users::with_volume;
use crate::users::{path, plain_app};
use crate::volumes;
use crate::world::World;

/// The words in an id say what it is.
pub(crate) const APPS: [&str; 3] = ["/t/data", "/t/queue", "/t/parallel-data"];
const BROKEN: &str = "run 50 1";

impl World {
    pub(crate) fn use_ordered_apps(&mut self, apps: &[&str]) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        let (id, force) =
            (apps[self.chance.random_range(0..apps.len())], self.chance.random_bool(0.5));
        let Some(current) = view.root.apps.get(&path(id)) else {
            let spec = self.random_ordered_app(id);
            return self.send(RootChange::PutApps(vec![put(spec)]), force);
        };
        let change = match self.chance.random_range(0..20) {
            0..4 => RootChange::PutApps(vec![put(self.random_ordered_app(id))]),
            4..9 => {
                RootChange::ScaleApp { app: path(id), instances: self.chance.random_range(0..=4) }
            }
            9..11 => {
                let ordered = Some(self.random_order(id));
                RootChange::PutApps(vec![put(RunSpec { ordered, ..RunSpec::clone(current) })])
            }
            11..13 => RootChange::RestartApp(path(id)),
            13 => {
                let all = view.history_of(&current.id);
                let Some(earlier) = rollback_target(&all) else { return };
                let instances = current.instances;
                RootChange::RestoreApp(put(RunSpec { instances, ..RunSpec::clone(&earlier.spec) }))
            }
            14 => RootChange::DeleteApp(path(id)),
            15 => return self.cancel_deployment(force),
            16..19 => return self.kill_tasks(path(id), force),
            _ => return self.resume_deployments(),
        };
        self.send(change, force);
    }

    /// One more update has to repair a broken revision, and to reach the numbers below the partition.
    pub(crate) fn repair_ordered_apps(&mut self) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        for spec in view.root.apps.values() {
            let Some(ordered) = spec.ordered.clone() else { continue };
            let is_broken = |it: &RunSpec| it.cmd.as_deref() == Some(BROKEN);
            let runs_broken =
                view.instances_of(&spec.id).any(|it| it.counts() && is_broken(&it.spec));
            if ordered.partition > 0 || is_broken(spec) || runs_broken {
                // A suspended app isn't updated, and its broken instances can't run the hook.
                let before_stop =
                    ordered.before_stop.clone().filter(|_| spec.instances > 0 || !runs_broken);
                let repaired = RunSpec {
                    ordered: Some(Ordered { partition: 0, before_stop, ..ordered }),
                    cmd: plain_app(spec.id.as_str()).cmd,
                    rollout: None,
                    ..RunSpec::clone(spec)
                };
                // Its update was stopped, and the same definition doesn't replace a deployment that scales.
                let steps = view.deployments_of(&spec.id).flat_map(|it| &it.plan.steps);
                let is_updating =
                    steps.flat_map(|it| &it.actions).any(|it| it.kind == ActionKind::Restart);
                match repaired == **spec {
                    true if is_updating => {}
                    true => self.send(RootChange::RestartApp(spec.id.clone()), true),
                    false => self.send(RootChange::PutApps(vec![put(repaired)]), true),
                }
            }
        }
    }

    fn random_ordered_app(&mut self, id: &str) -> RunSpec {
        let mut spec = RunSpec {
            ordered: Some(self.random_order(id)),
            instances: self.chance.random_range(1..=4),
            unreachable: UnreachableStrategy::Disabled,
            upgrade: UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 0.0 },
            ..self.random_member(id)
        };
        spec.rollout.iter_mut().for_each(|it| it.steps.clear());
        // Volumes can't be changed.
        spec.container = spec.container.map(|_| with_volume(10));
        if self.chance.random_bool(0.15) && !volumes::JOBS.contains(&id.trim_start_matches("/t/")) {
            spec.cmd = Some(BROKEN.to_owned());
        }
        spec
    }

    fn random_order(&mut self, id: &str) -> Ordered {
        let hook = StopHook { argv: vec!["leave".to_owned()], timeout: Duration::from_secs(20) };
        Ordered {
            is_parallel: id.contains("parallel"),
            partition: self.chance.random_range(0..6_u32).saturating_sub(3),
            deletes_volumes: self.chance.random_bool(0.2),
            before_stop: self.chance.random_bool(0.4).then_some(hook),
        }
    }
}

fn put(spec: RunSpec) -> PutApp {
    let spec = if volumes::APPS.contains(&spec.id.as_str()) {
        volumes::with_named_volume(spec)
    } else {
        spec
    };
    PutApp { spec: Arc::new(spec), expect: Expect::Any }
}
