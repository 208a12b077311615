//! The APIs of master and agent, and the state store.

use std::time::Duration;

use meros_proto::state::change::Action;
use meros_proto::state::state_store_client::StateStoreClient;
use meros_proto::state::{Change, CommitRequest, Delete};
use meros_sdk::state::{Masters, Transaction};
use prost::encoding::encode_varint;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use super::{Input, Meter, capped, input, many};
use crate::cluster::{Role, Roles};
use crate::home::Home;
use crate::scheduler::{Scheduler, user};

const SCHEDULER: &str = "POST /api/v1/scheduler";
const OPERATOR: &str = "POST /api/v1";
const EXECUTOR: &str = "POST /api/v1/executor";
const TOO_MUCH: &str = "too many messages";

/// A protobuf field with a length.
fn field(number: u64, content: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    encode_varint(number << 3 | 2, &mut field);
    encode_varint(content.len() as u64, &mut field);
    [&field, content].concat()
}

/// An ACCEPT with empty operations.
fn operations(count: usize) -> Vec<u8> {
    field(4, &field(2, &[]).repeat(count))
}

fn subscribe(roles: usize, more: &str) -> String {
    let info = r#""user":"u","name":"n","capabilities":[{"type":"MULTI_ROLE"}],"roles":[@]"#;
    let info = many(info, r#""r#""#, roles);
    format!(r#"{{"type":"SUBSCRIBE","subscribe":{{"framework_info":{{{info}}}{more}}}}}"#)
}

async fn master(home: &Home, name: &str) -> Role {
    capped(home, "master", &["--work-dir", &home.join(name)], "/state").await
}

#[tokio::test]
async fn the_master_refuses_calls_past_its_limits_and_takes_those_below_in_bounded_memory() {
    let revive = |count| many(r#"{"revive":{"roles":[@]}}"#, r#""""#, count);
    let quota = |count| {
        let call = r#"{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[@]}}"#;
        many(call, r#"{"role":"r#","limits":{"cpus":{"value":1}}}"#, count)
    };
    let schedule = |count| {
        let window =
            r#"{"windows":[{"unavailability":{"start":{"nanoseconds":1}},"machine_ids":[@]}]}"#;
        many(window, r#"{"hostname":"h#"}"#, count)
    };
    let patterns = many(
        r#","offer_constraints":{"role_constraints":{"r0":{"groups":[{"attribute_constraints":[@]}]}}}"#,
        r#"{"selector":{"attribute_name":"a"},"predicate":{"text_matches":{"regex":"a#"}}}"#,
        1_001,
    );
    // Readers skip an unknown group, here field 100.
    let after_a_group = [&[0xa3, 0x06, 0xa4, 0x06], &operations(100_000)[..]].concat();
    let refused = [
        input(SCHEDULER, operations(100_000), 400, TOO_MUCH),
        input(SCHEDULER, after_a_group, 400, TOO_MUCH),
        input(SCHEDULER, revive(700_000), 400, TOO_MUCH),
        input(SCHEDULER, subscribe(8_001, ""), 400, "8001 roles"),
        input(SCHEDULER, subscribe(1, &patterns), 400, "1001 patterns"),
        input(
            OPERATOR,
            many(r#"{"reserve_resources":{"resources":[@]}}"#, "{}", 99_000),
            400,
            TOO_MUCH,
        ),
        input(OPERATOR, quota(8_001), 400, "8001 roles"),
        input("POST /maintenance/schedule", schedule(40_001), 400, "40001 machines"),
        input("POST /machine/down", many("[@]", "{}", 500_000), 400, TOO_MUCH),
        input("POST /reserve", many("slaveId=a&resources=[@]", "{}", 80_000), 400, TOO_MUCH),
        input("POST /teardown", "a&".repeat(140_000), 413, "larger than"),
    ];
    let most = (6 << 20) / size_of::<meros_proto::v1::offer::Operation>() - 1;
    let admitted = [
        input(SCHEDULER, operations(most), 400, "'type' to be present"),
        input(SCHEDULER, revive(520_000), 400, "'type' to be present"),
        input(OPERATOR, quota(8_000), 200, ""),
        input("POST /maintenance/schedule", schedule(40_000), 200, ""),
        input("POST /teardown", "a&".repeat(131_000), 400, ""),
    ];
    let home = Home::new();
    let refusing = master(&home, "refusing").await;
    for input in refused {
        input.check(&refusing).await;
    }
    for (number, input) in admitted.iter().enumerate() {
        input.check(&master(&home, &number.to_string()).await).await;
    }
}

#[tokio::test]
async fn a_subscribed_scheduler_may_launch_thousands_of_tasks_in_one_call() {
    let home = Home::new();
    let master = master(&home, "master").await;
    let info = json!({"user": user(), "name": "many"});
    let mut scheduler = Scheduler::subscribe(master.api.address, info).await;
    let task = json!({"name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"}});
    let operations = vec![json!({"type": "LAUNCH", "launch": {"task_infos": [task]}}); 3_000];
    let accept = json!({"offer_ids": [{"value": "gone"}], "operations": operations});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    assert_eq!(scheduler.event("UPDATE").await["update"]["status"]["state"], "TASK_LOST");
}

#[tokio::test]
async fn the_agent_refuses_calls_past_its_limits_and_takes_those_below_in_bounded_memory() {
    let roles = Roles::start(0).await;
    let tasks = |count| many(r#"{"subscribe":{"unacknowledged_tasks":[@]}}"#, "{}", count);
    let resources = |count| many(r#"{"launch_container":{"resources":[@]}}"#, "{}", count);
    let most = |size: usize| (6 << 20) / size - 10;
    let inputs: [&[Input]; 2] = [
        &[
            input(EXECUTOR, tasks(300_000), 400, TOO_MUCH),
            input(EXECUTOR, tasks(most(size_of::<meros_proto::v1::TaskInfo>())), 400, "Missing"),
        ],
        &[
            input(OPERATOR, resources(300_000), 400, TOO_MUCH),
            input(
                OPERATOR,
                resources(most(size_of::<meros_proto::v1::Resource>())),
                400,
                "Missing",
            ),
        ],
    ];
    for (number, inputs) in inputs.into_iter().enumerate() {
        let (master, work_dir) = (roles.master.address(), roles.home.join(&number.to_string()));
        let line = ["--master", &master, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
        let agent = capped(&roles.home, "agent", &line, "/state").await;
        for input in inputs {
            input.check(&agent).await;
        }
        agent.stop().await;
    }
}

#[tokio::test]
async fn an_agent_refuses_a_caller_without_a_credential_before_the_body_arrives() {
    let roles = Roles::start(0).await;
    let (master, work_dir) = (roles.master.address(), roles.home.join("agent"));
    let users = roles.home.write("users", "ops s3cret");
    let line = ["--master", &master, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let line = [&line[..], &["--http-credentials", &users, "--authenticate-http-readwrite"]];
    let agent = capped(&roles.home, "agent", &line.concat(), "/state").await;

    let mut stream = TcpStream::connect(agent.address()).await.expect("it listens");
    let head =
        format!("{OPERATOR} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 50000000\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("it reads");
    let mut status = [0; 12];
    let reading = timeout(Duration::from_secs(30), stream.read_exact(&mut status));
    reading.await.expect("it doesn't wait for the body").expect("it answers");
    assert_eq!(&status, b"HTTP/1.1 401");
    drop(stream);
    agent.stop().await;
}

#[tokio::test]
async fn the_state_store_refuses_transactions_past_its_limits_and_shows_its_history() {
    let home = Home::new();
    let master = master(&home, "master").await;
    let store = Masters::new(&[master.address()], "limits", None).expect("an address");
    store.commit(Transaction::new().delete("a")).await.expect("the store has a leader");
    let meter = Meter::start(&master);
    // Not with the SDK: on a busy machine, encoding this takes longer than it waits for an answer.
    let channel = Endpoint::from_shared(format!("http://{}", master.address())).expect("a URL");
    let change = Change { key: "a".into(), expect: None, action: Some(Action::Delete(Delete {})) };
    let changes = vec![change; 600_000];
    let crowd = CommitRequest { namespace: "limits".into(), changes, ..Default::default() };
    let answer = StateStoreClient::new(channel.connect_lazy()).commit(crowd).await;
    let error = answer.expect_err("it has too many changes").to_string();
    assert!(error.contains("more than 16384 fields"), "{error}");
    meter.check(&master, 0, "600,000 changes");

    let value = vec![7; (4 << 20) / 128 - 3];
    for _ in 0..2 {
        let full =
            (100..228).fold(Transaction::new(), |all, n| all.put(n.to_string(), value.clone()));
        store.commit(full).await.expect("it is at the limit");
    }
    meter.check(&master, 4 << 20, "128 changes with 4 MiB");
    let metrics = master.api.get("/metrics/snapshot").await;
    let shown = ["size_bytes", "history_revisions", "history_size_bytes"]
        .map(|name| metrics[format!("state_store/{name}")].as_f64());
    assert_eq!(shown, [4 << 20, 2, 4 << 20].map(|it| Some(f64::from(it))));
}

/// Every ended task makes its framework store something.
#[tokio::test]
async fn the_masters_memory_levels_off_while_the_state_store_is_written() {
    let home = Home::new();
    let master = master(&home, "master").await;
    let store = Masters::new(&[master.address()], "limits", None).expect("an address");
    let (value, mut level) = (vec![7; 60_000], 0);
    for n in 0..1_200 {
        if n == 400 {
            level = super::memory(&master, "VmHWM:");
        }
        store.commit(Transaction::new().put(n.to_string(), value.clone())).await.expect("written");
    }
    let growth = super::memory(&master, "VmHWM:") - level;
    assert!(growth < 16 << 20, "{growth} bytes more after another 48 MB");
}
