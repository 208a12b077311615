//! Containers of a runtime that isn't the agent's own, and whose daemon may be away.

use std::net::IpAddr;

use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found, Input};
use meros_proto::containers::{Capabilities, Feature, RuntimeKind};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::v1::TaskState::*;
use meros_proto::v1::container_info::{DockerInfo, Type, docker_info};
use meros_proto::v1::task_status::Reason;
use meros_proto::wire::{self, Encoding};

use crate::bench::{BOOT, Bench, SECOND, task};

fn docker(id: &str) -> v1::TaskInfo {
    let bridge = docker_info::Network::Bridge as i32;
    let body =
        DockerInfo { image: Some("x".to_owned()), network: Some(bridge), ..Default::default() };
    let container = v1::ContainerInfo {
        r#type: Some(Type::Docker as i32),
        docker: Some(body),
        network_infos: vec![v1::NetworkInfo { name: Some("n".to_owned()), ..Default::default() }],
        ..Default::default()
    };
    v1::TaskInfo { container: Some(Box::new(container)), ..task(id) }
}

/// The next life of an agent, whose daemon doesn't answer yet.
fn restarted_alone(bench: Bench, container: &ContainerId) -> Bench {
    let mut next = Bench::replayed(bench.log);
    assert_eq!(
        next.agent.expected_containers(RuntimeKind::Docker),
        std::slice::from_ref(container)
    );
    assert_eq!(next.agent.expected_containers(RuntimeKind::Mesos), []);
    next.begin(BOOT, vec![(container.clone(), Found::Unknown)]);
    next.register(1);
    next
}

#[test]
fn a_container_that_can_not_be_asked_after_stays_what_it_was_until_its_runtime_reports() {
    let ended = ContainerEvent::Exited { exit: Exit::Code(0), overrun: None };
    for (event, state) in [(ended, TaskFinished), (ContainerEvent::Lost, TaskFailed)] {
        let mut bench = Bench::registered();
        let (_, container) = bench.started(docker("t"));
        bench.acknowledge_all();
        let mut next = restarted_alone(bench, &container);
        assert_eq!((next.states(), next.launches()), (vec![], 0));
        assert_eq!(next.view().tasks[0].state, TaskRunning);
        next.tell(Input::Container(container, event));
        assert_eq!(next.states(), [state]);
    }
}

#[test]
fn a_container_that_exits_with_0_at_a_shutdown_of_the_host_has_not_finished() {
    let mut bench = Bench::registered();
    let (_, container) = bench.started(docker("t"));
    bench.acknowledge_all();
    let mut last = restarted_alone(bench, &container);
    last.tell(Input::StopForHost);
    last.start(&container);
    last.exit(&container, Exit::Code(0));
    assert_eq!(last.states(), [TaskKilled]);
}

#[test]
fn a_kill_is_asked_for_again_whether_or_not_the_container_can_be_seen() {
    let mut bench = Bench::registered();
    let (key, container) = bench.started(docker("t"));
    bench.acknowledge_all();
    bench.kill(&key, Some(10 * SECOND));
    let mut next = restarted_alone(bench, &container);
    assert_eq!(next.kills(), [10 * SECOND]);
    next.start(&container);
    assert_eq!(next.kills(), [10 * SECOND]);
    next.exit(&container, Exit::Code(137));
    let end = next.acknowledge_all().remove(0);
    let status = &end.update.status;
    let text = "Container exited with status 137";
    assert_eq!((status.state, status.message.as_deref()), (TaskKilled, Some(text)));
}

#[test]
fn a_lost_launcher_ends_its_own_tasks_and_leaves_others_to_the_next_agent() {
    let mut bench = Bench::registered();
    let (_, in_docker) = bench.started(docker("other"));
    bench.started(task("own"));
    bench.acknowledge_all();
    bench.tell(Input::LauncherLost { reason: "killed".to_owned() });
    assert!(bench.kills().is_empty());
    let ended: Vec<_> = bench.acknowledge_all().iter().map(|it| it.task.task.to_string()).collect();
    assert_eq!(ended, ["own"]);
    bench.stopped().expect("it ends").expect_err("it can't go on");
    let next = restarted_alone(bench, &in_docker);
    assert_eq!(next.agent.expected_containers(RuntimeKind::Docker), [in_docker]);
}

#[test]
fn an_agent_that_leaves_does_not_wait_for_ever_for_a_daemon() {
    let mut bench = Bench::registered();
    let (_, container) = bench.started(docker("t"));
    bench.acknowledge_all();
    bench.tell(Input::Stop);
    assert_eq!(bench.kills().len(), 1);
    bench.pass_in_touch(60 * SECOND);
    assert_eq!(bench.stopped(), None);
    bench.pass_in_touch(10 * SECOND);
    bench.stopped().expect("it gives up").expect_err("something runs on");
    restarted_alone(bench, &container);
}

#[test]
fn what_a_task_asks_for_is_compared_with_what_its_runtime_reported_last() {
    let mut bench = Bench::registered();
    for (features, state) in [
        (vec![Feature::Images, Feature::Networks], TaskStarting),
        (vec![Feature::Images], TaskError),
    ] {
        let capabilities = Capabilities(features.into_iter().collect());
        bench.tell(Input::Capabilities { runtime: RuntimeKind::Docker, capabilities });
        bench.run(docker(state.as_str_name()));
        assert_eq!(bench.states(), [state]);
    }
}

#[test]
fn statuses_have_the_containers_addresses_also_after_a_restart() {
    let mut bench = Bench::registered();
    bench.run(docker("t"));
    let container = bench.launched();
    let address: IpAddr = [172, 17, 0, 2].into();
    let connected = ContainerEvent::Connected { addresses: vec![address] };
    bench.tell(Input::Container(container.clone(), connected));
    bench.start(&container);
    let network_of = |more: &bytes::Bytes| {
        let status: v1::TaskStatus = wire::decode(Encoding::Protobuf, more).expect("a status");
        status.container_status.expect("a container").network_infos.remove(0)
    };
    let mut next = Bench::recovered(bench.log, vec![(container, Found::Unknown)]);
    next.register(1);
    let heard = next.acknowledge_all();
    let running = &heard.last().expect("it runs").update.status;
    assert_eq!((running.state, running.reason), (TaskRunning, None::<Reason>));
    let network = network_of(running.more.as_ref().expect("it has a network"));
    assert_eq!((network.name(), network.ip_addresses[0].ip_address()), ("n", "172.17.0.2"));
}
