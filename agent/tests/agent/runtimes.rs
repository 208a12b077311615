//! Tasks in containers of another runtime than the built-in one.

use std::net::IpAddr;

use meros_plugin_api::container_runtime::AtShutdown;
use meros_proto::containers::Recovered;
use meros_proto::v1;
use meros_proto::v1::TaskState;
use meros_proto::v1::container_info::{DockerInfo, Type};
use meros_proto::v1::task_status::Reason;
use meros_test_kit::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::daemon::{Call, Daemon, exit};
use crate::host::{Host, config, post, shell};
use crate::master::Master;

/// A task in a container of an image, on a network of its own.
fn docker(id: &str) -> v1::TaskInfo {
    let bridge = v1::container_info::docker_info::Network::Bridge as i32;
    let body = DockerInfo {
        image: Some("busybox".to_owned()),
        network: Some(bridge),
        ..DockerInfo::default()
    };
    let container = v1::ContainerInfo {
        r#type: Some(Type::Docker as i32),
        docker: Some(body),
        ..v1::ContainerInfo::default()
    };
    v1::TaskInfo { container: Some(Box::new(container)), ..shell(id, "true") }
}

async fn registered(daemon: &Daemon) -> (Host, Master, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut master = Master::start().await;
    let host = Host::start_with(config(&dir, master.address), daemon.plugins()).await;
    master.admit().await;
    host.until_registered(true).await;
    (host, master, dir)
}

#[tokio::test]
async fn a_docker_task_is_started_by_its_runtime_and_reported_as_mesos_does() {
    let mut daemon = Daemon::start();
    let (host, mut master, _dir) = registered(&daemon).await;
    master.run(docker("t")).await;
    let launch = daemon.launched().await;
    assert_eq!((launch.task.as_str(), launch.command.value()), ("t", "true"));
    assert!(launch.sandbox.is_dir(), "{}", launch.sandbox.display());
    let name = format!("mesos-{}", launch.container);
    let env: Vec<(&str, &str)> = launch.env.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
    assert_eq!(env, [("MESOS_SANDBOX", "/mnt/mesos/sandbox"), ("MESOS_CONTAINER_NAME", &name)]);

    let address: IpAddr = [172, 17, 0, 9].into();
    daemon.started(&launch.container, &[address]);
    let running = master.until(TaskState::TaskRunning).await;
    let networks = running.container_status.expect("a container").network_infos;
    assert_eq!(networks[0].ip_addresses[0].ip_address(), "172.17.0.9");
    let labels = running.labels.expect("a label").labels;
    assert_eq!(labels[0].key(), "Docker.NetworkSettings.IPAddress");
    let containers = host.get("/containers").await.json();
    let one = &containers[0];
    assert_eq!(one["statistics"]["mem_rss_bytes"], 4096, "{one}");
    let shown = &one["status"]["network_infos"][0]["ip_addresses"][0]["ip_address"];
    assert_eq!((shown, &one["status"]["executor_pid"]), (&"172.17.0.9".into(), &4711.into()));

    daemon.exited(&launch.container, 3);
    let end = master.end_of("t").await;
    assert_eq!(
        (end.state(), end.message()),
        (TaskState::TaskFailed, "Container exited with status 3")
    );
    assert!(
        matches!(daemon.call().await, Call::Forget(forgotten) if forgotten == launch.container)
    );
    host.leave(&mut master).await;
    assert!(matches!(daemon.call().await, Call::ShutDown(AtShutdown::End(_))));
}

#[tokio::test]
async fn a_kill_reaches_the_runtime_with_its_grace() {
    let mut daemon = Daemon::start();
    let (host, mut master, _dir) = registered(&daemon).await;
    master.run(docker("t")).await;
    let launch = daemon.launched().await;
    daemon.started(&launch.container, &[]);
    master.until(TaskState::TaskRunning).await;
    master.kill("t").await;
    let Call::Kill(killed, grace) = daemon.call().await else { panic!("not a kill") };
    assert_eq!((killed, grace.as_millis()), (launch.container.clone(), 200));
    daemon.exited(&launch.container, 143);
    assert_eq!(master.end_of("t").await.state(), TaskState::TaskKilled);
    host.leave(&mut master).await;
}

#[tokio::test]
async fn nothing_waits_for_a_silent_daemon_and_what_it_kept_is_reported_once_it_answers() {
    let mut daemon = Daemon::start();
    let (host, mut master, dir) = registered(&daemon).await;
    let mut containers = Vec::new();
    for id in ["ended", "runs", "lost"] {
        master.run(docker(id)).await;
        let launch = daemon.launched().await;
        daemon.started(&launch.container, &[]);
        master.until(TaskState::TaskRunning).await;
        containers.push(launch.container);
    }
    host.shut_down().await;
    assert!(matches!(daemon.call().await, Call::ShutDown(AtShutdown::Keep)));

    daemon.set_answering(false);
    daemon.keep(&containers[0], Recovered::Exited(exit(4)));
    daemon.keep(&containers[1], Recovered::Running { pid: 4712, addresses: Vec::new() });
    let host = Host::start_with(config(&dir, master.address), daemon.plugins()).await;
    let registration = master.admit().await;
    assert_eq!(registration.tasks.len(), 3);
    master.run(shell("command", "true")).await;
    assert_eq!(master.end_of("command").await.state(), TaskState::TaskFinished);

    let Call::Recover(mut expected) = daemon.call().await else { panic!("not a recovery") };
    expected.sort();
    let mut sorted = containers.clone();
    sorted.sort();
    assert_eq!(expected, sorted);
    daemon.set_answering(true);
    let mut ends = Vec::new();
    for _ in 0..2 {
        let end = master.status().await;
        ends.push((
            end.task_id.clone().unwrap_or_default().value().to_owned(),
            end.message().to_owned(),
        ));
    }
    ends.sort();
    assert_eq!(ends[0], ("ended".to_owned(), "Container exited with status 4".to_owned()));
    assert_eq!(ends[1].0, "lost", "{ends:?}");
    daemon.exited(&containers[1], 0);
    assert_eq!(master.end_of("runs").await.state(), TaskState::TaskFinished);
    host.leave(&mut master).await;
    while let Ok(call) = tokio::time::timeout(std::time::Duration::ZERO, daemon.call()).await {
        assert!(!matches!(call, Call::Launch(_)), "started twice: {call:?}");
    }
}

#[tokio::test]
async fn checks_run_in_the_container_and_at_its_address() {
    let mut daemon = Daemon::start();
    let (host, mut master, _dir) = registered(&daemon).await;
    let check = |kind: v1::health_check::Type| v1::HealthCheck {
        r#type: Some(kind as i32),
        delay_seconds: Some(0.0),
        interval_seconds: Some(100.0),
        ..v1::HealthCheck::default()
    };
    let command = v1::CommandInfo { value: Some("test -e x".to_owned()), ..Default::default() };
    let by_command =
        v1::HealthCheck { command: Some(command), ..check(v1::health_check::Type::Command) };
    let listener = TcpListener::bind("127.0.0.7:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let tcp = v1::health_check::TcpCheckInfo {
        port: Some(u32::from(address.port())),
        ..Default::default()
    };
    let by_tcp = v1::HealthCheck { tcp: Some(tcp), ..check(v1::health_check::Type::Tcp) };
    for (id, check) in [("command", by_command), ("tcp", by_tcp)] {
        master.run(v1::TaskInfo { health_check: Some(Box::new(check)), ..docker(id) }).await;
        let launch = daemon.launched().await;
        daemon.started(&launch.container, &[address.ip()]);
        master.until(TaskState::TaskRunning).await;
        let looked = master.status().await;
        assert_eq!(looked.reason(), Reason::TaskHealthCheckStatusUpdated);
        assert_eq!(looked.healthy, Some(true), "{id}: {looked:?}");
        if id == "command" {
            let Call::Exec(command) = daemon.call().await else { panic!("not a command") };
            assert_eq!(command.argv, ["/bin/sh", "-c", "test -e x"]);
        }
        daemon.exited(&launch.container, 0);
        master.end_of(id).await;
        assert!(matches!(daemon.call().await, Call::Forget(_)));
    }
    host.leave(&mut master).await;
}

#[tokio::test]
async fn an_executor_in_a_docker_container_runs_its_tasks() {
    let mut daemon = Daemon::start();
    let (host, mut master, _dir) = registered(&daemon).await;
    let v1::TaskInfo { command, container, .. } = docker("t");
    let executor = v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Custom as i32),
        executor_id: Some(v1::ExecutorId { value: Some("e".to_owned()) }),
        command,
        container,
        ..v1::ExecutorInfo::default()
    };
    let executor = Some(Box::new(executor));
    master.run(v1::TaskInfo { executor, command: None, ..shell("t", "") }).await;
    let launch = daemon.launched().await;
    assert_eq!(launch.info.docker.as_ref().expect("an image").image(), "busybox");
    let variable = |name: &str| {
        let mut named = launch.env.iter().rev().filter(|(variable, _)| variable == name);
        named.next().map(|(_, value)| value.clone())
    };
    assert_eq!(variable("MESOS_SANDBOX").as_deref(), Some("/mnt/mesos/sandbox"));
    assert_eq!(variable("MESOS_EXECUTOR_ID").as_deref(), Some("e"));
    assert_eq!(variable("MESOS_AGENT_ENDPOINT"), Some(host.address.to_string()));
    assert_eq!(variable("PATH"), None, "the image has its own");
    daemon.started(&launch.container, &[]);

    let call = |rest: &str| {
        let ids = r#""framework_id":{"value":"m-0000"},"executor_id":{"value":"e"}"#;
        post("/api/v1/executor", "Content-Type: application/json\r\n", &format!("{{{ids},{rest}}}"))
    };
    let mut events = TcpStream::connect(host.address).await.expect("the agent listens");
    let subscribe = call(r#""type":"SUBSCRIBE","subscribe":{}"#);
    events.write_all(subscribe.as_bytes()).await.expect("the agent reads");
    let mut received = String::new();
    while !received.contains(r#""type":"LAUNCH""#) {
        let mut piece = [0; 4096];
        let read = timeout(PATIENCE, events.read(&mut piece)).await.expect("an event in time");
        let length = read.expect("the agent writes");
        assert_ne!(length, 0, "the stream ended: {received}");
        received.push_str(&String::from_utf8_lossy(&piece[..length]));
    }
    let update = r#""type":"UPDATE","update":{"status":{"task_id":{"value":"t"},
        "state":"TASK_FINISHED","source":"SOURCE_EXECUTOR","uuid":"AAAAAAAAAAAAAAAAAAAAAA=="}}"#;
    assert_eq!(host.ask(&call(update)).await.status, 202);
    assert_eq!(master.end_of("t").await.state(), TaskState::TaskFinished);
    daemon.exited(&launch.container, 0);
    host.leave(&mut master).await;
}

#[tokio::test]
async fn an_agent_without_docker_says_what_needs_it() {
    let (host, mut master, _dir) = Host::registered().await;
    let mut task = docker("t");
    task.container.as_mut().and_then(|it| it.docker.as_mut()).expect("it is set").privileged =
        Some(true);
    master.run(task).await;
    let end = master.end_of("t").await;
    // Without namespaces, the agent takes no image at all.
    let (expected, part) = match meros_agent::runs_images() {
        true => ((TaskState::TaskFailed, Reason::ContainerLaunchFailed), "need a Docker daemon"),
        false => ((TaskState::TaskError, Reason::TaskInvalid), "--containerizers=mesos,docker"),
    };
    assert_eq!((end.state(), end.reason()), expected);
    assert!(end.message().contains(part), "{}", end.message());
    host.leave(&mut master).await;
}
