//! The commands for an agent's containers and sandboxes, `port-forward` when an agent is silent, and ages after a failover.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use crate::app_options::shell;
use crate::app_waiting::check;
use crate::cluster::{AWAY, Dev, Role, Roles, registered, subscribed};
use crate::marathon::{deploy, healthy, sleeper};
use crate::process::Process;

#[tokio::test]
async fn containers_are_launched_and_ended_and_an_ended_task_s_sandbox_is_read() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    for (line, code, words) in [
        ("container launch S0 box -e A=seen -- sleep 600", 0, &["box"][..]),
        ("container launch S0 box -- true", 1, &["exists"]),
        ("container launch S0 box.in -- sleep 600", 0, &[]),
        ("containers", 0, &["standalone", "box.in", "nested"]),
        ("container exec S0 box -- printenv A", 0, &["seen"]),
        ("container rm S0 box", 1, &["not terminated"]),
        ("container kill S0 box.in -s TERM", 0, &[]),
        ("container wait S0 box.in", 0, &["143"]),
        ("container kill S0 box", 0, &[]),
        ("container wait S0 box", 0, &["137"]),
        ("container rm S0 box", 0, &[]),
        ("container wait S0 box", 1, &["cannot be found"]),
        ("app run --name a --restart-condition none --cmd 'mkdir d; echo kept >d/f'", 0, &[]),
        ("task files a", 0, &["d/", "stdout"]),
        ("task cat a d/f", 0, &["kept"]),
        ("task cat a d/g", 1, &["has no d/g"]),
    ] {
        check(&shell(&dev, &format!("meros {line}")).await, code, words);
    }
    dev.stop().await;
}

#[tokio::test]
async fn a_slow_sender_of_input_gets_the_refusal_and_no_reset() {
    let roles = Roles::start(1).await;
    let input = json!({"type": "CONTAINER_ID", "container_id": {"value": "gone"}});
    let call = json!({"type": "ATTACH_CONTAINER_INPUT", "attach_container_input": input});
    let first = format!("{}\n{call}", call.to_string().len());
    let pieces = vec![[b' '; 10_000]; 50];
    let head = format!(
        "POST /api/v1 HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: {}\r\n\
         Content-Type: application/recordio\r\nMessage-Content-Type: application/json\r\n\r\n",
        first.len() + pieces.as_flattened().len()
    );
    let mut connection = TcpStream::connect(roles.agents[0].address()).expect("it listens");
    connection.write_all((head + &first).as_bytes()).expect("it is open");
    for piece in pieces {
        tokio::time::sleep(Duration::from_millis(10)).await;
        connection.write_all(&piece).expect("it is still open");
    }
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("it isn't reset");
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
    roles.stop().await;
}

#[tokio::test]
async fn a_forwarded_port_leaves_an_instance_whose_agent_is_silent() {
    let mut roles = Roles::start(0).await;
    for number in 1..=2 {
        let agent = roles.agent(number, &["--anonymous-exec"]).await;
        roles.agents.push(agent);
    }
    registered(&roles.master.api, 2).await;
    let marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let mut app = sleeper("/two", 2);
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    let tasks = deploy(&marathon.api, &app).await;
    let mut forwarder = roles.run(&marathon.address(), "port-forward two :80");
    let address = forwarder.says("Forwarding from ").await;
    let chosen = forwarder.logs("two means ").await;
    let instance = chosen.split('.').nth(1).unwrap();
    let task = tasks.iter().find(|it| it["id"].as_str().unwrap().contains(instance)).unwrap();
    let agent = &roles.agents[usize::from(task["host"] == "127.0.0.2")].process;
    agent.signal(Signal::STOP);
    let mut client = TcpStream::connect(address.split(' ').next().unwrap()).unwrap();
    client.write_all(b"x").unwrap();
    forwarder.logs("two now means ").await;
    agent.signal(Signal::CONT);
    forwarder.terminated().await;
    marathon.stop().await;
    for agent in std::mem::take(&mut roles.agents) {
        agent.stop_allowing(AWAY).await;
    }
    roles.stop_allowing(&[AWAY, &["silent", "heartbeat"]].concat()).await;
}

#[tokio::test]
async fn a_task_s_age_outlasts_a_change_of_its_health_and_the_master_s_restart() {
    let mut roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    subscribed(&roles.master.api).await;
    let mut app = sleeper("/a", 1);
    app["healthChecks"] = json!([{
        "protocol": "COMMAND", "command": {"value": format!("test -e {}", roles.home.join("well"))},
        "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 0,
    }]);
    marathon.api.post("/v2/apps", &app).await.expect(201);
    let age = async |roles: &Roles, least: u64| {
        until("an age", async || {
            let listed = roles.run(&marathon.address(), "task list").ended().await.stdout;
            let age =
                listed.split_whitespace().last().and_then(|it| it.strip_suffix('s')?.parse().ok());
            age.filter(|it: &u64| *it >= least).ok_or(listed)
        })
        .await
    };
    let before = age(&roles, 6).await;
    roles.home.write("well", "");
    healthy(&marathon.api, "a", 1).await;

    let (port, directory) = (roles.master.api.address.port(), roles.home.join("master"));
    roles.master.process.terminated().await;
    let line = format!("master --ip 127.0.0.1 --port {port} --work-dir {directory}");
    roles.master =
        Role::listening(Process::start(&roles.home, &Vec::from_iter(line.split(' ')))).await;
    assert!(age(&roles, 0).await >= before);
    marathon.stop_allowing(&["master"]).await;
    roles.agents.remove(0).stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}
