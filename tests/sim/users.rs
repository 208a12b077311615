//! Simulated users: random requests to Marathon and the frameworks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{KillSelection, RunSpec, UnreachableStrategy, UpgradeStrategy};
use meros_marathon_core::health::{CheckPort, HealthCheck, HealthCheckKind};
use meros_marathon_core::input::{Expect, Input, KillMode, KillTargets, PutApp, RootChange};
use meros_marathon_core::instances::Agent;
use meros_marathon_core::path_id::PathId;
use meros_proto::caller::Caller;
use meros_proto::ids::TaskId;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::operators::PRIORITY_CLASSES;
use crate::schedule::{Event, SimulationEvent};
use crate::world::World;

const APPS: [&str; 5] = ["/a", "/b", "/g/c", "/g/d", "/e"];

impl World {
    /// Makes the next request.
    pub(crate) fn make_request(&mut self) {
        self.watch_silence();
        match self.chance.random_range(0..100) {
            0..12 => {
                let index = self.chance.random_range(0..self.batches.len());
                self.batches[index].kill_one(&mut self.kernel);
            }
            12..14 => {
                let index = self.chance.random_range(0..self.batches.len());
                if let Some(id) = self.batches[index].framework().cloned()
                    && let Some((leads, kernel)) = self.leading()
                {
                    leads.tear_down(kernel, id);
                }
            }
            14..16 => {
                let index = self.chance.random_range(0..self.batches.len());
                self.batches[index].tear_down(&mut self.kernel);
            }
            16..80 if self.has_groups => self.use_groups(),
            16..80 if self.volumes.is_some() => self.use_volumes(),
            16..80 if self.has_ordered_apps => self.use_ordered_apps(&crate::ordered_users::APPS),
            16..80 => self.use_marathon(),
            80..94 => self.give_random_order(),
            _ => self.set_random_classes(),
        }
        let wait = Duration::from_millis(self.chance.random_range(200..12_000));
        let at = self.kernel.now() + wait;
        self.kernel.schedule.at(at, Event::SimulationEvent(SimulationEvent::User));
    }

    /// Sends Marathon a random request. It may be refused.
    fn use_marathon(&mut self) {
        let app = path(APPS[self.chance.random_range(0..APPS.len())]);
        let force = self.chance.random_bool(0.4);
        let caller = Caller::default();
        let instances = self.chance.random_range(0..6);
        let change = match self.chance.random_range(0..22) {
            20..22 => RootChange::Rebalance { app, agents: self.active_agents() },
            0..8 => RootChange::PutApps(vec![PutApp {
                spec: Arc::new(self.random_app(app)),
                expect: Expect::Any,
            }]),
            8..11 => RootChange::ScaleApp { app, instances },
            11..13 => RootChange::RestartApp(app),
            13 => RootChange::DeleteApp(app),
            14..17 => return self.kill_tasks(app, force),
            17 => return self.cancel_deployment(force),
            _ => {
                let ask = |reply| Input::ResetDelay { caller, reply, app };
                return self.marathon.ask(&mut self.kernel, ask);
            }
        };
        let now = self.kernel.now();
        self.kernel.trace.note(now, 9, &[], || format!("user: force={force} {change:?}"));
        let ask = |reply| Input::Change { caller, reply, force, change };
        self.marathon.ask(&mut self.kernel, ask);
    }

    /// What the operator API lists for a request to rebalance.
    fn active_agents(&mut self) -> Vec<Agent> {
        let Some(master) = self.look() else { return Vec::new() };
        let active = master.agents.iter().filter(|it| it.activity.is_active());
        active.map(|it| Agent::new(it.id.clone(), &it.spec.hostname, &[], None)).collect()
    }

    pub(crate) fn kill_tasks(&mut self, app: PathId, force: bool) {
        let mode = match self.chance.random_range(0..3) {
            0 => KillMode::Relaunch,
            1 => KillMode::Wipe,
            _ => KillMode::Scale { force },
        };
        let targets = match self.chance.random_bool(0.3) {
            true => KillTargets::App { app, host: None },
            false => KillTargets::Tasks(self.pick_task().into_iter().collect()),
        };
        let now = self.kernel.now();
        self.kernel.trace.note(now, 9, &[], || format!("user: kill {targets:?} {mode:?}"));
        let caller = Caller::default();
        let ask = |reply| Input::Kill { caller, reply, targets, mode };
        self.marathon.ask(&mut self.kernel, ask);
    }

    pub(crate) fn cancel_deployment(&mut self, force: bool) {
        let Some(view) = self.marathon.look(&self.kernel) else { return };
        let Some(deployment) = view.deployments.first() else { return };
        let id = deployment.plan.id.clone();
        let now = self.kernel.now();
        self.kernel.trace.note(now, 9, &[], || format!("user: cancel {id} force={force}"));
        let caller = Caller::default();
        let ask = |reply| Input::CancelDeployment { caller, reply, id, force };
        self.marathon.ask(&mut self.kernel, ask);
    }

    fn pick_task(&mut self) -> Option<TaskId> {
        let view = self.marathon.look(&self.kernel)?;
        let instances = view.instances.values().flat_map(|instances| instances.values());
        let tasks: Vec<&TaskId> =
            instances.filter_map(|one| one.task.as_ref()).map(|task| &task.id).collect();
        (!tasks.is_empty()).then(|| tasks[self.chance.random_range(0..tasks.len())].clone())
    }

    pub(crate) fn random_app(&mut self, id: PathId) -> RunSpec {
        // An agent that leaves for good may stay unreachable, so no app may wait for it
        // indefinitely.
        let may_wait = !self.faults.stop_agents();
        let chance = &mut self.chance;
        let quarter = |chance: &mut StdRng| f64::from(chance.random_range(0..=4)) / 4.0;
        let upgrade = UpgradeStrategy {
            minimum_health_capacity: quarter(chance),
            maximum_over_capacity: quarter(chance),
        };
        let unreachable = match chance.random_range(0..4) {
            0 if may_wait => UnreachableStrategy::Disabled,
            1 => UnreachableStrategy::After {
                inactive: Duration::from_secs(60),
                expunge: Duration::from_secs(120),
            },
            _ => UnreachableStrategy::default(),
        };
        let mut dependencies = BTreeSet::new();
        if id.as_str() == "/b" && chance.random_bool(0.5) {
            dependencies.insert(path("/a"));
        }
        let kill_selection = match chance.random_bool(0.5) {
            true => KillSelection::OldestFirst,
            false => KillSelection::YoungestFirst,
        };
        let change: usize = chance.random_range(0..4);
        let mut plain = plain_app(id.as_str());
        let class = PRIORITY_CLASSES.get(change).map(|(name, _)| (*name).to_owned());
        plain.labels.extend(class.map(|it| ("MEROS_PRIORITY_CLASS".to_owned(), it)));
        plain.placement.rebalance = chance.random_bool(0.5);
        RunSpec {
            cpus: f64::from(chance.random_range(1..=2)) / 10.0,
            instances: chance.random_range(0..6),
            env: BTreeMap::from([("CHANGE".to_owned(), change.to_string())]),
            dependencies,
            upgrade,
            kill_selection,
            unreachable,
            health_checks: random_checks(chance),
            ..plain
        }
    }
}

/// An app that serves on one port. About half of the ids have a virtual address.
pub(crate) fn plain_app(id: &str) -> RunSpec {
    let mut spec = RunSpec::new(path(id), "*");
    if id.bytes().last().is_some_and(|last| last % 2 == 1) {
        spec.ports[0].labels.insert("VIP_0".to_owned(), format!("{id}:80"));
    }
    RunSpec { cmd: Some("serve".to_owned()), cpus: 0.1, mem: 32.0, ..spec }
}

pub(crate) fn path(text: &str) -> PathId {
    PathId::parse(text).expect("a path of these tests")
}

fn random_checks(chance: &mut StdRng) -> Vec<HealthCheck> {
    let kind = match chance.random_range(0..6) {
        0 => HealthCheckKind::Tcp { port: CheckPort::Index(0) },
        1 => HealthCheckKind::AgentTcp { port: CheckPort::Index(0) },
        2 => HealthCheckKind::Command { command: "true".to_owned() },
        _ => return Vec::new(),
    };
    vec![HealthCheck {
        kind,
        grace_period: Duration::from_secs(chance.random_range(0..30)),
        interval: Duration::from_secs(chance.random_range(5..30)),
        timeout: Duration::from_secs(4),
        max_consecutive_failures: chance.random_range(0..4),
        ipv6: false,
        delay: Duration::from_secs(chance.random_range(0..10)),
    }]
}
