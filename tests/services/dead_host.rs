//! A host whose packets are all dropped gets no new connections, long before its tasks are replaced.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use hickory_proto::rr::RecordType;
use meros_test_kit::{PATIENCE, until};
use serde_json::{Value, json};

use crate::balancing::on_host;
use crate::clients::{ask_over, connect, reaches, resolves_to, virtual_address};
use crate::http::{list, text};
use crate::lan::{HUB, Host, Lan, Plan};
use crate::marathon::{deploy, running};

/// Marathon's checks would take the tasks out, too.
fn unchecked(lan: &Lan, id: &str, instances: u32, labels: Value) -> Value {
    let mut app = lan.app(id, instances, labels);
    app["healthChecks"] = json!([]);
    app
}

fn drop_packets(host: &Host, [incoming, outgoing]: [&str; 2]) {
    host.shell(&format!(
        "nft 'add table ip cut; delete table ip cut; table ip cut {{
            chain in {{ type filter hook prerouting priority -400; {incoming} drop; }}
            chain out {{ type filter hook output priority -400; {outgoing} drop; }}
        }}'"
    ));
}

/// When the last connection began that got no prompt answer.
fn last_failure(from: &Host, address: SocketAddr, since: Instant) -> Duration {
    const PROMPT: Duration = Duration::from_millis(300);
    const AVOIDED_WITHIN: Duration = Duration::from_secs(30);
    let ask = || {
        let stream = TcpStream::connect_timeout(&address, PROMPT)?;
        stream.set_read_timeout(Some(PROMPT))?;
        ask_over(&stream)
    };
    let (mut last, mut successes) = (Duration::ZERO, 0);
    from.enter();
    while successes < 60 {
        let began = since.elapsed();
        assert!(began < AVOIDED_WITHIN, "{address} still leads to the dead host");
        (last, successes) = if ask().is_ok() { (last, successes + 1) } else { (began, 0) };
    }
    last
}

/// Waits until the master suspects exactly the tasks on these hosts.
async fn suspects(lan: &Lan, hosts: &[&Host]) {
    let leader = lan.leader().await;
    until("suspects", async || {
        let all = leader.get("/services").await;
        let mut backends = list(&all["services"]).iter().flat_map(|it| list(&it["backends"]));
        let is_on = |backend: &Value| {
            hosts
                .iter()
                .any(|it| text(&backend["address"]).starts_with(&format!("{}:", it.address)))
        };
        if backends.all(|it| it["suspect"] == is_on(it)) { Ok(()) } else { Err(all.clone()) }
    })
    .await;
}

async fn check_dead_host(plan: Plan<'_>) {
    let name = format!("a dead host with {:?}", plan.agent_flags);
    let Some(mut lan) = Lan::start(Plan { agents: 3, ..plan }).await else { return };
    let [client, other, victim] = [0, 1, 2].map(|index| lan.hosts[index].clone());
    let marathon = lan.marathon.api.clone();
    let mut web = unchecked(&lan, "/web", 3, json!({"VIP_0": "front:80", "MEROS_PUBLISH": "8000"}));
    web["constraints"] = json!([["hostname", "UNIQUE"]]);
    let web = deploy(&marathon, &web).await;
    let (lost, kept): (Vec<_>, Vec<_>) =
        web.iter().cloned().partition(|it| it["host"] == victim.address.to_string());
    // Two of its three tasks are on the victim.
    let mut lopsided = Vec::new();
    for (id, instances, host) in [("/few", 1, &other), ("/most", 2, &victim)] {
        let labels = json!({"VIP_0": "lopsided:80", "MEROS_LB_WEIGHT": "1"});
        let app = on_host(unchecked(&lan, id, instances, labels), host.address);
        lopsided.extend(deploy(&marathon, &app).await);
    }
    let (front, uneven) = (
        virtual_address(&client, "front", 80).await,
        virtual_address(&client, "lopsided", 80).await,
    );
    reaches(Some(&client), front, &web).await;
    reaches(Some(&client), uneven, &lopsided).await;
    let open = (0..).map(|_| client.run(|| connect(front)).unwrap());
    let open = open.take(200).find(|it| ask_over(it).unwrap().task == lost[0]["id"]).unwrap();
    let addresses = |hosts: &[&Host]| Vec::from_iter(hosts.iter().map(|it| it.address.to_string()));
    let all = addresses(&[&client, &other, &victim]);

    // Only the masters can't hear the victim, while another agent restarts.
    lan.agents[1].role.process.terminated().await;
    drop_packets(&victim, [&format!("ip saddr {HUB}"), &format!("ip daddr {HUB}")]);
    suspects(&lan, &[&victim]).await;
    lan.agents[1].start_again(&lan.home).await;
    let listed = lan.cli("agents").await;
    let silent = Vec::from_iter(listed.lines().filter(|line| line.contains(" silent ")));
    assert!(silent.len() == 1 && silent[0].contains(&victim.address.to_string()), "{listed}");
    assert!(lan.cli("status").await.contains(" unreachable, 1 silent"));
    let why = lan.cli("app why /web").await;
    assert!(why.contains(&format!("avoids {}:", victim.address)), "{why}");
    reaches(Some(&client), front, &kept).await;
    reaches(Some(&client), uneven, &lopsided).await;
    assert_eq!(ask_over(&open).unwrap().task, lost[0]["id"]);
    resolves_to(&client, "web.marathon.meros.internal.", RecordType::A, &all[..2]).await;
    for peers in ["tasks.web.marathon.meros.internal.", "web.marathon.mesos."] {
        resolves_to(&client, peers, RecordType::A, &all).await;
    }
    resolves_to(&client, "most.marathon.meros.internal.", RecordType::A, &all[2..]).await;
    victim.shell("nft delete table ip cut");
    reaches(Some(&client), front, &web).await;
    resolves_to(&client, "web.marathon.meros.internal.", RecordType::A, &all).await;

    drop_packets(&victim, ["", ""]);
    let (since, published) = (Instant::now(), (other.address, 8_000).into());
    let [front_took, published_took, uneven_took] = std::thread::scope(|scope| {
        let client = &client;
        // A third of these connections are sent to the victim first.
        for _ in 0..24 {
            scope.spawn(move || {
                client.enter();
                let stream =
                    TcpStream::connect_timeout(&published, PATIENCE).expect("another task");
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                ask_over(&stream).expect("an answer");
            });
        }
        [front, published, uneven]
            .map(|address| scope.spawn(move || last_failure(client, address, since)))
            .map(|thread| thread.join().unwrap())
    });
    eprintln!(
        "{name}: last failure after {front_took:.1?} at a virtual address, {published_took:.1?} at a published \
         port, {uneven_took:.1?} with most tasks on it"
    );
    reaches(Some(&client), front, &kept).await;
    reaches(Some(&client), uneven, &lopsided[..1]).await;
    let ids = |tasks: &[Value]| std::collections::BTreeSet::from_iter(crate::marathon::ids(tasks));
    assert_eq!(ids(&running(&marathon, "/web", 3).await), ids(&web), "no task is replaced");

    victim.shell("nft delete table ip cut");
    reaches(Some(&client), uneven, &lopsided).await;
    lan.stop(&[]).await;
}

#[tokio::test]
async fn nftables_and_dns_avoid_a_dead_host_with_three_masters() {
    check_dead_host(Plan { has_standbys: true, ..Plan::default() }).await;
}

#[tokio::test]
async fn the_proxy_and_dns_avoid_a_dead_host() {
    check_dead_host(Plan { agent_flags: "--load-balancer proxy", ..Plan::default() }).await;
}
