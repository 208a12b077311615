//! Ordered apps, as the agents see them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Ordered, Rollout, RunSpec, StopHook, UnreachableStrategy};
use meros_marathon_core::input::{Input, KillMode, KillTargets, MasterEvent, RootChange};
use meros_marathon_core::instances::Instance;
use meros_marathon_core::output::{Answer, Call};
use meros_proto::caller::Caller;
use meros_proto::extension::{CommandResult, RunCommand};
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::v1::{TaskInfo, TaskState};
use meros_service_core::AgentState::{Active, Draining, Recovered};
use meros_service_core::EvictionReason;

use crate::readiness::ready_check;
use crate::wire::update;
use crate::world::{World, app, changed, id, put, task_of};

const MINUTE: Duration = Duration::from_secs(60);

fn db(instances: u32, ordered: Ordered) -> RunSpec {
    let mut spec = RunSpec {
        ordered: Some(ordered),
        unreachable: UnreachableStrategy::Disabled,
        ..app("/db", instances)
    };
    spec.upgrade.maximum_over_capacity = 0.0;
    spec
}

fn plain(instances: u32) -> RunSpec {
    db(instances, Ordered::default())
}

fn with_hook(instances: u32) -> RunSpec {
    let hook = StopHook { argv: vec!["leave".into()], timeout: 10 * MINUTE };
    db(instances, Ordered { before_stop: Some(hook), ..Ordered::default() })
}

fn variable<'a>(task: &'a TaskInfo, name: &str) -> Option<&'a str> {
    let mut all = task.command.iter().flat_map(|it| &it.environment).flat_map(|it| &it.variables);
    all.find(|it| it.name() == name).map(|it| it.value())
}

struct Cluster {
    world: World,
    /// For each task that hasn't ended: its number with the value of `CHANGE`, as in `2v1`, and whether it runs.
    live: BTreeMap<TaskId, (String, bool)>,
    commands: Vec<(AgentId, RunCommand)>,
}

impl Cluster {
    fn new(world: World) -> Self {
        Self { world, live: BTreeMap::new(), commands: Vec::new() }
    }

    fn with(spec: RunSpec) -> Self {
        let mut cluster = Self::new(World::new(1, 3));
        cluster.put(spec);
        assert!(cluster.is_deployed());
        cluster
    }

    fn put(&mut self, spec: RunSpec) -> String {
        self.world.change(put(spec), true).unwrap();
        self.watch(MINUTE)
    }

    /// What happens within `span`: `+2` is launched, `=2` runs, `-2` has ended.
    fn watch(&mut self, span: Duration) -> String {
        let (until, mut story) = (self.world.now.mono + span, Vec::new());
        loop {
            let tasks = &self.world.master.tasks;
            self.live.retain(|task, (name, runs)| {
                let state = tasks.get(task).filter(|it| it.is_live()).map(|it| it.state);
                if state == Some(TaskState::TaskRunning) && !std::mem::replace(runs, true) {
                    story.push(format!("={name}"));
                }
                story.extend(state.is_none().then(|| format!("-{name}")));
                state.is_some()
            });
            for call in std::mem::take(&mut self.world.calls) {
                for task in call.tasks() {
                    let number = variable(task, "MARATHON_INSTANCE_NUMBER").unwrap();
                    assert_eq!(
                        variable(task, "MARATHON_INSTANCE_NAME").unwrap(),
                        format!("db-{number}")
                    );
                    let change = variable(task, "CHANGE").map(|it| format!("v{it}"));
                    let name = format!("{number}{}", change.unwrap_or_default());
                    story.push(format!("+{name}"));
                    self.live
                        .insert(TaskId::from_proto(task.task_id.as_ref()).unwrap(), (name, false));
                }
                if let Call::RunCommand { agent, command } = call {
                    self.commands.push((agent, command));
                }
            }
            if !self.world.step(until) {
                return story.join(" ");
            }
        }
    }

    fn is_deployed(&mut self) -> bool {
        self.world.view().deployments.is_empty()
    }

    fn waits_for(&mut self) -> String {
        self.world.view().ordered_waits.get(&id("/db")).cloned().unwrap_or_default()
    }

    fn number(&mut self, number: u32) -> Arc<Instance> {
        let view = self.world.view();
        view.instances_of(&id("/db")).find(|it| it.number() == Some(number)).unwrap().clone()
    }

    /// Only Marathon hears it: the task runs on.
    fn report(&mut self, number: u32, state: TaskState) {
        let status = update(&task_of(&self.number(number)), state, None);
        self.world.batch(vec![Input::Master(MasterEvent::Status(status))]);
    }

    fn kill(&mut self, number: u32, mode: KillMode) -> bool {
        let (caller, targets) =
            (Caller::default(), KillTargets::Tasks(vec![task_of(&self.number(number))]));
        matches!(
            self.world.ask(|reply| Input::Kill { caller, reply, targets, mode }),
            Answer::Killed(Ok(_))
        )
    }

    /// Answers the last request for a hook, and returns its variables.
    fn end_hook(&mut self, number: u32, failure: &str) -> String {
        let (agent, request) = self.commands.pop().unwrap();
        assert_eq!(request.task_id, task_of(&self.number(number)).as_str());
        assert!(self.commands.drain(..).all(|it| it.1.task_id == request.task_id), "one at a time");
        let RunCommand { task_id, request_id, env, .. } = request;
        let result = CommandResult { task_id, request_id, failure: failure.to_owned() };
        self.world.batch(vec![Input::Master(MasterEvent::CommandEnded(agent, result))]);
        env.join(" ")
    }
}

#[test]
fn numbers_start_upwards_and_are_updated_stopped_and_removed_downwards() {
    let mut cluster = Cluster::new(World::new(1, 3));
    assert_eq!(cluster.put(plain(3)), "+0 =0 +1 =1 +2 =2");
    assert_eq!(cluster.put(changed(plain(3), 1)), "-2 +2v1 =2v1 -1 +1v1 =1v1 -0 +0v1 =0v1");
    assert_eq!(cluster.put(changed(plain(1), 1)), "-2v1 -1v1");
    assert_eq!(cluster.put(changed(plain(3), 1)), "+1v1 =1v1 +2v1 =2v1");
    cluster.world.change(RootChange::DeleteApp(id("/db")), false).unwrap();
    assert_eq!(cluster.watch(MINUTE), "-2v1 -1v1 -0v1");
    assert!(cluster.is_deployed() && cluster.world.view().instances.is_empty());
}

#[test]
fn the_next_number_waits_for_readiness_unless_the_app_is_parallel() {
    for (is_parallel, started) in [(false, 1), (true, 3)] {
        let mut cluster = Cluster::new(World::new(1, 3));
        cluster.world.services.manners.unready = 1.0;
        let spec = db(3, Ordered { is_parallel, ..Ordered::default() });
        cluster.put(RunSpec { readiness_checks: vec![ready_check()], ..spec });
        cluster.world.restart();
        assert_eq!(cluster.watch(MINUTE), "");
        assert_eq!(cluster.live.len(), started);
        cluster.world.services.manners.unready = 0.0;
        cluster.watch(3 * MINUTE);
        assert!(cluster.live.len() == 3 && cluster.is_deployed());
    }
}

#[test]
fn an_update_rests_at_the_partition_and_lower_numbers_restart_as_they_were() {
    let mut cluster = Cluster::with(plain(3));
    let from = |partition| changed(db(3, Ordered { partition, ..Ordered::default() }), 1);
    assert_eq!(cluster.put(from(2)), "-2 +2v1 =2v1");
    assert!(cluster.is_deployed());
    cluster.world.restart();
    assert!(cluster.kill(0, KillMode::Relaunch));
    assert_eq!(cluster.watch(MINUTE), "-0 +0 =0");
    assert!(cluster.kill(1, KillMode::Wipe));
    assert_eq!(cluster.watch(MINUTE), "-1 +1 =1");
    assert_eq!(cluster.put(from(0)), "-1 +1v1 =1v1 -0 +0v1 =0v1");
    assert!(!cluster.world.view().revisions_of(&id("/db")).is_unfinished());
}

#[test]
fn a_broken_revision_stops_at_the_highest_number_and_the_next_update_repairs_it() {
    let mut cluster = Cluster::with(plain(3));
    cluster.world.services.manners.unready = 1.0;
    let broken = RunSpec { readiness_checks: vec![ready_check()], ..changed(plain(3), 1) };
    assert_eq!(cluster.put(broken.clone()), "-2 +2v1 =2v1");
    assert_eq!(cluster.watch(10 * MINUTE), "");
    assert_eq!(cluster.waits_for(), "db-2 has yet to be healthy and ready");
    assert_eq!(cluster.put(changed(plain(3), 2)), "-2v1 +2v2 =2v2 -1 +1v2 =1v2 -0 +0v2 =0v2");

    let rollout =
        Rollout { progress_deadline: Some(2 * MINUTE), rolls_back: true, ..Rollout::default() };
    assert_eq!(cluster.put(RunSpec { rollout: Some(rollout), ..broken }), "-2v2 +2v1 =2v1");
    assert_eq!(cluster.watch(5 * MINUTE), "-2v1 +2v2 =2v2");
    assert!(cluster.is_deployed());
}

#[test]
fn a_revision_without_checks_that_fails_soon_after_its_start_stops_no_further_number() {
    let mut cluster = Cluster::with(plain(3));
    cluster.world.change(put(changed(plain(3), 1)), false).unwrap();
    for _ in 0..3 {
        let mut story = String::new();
        for _ in 0..60 {
            story += &cluster.watch(Duration::from_secs(1));
            if story.contains("=2v1") {
                break;
            }
        }
        story += &cluster.watch(Duration::from_secs(1));
        assert!(story.ends_with("=2v1") && !story.contains("-1"), "{story}");
        assert!(cluster.kill(2, KillMode::Relaunch));
    }
    assert_eq!(cluster.watch(MINUTE), "-2v1 +2v1 =2v1 -1 +1v1 =1v1 -0 +0v1 =0v1");
}

#[test]
fn an_unreachable_number_waits_for_its_end_or_for_a_user() {
    let mut cluster = Cluster::with(plain(1));
    let agent = cluster.number(0).agent().unwrap().id.clone();
    cluster.world.master.set_reachable(agent.as_str()[6..].parse().unwrap(), false);
    assert_eq!(cluster.watch(60 * MINUTE), "");
    assert!(cluster.waits_for().contains("meros app replace /db/0"), "{}", cluster.waits_for());
    cluster.report(0, TaskState::TaskUnknown);
    assert!(cluster.kill(0, KillMode::Relaunch));
    assert!(!cluster.kill(0, KillMode::Scale { force: true }));
    cluster.world.restart();
    for spec in [changed(plain(1), 1), plain(0), plain(1)] {
        assert_eq!(cluster.put(spec), "");
    }
    cluster.world.change(RootChange::DeleteApp(id("/db")), true).unwrap();
    assert_eq!(cluster.watch(MINUTE), "");
    assert!(cluster.is_deployed());
    assert_eq!(cluster.put(plain(1)), "", "the removed app's task may still run");
    assert!(cluster.kill(0, KillMode::Wipe));
    assert_eq!(cluster.watch(MINUTE), "+0 =0");
}

#[test]
fn a_new_leader_waits_for_the_end_of_a_task_whose_kill_was_lost() {
    let mut cluster = Cluster::with(plain(2));
    cluster.world.master.behaviour.lost_kills = 1.0;
    assert_eq!(cluster.put(changed(plain(2), 1)), "");
    cluster.world.restart();
    assert_eq!(cluster.watch(10 * MINUTE), "");
    cluster.world.master.behaviour.lost_kills = 0.0;
    assert_eq!(cluster.watch(MINUTE), "-1 +1v1 =1v1 -0 +0v1 =0v1");
}

#[test]
fn a_drain_moves_one_number_at_a_time_and_stops_it_first() {
    let mut cluster = Cluster::new(World::with_feed(1, 2));
    cluster.world.set_states(&[Active, Recovered]);
    cluster.put(plain(3));
    let all = [0, 1, 2].map(|number| cluster.number(number));
    cluster.world.set_states(&[Draining, Active]);
    cluster.world.request_all(&[&all[0], &all[1], &all[2]], EvictionReason::Drain);
    let story = cluster.watch(5 * MINUTE);
    let words = Vec::from_iter(story.split(' '));
    let mut moves = Vec::from_iter(words.chunks(3).map(|it| it.join(" ")));
    moves.sort();
    assert_eq!(moves, ["-0 +0 =0", "-1 +1 =1", "-2 +2 =2"]);
    assert_eq!(cluster.world.counts("/db"), [0, 3]);
}

#[test]
fn a_failing_hook_stops_a_scale_down_but_not_an_update() {
    let mut cluster = Cluster::with(with_hook(3));
    assert_eq!(cluster.put(with_hook(1)), "");
    assert_eq!(
        cluster.end_hook(2, "status 1"),
        "MARATHON_STOP_REASON=scale-down MARATHON_APP_INSTANCES=1"
    );
    assert_eq!(cluster.watch(MINUTE), "");
    assert_eq!(cluster.waits_for(), "beforeStop has failed in db-2, and is tried again: status 1");
    cluster.world.restart();
    assert_eq!(cluster.watch(MINUTE), "");
    cluster.end_hook(2, "");
    assert_eq!(cluster.watch(MINUTE), "-2");

    assert_eq!(cluster.put(with_hook(2)), "", "the user takes the scale-down back");
    assert!(cluster.is_deployed());
    cluster.commands.clear();
    assert_eq!(cluster.put(changed(with_hook(2), 1)), "");
    assert_eq!(
        cluster.end_hook(1, "status 1"),
        "MARATHON_STOP_REASON=update MARATHON_APP_INSTANCES=2"
    );
    assert_eq!(cluster.watch(MINUTE), "-1 +1v1 =1v1");
}

#[test]
fn an_app_stays_ordered_or_not() {
    let mut cluster = Cluster::with(plain(1));
    assert!(cluster.world.put(app("/db", 1)).is_err());
    cluster.world.deploy(&[app("/web", 1)]);
    assert!(cluster.world.put(RunSpec { id: id("/web"), ..plain(1) }).is_err());
}
