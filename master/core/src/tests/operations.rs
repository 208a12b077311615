//! RESERVE, CREATE and the like: their effect on offers and agents, and their status updates.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::resources::{Disk, Reservation, ReservationFormat, Resources};
use meros_proto::v1;
use meros_proto::v1::OperationState as State;
use meros_proto::v1::framework_info::capability::Type;
use meros_proto::v1::offer::operation::{GrowVolume, ShrinkVolume};

use crate::registry::Activity;
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, accept, agent_spec, framework_info, launch,
    operation_id, refuse, resources, role, spec_in, spec_of, task,
};
use crate::{
    AgentMessage, AgentOrder, AgentSpec, DrainOrder, Input, Offer, Operation, OperationReport,
    OperationStatus, ResourceChange, SchedulerCall, SchedulerEvent, Uuid,
};

const TOTAL: &str = "cpus:4;mem:1024;disk:1000";

fn cluster() -> (Cluster, TestAgent, Scheduler, Arc<Offer>) {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(TOTAL);
    let (scheduler, seen) = cluster.subscribe(spec_in("web"));
    let offer = seen.offer();
    (cluster, agent, scheduler, offer)
}

fn named(id: &str, resources: Resources) -> ResourceChange {
    let id = (!id.is_empty()).then(|| operation_id(id));
    // The core doesn't decode it.
    let raw = Bytes::from(format!("{resources}"));
    ResourceChange { id, resources: Ok(resources), source: Resources::new(), raw }
}

fn reserved(text: &str, to: &str) -> Resources {
    resources(text).with_reservation(&Reservation::dynamically(role(to), None))
}

fn volume(text: &str, to: &str, id: &str) -> Resources {
    let disk =
        |one: meros_proto::resources::Resource| one.with_disk(Some(Disk::persistent(id, None)));
    reserved(text, to).iter().cloned().map(disk).collect()
}

fn told(seen: &Effects, scheduler: &Scheduler) -> Vec<Arc<OperationStatus>> {
    let events = seen.events(scheduler.stream).into_iter();
    let status = |event| match event {
        SchedulerEvent::Operation { status, .. } => Some(status),
        _ => None,
    };
    events.filter_map(status).collect()
}

fn total(cluster: &mut Cluster) -> Resources {
    cluster.view().agents[0].spec.resources.clone()
}

fn finished(id: &str) -> OperationStatus {
    OperationStatus {
        operation: operation_id(id),
        state: State::OperationFinished,
        message: String::new(),
        converted: reserved("cpus:1", "web"),
        agent: None,
        uuid: Some(Uuid([7; 16])),
    }
}

fn reconcile(operations: &[(&str, Option<&str>)]) -> SchedulerCall {
    let agent = |id: &str| meros_proto::ids::AgentId::parse(id).expect("an agent id of a test");
    let operations = operations.iter().map(|(id, on)| (operation_id(id), on.map(agent)));
    SchedulerCall::ReconcileOperations { operations: operations.collect() }
}

#[test]
fn a_volume_is_reserved_created_and_used_in_one_accept() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let disk = volume("disk:100", "web", "data");
    let mut writer = task("writer", &agent.id, "cpus:1;mem:64");
    writer.spec.as_mut().expect("it is valid").resources += &disk;
    let operations = vec![
        Operation::Reserve(named("", reserved("cpus:1;disk:200", "web"))),
        Operation::Create(named("", disk.clone())),
        launch(vec![writer]),
    ];
    let seen = cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    assert!(matches!(
        seen.to_agent(agent.link).as_slice(),
        [
            AgentMessage::ApplyOperation { .. },
            AgentMessage::ApplyOperation { .. },
            AgentMessage::RunTask { .. },
        ]
    ));
    let expected =
        resources("cpus:3;mem:1024;disk:800") + reserved("cpus:1;disk:100", "web") + &disk;
    assert_eq!(total(&mut cluster), expected);
    let left = cluster.wait(Duration::from_secs(1)).offer().resources.unallocated();
    let rest = resources("cpus:2;mem:960;disk:800") + reserved("cpus:1;disk:100", "web");
    assert_eq!(left, rest, "a volume that is used is in no offer");
}

/// GROW_VOLUME or SHRINK_VOLUME. `volume` has 100 MB.
fn resize(id: &str, volume: &Resources, add: Option<u32>, subtract: Option<f64>) -> Operation {
    let message = |resources: &Resources| resources.to_protos(ReservationFormat::Refined).pop();
    let volume = message(volume);
    let id = Some(operation_id(id));
    match add {
        Some(megabytes) => {
            let addition = message(&reserved(&format!("disk:{megabytes}"), "web"));
            Operation::grow(id, &GrowVolume { volume, addition })
        }
        None => {
            let subtract = Some(v1::value::Scalar { value: subtract });
            Operation::shrink(id, &ShrinkVolume { volume, subtract })
        }
    }
}

#[test]
fn a_resized_volume_is_in_the_next_offer() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let [small, large] = ["disk:100", "disk:150"].map(|text| volume(text, "web", "data"));
    let use_it = |id: &str, volume: &Resources| {
        let mut task = task(id, &agent.id, "cpus:1;mem:64");
        task.spec.as_mut().expect("it is valid").resources += volume;
        launch(vec![task])
    };
    let operations = vec![
        Operation::Reserve(named("", reserved("disk:200", "web"))),
        Operation::Create(named("", small.clone())),
        resize("grow", &small, Some(50), None),
        // Neither the old nor the new volume can be used before the next offer.
        use_it("early", &large),
        resize("again", &small, Some(50), None),
        resize("over", &large, None, Some(50.0)),
    ];
    let seen = cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    assert_eq!(seen.to_agent(agent.link).len(), 3);
    assert!(seen.made().message.contains("more than"), "{}", seen.made().message);
    let refused: Vec<_> = told(&seen, &scheduler);
    let refused: Vec<_> = refused.iter().map(|status| status.operation.as_str()).collect();
    assert_eq!(refused, ["again", "over"]);
    let expected = resources("cpus:4;mem:1024;disk:800") + reserved("disk:50", "web") + &large;
    assert_eq!(total(&mut cluster), expected);

    let offer = cluster.wait(Duration::from_secs(1)).offer();
    assert_eq!(offer.resources.unallocated(), expected);
    let operations = vec![resize("shrink", &large, None, Some(50.0))];
    cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    let offer = cluster.wait(Duration::from_secs(1)).offer();
    let expected = resources("cpus:4;mem:1024;disk:800") + reserved("disk:100", "web") + &small;
    assert_eq!(offer.resources.unallocated(), expected);
    cluster.call(&scheduler, accept(&[offer], vec![use_it("late", &small)], refuse(0.0)));
    assert_eq!(cluster.view().frameworks[0].tasks.len(), 1);
}

#[test]
fn a_volume_is_not_resized_if_the_agent_lacks_the_capability() {
    let mut cluster = Cluster::new();
    let held = volume("disk:100", "web", "data");
    let total = resources("cpus:1") + &held;
    let mut spec = AgentSpec { resources: total.clone(), ..agent_spec("") };
    spec.capabilities.retain(|one| one != "RESIZE_VOLUME");
    cluster.register(None, spec, Vec::new(), Vec::new());
    let (scheduler, seen) = cluster.subscribe(spec_in("web"));
    let operations = vec![resize("op", &held, None, Some(1.0))];
    let seen = cluster.call(&scheduler, accept(&seen.offers(), operations, refuse(0.0)));
    assert!(told(&seen, &scheduler)[0].message.contains("RESIZE_VOLUME"));
    assert_eq!(cluster.view().agents[0].spec.resources, total);
}

#[test]
fn invalid_operations_are_reported_and_change_nothing() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let in_use = volume("disk:10", "web", "v");
    let fine = || Operation::Create(named("", in_use.clone()));
    let allocated = reserved("cpus:1", "web").allocated_to(&role("ops"));
    let invalid =
        ResourceChange { resources: Err("no".to_owned()), ..named("op", Resources::new()) };
    let cases = [
        (Operation::Reserve(invalid), "Invalid RESERVE operation: no"),
        (Operation::Reserve(named("op", allocated)), "allocated to role 'ops'"),
        (Operation::Reserve(named("op", reserved("cpus:1", "ops"))), "is for role 'ops'"),
        (Operation::Reserve(named("op", reserved("cpus:5", "web"))), "does not contain cpus:5"),
        (Operation::Unreserve(named("op", reserved("cpus:1", "web"))), "does not contain"),
        (Operation::Create(named("op", volume("disk:20", "web", "v"))), "Persistence ID 'v'"),
        (Operation::Destroy(named("op", volume("disk:20", "web", "v"))), "does not contain"),
    ];
    let (operations, texts): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    let first = [Operation::Reserve(named("", reserved("disk:50", "web"))), fine()];
    let operations = first.into_iter().chain(operations).collect();
    let seen = cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    assert_eq!(seen.to_agent(agent.link).len(), 2);
    let told = told(&seen, &scheduler);
    assert_eq!(told.len(), texts.len());
    for (status, text) in told.iter().zip(texts) {
        assert_eq!((status.state, status.uuid), (State::OperationError, None));
        assert!(status.message.contains(text), "'{}' should say '{text}'", status.message);
    }
    let left = resources("cpus:4;mem:1024;disk:950") + reserved("disk:40", "web") + in_use;
    assert_eq!(total(&mut cluster), left);
}

#[test]
fn a_reservation_must_name_the_principal_of_the_framework() {
    let mut cluster = Cluster::new();
    cluster.agent(TOTAL);
    let info = meros_proto::v1::FrameworkInfo {
        role: Some("web".to_owned()),
        principal: Some("me".to_owned()),
        ..framework_info(&[])
    };
    let (scheduler, seen) = cluster.subscribe(spec_of(&info));
    let by = |principal| {
        let reservation = Reservation::dynamically(role("web"), principal);
        named("op", resources("cpus:1").with_reservation(&reservation))
    };
    let operations = [None, Some("you")].map(|principal| Operation::Reserve(by(principal)));
    let operations = operations.into_iter().chain([Operation::Reserve(by(Some("me")))]).collect();
    let seen = cluster.call(&scheduler, accept(&seen.offers(), operations, refuse(0.0)));
    let messages: Vec<_> =
        told(&seen, &scheduler).iter().map(|status| status.message.clone()).collect();
    assert_eq!(messages.len(), 2);
    assert!(messages[0].contains("no principal set"), "{}", messages[0]);
    assert!(messages[1].contains("principal 'you'"), "{}", messages[1]);
}

#[test]
fn reserved_resources_are_only_offered_to_the_role_and_its_subroles() {
    let refined = [Type::ReservationRefinement, Type::MultiRole];
    let multi = |name: &str, capabilities: &[Type]| {
        let roles = vec![name.to_owned()];
        spec_of(&meros_proto::v1::FrameworkInfo { roles, ..framework_info(capabilities) })
    };
    let under = reserved("cpus:1;mem:64", "web")
        .with_reservation(&Reservation::dynamically(role("web/db"), None));
    let all = reserved("cpus:1;mem:64", "web") + &under;
    for (spec, offered) in [
        (spec_in("ops"), Resources::new()),
        (spec_in("*"), Resources::new()),
        (spec_in("web"), reserved("cpus:1;mem:64", "web")),
        (spec_in("web/db"), reserved("cpus:1;mem:64", "web")),
        (multi("web", &refined), reserved("cpus:1;mem:64", "web")),
        (multi("web/db", &refined), all.clone()),
    ] {
        let mut cluster = Cluster::new();
        let spec_of_agent = AgentSpec { resources: all.clone(), ..agent_spec("") };
        cluster.register(None, spec_of_agent, Vec::new(), Vec::new());
        let roles = spec.roles.clone();
        let offers = cluster.subscribe(spec).1.offers();
        let got: Resources = offers.iter().map(|offer| offer.resources.unallocated()).sum();
        assert_eq!(got, offered, "{roles:?}");
    }
}

#[test]
fn an_operation_with_an_id_is_kept_until_its_final_status_is_acknowledged() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let reserve = || Operation::Reserve(named("op", reserved("cpus:1", "web")));
    let twice = vec![reserve(), reserve()];
    let seen = cluster.call(&scheduler, accept(&[offer], twice, refuse(0.0)));
    let refused = told(&seen, &scheduler);
    assert!(refused[0].message.contains("'op'") && refused.len() == 1, "{refused:?}");
    let ask = |cluster: &mut Cluster, operations: &[(&str, Option<&str>)]| {
        let seen = cluster.call(&scheduler, reconcile(operations));
        let told = told(&seen, &scheduler);
        assert!(told.iter().all(|status| status.uuid.is_none()));
        told.iter().map(|status| status.state).collect::<Vec<_>>()
    };
    assert_eq!(ask(&mut cluster, &[]), [State::OperationPending]);

    let update = |status| Input::AgentOperationUpdate {
        link: agent.link,
        framework: scheduler.id.clone(),
        status: Box::new(status),
    };
    let seen = cluster.input(update(finished("op")));
    let heard = told(&seen, &scheduler);
    assert_eq!((heard[0].state, heard[0].uuid), (State::OperationFinished, Some(Uuid([7; 16]))));
    assert_eq!(heard[0].agent.as_ref(), Some(&agent.id));
    assert_eq!(ask(&mut cluster, &[("op", None)]), [State::OperationFinished]);
    let shown = cluster.view().operations.clone();
    assert_eq!(shown.len(), 1);
    assert_eq!(shown[0].raw, named("op", reserved("cpus:1", "web")).raw, "what was asked for");

    let acknowledge = |uuid| SchedulerCall::AcknowledgeOperation {
        agent: agent.id.clone(),
        operation: operation_id("op"),
        uuid: Uuid(uuid),
    };
    for (uuid, left) in [([8; 16], 1), ([7; 16], 0)] {
        let seen = cluster.call(&scheduler, acknowledge(uuid));
        let passed_on = seen.to_agent(agent.link);
        assert!(matches!(passed_on.as_slice(), [AgentMessage::AcknowledgeOperation { .. }]));
        assert_eq!(ask(&mut cluster, &[]).len(), left);
    }
    let known = agent.id.to_string();
    assert_eq!(
        ask(&mut cluster, &[("op", None), ("op", Some(&known)), ("op", Some("master-S9"))]),
        [State::OperationUnknown; 3]
    );
    let seen = cluster.input(update(finished("op")));
    assert!(told(&seen, &scheduler).is_empty(), "it was repeated before the agent heard");
    assert_eq!(ask(&mut cluster, &[]), []);

    cluster.restart();
    let (again, _) = cluster.resubscribe(&scheduler.id, spec_in("web"));
    let seen = cluster.call(&again, reconcile(&[("op", None), ("op", Some(&known))]));
    let states: Vec<_> = told(&seen, &again).iter().map(|status| status.state).collect();
    assert_eq!(states, [State::OperationRecovering; 2]);
}

#[test]
fn a_reregistered_agent_has_the_reported_resources_and_lost_operations_are_reported() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let operations = vec![
        Operation::Reserve(named("arrived", reserved("cpus:1", "web"))),
        Operation::Reserve(named("lost", reserved("cpus:1", "web"))),
    ];
    cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    let held = resources("cpus:3;mem:1024;disk:1000") + reserved("cpus:1", "web");
    let spec = AgentSpec { resources: held.clone(), ..agent_spec(TOTAL) };
    let link = crate::LinkRef(cluster.number());
    let seen = cluster.input(Input::AgentRegister(Box::new(crate::AgentRegister {
        caller: meros_proto::caller::Caller::default(),
        link,
        agent_id: Some(agent.id),
        spec,
        boot_id: String::new(),
        incarnation: String::new(),
        tasks: Vec::new(),
        frameworks: Vec::new(),
        executors: Vec::new(),
        operations: vec![OperationReport {
            framework: scheduler.id.clone(),
            status: finished("arrived"),
            raw: Bytes::new(),
        }],
    })));
    assert_eq!(total(&mut cluster), held);
    assert!(told(&seen, &scheduler).is_empty(), "it may be an old registration");
    let pinged = seen.to_agent(link).into_iter().find_map(|message| match message {
        AgentMessage::Ping { sequence } => Some(sequence),
        _ => None,
    });
    let sequence = pinged.expect("it is asked whether it means it");
    let seen = cluster.input(Input::AgentPong { link, sequence });
    let told = told(&seen, &scheduler);
    assert_eq!((told.len(), told[0].state), (1, State::OperationDropped));
    assert_eq!(told[0].operation, operation_id("lost"));
}

#[test]
fn operations_of_a_removed_agent_are_reported_as_lost() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let reserve = Operation::Reserve(named("op", reserved("cpus:1", "web")));
    cluster.call(&scheduler, accept(&[offer], vec![reserve], refuse(0.0)));
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    let seen = cluster.wait(Duration::from_secs(100));
    let states: Vec<_> = told(&seen, &scheduler).iter().map(|status| status.state).collect();
    assert_eq!(states, [State::OperationUnreachable]);
    let id = agent.id.to_string();
    let seen = cluster.call(&scheduler, reconcile(&[("op", Some(&id))]));
    assert_eq!(told(&seen, &scheduler)[0].state, State::OperationUnreachable);
}

#[test]
fn an_agent_removes_the_operations_of_a_removed_framework() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let reserve = Operation::Reserve(named("op", reserved("cpus:1", "web")));
    cluster.call(&scheduler, accept(&[offer], vec![reserve], refuse(0.0)));
    let seen = cluster.call(&scheduler, SchedulerCall::Teardown);
    let told = seen.to_agent(agent.link);
    assert!(matches!(told.as_slice(), [AgentMessage::ShutdownFramework { .. }]), "{told:?}");
    assert_eq!(total(&mut cluster).reserved(), reserved("cpus:1", "web"), "reservations stay");
}

#[test]
fn a_draining_agent_does_not_wait_for_operations_of_a_removed_framework() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let reserve = Operation::Reserve(named("op", reserved("cpus:1", "web")));
    cluster.call(&scheduler, accept(&[offer], vec![reserve], refuse(0.0)));
    let config = DrainOrder { max_grace: None, mark_gone: false, move_within: None };
    cluster.order(&agent.id, AgentOrder::Drain(config));
    cluster.pong(&agent);
    assert_eq!(cluster.view().agents[0].activity, Activity::Draining(Default::default()));
    cluster.call(&scheduler, SchedulerCall::Teardown);
    assert_eq!(cluster.view().agents[0].activity, Activity::Drained(Default::default()));
}

fn ask(cluster: &mut Cluster, agent: &TestAgent, operation: Operation) -> (u16, Effects) {
    let reply = crate::ReplyTo(cluster.number());
    let caller = meros_proto::caller::Caller::default();
    let agent = agent.id.clone();
    let seen = cluster.input(Input::OperatorChange { caller, reply, agent, operation });
    let status = match seen.answer(reply) {
        Some(crate::Answer::Accepted) => 202,
        Some(crate::Answer::Refused(refusal)) => refusal.status(),
        other => panic!("a change is accepted or refused, not {other:?}"),
    };
    (status, seen)
}

#[test]
fn an_operators_call_rescinds_only_the_offers_that_it_needs() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    // Two offers of one agent: the resources of an ended task, and the rest.
    let holder = task("t", &agent.id, "cpus:1;mem:64");
    cluster.call(&scheduler, accept(&[offer], vec![launch(vec![holder])], refuse(0.0)));
    cluster.wait(Duration::from_secs(1)).offer();
    cluster.update(&agent, &scheduler.id, "t", meros_proto::v1::TaskState::TaskFinished);
    cluster.wait(Duration::from_secs(1)).offer();
    let reserve = |text: &str| Operation::Reserve(named("", reserved(text, "ops")));
    let (status, seen) = ask(&mut cluster, &agent, reserve("cpus:5"));
    assert_eq!((status, seen.rescinded().len()), (409, 0));
    let (status, seen) = ask(&mut cluster, &agent, reserve("disk:100"));
    assert_eq!((status, seen.rescinded().len()), (202, 1));
    assert!(matches!(
        seen.to_agent(agent.link).as_slice(),
        [AgentMessage::ApplyOperation { feedback: None, .. }]
    ));
    assert_eq!(total(&mut cluster).reserved(), reserved("disk:100", "ops"));
    let (status, _) =
        ask(&mut cluster, &agent, Operation::Create(named("", volume("disk:9", "ops", "v"))));
    assert_eq!(status, 202);
    let before = volume("disk:9", "ops", "v");
    let grow = |addition: &str| {
        let source = before.clone() + reserved(addition, "ops");
        Operation::Grow(ResourceChange { source, ..named("", volume("disk:20", "ops", "v")) })
    };
    for (addition, status) in [("disk:11", 202), ("disk:11", 409)] {
        assert_eq!(ask(&mut cluster, &agent, grow(addition)).0, status);
    }
    let invalid = ResourceChange { resources: Err("no".to_owned()), ..named("", Resources::new()) };
    assert_eq!(ask(&mut cluster, &agent, Operation::Destroy(invalid)).0, 400);
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    assert_eq!(ask(&mut cluster, &agent, reserve("disk:1")).0, 400);
}

#[test]
fn an_operator_can_move_a_reservation_to_another_role_in_one_call() {
    let (mut cluster, agent, scheduler, offer) = cluster();
    let from = |source: Resources, text: &str| {
        let named = named("", reserved(text, "eng"));
        Operation::Reserve(ResourceChange { source, ..named })
    };
    let operations = vec![from(resources("cpus:1"), "cpus:1")];
    cluster.call(&scheduler, accept(&[offer], operations, refuse(0.0)));
    assert!(total(&mut cluster).reserved().is_empty(), "that is for operators");
    let first = Operation::Reserve(named("", reserved("cpus:2", "ops")));
    assert_eq!(ask(&mut cluster, &agent, first).0, 202);
    for (source, text, status) in [
        (reserved("cpus:1", "ops"), "cpus:2", 400),
        (reserved("cpus:1", "ops"), "mem:1", 400),
        (reserved("cpus:3", "ops"), "cpus:3", 409),
        (reserved("cpus:1", "ops"), "cpus:1", 202),
    ] {
        assert_eq!(ask(&mut cluster, &agent, from(source, text)).0, status, "{text}");
    }
    let expected = reserved("cpus:1", "ops") + reserved("cpus:1", "eng");
    assert_eq!(total(&mut cluster).reserved(), expected);
}
