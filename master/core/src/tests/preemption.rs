//! Priority classes and preemption.

use std::sync::Arc;

use meros_proto::caller::Caller;
use meros_proto::extension::event::Message;
use meros_proto::extension::eviction::Reason;
use meros_proto::extension::{self, Feature, KeepPlaces};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::registry::ops::{PriorityClassSet, QuotasSet};
use crate::registry::{MachineId, PriorityClass, Quota, Unavailability, Window};
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, aware, resources, role, task, task_id,
};
use crate::tests::demand::{SECOND, demand, end, fill, reporter, send, want, why};
use crate::tests::extension::{events, opted_in};
use crate::{
    Answer, EvictionAnswer, ExtensionCall, Input, LaunchTask, MaintenanceOrder, PreemptionOutcome,
    ReplyTo, SchedulerCall,
};

fn try_class(cluster: &mut Cluster, name: &str, class: Option<PriorityClass>) -> (Answer, Effects) {
    let (reply, change) =
        (ReplyTo(cluster.number()), PriorityClassSet { name: name.into(), class });
    let seen = cluster.input(Input::SetPriorityClass { caller: Caller::default(), reply, change });
    (seen.answer(reply).expect("it is answered"), seen)
}

fn class(priority: i32, preempts: bool) -> Option<PriorityClass> {
    Some(PriorityClass { priority, preempts, roles: [].into() })
}

/// With the classes `high`, which preempts, `middle` and `low`.
fn cluster_with_classes() -> Cluster {
    let mut cluster = Cluster::new();
    for (name, priority) in [("high", 100), ("middle", 50), ("low", -10)] {
        try_class(&mut cluster, name, class(priority, name == "high"));
    }
    cluster
}

fn classed(id: &str, agent: &TestAgent, size: &str, class: &str) -> LaunchTask {
    let label = v1::Label { key: Some("MEROS_PRIORITY_CLASS".into()), value: Some(class.into()) };
    let mut task = task(id, &agent.id, size);
    let spec = task.spec.as_mut().expect("it is valid");
    let info = v1::TaskInfo {
        name: Some(id.into()),
        task_id: Some(task_id(id).into()),
        agent_id: Some((&agent.id).into()),
        labels: Some(v1::Labels { labels: vec![label] }),
        ..Default::default()
    };
    spec.raw = wire::encode(Encoding::Protobuf, &info).into();
    task
}

fn urgent(count: u32, cpus: f64) -> extension::Demand {
    extension::Demand { priority_class: "high".into(), ..demand("/urgent", count, cpus) }
}

/// The tasks whose eviction is requested, and those for which it is withdrawn.
fn evictions(seen: &Effects, of: &Scheduler) -> (Vec<String>, Vec<String>) {
    let mut all = (Vec::new(), Vec::new());
    for message in events(seen, of) {
        if let Message::Evictions(it) = message {
            all.0.extend(it.requested.into_iter().map(|it| it.task_id));
            all.1.extend(it.withdrawn);
        }
    }
    all
}

fn answer(cluster: &mut Cluster, from: &Scheduler, task: &str, refused: bool) -> Effects {
    let answer = EvictionAnswer { refused, message: Arc::from("the budget") };
    let call = ExtensionCall::AnswerEvictions(vec![(task_id(task), answer)]);
    cluster.call(from, SchedulerCall::Extension(Box::new(call)))
}

/// Two full agents: one with tasks `a` (low) and `b` (default), one with `c` (middle).
fn full_cluster() -> (Cluster, [TestAgent; 2], Scheduler, Scheduler) {
    let mut cluster = cluster_with_classes();
    let agents = [cluster.agent("cpus:4").0, cluster.agent("cpus:4").0];
    let (owner, other) =
        (reporter(&mut cluster, KeepPlaces::All), reporter(&mut cluster, KeepPlaces::All));
    let [one, two] = &agents;
    let tasks = vec![classed("a", one, "cpus:2", "low"), task("b", &one.id, "cpus:2")];
    fill(&mut cluster, &owner, one, tasks);
    fill(&mut cluster, &owner, two, vec![classed("c", two, "cpus:4", "middle")]);
    (cluster, agents, owner, other)
}

#[test]
fn the_lowest_priority_is_asked_at_once_and_its_resources_go_to_the_demand() {
    let (mut cluster, [agent, _], owner, other) = full_cluster();
    cluster.subscribe(aware());
    let seen = want(&mut cluster, &other, urgent(1, 2.0));
    assert_eq!(evictions(&seen, &owner).0, ["a"]);
    answer(&mut cluster, &owner, "a", false);
    let seen = cluster.wait(20 * SECOND);
    assert_eq!(evictions(&seen, &owner), Default::default(), "a slow end needs no more victims");

    let offers = end(&mut cluster, &agent, &owner, "a");
    assert_eq!(Vec::from_iter(offers.iter().map(|it| it.held_for.as_deref())), [Some("/urgent")]);
    for framework in [&owner, &other] {
        let it = why(&mut cluster, framework).preemptions[0].clone();
        assert_eq!((it.victims, it.victim_priority), (vec![task_id("a")], -10));
        assert_eq!((&*it.demand, it.outcome), ("/urgent", PreemptionOutcome::Evicted));
    }
}

#[test]
fn each_task_of_a_demand_gets_its_own_victims() {
    let (mut cluster, _, owner, other) = full_cluster();
    // The holds that wait are bounded, so the second follows the first.
    let seen = want(&mut cluster, &other, urgent(2, 4.0));
    assert_eq!(evictions(&seen, &owner).0, ["a", "b"]);
    let (mut cluster, [agent, _], owner, other) = full_cluster();
    want(&mut cluster, &other, urgent(2, 2.0));
    end(&mut cluster, &agent, &owner, "a");
    assert_eq!(evictions(&cluster.wait(SECOND), &owner).0, ["b"]);
}

#[test]
fn after_a_refusal_or_silence_another_victim_is_chosen_and_the_first_is_asked_again_later() {
    for is_silent in [false, true] {
        let (mut cluster, _, owner, other) = full_cluster();
        want(&mut cluster, &other, urgent(1, 2.0));
        let seen = match is_silent {
            true => cluster.wait(5 * SECOND),
            false => answer(&mut cluster, &owner, "a", true),
        };
        assert_eq!(evictions(&seen, &owner), (vec!["b".into()], vec!["a".into()]));
        assert_eq!(evictions(&answer(&mut cluster, &owner, "b", true), &owner).0, ["c"]);
        assert!(evictions(&answer(&mut cluster, &owner, "c", true), &owner).0.is_empty());
        let explained = why(&mut cluster, &other);
        assert_eq!(
            explained.preemptions[0].outcome,
            PreemptionOutcome::Refused("the budget".into())
        );
        assert_eq!(explained.holds, []);
        assert_eq!(evictions(&cluster.wait(31 * SECOND), &owner).0, ["a"]);
    }
}

#[test]
fn several_victims_are_evicted_only_if_all_of_them_agree() {
    let evicted = |seen: &Effects, of: &Scheduler| -> Vec<String> {
        let requested = events(seen, of).into_iter().flat_map(|message| match message {
            Message::Evictions(it) => it.requested,
            _ => Vec::new(),
        });
        requested.filter(|it| it.reason() == Reason::Preemption).map(|it| it.task_id).collect()
    };
    for (case, expected) in
        [("agrees", &["a", "b"][..]), ("ends", &["a"]), ("refuses", &["c"]), ("silent", &["c"])]
    {
        let (mut cluster, [agent, _], owner, other) = full_cluster();
        let mut seen = want(&mut cluster, &other, urgent(1, 4.0));
        seen.0.extend(answer(&mut cluster, &owner, "a", false).0);
        assert_eq!(evictions(&seen, &owner).0, ["a", "b"]);
        assert_eq!(evicted(&seen, &owner), [""; 0]);
        let seen = match case {
            "silent" => cluster.wait(5 * SECOND),
            "ends" => cluster.update(&agent, &owner.id, "b", v1::TaskState::TaskFinished),
            _ => answer(&mut cluster, &owner, "b", case == "refuses"),
        };
        assert_eq!(evicted(&seen, &owner), expected, "{case}");
    }
}

#[test]
fn a_withdrawn_demand_withdraws_its_evictions() {
    let (mut cluster, _, owner, other) = full_cluster();
    want(&mut cluster, &other, urgent(1, 2.0));
    assert_eq!(evictions(&want(&mut cluster, &other, urgent(0, 2.0)), &owner).1, ["a"]);
}

#[test]
fn nothing_is_preempted_without_need_right_or_use() {
    let named = |class: &str| extension::Demand { priority_class: class.into(), ..urgent(1, 2.0) };
    for (case, it) in
        [named("middle"), named("unknown"), named("ours"), urgent(1, 5.0), urgent(1, 2.0)]
            .into_iter()
            .enumerate()
    {
        let (mut cluster, _, owner, other) = full_cluster();
        let roles = [role("ops")].into();
        try_class(&mut cluster, "ours", Some(PriorityClass { priority: 9, preempts: true, roles }));
        if case == 4 {
            cluster.agent("cpus:2");
        }
        let mut seen = want(&mut cluster, &other, it);
        seen.0.extend(cluster.wait(10 * SECOND).0);
        assert_eq!(evictions(&seen, &owner), Default::default(), "case {case}");
    }
}

#[test]
fn tasks_of_the_same_priority_or_of_frameworks_without_the_extension_are_no_victims() {
    let mut cluster = cluster_with_classes();
    let (agent, _) = cluster.agent("cpus:4");
    let (owner, other) =
        (reporter(&mut cluster, KeepPlaces::All), reporter(&mut cluster, KeepPlaces::All));
    fill(&mut cluster, &owner, &agent, vec![classed("a", &agent, "cpus:2", "high")]);
    let mut plain = aware();
    plain.suppressed = plain.roles.iter().cloned().collect();
    let (plain, _) = cluster.subscribe(plain);
    fill(&mut cluster, &plain, &agent, vec![classed("b", &agent, "cpus:2", "low")]);
    want(&mut cluster, &other, urgent(1, 2.0));
    assert_eq!(why(&mut cluster, &other).preemptions, []);

    // A change of the class applies to demand that waits.
    try_class(&mut cluster, "top", class(200, false));
    want(
        &mut cluster,
        &other,
        extension::Demand { priority_class: "top".into(), ..urgent(1, 2.0) },
    );
    let (_, seen) = try_class(&mut cluster, "top", class(200, true));
    assert_eq!(evictions(&seen, &owner).0, ["a"]);
}

#[test]
fn nothing_is_preempted_on_an_agent_whose_maintenance_is_near() {
    for (seconds, victims) in [(500, 0), (700, 1)] {
        let (mut cluster, _, owner, other) = full_cluster();
        let start = cluster.now.wall + seconds * SECOND;
        let machines = [MachineId::new("host", "127.0.0.1").expect("it has a name")].into();
        let window = Window { machines, unavailability: Unavailability { start, duration: None } };
        let (reply, order) = (ReplyTo(cluster.number()), MaintenanceOrder::Schedule(vec![window]));
        cluster.input(Input::Maintain { caller: Caller::default(), reply, order });
        assert_eq!(evictions(&want(&mut cluster, &other, urgent(1, 2.0)), &owner).0.len(), victims);
    }
}

#[test]
fn a_role_is_not_taken_below_its_guarantee() {
    for (guaranteed, victims) in [("cpus:2", 2), ("cpus:3", 0)] {
        let mut cluster = cluster_with_classes();
        let quota = Quota { guarantees: resources(guaranteed).quantities(), limits: [].into() };
        cluster.log.push(QuotasSet { quotas: [(role("jobs"), quota)].into() }.into());
        cluster.restart();
        let (agent, _) = cluster.agent("cpus:4");
        let mut spec = opted_in(&[Feature::Evictions]);
        (spec.roles, spec.suppressed) = (vec![role("jobs")], [role("jobs")].into());
        let (owner, _) = cluster.subscribe(spec);
        send(&mut cluster, &owner, Default::default());
        let tasks = ["a", "b", "c", "d"].map(|id| task(id, &agent.id, "cpus:1"));
        fill(&mut cluster, &owner, &agent, tasks.into());
        let other = reporter(&mut cluster, KeepPlaces::All);
        let seen = want(&mut cluster, &other, urgent(1, 2.0));
        assert_eq!(evictions(&seen, &owner).0.len(), victims, "{guaranteed}");
    }
}

#[test]
fn after_a_failover_both_frameworks_must_have_reported_again() {
    let (mut cluster, [one, _], owner, other) = full_cluster();
    want(&mut cluster, &other, urgent(1, 2.0));
    cluster.restart();
    let spec = || opted_in(&[Feature::Evictions]);
    let (owner, _) = cluster.resubscribe(&owner.id, spec());
    let (other, _) = cluster.resubscribe(&other.id, spec());
    let running = crate::testing::reported(&owner.id, "b", "cpus:4", v1::TaskState::TaskRunning);
    let (one, mut seen) = cluster.register(
        Some(&one.id),
        crate::testing::agent_spec("cpus:4"),
        vec![running],
        vec![],
    );
    seen.0.extend(want(&mut cluster, &other, urgent(1, 2.0)).0);
    seen.0.extend(send(&mut cluster, &owner, Default::default()).0);
    // The other agent may still bring room.
    seen.0.extend(cluster.wait(29 * SECOND).0);
    assert_eq!(evictions(&seen, &owner), Default::default());
    cluster.pong(&one);
    assert_eq!(evictions(&cluster.wait(2 * SECOND), &owner).0, ["b"]);

    cluster.input(Input::StreamClosed { stream: other.stream });
    let (_, mut seen) = cluster.resubscribe(&other.id, spec());
    seen.0.extend(cluster.wait(10 * SECOND).0);
    assert!(evictions(&seen, &owner).0.is_empty());
}

#[test]
fn a_higher_priority_gets_freed_resources_before_an_older_demand() {
    let mut cluster = cluster_with_classes();
    let (agent, _) = cluster.agent("cpus:4");
    let jobs = reporter(&mut cluster, KeepPlaces::None);
    fill(&mut cluster, &jobs, &agent, vec![task("a", &agent.id, "cpus:4")]);
    want(&mut cluster, &jobs, demand("old", 1, 4.0));
    want(
        &mut cluster,
        &jobs,
        extension::Demand { priority_class: "middle".into(), ..demand("new", 1, 4.0) },
    );
    assert_eq!(end(&mut cluster, &agent, &jobs, "a")[0].held_for.as_deref(), Some("new"));
}

#[test]
fn classes_are_validated_and_survive_a_restart() {
    let is_done = |(answer, _): (Answer, Effects)| matches!(answer, Answer::Done);
    let mut cluster = Cluster::new();
    assert!(!is_done(try_class(&mut cluster, "A", class(1, false))));
    assert!(!is_done(try_class(&mut cluster, "a", None)));
    let added =
        (0..=100).filter(|it| is_done(try_class(&mut cluster, &format!("c{it}"), class(1, false))));
    assert_eq!(added.count(), 100);
    assert!(is_done(try_class(&mut cluster, "c0", class(2, true))));
    assert!(is_done(try_class(&mut cluster, "c1", None)));
    cluster.restart();
    let classes = cluster.master.registry.state().priority_classes();
    assert_eq!((classes.len(), classes.get("c0").cloned()), (99, class(2, true)));
}
