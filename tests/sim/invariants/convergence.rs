//! Convergence: once no more faults occur, all processes settle and agree with each other.

use std::collections::{BTreeMap, BTreeSet};

use meros_agent_core::task::TaskKey;
use meros_agent_core::view::View;
use meros_marathon_core::instances::Condition;
use meros_marathon_core::offers::explain::NoMatch;
use meros_master_core::Snapshot;
use meros_proto::ids::AgentId;
use meros_proto::task_state::is_terminal;

use crate::processes::agent::AgentProcess;
use crate::processes::custom_executor::CustomExecutor;
use crate::processes::master::MasterProcess;
use crate::world::World;

/// What keeps the cluster from being settled. `None`: it is settled.
pub(crate) fn find_unsettled(world: &mut World) -> Option<String> {
    if let Some(node) = world.kernel.nodes.iter().position(|one| !one.up) {
        return Some(format!("process {node} is not up"));
    }
    if let Some(unsettled) = masters_differ(world) {
        return Some(unsettled);
    }
    let Some(master) = world.look() else { return Some("no master leads".to_owned()) };
    let disagreement = agents_differ(world, &master)
        .or_else(|| marathon_differs(world, &master))
        .or_else(|| frameworks_differ(world, &master))
        .or_else(|| world.find_unsettled_volume())
        .or_else(|| super::endpoints::find_difference(world, &master));
    disagreement.or_else(|| {
        let owed = world.kernel.truth.tasks.pending_updates().next()?;
        Some(format!("{:?} of {} on host {} was never heard", owed.state, owed.key, owed.host))
    })
}

/// One master leads, all have a vote, and all have the same log.
fn masters_differ(world: &World) -> Option<String> {
    if let Some(node) = world.replaced {
        return Some(format!("master {} is to be replaced", node.0));
    }
    let leaders = world.masters.iter().filter(|master| master.leads.is_some());
    let leaders: Vec<_> = leaders.collect();
    let [leader] = leaders[..] else { return Some(format!("{} masters lead", leaders.len())) };
    let voters = leader.member.members().into_iter().filter(|member| member.is_voter);
    let voters: BTreeSet<_> = voters.map(|member| member.member.id).collect();
    let without = world.masters.iter().find(|it| !voters.contains(&it.member.name().id));
    if let Some(master) = without {
        return Some(format!("master {} has no vote", master.node.0));
    }
    if voters.len() != world.masters.len() {
        return Some(format!("{} masters have a vote", voters.len()));
    }
    let applied = |master: &MasterProcess| master.member.registry().map(|(_, applied)| applied);
    let last = applied(leader);
    let behind = world.masters.iter().find(|master| applied(master) != last)?;
    Some(format!("master {} is at {:?}, the leader at {last:?}", behind.node.0, applied(behind)))
}

/// Every agent is registered, and the master lists exactly the tasks that it runs.
fn agents_differ(world: &mut World, master: &Snapshot) -> Option<String> {
    let mut seen = BTreeSet::new();
    let marathon = world.marathon.look(&world.kernel)?;
    for agent in &mut world.agents {
        let name = agent.host.hostname.clone();
        let Some(view) = agent.look(&world.kernel) else {
            return Some(format!("{name} is not up"));
        };
        let Some(id) = view.agent.clone() else {
            return Some(format!("{name} was never taken in"));
        };
        let Some(known) = master.agents.iter().find(|one| one.id == id) else {
            return Some(format!("{name} is {id}, which is not registered with the master"));
        };
        if !known.connected || !known.active {
            let activity = known.activity;
            return Some(format!("{name}, {id}, is {activity:?}, connected: {}", known.connected));
        }
        seen.insert(id.clone());
        let mine: BTreeMap<TaskKey, _> =
            view.tasks.iter().map(|task| (task.spec.key.clone(), task.state)).collect();
        if let Some((key, state)) = mine.iter().find(|(_, state)| is_terminal(**state)) {
            return Some(format!("{key} is {state:?} on {name} and its end is not acknowledged"));
        }
        let running: BTreeSet<_> = agent.launcher.running().collect();
        if let Some(key) = running.iter().find(|key| !mine.contains_key(*key)) {
            return Some(format!("{key} runs on {name}, which doesn't know"));
        }
        if let Some(key) = mine.keys().find(|key| !running.contains(*key)) {
            return Some(format!("{key} is live on {name} and doesn't run"));
        }
        if let Some(unsettled) = executors_differ(agent, &view) {
            return Some(format!("{name}: {unsettled}"));
        }
        if agent.launcher.count_results() > 0 {
            return Some(format!("{name} has ends that were not forgotten"));
        }
        let theirs = tasks_on(master, &id);
        if let Some(key) = theirs.iter().find(|key| !mine.contains_key(*key)) {
            return Some(format!("the master has {key} on {name}, which doesn't"));
        }
        if let Some(key) = mine.keys().find(|key| !theirs.contains(*key)) {
            return Some(format!("{name} has {key}, of which the master doesn't know"));
        }
        let made = world.kernel.truth.made.get(&agent.index).cloned().unwrap_or_default();
        let total = agent.host.resources.with_made(&made);
        if total.as_ref() != Some(&view.resources) {
            return Some(format!("{name} has {}, its disk says {total:?}", view.resources));
        }
        if view.resources != known.spec.resources {
            let (own, other) = (&view.resources, &known.spec.resources);
            return Some(format!("{name} has {own}, the master says {other}"));
        }
        if let Some(how) =
            super::groups::volumes_differ(&marathon, &id, &made, &world.marathon.abandoned)
        {
            return Some(format!("{name} {how}"));
        }
        let used = view.used().unallocated();
        if used != known.used.clone().unallocated() {
            return Some(format!("{name} uses {used}, the master says {}", known.used));
        }
    }
    let stray = master.agents.iter().find(|agent| !seen.contains(&agent.id));
    stray.map(|agent| format!("the master has the agent {}, which is none", agent.id))
}

/// Each agent's executors are those that run, and none waits for anything.
fn executors_differ(agent: &AgentProcess, view: &View) -> Option<String> {
    let mine: BTreeSet<_> = view.executors.iter().map(|one| &one.spec.key).collect();
    let running: BTreeSet<_> = agent.launcher.executors().collect();
    if let Some(key) = running.symmetric_difference(&mine).next() {
        return Some(format!("executor {key} runs or is known, not both"));
    }
    agent.launcher.programs().find_map(CustomExecutor::find_unsettled)
}

fn tasks_on(master: &Snapshot, agent: &AgentId) -> BTreeSet<TaskKey> {
    let tasks = master.frameworks.iter().flat_map(|framework| framework.tasks.iter());
    tasks
        .filter(|task| task.agent == *agent)
        .map(|task| TaskKey { framework: task.framework.clone(), task: task.id.clone() })
        .collect()
}

/// Every app runs as defined, and Marathon runs nothing else.
fn marathon_differs(world: &mut World, master: &Snapshot) -> Option<String> {
    let Some(view) = world.marathon.look(&world.kernel) else {
        return Some("marathon is not up".to_owned());
    };
    if let Some(deployment) = view.deployments.first() {
        return Some(format!("deployment {} is at step {:?}", deployment.plan.id, deployment.step));
    }
    let wanted: usize = view
        .root
        .apps
        .values()
        .map(|spec| spec.instances as usize * if spec.global { master.agents.len() } else { 1 })
        .sum();
    // A global app can't go elsewhere when an agent is full.
    let unused =
        view.queue.iter().filter(|it| it.app.global).flat_map(|it| it.stats.last_unused.values());
    let is_there = |id| master.agents.iter().any(|agent| agent.id == id);
    let wanted = wanted
        - unused
            .filter(|it| {
                it.reasons == [NoMatch::InsufficientCpus] && is_there(it.offer.agent.id.clone())
            })
            .count();
    let instances = || super::groups::instances(&view).filter(|it| !it.is_parked());
    if instances().count() != wanted {
        return Some(format!("{} instances are there, {wanted} are wanted", instances().count()));
    }
    let bad = instances().find(|one| {
        !one.counts()
            || one.condition() != Condition::Running
            || one.healthy() == Some(false)
            || (one.healthy().is_none() && !one.spec.health_checks.is_empty())
            || view.root.apps.get(one.id.app()).is_none_or(|app| one.spec.version < app.revision())
    });
    if let Some(bad) = bad {
        let (condition, healthy) = (bad.condition(), bad.healthy());
        return Some(format!("{} is {condition:?}, to be {:?}, {healthy:?}", bad.id, bad.goal));
    }
    if let Some(uneven) = super::balance::find_uneven(&view, master) {
        return Some(uneven);
    }
    let Some(id) = &view.framework else { return Some("marathon has no id".to_owned()) };
    let Some(known) = master.frameworks.iter().find(|one| one.id == *id) else {
        return Some(format!("the master doesn't have marathon, {id}"));
    };
    let mine: BTreeSet<_> =
        instances().filter_map(|one| one.task.as_ref()).flat_map(|task| task.live_ids()).collect();
    let theirs: BTreeSet<_> = known.tasks.iter().map(|task| &task.id).collect();
    let other = mine.symmetric_difference(&theirs).next()?;
    Some(format!("{other}: marathon has it: {}", mine.contains(other)))
}

/// Every framework is connected and knows the tasks that the master has.
fn frameworks_differ(world: &World, master: &Snapshot) -> Option<String> {
    let mut expected = BTreeSet::new();
    expected.extend(world.marathon.framework());
    if let Some(jobs) = world.jobs.as_ref().and_then(|jobs| jobs.core()) {
        expected.extend(jobs.framework().cloned());
        if let Some(difference) = super::jobs::find_difference(jobs, &world.kernel.truth.tasks) {
            return Some(difference);
        }
    }
    for batch in &world.batches {
        let Some(id) = batch.framework() else {
            return Some(format!("process {} is not subscribed", batch.node.0));
        };
        expected.insert(id.clone());
        let Some(known) = master.frameworks.iter().find(|one| one.id == *id) else {
            return Some(format!("the master doesn't have the framework {id}"));
        };
        if !known.connected {
            return Some(format!("framework {id} is not connected"));
        }
        if let Some(operation) = batch.waits_for_operation() {
            return Some(format!("{id} has not heard how {operation} ended"));
        }
        if let Some(task) = batch.waits_for() {
            return Some(format!("{task} of {id} was to be killed and was not"));
        }
        let theirs: BTreeSet<_> = known.tasks.iter().map(|task| &task.id).collect();
        if let Some(task) = batch.live().keys().find(|task| !theirs.contains(task)) {
            return Some(format!("{id} believes in {task}, the master doesn't"));
        }
        if let Some(task) = theirs.iter().find(|task| !batch.live().contains_key(**task)) {
            return Some(format!("{id} doesn't know of {task}, the master does"));
        }
    }
    let strays = master.frameworks.iter().find(|framework| {
        !expected.contains(&framework.id) && (framework.connected || !framework.tasks.is_empty())
    });
    strays.map(|framework| format!("the master has the framework {}", framework.id))
}
