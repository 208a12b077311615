//! Simulated users of a group that has a pod, persistent volumes, rollouts and a global app.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{
    Budget, Container, DiskType, ExecutorResources, PersistentVolume, Pod, PodContainer, Rollback,
    Rollout, RunSpec, Share, UnreachableStrategy, Volume, VolumeSource,
};
use meros_marathon_core::groups::Group;
use meros_marathon_core::input::{
    Expect, Input, KillMode, KillTargets, PutApp, PutGroup, RootChange,
};
use meros_marathon_core::instances::Instance;
use meros_marathon_core::reconciler::history::rollback_target;
use meros_marathon_core::view::View;
use meros_proto::caller::Caller;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::invariants::groups::instances;
use crate::users::{path, plain_app};
use crate::world::World;

/// The words in an id say what it is.
const MEMBERS: [&str; 5] = ["/t/data/app", "/t/data/pod", "/t/web/app", "/t/web/pod", "/t/global"];

impl World {
    pub(crate) fn use_groups(&mut self) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        let (top, force) = (path("/t"), self.chance.random_bool(0.4));
        let mut put = PutGroup::of(&view.root, top.clone());
        match self.chance.random_range(0..26) {
            0..9 => {
                let dependencies =
                    self.chance.random_bool(0.7).then(|| path("/t/data")).into_iter().collect();
                put.groups.insert(path("/t/web"), Group { dependencies, ..Group::default() });
                for id in MEMBERS {
                    if self.chance.random_bool(0.5) {
                        put.apps.insert(path(id), Arc::new(self.random_member(id)));
                    }
                }
            }
            9 => put.remove(&path(["/t", "/t/data", "/t/web"][self.chance.random_range(0..3)])),
            10..12 => {
                let version = view
                    .root_history
                    .versions_of(&view.root, &top)
                    .choose(&mut self.chance)
                    .copied();
                let Some(old) = version.and_then(|it| view.root_history.at(&view.root, &top, it))
                else {
                    return;
                };
                put = PutGroup { seen: put.seen, ..PutGroup::of(&old, top) };
            }
            12..14 => return self.cancel_deployment(force),
            14..16 => return self.kill_tasks(path(MEMBERS[0]), force),
            16..22 => return self.change_member(&view, force),
            _ => return self.resume_deployments(),
        }
        self.send(RootChange::PutGroup(put), force);
    }

    /// Changes one app or pod, as an autoscaler or `meros app` does.
    fn change_member(&mut self, view: &View, force: bool) {
        // Most can go wrong with one that is being deployed.
        let is_locked = |id: &&str| view.deployments_of(&path(id)).next().is_some();
        let locked: Vec<_> = MEMBERS.into_iter().filter(is_locked).collect();
        let (id, force) = match locked.choose(&mut self.chance) {
            Some(id) if self.chance.random_bool(0.7) => (*id, true),
            _ => (MEMBERS[self.chance.random_range(0..MEMBERS.len())], force),
        };
        let Some(current) = view.root.apps.get(&path(id)) else { return };
        let put = |spec| PutApp { spec: Arc::new(spec), expect: Expect::Any };
        let instances = self.chance.random_range(0..=if current.global { 1 } else { 3 });
        let change = match self.chance.random_range(0..7) {
            6 => {
                let mut spec = RunSpec::clone(current);
                spec.budget = random_budget(&mut self.chance);
                spec.placement.rebalance = self.chance.random();
                RootChange::PutApps(vec![put(spec)])
            }
            0..3 => RootChange::ScaleApp { app: path(id), instances },
            3 => RootChange::PutApps(vec![put(self.random_member(id))]),
            4 => RootChange::RestartApp(path(id)),
            _ => {
                let all = view.history_of(&current.id);
                let Some(earlier) = rollback_target(&all) else { return };
                let spec =
                    RunSpec { instances: current.instances, ..RunSpec::clone(&earlier.spec) };
                RootChange::RestoreApp(put(spec))
            }
        };
        self.send(change, force);
    }

    /// Finishes the updates that users have stopped.
    pub(crate) fn send_stopped_again(&mut self) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        for spec in view.root.apps.values() {
            let is_old = |it: &Arc<Instance>| it.counts() && it.spec.version < spec.revision();
            // Without old instances it may still wait for an approval, and isn't rebalanced then.
            let revisions = view.revisions_of(&spec.id);
            let is_unapproved =
                revisions.is_stopped() && spec.rollout.is_some() && spec.instances > 0;
            if self.kernel.truth.marathon.was_stopped(&spec.id)
                && view.deployments_of(&spec.id).next().is_none()
                && (is_unapproved || view.instances_of(&spec.id).any(is_old))
            {
                let put = PutApp { spec: Arc::clone(spec), expect: Expect::Version(spec.version) };
                self.send(RootChange::PutApps(vec![put]), false);
            }
        }
    }

    pub(crate) fn send(&mut self, change: RootChange, force: bool) {
        let (now, caller) = (self.kernel.now(), Caller::default());
        self.kernel.trace.note(now, 9, &[], || format!("user: force={force} {change:?}"));
        self.marathon.ask(&mut self.kernel, |reply| Input::Change { caller, reply, force, change });
    }

    pub(crate) fn resume_deployments(&mut self) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        for paused in view.deployments.iter().filter(|it| !it.plan.control.paused.is_empty()) {
            self.kernel.counts.add("a deployment was resumed");
            self.marathon.ask(&mut self.kernel, |reply| Input::ResumeDeployment {
                reply,
                id: paused.plan.id.clone(),
            });
        }
    }

    /// Gives up the data and the numbers on agents that came back with another id.
    pub(crate) fn wipe_lost_volumes(&mut self) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        let agents: Option<Vec<_>> =
            self.agents.iter_mut().map(|it| it.look(&self.kernel)?.agent).collect();
        let Some(agents) = agents else { return };
        let is_bound = |it: &&Instance| {
            it.reservation.is_some() || it.number().is_some() || it.spec.has_named_volumes()
        };
        let is_lost = |it: &&Instance| it.agent().is_some_and(|it| !agents.contains(&it.id));
        for lost in instances(&view).filter(is_bound).filter(is_lost) {
            let (caller, targets) =
                (Caller::default(), KillTargets::Tasks(vec![lost.id.task(lost.incarnation)]));
            self.marathon.ask(&mut self.kernel, |reply| Input::Kill {
                caller,
                reply,
                targets,
                mode: KillMode::Wipe,
            });
        }
    }

    pub(crate) fn random_member(&mut self, id: &str) -> RunSpec {
        let mut spec = RunSpec {
            cpus: 0.1,
            role: "t".into(),
            global: id.contains("global"),
            ..self.random_app(path(id))
        };
        spec.instances = spec.instances.min(if spec.global { 1 } else { 3 });
        spec.rollout = self
            .chance
            .random_bool(0.5)
            .then(|| random_rollout(&mut self.chance, id.contains("web")));
        spec.budget = random_budget(&mut self.chance);
        if id.contains("data") {
            let step = self.chance.random_range(1..4);
            spec.container = Some(with_volume(step * 10));
            // Its reservation grows and shrinks with the volume.
            spec.mem += f64::from(step * 8);
            (spec.unreachable, spec.upgrade.maximum_over_capacity) =
                (UnreachableStrategy::Disabled, 0.0);
        }
        if id.contains("pod") {
            spec.health_checks.retain(|check| !check.kind.is_run_here());
            let container =
                |name: &str, task| PodContainer { name: name.into(), task, mounts: Vec::new() };
            let containers = vec![
                container(
                    "main",
                    RunSpec { health_checks: spec.health_checks.clone(), ..plain_app(id) },
                ),
                container("side", RunSpec { ports: Vec::new(), ..plain_app(id) }),
            ];
            spec.pod = Some(Pod {
                limits_containers: false,
                containers,
                document: serde_json::Value::Null,
            });
            (spec.cpus, spec.mem, spec.require_ports, spec.executor_resources) =
                (0.0, 0.0, true, Some(ExecutorResources::default()));
        }
        spec
    }
}

pub(crate) fn with_volume(size: u32) -> Container {
    let volume = PersistentVolume {
        size,
        disk: DiskType::Root,
        max_size: None,
        profile: None,
        constraints: Vec::new(),
    };
    let volume = Volume {
        container_path: "data".into(),
        read_only: false,
        source: VolumeSource::Persistent(volume),
    };
    Container { volumes: vec![volume], ..Container::plain() }
}

fn random_budget(chance: &mut StdRng) -> Option<Budget> {
    let all = [Budget::MinAvailable(Share::Percent(50)), Budget::MaxUnavailable(Share::Count(1))];
    all.get(chance.random_range(0..4)).copied()
}

fn random_rollout(chance: &mut StdRng, may_run_twice: bool) -> Rollout {
    let blue_green = may_run_twice && chance.random_bool(0.3);
    Rollout {
        progress_deadline: chance.random_bool(0.5).then_some(Duration::from_secs(45)),
        max_failure_ratio: chance.random_bool(0.5).then_some(0.3),
        rolls_back: chance.random(),
        parallelism: chance.random_bool(0.5).then_some(1),
        delay: Duration::from_secs(chance.random_range(0..3) * 4),
        steps: [Share::Count(1), Share::Percent(60)]
            .into_iter()
            .filter(|_| !blue_green && chance.random_bool(0.5))
            .collect(),
        blue_green,
        rollback: chance.random_bool(0.5).then(|| {
            let delay = Duration::from_secs(4);
            let rollout = Rollout { parallelism: Some(1), delay, ..Rollout::default() };
            Box::new(Rollback { rollout, upgrade: None })
        }),
    }
}
