//! A daemon that is stopped, killed, paused and started again while containers start, run and end.

use std::time::Duration;

use meros_plugin_api::container_runtime::AtShutdown;
use meros_proto::containers::{ExitStatus, Recovered};
use meros_test_kit::until_true;
use rustix::process::Signal;

use crate::agent::{Agent, exit};
use crate::own_daemon::OwnDaemon;
use crate::real::{nothing_left, socket};

/// Prints numbers until its sandbox has the file `end`. While it has `pause`, the last number goes to `paused`.
const COUNT: &str = "cd $MESOS_SANDBOX; echo started >> starts; i=0; while [ ! -e end ]; do \
    if [ -e pause ]; then echo $i > paused; else i=$((i+1)); echo $i; fi; sleep 0.02; done; exit 9";

/// Kills the daemon while these containers print nothing. It would take a line with it that it has only read.
async fn kill_between_lines(daemon: &mut OwnDaemon, agent: &Agent, names: [&str; 2]) {
    let pauses = names.map(|name| agent.sandbox(name).join("pause"));
    pauses.iter().for_each(|file| std::fs::write(file, "").expect("a new file"));
    let has_arrived = |name: &&str| {
        let last = agent.read(name, "paused");
        !last.is_empty() && agent.read(name, "stdout").ends_with(&last)
    };
    until_true("the last lines have arrived", async || names.iter().all(has_arrived)).await;
    daemon.end(Signal::KILL).await;
    pauses.iter().for_each(|file| std::fs::remove_file(file).expect("it exists"));
}

fn end(agent: &Agent, name: &str) {
    std::fs::write(agent.sandbox(name).join("end"), "").expect("a new file");
}

/// Whether the lines are 1, 2, 3 ... without a gap, and more than `least`.
fn is_complete(output: &str, least: usize) -> bool {
    let lines: Vec<&str> = output.lines().collect();
    lines.len() > least && lines.iter().zip(1..).all(|(line, number)| *line == number.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_outlive_a_daemon_that_lets_them_live() {
    let Some(socket) = socket() else { return };
    let mut daemon = OwnDaemon::start(&socket, &["--live-restore"]).await;
    let mut agent = Agent::start(&daemon.socket(), "--docker-remove-delay=0secs");
    let (on, off) = (agent.run("on", COUNT), agent.run("off", COUNT));
    agent.started().await;
    agent.started().await;
    until_true("there is output", async || agent.read("on", "stdout").lines().count() > 10).await;
    // Nothing reads their output during these waits, and it must not be lost.
    let unread = || tokio::time::sleep(Duration::from_millis(300));
    daemon.end(Signal::TERM).await;
    unread().await;
    daemon.restart().await;
    kill_between_lines(&mut daemon, &agent, ["on", "off"]).await;
    unread().await;
    end(&agent, "off");
    unread().await;
    daemon.restart().await;
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(9)));
    agent.runtime.forget(off);
    end(&agent, "on");
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(9)));
    agent.runtime.forget(on);
    for name in ["on", "off"] {
        let output = agent.read(name, "stdout");
        assert!(is_complete(&output, 10), "{name}: {output}");
        assert_eq!(agent.read(name, "starts"), "started\n");
    }
    nothing_left(&daemon.socket(), &agent).await;
    daemon.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_daemon_that_ends_its_containers_reports_how_they_ended() {
    let Some(socket) = socket() else { return };
    let mut daemon = OwnDaemon::start(&socket, &[]).await;
    let mut agent = Agent::start(&daemon.socket(), "--docker-remove-delay=0secs");
    for (name, signal, command, status) in [
        (
            "stopped",
            Signal::TERM,
            "trap 'exit 5' TERM; echo up; while :; do sleep 0.1; done",
            ExitStatus::Code(5),
        ),
        // Such a daemon kills what has outlived it when it starts again.
        (
            "killed",
            Signal::KILL,
            "trap '' TERM; echo up; while :; do sleep 0.1; done",
            ExitStatus::Signal(9),
        ),
    ] {
        let id = agent.run(name, command);
        agent.started().await;
        until_true("the trap is set", async || agent.read(name, "stdout") == "up\n").await;
        daemon.end(signal).await;
        daemon.restart().await;
        assert_eq!(agent.exit().await, exit(status), "{name}");
        agent.runtime.forget(id);
    }
    nothing_left(&daemon.socket(), &agent).await;
    daemon.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launch_waits_for_a_daemon_and_not_forever() {
    let Some(socket) = socket() else { return };
    let mut daemon = OwnDaemon::start(&socket, &[]).await;
    let mut agent =
        Agent::start(&daemon.socket(), "--docker-remove-delay=0secs --docker-daemon-timeout=4secs");
    let reason = format!("The Docker daemon at {} doesn't answer", daemon.socket().display());

    daemon.end(Signal::TERM).await;
    agent.run("stopped", "true");
    assert_eq!(agent.failure().await, reason);
    let id = agent.run("patient", "exit 4");
    daemon.restart().await;
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(4)));
    agent.runtime.forget(id);

    daemon.signal(Signal::STOP);
    agent.run("paused", "echo started >> $MESOS_SANDBOX/starts");
    assert_eq!(agent.failure().await, reason);
    let id = agent.run("patient-too", "exit 4");
    tokio::time::sleep(Duration::from_millis(500)).await;
    daemon.signal(Signal::CONT);
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(4)));
    agent.runtime.forget(id);
    nothing_left(&daemon.socket(), &agent).await;
    // The daemon may find old requests when it goes on.
    tokio::time::sleep(Duration::from_secs(5)).await;
    nothing_left(&daemon.socket(), &agent).await;
    assert_eq!(agent.read("paused", "starts"), "");
    daemon.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_start_once_when_the_daemon_pauses_at_any_moment() {
    let Some(socket) = socket() else { return };
    let daemon = OwnDaemon::start(&socket, &[]).await;
    let mut agent = Agent::start(
        &daemon.socket(),
        "--docker-remove-delay=0secs --docker-daemon-timeout=12secs",
    );
    for delay in [0, 5, 15, 30, 60, 120, 300] {
        let name = format!("after-{delay}");
        let id =
            agent.run(&name, "echo started >> $MESOS_SANDBOX/starts; echo out; sleep 0.2; exit 6");
        tokio::time::sleep(Duration::from_millis(delay)).await;
        daemon.signal(Signal::STOP);
        tokio::time::sleep(Duration::from_secs(4)).await;
        daemon.signal(Signal::CONT);
        assert_eq!(agent.exit().await, exit(ExitStatus::Code(6)), "{delay} ms");
        agent.runtime.forget(id);
        assert_eq!(agent.read(&name, "starts"), "started\n", "{delay} ms");
        assert_eq!(agent.read(&name, "stdout"), "out\n", "{delay} ms");
    }
    nothing_left(&daemon.socket(), &agent).await;
    daemon.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_that_starts_without_a_daemon_finds_its_containers_later() {
    let Some(socket) = socket() else { return };
    let mut daemon = OwnDaemon::start(&socket, &["--live-restore"]).await;
    let mut agent = Agent::start(&daemon.socket(), "--docker-remove-delay=0secs");
    let id = agent.run("a", COUNT);
    agent.started().await;
    daemon.end(Signal::TERM).await;
    let mut agent = agent.crash();
    let never = crate::agent::id("never-launched");
    let found = agent.runtime.recover(vec![id.clone(), never.clone()]).await;
    assert_eq!(found, [(id.clone(), Recovered::Unknown), (never, Recovered::Unknown)]);
    daemon.restart().await;
    let mut events = [agent.next().await, agent.next().await].map(|event| format!("{event:?}"));
    events.sort();
    assert!(
        events[0].starts_with("LaunchFailed") && events[1].starts_with("Started"),
        "{events:?}"
    );
    end(&agent, "a");
    assert_eq!(agent.exit().await, exit(ExitStatus::Code(9)));
    let output = agent.read("a", "stdout");
    assert!(is_complete(&output, 10), "{output}");
    agent.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&daemon.socket(), &agent).await;
    daemon.finish().await;
}
