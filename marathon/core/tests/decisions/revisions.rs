//! Stable and target revisions: what forced changes, pauses and rollbacks do to running instances.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Rollout, RunSpec, Share};
use meros_marathon_core::deployment::Pause;
use meros_marathon_core::input::{Expect, Input, PutApp, RootChange};
use meros_marathon_core::instances::Instance;
use meros_marathon_core::reconciler::history::rollback_target;
use meros_proto::caller::Caller;
use meros_proto::v1::TaskState;

use crate::world::{World, app, changed, id, put, task_of};

impl World {
    /// The revisions that an app's instances run a minute later, such as `112`.
    pub(crate) fn revisions(&mut self, app: &str) -> String {
        self.run_for(Duration::from_secs(60));
        sorted(self.running(app).iter())
    }

    pub(crate) fn deploy(&mut self, specs: &[RunSpec]) {
        self.change(put_all(specs), false).unwrap();
        self.run_until_deployed();
    }

    pub(crate) fn resume(&mut self) {
        let id = self.view().deployments[0].plan.id.clone();
        self.ask(|reply| Input::ResumeDeployment { reply, id });
    }

    pub(crate) fn undo(&mut self) {
        self.end_deployment(false);
    }

    pub(crate) fn end_deployment(&mut self, force: bool) {
        let id = self.view().deployments[0].plan.id.clone();
        self.ask(|reply| Input::CancelDeployment { caller: Caller::default(), reply, id, force });
    }

    pub(crate) fn pause(&mut self) -> Option<Pause> {
        self.view().deployments.first()?.plan.control.paused.values().next().cloned()
    }

    /// Makes the agent of an instance unreachable.
    pub(crate) fn lose_agent_of(&mut self, instance: &Instance) {
        let name = instance.agent().unwrap().id.to_string();
        self.master.set_reachable(name.trim_start_matches("agent-").parse().unwrap(), false);
    }

    fn scale(&mut self, app: &str, instances: u32) {
        self.change(RootChange::ScaleApp { app: id(app), instances }, true).unwrap();
    }

    fn serving(&mut self, app: &str) -> String {
        sorted(self.view().serving_instances_of(&id(app)))
    }
}

fn sorted<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>) -> String {
    let mut all: Vec<_> = instances.map(|it| it.spec.env["CHANGE"].clone()).collect();
    all.sort();
    all.concat()
}

pub(crate) fn put_all(specs: &[RunSpec]) -> RootChange {
    let put = |spec: &RunSpec| PutApp { spec: Arc::new(spec.clone()), expect: Expect::Any };
    RootChange::PutApps(specs.iter().map(put).collect())
}

pub(crate) fn plain(name: &str, instances: u32, revision: usize) -> RunSpec {
    changed(app(name, instances), revision)
}

/// It pauses after one instance, and rolls back if none comes up in time.
pub(crate) fn canary(name: &str, instances: u32, revision: usize) -> RunSpec {
    let rollout = Rollout {
        steps: vec![Share::Count(1)],
        progress_deadline: Some(Duration::from_secs(20)),
        rolls_back: true,
        ..Rollout::default()
    };
    RunSpec { rollout: Some(rollout), ..plain(name, instances, revision) }
}

fn blue_green(instances: u32, revision: usize) -> RunSpec {
    let rollout = Rollout { blue_green: true, ..Rollout::default() };
    RunSpec { rollout: Some(rollout), ..plain("/a", instances, revision) }
}

/// No agent has room for it.
pub(crate) fn huge(spec: RunSpec) -> RunSpec {
    RunSpec { cpus: 1_000.0, ..spec }
}

pub(crate) fn after(other: &str, spec: RunSpec) -> RunSpec {
    RunSpec { dependencies: [id(other)].into(), ..spec }
}

/// `/a` with `instances`, at the pause of its update from revision 1 to 2.
pub(crate) fn paused(instances: u32) -> World {
    let mut world = World::new(1, 4);
    world.deploy(&[canary("/a", instances, 1)]);
    world.put(canary("/a", instances, 2)).unwrap();
    world.run_for(Duration::from_secs(60));
    assert_eq!(world.pause(), Some(Pause::Approval));
    world
}

#[test]
fn a_rollback_of_a_forced_change_returns_to_the_stable_revision_and_keeps_its_instances() {
    let mut world = paused(3);
    let stable = world.running("/a").into_iter().filter(|it| it.spec.env["CHANGE"] == "1");
    let stable: Vec<_> = stable.map(|it| task_of(&it)).collect();
    world.change(put(huge(canary("/a", 3, 3))), true).unwrap();
    world.restart();
    assert_eq!(world.revisions("/a"), "111");
    let running: Vec<_> = world.running("/a").iter().map(|it| task_of(it)).collect();
    assert!(stable.len() == 2 && stable.iter().all(|task| running.contains(task)));
    assert!(world.view().deployments.is_empty());
}

#[test]
fn forced_scaling_keeps_the_pause_the_approvals_and_the_starting_point() {
    let mut world = paused(3);
    for (instances, expected) in [(5, "11112"), (2, "12"), (0, ""), (3, "112")] {
        world.scale("/a", instances);
        world.restart();
        assert_eq!(world.revisions("/a"), expected);
        assert_eq!(world.pause().is_some(), instances > 0);
    }
    world.scale("/a", 4);
    world.undo();
    assert_eq!(world.revisions("/a"), "111");

    let mut world = paused(3);
    world.resume();
    world.scale("/a", 4);
    assert_eq!(world.revisions("/a"), "2222");
}

#[test]
fn a_forced_change_takes_over_the_unfinished_apps_of_a_group() {
    for with_web in [true, false] {
        let mut world = World::new(1, 3);
        let web = |revision| after("/db", plain("/web", 2, revision));
        world.deploy(&[plain("/db", 1, 1), web(1)]);
        world.change(put_all(&[huge(plain("/db", 1, 2)), web(2)]), false).unwrap();
        assert_eq!(world.revisions("/web"), "11");
        let repaired = [plain("/db", 1, 3), web(2)];
        world.change(put_all(&repaired[..=usize::from(with_web)]), true).unwrap();
        assert_eq!((&*world.revisions("/db"), &*world.revisions("/web")), ("3", "22"));
    }
}

#[test]
fn an_app_that_waits_for_another_keeps_its_number_of_stable_instances() {
    let mut world = World::new(1, 3);
    world.deploy(&[canary("/db", 2, 1), after("/db", plain("/web", 3, 1))]);
    let update = [canary("/db", 2, 2), after("/db", plain("/web", 5, 2))];
    world.change(put_all(&update), false).unwrap();
    assert_eq!(world.revisions("/db"), "12");
    world.restart();
    let lost = world.running("/web").remove(0);
    world.lose_agent_of(&lost);
    assert_eq!((&*world.revisions("/db"), &*world.revisions("/web")), ("12", "111"));
    world.resume();
    assert_eq!(world.revisions("/web"), "22222");
}

#[test]
fn an_app_waits_only_for_its_own_dependencies() {
    let mut world = World::new(1, 3);
    let all = [
        huge(plain("/bad", 1, 1)),
        plain("/db", 1, 1),
        after("/db", plain("/web", 1, 1)),
        after("/bad", plain("/other", 1, 1)),
    ];
    world.change(put_all(&all), false).unwrap();
    assert_eq!((&*world.revisions("/web"), &*world.revisions("/other")), ("1", ""));
}

#[test]
fn an_app_waits_for_what_it_needs_through_an_unchanged_app() {
    let mut world = World::new(1, 3);
    let front = |revision| after("/middle", plain("/front", 1, revision));
    world.deploy(&[plain("/db", 1, 1), after("/db", plain("/middle", 1, 1)), front(1)]);
    world.change(put_all(&[huge(plain("/db", 1, 2)), front(2)]), false).unwrap();
    assert_eq!(world.revisions("/front"), "1");
}

#[test]
fn instances_that_are_lost_during_a_pause_return_within_the_allowance() {
    let mut world = paused(2);
    for instance in world.running("/a") {
        world.lose_agent_of(&instance);
    }
    assert_eq!(world.revisions("/a"), "12");
    assert_eq!(world.pause(), Some(Pause::Approval));
}

#[test]
fn a_step_protects_the_old_instances_whatever_their_number() {
    for (before, wanted, at_pause, at_end) in [(6, 2, "111112", "22"), (1, 1, "12", "2")] {
        let mut world = World::new(1, 3);
        world.deploy(&[canary("/a", before, 1)]);
        world.put(canary("/a", wanted, 2)).unwrap();
        assert_eq!(world.revisions("/a"), at_pause);
        world.resume();
        assert_eq!(world.revisions("/a"), at_end);
    }
}

#[test]
fn a_global_app_launches_the_stable_revision_beyond_its_allowance() {
    let global = |revision| RunSpec { global: true, ..canary("/a", 1, revision) };
    let mut world = World::new(1, 4);
    world.master.set_reachable(3, false);
    world.deploy(&[global(1)]);
    world.put(global(2)).unwrap();
    assert_eq!(world.revisions("/a"), "112");
    world.master.set_reachable(3, true);
    for instance in world.running("/a") {
        world.master.becomes(world.now, &task_of(&instance), TaskState::TaskFailed, None);
    }
    assert_eq!(world.revisions("/a"), "1112");
    world.resume();
    assert_eq!(world.revisions("/a"), "2222");
}

#[test]
fn one_instance_that_keeps_failing_reaches_the_failure_ratio() {
    let rollout = Rollout {
        parallelism: Some(1),
        max_failure_ratio: Some(0.2),
        delay: Duration::from_secs(10),
        ..Rollout::default()
    };
    let mut world = World::new(1, 3);
    world.deploy(&[plain("/a", 5, 1)]);
    world.master.behaviour.failing = 1.0;
    world.put(RunSpec { rollout: Some(rollout), ..plain("/a", 5, 2) }).unwrap();
    world.run_for(Duration::from_secs(60));
    assert!(matches!(world.pause(), Some(Pause::Failure(_))));
}

#[test]
fn an_app_without_a_stable_revision_pauses_instead_of_rolling_back() {
    let mut world = World::new(1, 3);
    world.put(plain("/a", 1, 1)).unwrap();
    world.change(put(huge(canary("/a", 1, 2))), true).unwrap();
    world.run_for(Duration::from_secs(60));
    assert!(matches!(world.pause(), Some(Pause::Failure(_))));
}

#[test]
fn a_stopped_update_keeps_its_allowance_until_its_definition_is_sent_again() {
    let mut world = paused(3);
    world.end_deployment(true);
    world.restart();
    world.scale("/a", 4);
    assert_eq!(world.revisions("/a"), "1112");
    assert!(world.view().deployments.is_empty());
    world.put(canary("/a", 4, 2)).unwrap();
    assert_eq!(world.revisions("/a"), "1112");
    world.resume();
    assert_eq!(world.revisions("/a"), "2222");
}

#[test]
fn both_sides_stay_when_a_blue_green_update_is_stopped_and_only_the_old_one_serves() {
    let mut world = World::new(1, 3);
    world.deploy(&[blue_green(2, 1)]);
    world.put(blue_green(2, 2)).unwrap();
    assert_eq!(world.revisions("/a"), "1122");
    world.end_deployment(true);
    assert_eq!((&*world.revisions("/a"), &*world.serving("/a")), ("1122", "11"));
    world.put(blue_green(2, 2)).unwrap();
    world.resume();
    assert_eq!((&*world.revisions("/a"), &*world.serving("/a")), ("22", "22"));
}

#[test]
fn instances_that_waited_for_a_switch_never_serve_after_a_forced_change() {
    let mut world = World::new(1, 3);
    world.deploy(&[blue_green(2, 1)]);
    world.put(blue_green(2, 2)).unwrap();
    world.run_for(Duration::from_secs(60));
    world.scale("/a", 3);
    assert_eq!((&*world.revisions("/a"), &*world.serving("/a")), ("111222", "111"));
    world.change(put(blue_green(3, 3)), true).unwrap();
    assert_eq!((&*world.revisions("/a"), &*world.serving("/a")), ("111333", "111"));
    assert_eq!(world.master.readiness.values().filter(|serves| **serves).count(), 3);
}

#[test]
fn the_update_of_a_global_app_goes_past_an_agent_without_room() {
    let global = |cpus, revision| RunSpec { global: true, cpus, ..plain("/a", 1, revision) };
    let mut world = World::new(1, 3);
    world.deploy(&[RunSpec { cpus: 3.5, ..plain("/big", 1, 1) }]);
    world.deploy(&[global(0.1, 1)]);
    world.deploy(&[global(1.0, 2)]);
    world.restart();
    assert_eq!(world.revisions("/a"), "122");
    world.change(RootChange::DeleteApp(id("/big")), false).unwrap();
    world.run_for(Duration::from_secs(180));
    assert_eq!(world.revisions("/a"), "222");
}

#[test]
fn the_first_deployment_of_a_global_app_ends_although_an_agent_is_full() {
    let mut world = World::new(1, 3);
    world.deploy(&[RunSpec { cpus: 3.5, ..plain("/big", 1, 1) }]);
    world.deploy(&[RunSpec { global: true, cpus: 1.0, ..plain("/a", 1, 1) }]);
    assert_eq!(world.revisions("/a"), "11");
}

/// Removes what releases before 0.3.0 don't write.
fn as_an_earlier_release_stores_it(world: &mut World) {
    for (_, value) in world.store.iter_mut().filter(|(key, _)| key.starts_with("current:")) {
        let mut row: serde_json::Value = serde_json::from_slice(value).unwrap();
        row.as_object_mut().unwrap().retain(|key, _| key == "format" || key == "body");
        *value = serde_json::to_vec(&row).unwrap();
    }
}

#[test]
fn a_paused_deployment_of_an_earlier_release_goes_on_from_its_original() {
    for (resumes, expected) in [(true, "222"), (false, "111")] {
        let mut world = paused(3);
        as_an_earlier_release_stores_it(&mut world);
        let launched = world.master.launched.len();
        world.restart();
        assert_eq!((&*world.revisions("/a"), world.master.launched.len()), ("112", launched));
        match resumes {
            true => world.resume(),
            false => world.undo(),
        }
        assert_eq!(world.revisions("/a"), expected);
    }
}

#[test]
fn old_instances_that_an_earlier_release_left_are_replaced_only_on_request() {
    let mut world = paused(3);
    world.store.retain(|key, _| !key.starts_with("deployment:"));
    as_an_earlier_release_stores_it(&mut world);
    world.restart();
    assert_eq!(world.revisions("/a"), "112");
    world.put(canary("/a", 3, 2)).unwrap();
    assert_eq!(world.revisions("/a"), "222");
}

#[test]
fn a_rollback_passes_over_a_revision_that_was_set_without_instances_until_it_has_been_up() {
    for has_been_up in [false, true] {
        let mut world = World::new(1, 3);
        for spec in [plain("/a", 1, 1), plain("/a", 0, 1), plain("/a", 0, 2)] {
            world.deploy(&[spec]);
        }
        if has_been_up {
            world.deploy(&[plain("/a", 1, 2)]);
        }
        world.restart();
        world.put(RunSpec { cpus: 1e3, ..plain("/a", 1, 3) }).unwrap();
        let all = world.view().history_of(&id("/a"));
        assert_eq!(rollback_target(&all).unwrap().number, if has_been_up { 2 } else { 1 });
    }
}
