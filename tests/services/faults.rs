//! Constant load during changes and failures: no request fails that a task could have answered.

use std::net::SocketAddr;

use hickory_proto::rr::RecordType;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::clients::{Load, ask_over, connect, reaches, resolves_to, virtual_address};
use crate::cluster::registered;
use crate::http::text;
use crate::lan::{HUB, Host, Lan, Plan};
use crate::marathon::{deploy, deployed, healthy, running};

/// Deploys `/web` on all hosts. Returns its tasks, and its virtual address on the first host.
async fn deploy_web(lan: &Lan) -> (Vec<Value>, SocketAddr) {
    // A late answer on a busy machine would withdraw a task, which may be the only one.
    let patient = |app: &mut Value| {
        let check = &mut app["healthChecks"][0];
        (check["intervalSeconds"], check["timeoutSeconds"]) = (4.into(), 3.into());
        check["delaySeconds"] = 1.into();
    };
    deploy_web_with(lan, patient).await
}

/// The same after a change of its definition.
async fn deploy_web_with(lan: &Lan, change: fn(&mut Value)) -> (Vec<Value>, SocketAddr) {
    let mut app = lan.app(
        "/web",
        lan.hosts.len() as u32,
        json!({"VIP_0": "web:80", "MEROS_PUBLISH": "8000"}),
    );
    app["constraints"] = json!([["hostname", "GROUP_BY", lan.hosts.len().to_string()]]);
    change(&mut app);
    let tasks = deploy(&lan.marathon.api, &app).await;
    for host in &lan.hosts {
        reaches(None, (host.address, 8_000).into(), &tasks).await;
    }
    (tasks, virtual_address(&lan.hosts[0], "web", 80).await)
}

/// A task whose last health check under the old leader has timed out would stay withdrawn while its agent is away.
fn check_only_at_start(app: &mut Value) {
    app["healthChecks"] = json!([]);
    app["readinessChecks"] =
        json!([{"portName": "http", "intervalSeconds": 2, "timeoutSeconds": 1}]);
}

fn except(tasks: &[Value], host: &Host) -> Vec<Value> {
    tasks.iter().filter(|task| task["host"] != host.address.to_string()).cloned().collect()
}

/// On a busy machine, withdrawing a task from all hosts can take longer than the default of a second.
const KILL_DELAY: &str = "--kill-delay 3secs";

async fn check_changes(agent_flags: &str) {
    let plan =
        Plan { agents: 3, agent_flags: &format!("{KILL_DELAY} {agent_flags}"), ..Plan::default() };
    let Some(lan) = Lan::start(plan).await else { return };
    let (marathon, host) = (&lan.marathon.api, &lan.hosts[0]);
    let (_, address) = deploy_web(&lan).await;
    let loads =
        [Load::start(Some(host), address), Load::start(None, (lan.hosts[2].address, 8_000).into())];
    let over_capacity = json!({"minimumHealthCapacity": 1, "maximumOverCapacity": 0.4});
    for change in [
        json!({"labels": {"version": "2"}, "constraints": [], "upgradeStrategy": over_capacity}),
        json!({"instances": 6}),
        json!({"instances": 1}),
        json!({"labels": {"version": "3"}, "upgradeStrategy": {"maximumOverCapacity": 1}}),
        json!({"instances": 3, "constraints": [["hostname", "MAX_PER", "2"]]}),
    ] {
        deployed(marathon, &marathon.put("/v2/apps/web", &change).await).await;
    }

    let old = running(marathon, "/web", 3).await;
    let change = json!({"rollout": {"blueGreen": true}, "constraints": []});
    let update = marathon.put("/v2/apps/web", &change).await;
    until("the switch to wait", async || {
        let all = marathon.get("/v2/deployments?embed=paused").await;
        if all[0]["paused"][0]["app"] == "/web" { Ok(()) } else { Err(all) }
    })
    .await;
    reaches(Some(host), address, &old).await;
    lan.cli("deployments resume web").await;
    deployed(marathon, &update).await;

    let tasks = running(marathon, "/web", 3).await;
    lan.cli(&format!("agent drain {}", text(&tasks[0]["host"]))).await;
    until("the drained task's successor", async || match running(marathon, "/web", 3).await {
        now if now.iter().all(|task| task["host"] != tasks[0]["host"]) => Ok(()),
        now => Err(json!(now)),
    })
    .await;
    healthy(marathon, "web", 3).await;
    reaches(Some(host), address, &running(marathon, "/web", 3).await).await;
    loads
        .into_iter()
        .for_each(|load| load.assert_no_failure("updates, scaling, blue-green and a drain"));

    // Only the connections that the kernel sends there before the master knows are lost.
    let load = Load::start(Some(host), address);
    let victim = running(marathon, "/web", 3).await.remove(0);
    let marker = format!("MESOS_TASK_ID={}", text(&victim["id"]));
    crate::lan::shell(&format!(
        "kill -9 $(grep -lzsxF {marker} /proc/[0-9]*/environ | cut -d/ -f3)"
    ));
    until("the killed task's successor", async || match running(marathon, "/web", 3).await {
        now if now.iter().all(|task| task["id"] != victim["id"]) => Ok(()),
        now => Err(json!(now)),
    })
    .await;
    reaches(Some(host), address, &running(marathon, "/web", 3).await).await;
    let failures = load.stop("a killed task");
    assert!(failures.len() <= if agent_flags.is_empty() { 20 } else { 1 }, "{failures:?}");
    lan.stop(&[]).await;
}

#[tokio::test]
async fn nftables_loses_no_request_in_planned_changes() {
    check_changes("").await;
}

#[tokio::test]
async fn the_proxy_loses_no_request_in_planned_changes() {
    check_changes("--load-balancer proxy").await;
}

#[tokio::test]
async fn routing_survives_restarts_and_a_master_with_an_incomplete_table() {
    let Some(mut lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let (tasks, address) = deploy_web_with(&lan, check_only_at_start).await;
    let [host, other] = [0, 1].map(|index| lan.hosts[index].clone());
    let both = [&host, &other].map(|it| it.address.to_string());
    resolves_to(&host, "web.marathon.mesos.", RecordType::A, &both).await;
    let open = Vec::from_iter((0..8).map(|_| host.run(|| connect(address)).unwrap()));
    let before = Vec::from_iter(open.iter().map(|stream| ask_over(stream).unwrap()));
    let loads =
        [Load::start(Some(&host), address), Load::start(None, (host.address, 8_000).into())];

    // The first agent returns while there is no master, and then one that lacks the other agent.
    lan.agents[1].kill().await;
    lan.masters[0].kill().await;
    lan.agents[0].role.process.terminated().await;
    lan.agents[0].start_again(&lan.home).await;
    resolves_to(&host, "web.marathon.mesos.", RecordType::A, &both).await;
    assert_eq!(virtual_address(&host, "web", 80).await, address);
    lan.masters[0].start_again(&lan.home).await;
    lan.agents[0].role.process.logs("the kernel balances connections").await;
    registered(&lan.masters[0].role.api, 1).await;
    reaches(Some(&host), address, &tasks).await;
    resolves_to(&host, "web.marathon.mesos.", RecordType::A, &both).await;

    lan.agents[0].kill().await;
    reaches(Some(&host), address, &tasks).await;
    lan.agents[0].start_again(&lan.home).await;
    lan.agents[0].role.process.logs("the kernel balances connections").await;
    assert_eq!(Vec::from_iter(open.iter().map(|stream| ask_over(stream).unwrap())), before);

    // What the master learns of the other agent ends the wait for it.
    let agent = text(&except(&tasks, &host)[0]["slaveId"]).to_owned();
    lan.marathon.process.signal(Signal::STOP);
    let gone =
        json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": agent}}});
    lan.masters[0].role.api.post("/api/v1", &gone).await.expect(200);
    reaches(Some(&host), address, &except(&tasks, &other)).await;
    lan.marathon.process.signal(Signal::CONT);
    loads.into_iter().for_each(|load| load.assert_no_failure("restarts of agents and master"));
    lan.agents.pop();
    lan.hosts.pop();
    lan.stop(&[]).await;
}

/// A change of the rules has that effect on a packet that is passing them.
#[tokio::test]
async fn a_connection_that_matches_nothing_at_first_still_reaches_a_task() {
    let Some(mut lan) = Lan::start(Plan { agents: 1, ..Plan::default() }).await else { return };
    let (tasks, address) = deploy_web_with(&lan, check_only_at_start).await;
    let host = lan.hosts[0].clone();
    lan.agents[0].role.process.logs("the kernel balances connections").await;

    lan.agents[0].kill().await;
    host.shell("for chain in incoming own; do nft flush chain ip meros_services_5051 $chain; done");
    reaches(Some(&host), address, &tasks).await;
    reaches(None, (host.address, 8_000).into(), &tasks).await;
    lan.agents[0].start_again(&lan.home).await;
    lan.agents[0].role.process.logs("the kernel balances connections").await;
    lan.stop(&[]).await;
}

#[tokio::test]
async fn a_failover_loses_no_request_and_changes_go_on() {
    let plan = Plan { agents: 3, has_standbys: true, agent_flags: KILL_DELAY, ..Plan::default() };
    let Some(mut lan) = Lan::start(plan).await else { return };
    let (tasks, address) = deploy_web_with(&lan, check_only_at_start).await;
    let host = lan.hosts[0].clone();
    let loads = [
        Load::start(Some(&host), address),
        Load::start(None, (lan.hosts[1].address, 8_000).into()),
    ];
    // Balancers avoid the tasks of one silent agent after a few seconds, but keep those of most while they answer.
    for agent in &mut lan.agents[1..] {
        agent.kill().await;
    }
    lan.masters[0].kill().await;
    let leader = lan.leader().await.clone();
    registered(&leader, 1).await;
    resolves_to(
        &host,
        "_leader._tcp.mesos.",
        RecordType::SRV,
        &[format!("0 1 {} leader.mesos.", leader.address.port())],
    )
    .await;
    // A name that no agent watched: the standby kept the tasks of the agents that are still away.
    let all = Vec::from_iter(lan.hosts.iter().map(|it| it.address.to_string()));
    resolves_to(&host, "web.marathon.slave.mesos.", RecordType::A, &all).await;
    reaches(Some(&host), address, &tasks).await;

    for agent in &mut lan.agents[1..] {
        agent.start_again(&lan.home).await;
    }
    registered(&leader, 3).await;
    let marathon = &lan.marathon.api;
    let change = json!({"labels": {"version": "2"}, "constraints": []});
    deployed(marathon, &marathon.put("/v2/apps/web", &change).await).await;
    let tasks = running(marathon, "/web", 3).await;
    for host in &lan.hosts {
        reaches(Some(host), virtual_address(host, "web", 80).await, &tasks).await;
    }
    loads.into_iter().for_each(|load| load.assert_no_failure("a failover and an update"));
    lan.stop(&[]).await;
}

#[tokio::test]
async fn a_partitioned_host_keeps_its_table_and_is_withdrawn_until_it_returns() {
    let master_flags = "--agent-ping-timeout 1secs --max-agent-ping-timeouts 4";
    let Some(lan) = Lan::start(Plan { agents: 2, master_flags, ..Plan::default() }).await else {
        return;
    };
    let [host, cut_off] = &lan.hosts[..] else { unreachable!() };
    let (tasks, address) = deploy_web(&lan).await;
    let never = json!({"unreachableStrategy": "disabled"});
    deployed(&lan.marathon.api, &lan.marathon.api.put("/v2/apps/web", &never).await).await;
    let tasks = running(&lan.marathon.api, "/web", tasks.len() as u64).await;
    let own = virtual_address(cut_off, "web", 80).await;
    reaches(Some(cut_off), own, &tasks).await;
    let loads = [Load::start(Some(host), address), Load::start(Some(cut_off), own)];

    cut_off.shell(&format!(
        "nft 'table ip cut {{ chain in {{ type filter hook input priority 0; ip saddr {HUB} tcp sport 5050 drop; }}; }}'"
    ));
    reaches(Some(host), address, &except(&tasks, cut_off)).await;
    reaches(Some(cut_off), own, &tasks).await;
    cut_off.shell("nft delete table ip cut");
    for (host, address) in [(host, address), (cut_off, own)] {
        reaches(Some(host), address, &tasks).await;
    }
    loads.into_iter().for_each(|load| load.assert_no_failure("a partition from the master"));
    lan.stop(&[]).await;
}
