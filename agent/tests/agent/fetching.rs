//! Commands that bring something along.

use std::path::Path;

use meros_proto::link::{self, from_agent, from_master};
use meros_proto::v1;
use meros_proto::v1::TaskState;
use meros_proto::v1::command_info::Uri;
use meros_proto::v1::task_status::Reason;
use meros_proto::wire::{self, Encoding};

use crate::host::{Host, config, shell};
use crate::master::Master;
use crate::web::{Page, Server};

/// Has a script, a way to it, and a page that never comes.
async fn server() -> Server {
    let pages = [
        ("/found", Page::Text("echo $0 $1")),
        ("/moved", Page::Moved("/found")),
        ("/never", Page::Silence),
    ];
    Server::start(pages).await
}

fn on(server: &Server, path: &str) -> Uri {
    uri(&format!("http://{}{path}", server.address))
}

fn uri(value: &str) -> Uri {
    Uri { value: Some(value.to_owned()), ..Uri::default() }
}

fn bringing(id: &str, command: &str, uris: Vec<Uri>) -> v1::TaskInfo {
    let mut task = shell(id, command);
    task.command.as_mut().expect("a command").uris = uris;
    task
}

async fn written(host: &Host, task: &str, file: &str) -> String {
    let path = format!("/framework/m-0000/executor/{task}/latest/{file}");
    let read = host.get(&format!("/files/read?path={path}&offset=0")).await.json();
    read["data"].as_str().expect("text").to_owned()
}

fn archive(at: &Path) -> Uri {
    let file = std::fs::File::create(at).expect("writable");
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(file, Default::default()));
    let mut header = tar::Header::new_gnu();
    header.set_size(5);
    header.set_mode(0o644);
    tar.append_data(&mut header, "in/note", &b"hello"[..]).expect("writable");
    tar.into_inner().and_then(|packed| packed.finish()).expect("writable");
    uri(&format!("file://{}", at.display()))
}

#[tokio::test]
async fn a_command_finds_what_it_brings_along() {
    let (host, mut master, dir) = Host::registered().await;
    let server = server().await;
    let program = Uri { executable: Some(true), ..on(&server, "/found") };
    let named =
        Uri { output_file: Some("a/b".to_owned()), cache: Some(true), ..on(&server, "/moved") };
    let uris = vec![archive(&dir.path().join("notes.tar.gz")), program, named];
    for task in ["one", "two"] {
        master.run(bringing(task, "cat in/note; ./found x; sh a/b y", uris.clone())).await;
        let end = master.end_of(task).await;
        let log = written(&host, task, "stderr").await;
        assert_eq!(end.state(), TaskState::TaskFinished, "{end:?}\n{log}");
        assert_eq!(written(&host, task, "stdout").await, "hello./found x\na/b y\n", "{log}");
        assert_eq!(log.lines().filter(|line| line.starts_with("Fetched '")).count(), 3, "{log}");
    }
    assert_eq!(server.asked("/moved"), 1, "it is kept for the next");
    assert_eq!(server.asked("/found"), 3);
    let metrics = host.get("/metrics/snapshot").await.json();
    assert_eq!(metrics["containerizer/fetcher/task_fetches_succeeded"], 2.0);
    host.leave(&mut master).await;
}

#[tokio::test]
async fn what_can_not_be_fetched_fails_the_task_with_the_reason() {
    let (host, mut master, _dir) = Host::registered().await;
    let server = server().await;
    let secret = Uri { cache: Some(true), ..uri("file:///nonexistent/x") };
    for (task, uri, why) in [
        ("missing", on(&server, "/missing"), "received HTTP return code 404"),
        ("secret", secret, "open /nonexistent/x: No such file or directory"),
        ("far", uri("hdfs://a/b"), "this agent fetches http, https and files"),
    ] {
        master.run(bringing(task, "true", vec![uri])).await;
        let end = master.end_of(task).await;
        assert_eq!(end.state(), TaskState::TaskFailed, "{end:?}");
        assert_eq!(end.reason(), Reason::ContainerLaunchFailed, "{end:?}");
        let said = end.message();
        let begin = "Failed to launch container: Failed to fetch all URIs for container '";
        assert!(said.starts_with(begin) && said.contains(why), "{said}");
        let log = written(&host, task, "stderr").await;
        assert!(log.starts_with("Failed to fetch '") && log.contains(why), "{log}");
    }
    let metrics = host.get("/metrics/snapshot").await.json();
    assert_eq!(metrics["containerizer/fetcher/task_fetches_failed"], 3.0);
    host.leave(&mut master).await;
}

#[tokio::test]
async fn a_kill_ends_the_fetching() {
    let (host, mut master, _dir) = Host::registered().await;
    let server = server().await;
    master.run(bringing("t", "true", vec![on(&server, "/never")])).await;
    server.until_asked("/never", 1).await;
    master.kill("t").await;
    let end = master.end_of("t").await;
    assert_eq!(
        (end.state(), end.reason()),
        (TaskState::TaskKilled, Reason::TaskKilledDuringLaunch)
    );
    host.leave(&mut master).await;
}

#[tokio::test]
async fn what_an_agent_was_fetching_when_it_went_the_next_one_fetches() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let mut master = Master::start().await;
    let host = Host::start(config(&work_dir, master.address)).await;
    master.admit().await;
    host.until_registered(true).await;
    let server = server().await;
    let uris = vec![on(&server, "/found"), on(&server, "/never")];
    master.run(bringing("t", "sh found x", uris)).await;
    server.until_asked("/never", 1).await;
    host.shut_down().await;
    let host = Host::start(config(&work_dir, master.address)).await;
    master.admit().await;
    server.until_asked("/never", 2).await;
    assert_eq!(server.asked("/found"), 2);
    master.kill("t").await;
    assert_eq!(master.end_of("t").await.state(), TaskState::TaskKilled);
    host.leave(&mut master).await;
}

/// The error, if any.
async fn fetched_ahead(master: &mut Master, uris: Vec<Uri>) -> Option<String> {
    let command = v1::CommandInfo { uris, ..v1::CommandInfo::default() };
    let request = link::Fetch {
        framework_id: "m-0000".into(),
        request_id: "7".into(),
        user: "root".into(),
        command_info: wire::encode(Encoding::Protobuf, &command).into(),
        ..link::Fetch::default()
    };
    master.say(from_master::Message::Fetch(request)).await;
    loop {
        if let from_agent::Message::Fetched(answer) = master.heard().await {
            assert_eq!((&*answer.request_id, answer.unavailable), ("7", false));
            return answer.error;
        }
    }
}

#[tokio::test]
async fn files_that_were_fetched_ahead_go_to_one_task() {
    let (host, mut master, dir) = Host::registered().await;
    let server = server().await;
    let error = fetched_ahead(&mut master, vec![on(&server, "/missing")]).await.unwrap();
    assert!(error.contains("/missing: ") && error.contains("404"), "{error}");

    let program = Uri { executable: Some(true), ..on(&server, "/found") };
    let uris = vec![archive(&dir.path().join("notes.tar.gz")), program];
    assert_eq!(fetched_ahead(&mut master, uris.clone()).await, None);
    for (task, downloads) in [("one", 1), ("two", 2)] {
        master.run(bringing(task, "cat in/note; ./found x", uris.clone())).await;
        assert_eq!(master.end_of(task).await.state(), TaskState::TaskFinished);
        assert_eq!(written(&host, task, "stdout").await, "hello./found x\n");
        assert_eq!(server.asked("/found"), downloads);
    }
    host.leave(&mut master).await;
}
