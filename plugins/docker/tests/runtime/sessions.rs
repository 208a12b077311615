//! Commands in running containers, and their first processes.

use std::time::Duration;

use bytes::Bytes;
use meros_plugin_api::container_runtime::{AtShutdown, ExecCommand, Output, Session, TerminalSize};
use meros_proto::containers::ExitStatus;
use meros_test_kit::until_true;
use serde_json::json;

use crate::agent::Agent;
use crate::real::{docker, nothing_left, socket};

fn shell(command: &str) -> ExecCommand {
    ExecCommand {
        argv: ["sh", "-c", command].map(str::to_owned).to_vec(),
        env: vec![("GREETING".to_owned(), "hello".to_owned())],
        user: None,
        terminal: None,
    }
}

async fn read(session: &mut Session) -> (String, String) {
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    while let Some(piece) = session.output.recv().await {
        match piece {
            Output::Stdout(bytes) => stdout.extend_from_slice(&bytes),
            Output::Stderr(bytes) => stderr.extend_from_slice(&bytes),
        }
    }
    (String::from_utf8_lossy(&stdout).into_owned(), String::from_utf8_lossy(&stderr).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_talks_and_ends_with_its_status() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "");
    let id = agent.run("a", "exec sleep 600");
    agent.started().await;

    let mut session = agent
        .runtime
        .exec(id.clone(), shell("echo $GREETING; cat; echo no >&2; exit 4"))
        .await
        .expect("a session");
    let input = session.input.take().expect("an input");
    input.send(Bytes::from("you\n")).await.expect("the process reads");
    drop(input);
    assert_eq!(read(&mut session).await, ("hello\nyou\n".to_owned(), "no\n".to_owned()));
    assert_eq!(session.exit.await, Ok(ExitStatus::Code(4)));

    let terminal = ExecCommand {
        terminal: Some(TerminalSize { columns: 91, rows: 17 }),
        ..shell("sleep 0.3; stty size")
    };
    let mut session = agent.runtime.exec(id.clone(), terminal).await.expect("a session");
    assert_eq!(read(&mut session).await.0.trim(), "17 91");

    let resized = ExecCommand {
        terminal: Some(TerminalSize { columns: 91, rows: 17 }),
        ..shell("until [ \"$(stty size 2>&1)\" = '30 100' ]; do sleep 0.1; done; echo resized")
    };
    let mut session = agent.runtime.exec(id.clone(), resized).await.expect("a session");
    session.resize.send(TerminalSize { columns: 100, rows: 30 }).expect("it is open");
    let output = tokio::time::timeout(Duration::from_secs(60), read(&mut session)).await;
    assert_eq!(output.expect("the new size arrives").0.trim(), "resized");

    let refused = agent.runtime.exec(crate::agent::id("nosuch"), shell("true")).await;
    assert!(refused.expect_err("no container").contains("No such container"));
    agent.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_ends_with_its_session() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "");
    let id = agent.run("a", "exec sleep 600");
    agent.started().await;
    let processes = || {
        docker(&socket, &["top", &format!("mesos-{id}"), "-o", "pid,args"])
            .matches("sleep 777")
            .count()
    };
    let session =
        agent.runtime.exec(id.clone(), shell("sleep 777 & sleep 777")).await.expect("a session");
    until_true("the command runs", async || processes() >= 2).await;
    drop(session);
    until_true("the command has ended", async || processes() == 0).await;
    agent.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&socket, &agent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_process_can_be_talked_to() {
    let Some(socket) = socket() else { return };
    let mut agent = Agent::start(&socket, "");
    let interactive =
        json!({"network": "NONE", "parameters": [{"key": "interactive", "value": "true"}]});
    let id = agent.launch("a", json!({"value": "read line; echo got $line; exit 2"}), interactive);
    agent.started().await;
    let mut session = agent.runtime.attach(id).await.expect("a session");
    let input = session.input.take().expect("an input");
    input.send(Bytes::from("it\n")).await.expect("the process reads");
    assert_eq!(read(&mut session).await.0, "got it\n");
    assert_eq!(session.exit.await, Ok(ExitStatus::Code(2)));
    agent.exit().await;
    assert_eq!(agent.read("a", "stdout"), "got it\n");
    agent.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
    nothing_left(&socket, &agent).await;
}
