//! Containers that do what they should.

use std::time::Duration;

use meros_plugin_api::container_runtime::{AtShutdown, PersistentVolume, VolumeKind};
use meros_proto::containers::{ContainerEvent, ExitStatus, Limits};
use meros_proto::json::from_slice;
use meros_test_kit::until_true;
use serde_json::json;

use crate::agent::{Agent, exit};
use crate::real::{containers, docker, nothing_left, socket};

#[tokio::test(flavor = "multi_thread")]
async fn a_container_writes_to_its_sandbox_and_ends_with_its_status() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let id = agent.run("a", "echo out; echo err >&2; echo own > $MESOS_SANDBOX/file; exit 3");
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(3)));
    assert_eq!(
        ["stdout", "stderr", "file"].map(|file| agent.read("a", file)),
        ["out\n", "err\n", "own\n"].map(str::to_owned)
    );
    // Its end isn't on record yet: the next life of the agent could ask for it.
    assert!(containers(&socket, &agent).contains("Exited (3)"));
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_line_of_much_output_is_lost() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "");
    agent.run("a", "seq 1 500000");
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(0)));
    let expected: String = (1..=500_000).map(|line| format!("{line}\n")).collect();
    assert!(agent.read("a", "stdout") == expected, "the output differs");
    // The daemon's own log is bounded.
    let name = format!("mesos-{}", agent.prepare("a", json!({}), json!({})).container);
    assert!(docker(&socket, &["logs", &name]).len() < 21 << 20);
    agent.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_container_has_its_grace_and_no_more() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let obedient = "trap 'echo bye; exit 5' TERM; echo up; while :; do sleep 0.1; done";
    let stubborn = "trap '' TERM; echo up; while :; do sleep 0.1; done";
    let seconds = Duration::from_secs;
    for (name, command, grace, status) in [
        ("obedient", obedient, seconds(30), ExitStatus::Code(5)),
        ("stubborn", stubborn, seconds(1), ExitStatus::Signal(9)),
        ("at-once", obedient, seconds(0), ExitStatus::Signal(9)),
    ] {
        let id = agent.run(name, command);
        assert!(agent.started().await > 0);
        until_true("the trap is set", async || agent.read(name, "stdout") == "up\n").await;
        agent.runtime.kill(id.clone(), grace);
        assert_eq!(agent.exit().await, exit(status), "{name}");
        agent.runtime.forget(id);
    }
    let id = agent.run("shortened", stubborn);
    agent.started().await;
    agent.runtime.kill(id.clone(), seconds(600));
    agent.runtime.kill(id.clone(), seconds(1));
    agent.runtime.kill(id.clone(), seconds(600));
    assert_eq!(agent.exit().await, exit(ExitStatus::Signal(9)));
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stop_signal_of_a_container_is_used() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let command = json!({"value": "trap 'exit 6' USR1; echo up; while :; do sleep 0.1; done"});
    let id = agent.launch(
        "a",
        command,
        json!({"network": "NONE", "parameters": [{"key": "stop-signal", "value": "SIGUSR1"}]}),
    );
    until_true("the trap is set", async || agent.read("a", "stdout") == "up\n").await;
    agent.runtime.kill(id.clone(), Duration::from_secs(30));
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(6)));
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn volumes_ports_and_addresses_reach_the_container() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let volume = agent.sandbox("volume");
    std::fs::create_dir(&volume).expect("a new directory");
    std::fs::write(volume.join("greeting"), "hello").expect("a new file");
    let port = free_port();
    let docker = json!({
        "network": "BRIDGE",
        "port_mappings": [{"host_port": port, "container_port": 80, "protocol": "tcp"}],
    });
    let mut launch = agent.prepare("a", json!({"value": "cat db/greeting | nc -l -p 80"}), docker);
    launch.command.value = Some("cd $MESOS_SANDBOX && cat db/greeting | nc -l -p 80".to_owned());
    let ports = json!([{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": port, "end": port}]}}]);
    launch.resources = from_slice(ports.to_string().as_bytes()).expect("resources");
    launch.volumes = vec![PersistentVolume {
        directory: volume,
        container_path: "db".into(),
        read_only: true,
        kind: VolumeKind::Agent,
    }];
    let id = launch.container.clone();
    agent.runtime.launch(launch);
    let ContainerEvent::Started { addresses, .. } = agent.next().await else {
        panic!("not started")
    };
    assert_eq!(addresses.len(), 1, "{addresses:?}");
    let mut answer = String::new();
    until_true("the container answers", async || {
        // The port is the daemon's, which takes connections before the container does.
        let Ok(mut stream) = std::net::TcpStream::connect(("127.0.0.1", port)) else {
            return false;
        };
        std::io::Read::read_to_string(&mut stream, &mut answer).is_ok() && !answer.is_empty()
    })
    .await;
    assert_eq!(answer, "hello");
    agent.runtime.kill(id.clone(), Duration::ZERO);
    agent.exit().await;
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_are_raised_and_usage_is_reported() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let id = agent.run("a", "exec sleep 600");
    agent.started().await;
    let limit =
        async || agent.runtime.usage(id.clone()).await.and_then(|usage| usage.mem_limit_bytes);
    assert_eq!(limit().await, Some(64 << 20));
    for (wanted, limited) in [(128, 128), (96, 128)] {
        let limits = Limits {
            cpus: Some(0.2),
            cpus_max: Some(0.5),
            mem_bytes: Some(wanted << 20),
            ..Limits::default()
        };
        agent.runtime.update(id.clone(), limits);
        until_true("the limit is set", async || limit().await == Some(limited << 20)).await;
    }
    let name = format!("mesos-{id}");
    let quota = docker(&socket, &["inspect", "--format", "{{.HostConfig.CpuQuota}}", &name]);
    assert_eq!(quota, "50000");
    let usage = agent.runtime.usage(id.clone()).await.expect("usage");
    assert!(usage.mem_total_bytes > Some(0) && usage.threads == Some(1), "{usage:?}");
    agent.runtime.kill(id.clone(), Duration::ZERO);
    agent.exit().await;
    agent.runtime.forget(id.clone());
    nothing_left(&socket, &agent).await;
    assert_eq!(agent.runtime.usage(id).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_ends_its_containers_leaves_nothing_of_them() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=6hrs");
    let id = agent.run("ended", "true");
    agent.exit().await;
    agent.runtime.forget(id);
    agent.run("running", "exec sleep 600");
    agent.started().await;
    agent.runtime.shut_down(AtShutdown::End(Duration::from_millis(100))).await;
    assert_eq!(containers(&socket, &agent), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_shows_all_characters() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let terminal = json!({"network": "NONE", "parameters": [{"key": "tty", "value": "true"}]});
    let command = r"test -t 1 && printf '\001AAA~~~~AAA'; sleep 1; printf '\002end'";
    let id = agent.launch("a", json!({"value": command}), terminal);
    until_true("the first characters are there", async || !agent.read("a", "stdout").is_empty())
        .await;
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(0)));
    assert_eq!(agent.read("a", "stdout"), "\u{1}AAA~~~~AAA\u{2}end");
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}

/// One that nobody listens on at the moment.
pub(crate) fn free_port() -> u16 {
    let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
    listener.local_addr().expect("an address").port()
}
