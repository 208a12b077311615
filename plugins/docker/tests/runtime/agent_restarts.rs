//! An agent that ends at any moment, and the next one that takes over.

use std::time::Duration;

use meros_plugin_api::container_runtime::AtShutdown;
use meros_proto::containers::{ContainerEvent, ExitStatus, Recovered};
use meros_test_kit::until_true;

use crate::agent::{Agent, exit};
use crate::real::{containers, nothing_left, socket};

/// Notes each start outside of its output, writes numbered lines to both streams, and fails.
const COMMAND: &str = "echo started >> $MESOS_SANDBOX/starts; \
    for i in $(seq 60); do echo line $i; echo err $i >&2; sleep 0.02; done; exit 7";

fn lines(word: &str) -> String {
    (1..=60).map(|line| format!("{word} {line}\n")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_starts_at_most_once_whenever_the_agent_ends() {
    let Some(socket) = socket() else { return };
    // From before the first request until the end of the process. A busy daemon takes seconds to
    // start a container, so the later moments count from the start.
    let early = [0, 3, 10, 20, 40, 80, 160, 400].map(|delay| (false, delay));
    for (has_started, delay) in early.into_iter().chain([(true, 0), (true, 500), (true, 2_000)]) {
        let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
        let id = agent.run("a", COMMAND);
        if has_started {
            agent.started().await;
        }
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let mut agent = agent.crash();
        let found = agent.runtime.recover(vec![id.clone()]).await;
        let ended = match found.into_iter().next() {
            // It was never started, and doesn't start any more.
            None => {
                assert!(!has_started, "{delay} ms: a container that had started was lost");
                // The daemon may still make a container that the first agent asked for.
                tokio::time::sleep(Duration::from_secs(2)).await;
                nothing_left(&socket, &agent).await;
                let starts = agent.read("a", "starts");
                assert!(starts.len() <= "started\n".len(), "{delay} ms: {starts}");
                continue;
            }
            Some((found, Recovered::Running { pid, .. })) => {
                assert!(found == id && pid > 0, "{delay} ms");
                agent.exit().await
            }
            Some((_, Recovered::Exited(ended))) => ended,
            Some((_, other)) => panic!("{delay} ms: {other:?}"),
        };
        assert_eq!(ended, exit(ExitStatus::Code(7)), "{delay} ms");
        assert_eq!(agent.read("a", "starts"), "started\n", "{delay} ms");
        assert_eq!(agent.read("a", "stdout"), lines("line"), "{delay} ms");
        assert_eq!(agent.read("a", "stderr"), lines("err"), "{delay} ms");
        agent.runtime.forget(id);
        nothing_left(&socket, &agent).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_that_nobody_expects_are_ended_and_those_of_others_are_not() {
    let Some(socket) = socket() else { return };
    let mut other = Agent::start(&socket, "");
    other.run("b", "exec sleep 600");
    other.started().await;
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    agent.run("running", "exec sleep 600");
    agent.started().await;
    agent.run("ended", "true");
    agent.exit().await;
    let mut agent = agent.crash();
    assert!(agent.runtime.recover(Vec::new()).await.is_empty());
    nothing_left(&socket, &agent).await;
    assert!(agent.is_silent());
    assert!(containers(&socket, &other).contains("Up "));
    other.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&socket, &other).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_run_on_without_an_agent_and_can_be_killed_by_the_next() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "--docker-remove-delay=0secs");
    let id = agent.run("a", "trap 'exit 5' TERM; echo up; while :; do sleep 0.1; done");
    agent.started().await;
    until_true("the trap is set", async || agent.read("a", "stdout") == "up\n").await;
    agent.runtime.shut_down(AtShutdown::Keep).await;
    let mut agent = agent.crash();
    let found = agent.runtime.recover(vec![id.clone()]).await;
    assert!(matches!(&found[..], [(_, Recovered::Running { .. })]), "{found:?}");
    agent.runtime.kill(id.clone(), Duration::from_secs(30));
    let ContainerEvent::Exited { exit: ended, .. } = agent.next().await else {
        panic!("not exited")
    };
    assert_eq!(ended, exit(ExitStatus::Code(5)));
    agent.runtime.forget(id);
    nothing_left(&socket, &agent).await;
}
