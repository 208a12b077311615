//! The masters' side of networks across hosts, and `meros network`. The agents are real, and the test speaks for them.

use std::net::Ipv4Addr;

use futures_util::stream;
use meros_networks::{View, net_of};
use meros_proto::networks::networks_client::NetworksClient;
use meros_proto::networks::{Condition, Member, Report, Tunnel, Update};
use meros_runtime::tls::connect::MasterConnector;
use meros_test_kit::{PATIENCE, until, within_patience};
use serde_json::json;
use tokio::sync::mpsc;
use tonic::{Code, Status, Streaming};

use crate::app_waiting::check;
use crate::certificates::{agent, id_of, identity, master};
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::list;
use crate::secret_tasks::meros;

/// An agent's stream.
struct Host {
    reports: mpsc::UnboundedSender<Report>,
    updates: Streaming<Update>,
    sequence: u64,
    view: View,
}

impl Host {
    /// With the certificate in the folder `holder`.
    async fn join(home: &Home, master: &Role, holder: &str, first: Report) -> Result<Self, Status> {
        let connector = MasterConnector::new(Some(identity(home, holder).into()));
        let channel = connector.connect(&master.address(), PATIENCE).await.expect("it listens");
        let (reports, mut queue) = mpsc::unbounded_channel();
        reports.send(Report { sequence: 1, ..first }).expect("the queue is there");
        let requests = stream::poll_fn(move |context| queue.poll_recv(context));
        let updates = NetworksClient::new(channel).join(requests).await?.into_inner();
        let mut host = Self { reports, updates, sequence: 1, view: View::default() };
        host.acknowledgement().await;
        Ok(host)
    }

    /// Returns the reasons of the refusals.
    async fn report(&mut self, report: Report) -> Vec<String> {
        self.sequence += 1;
        self.reports.send(Report { sequence: self.sequence, ..report }).expect("it is open");
        self.acknowledgement().await
    }

    async fn may_rotate(&mut self, peer: &str) -> bool {
        self.sequence += 1;
        let (sequence, known_hosts) = (self.sequence, vec![peer.to_owned()]);
        let report = Report { sequence, known_hosts, asks_for_rotation: true, ..Report::default() };
        self.reports.send(report).expect("it is open");
        let mut is_allowed = false;
        loop {
            let update = self.next().await.expect("the stream is open");
            is_allowed |= update.may_rotate;
            if update.acknowledged == sequence {
                return is_allowed;
            }
        }
    }

    async fn acknowledgement(&mut self) -> Vec<String> {
        loop {
            let update = self.next().await.expect("the stream is open");
            if update.acknowledged == self.sequence {
                return update.refusals.into_iter().map(|it| it.reason).collect();
            }
        }
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&View) -> bool) {
        let reading = async {
            while !holds(&self.view) {
                self.next().await.expect("the stream is open");
            }
        };
        within_patience(what, reading).await;
    }

    async fn next(&mut self) -> Result<Update, Status> {
        let update = within_patience("an update", self.updates.message()).await?;
        let update = update.expect("it ends with a status");
        self.view.apply(update.clone(), &mut Vec::new());
        Ok(update)
    }

    fn subnets(&self) -> Vec<String> {
        self.view.assignment().subnets.iter().filter_map(net_of).map(|it| it.to_string()).collect()
    }
}

fn first(id: &str, port: u32) -> Report {
    let tunnel = Some(Tunnel { address: Ipv4Addr::LOCALHOST.into(), port, ..Tunnel::default() });
    Report { host: id.to_owned(), reset: true, tunnel, subnets_wanted: 1, ..Report::default() }
}

fn member(last: u8, app: &str, network: &str) -> Report {
    let member = Member {
        address: Ipv4Addr::new(10, 200, 0, last).into(),
        namespace: "default".to_owned(),
        networks: vec![format!("default/{network}")],
        app: format!("/{app}"),
        task: format!("{app}.1"),
        ..Member::default()
    };
    Report { members: vec![member], ..Report::default() }
}

#[tokio::test]
async fn hosts_learn_whom_their_members_may_reach_and_forget_a_removed_agent() {
    let (home, pool) = (Home::new(), ["--network-pool", "10.200.0.0/25"]);
    let (mut master, [_, token]) = master(&home, &pool).await;
    let join = ["--master", &master.address(), "--join", &token];
    let agents = [agent(&home, "a", &join).await, agent(&home, "b", &join).await];
    let (id_a, id_b) = (id_of(&home, "a").await, id_of(&home, "b").await);
    let run = async |master: &Role, line: &str, code, words: &[&str]| {
        check(&meros(&home, &master.api, line).await, code, words);
    };
    let refusal = async |master: &Role, holder, id| {
        Host::join(&home, master, holder, first(id, 9)).await.err().map(|it| it.code())
    };
    assert_eq!(refusal(&master, "b", &id_a).await, Some(Code::PermissionDenied));
    let mut a = Host::join(&home, &master, "a", first(&id_a, 1)).await.unwrap();
    let mut b = Host::join(&home, &master, "b", first(&id_b, 2)).await.unwrap();
    assert_eq!([a.subnets(), b.subnets()], [["10.200.0.0/26"], ["10.200.0.64/26"]]);

    assert_eq!(
        b.report(member(66, "db", "back")).await,
        ["there is no network back in namespace default"]
    );
    run(&master, "network create back --internal", 0, &["is created"]).await;
    assert!(b.report(member(3, "db", "back")).await[0].contains("none of the agent's subnets"));
    assert!(b.report(member(66, "db", "back")).await.is_empty());
    assert!(a.report(member(2, "web", "default")).await.is_empty());
    assert!(a.view.peers().is_empty());
    run(&master, "network inspect back", 0, &["10.200.0.66", "db.1"]).await;
    registered(&master.api, 2).await;
    let listed = master.api.get("/slaves").await;
    let host = format!("  {}  ", listed["slaves"][0]["hostname"].as_str().unwrap());
    for line in ["network inspect default/back", "network hosts"] {
        run(&master, line, 0, &["HOST", &id_b, &host]).await;
    }
    run(&master, "network rm back", 1, &["has members: db.1"]).await;
    run(&master, "network why web db 5432", 0, &["may not", "no common network"]).await;
    run(&master, "network why db.1 192.0.2.1 443", 0, &["only in internal networks"]).await;
    run(&master, "network why web 127.0.0.1 80", 1, &["each container's own"]).await;
    run(&master, "network why web dc 80", 1, &["'dc' has no container", "or an IPv4 address"])
        .await;
    run(&master, "network why web db.marathon.meros.internal 53/UDP", 0, &["to /db"]).await;
    let line = "network rule create sql --from /web,default,192.0.2.0/24 --to back -p 5432,53/UDP";
    let created = meros(&home, &master.api, line).await;
    assert_eq!((created.code, &*created.stderr), (Some(0), ""));
    run(&master, "network why web 10.200.0.66 5432", 0, &["the rule default/sql allows"]).await;
    run(&master, "network why web db 5432/udp", 0, &["may not"]).await;
    for host in [&mut a, &mut b] {
        host.until("the other's member", |it| (it.members().len(), it.rules().len()) == (1, 1))
            .await;
    }

    assert!(a.may_rotate(&id_b).await);

    let warnings = [
        "--from web selects nothing now: there is no such network; did you mean '/web'?",
        "--from /web/ selects nothing now",
        "--from 10.200.0.0/26 selects nothing: it lies in the pool 10.200.0.0/25",
        "--to Back selects nothing now: there is no such network; did you mean 'back'?",
    ];
    let line = "network rule create typos --from web,/web/,10.200.0.0/26 --to Back";
    run(&master, line, 0, &warnings).await;
    run(&master, "network rule rm typos", 0, &[]).await;

    let condition = Some(Condition {
        problems: vec!["the port is blocked".into()],
        mtu: 1_420,
        ..Condition::default()
    });
    a.report(Report { subnets_wanted: 2, condition, ..Report::default() }).await;
    assert!(a.view.assignment().shortage.contains("no free subnet"));
    let (show, problems) = (format!("agent show {id_a}"), ["no free subnet", "port is blocked"]);
    for line in ["network hosts", &show, "status --marathon 127.0.0.1:0 --batch 127.0.0.1:0"] {
        run(&master, line, 0, &problems).await;
    }
    run(&master, "network pool rm default", 1, &["agents have subnets"]).await;
    run(&master, "network pool add more 10.201.0.0/26", 0, &[]).await;
    a.until("a subnet of the new pool", |it| it.assignment().shortage.is_empty()).await;

    // The next leader has the subnets, and leaves a host's copy of the other as it is.
    let port = master.api.address.port().to_string();
    master.stop().await;
    let line = [&["--work-dir", "master", "--port", &port], &pool[..]].concat();
    master = Role::start(&home, "master", &line).await;
    let known_hosts = vec![id_b.clone()];
    let again =
        Report { members: member(2, "web", "default").members, known_hosts, ..first(&id_a, 1) };
    let copy = a.view.to_update();
    a = Host::join(&home, &master, "a", again).await.unwrap();
    assert_eq!(a.subnets(), ["10.200.0.0/26", "10.201.0.0/26"]);
    a.view.apply(Update { peers: copy.peers, ..Update::default() }, &mut Vec::new());
    a.report(Report { subnets_wanted: 3, ..Report::default() }).await;
    assert!(a.view.peers().contains_key(&id_b));
    assert!(!a.may_rotate(&id_b).await, "the other wouldn't learn a new key");

    registered(&master.api, 2).await;
    let gone = json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": id_b}}});
    assert_eq!(master.api.post("/api/v1", &gone).await.status, 200);
    a.until("the removed agent's subnet", |it| it.assignment().subnets.len() == 3).await;
    assert!(a.view.peers().is_empty() && a.view.members().is_empty());
    assert!(refusal(&master, "b", &id_b).await.is_some());
    run(&master, "network rm default/back", 0, &["is removed"]).await;
    let [agent_a, mut agent_b] = agents;
    agent_b.process.ended().await;
    agent_a.stop_allowing(AWAY).await;
    let hosts = async || match master.api.get("/objects/network-hosts").await {
        hosts if hosts == json!([]) => Ok(()),
        hosts => Err(hosts),
    };
    until("the subnets of the agent that has left", hosts).await;
    while a.next().await.is_ok() {}
    master.stop_allowing(&["gone"]).await;
}

#[tokio::test]
async fn pools_networks_and_rules_are_checked() {
    let roles = Roles::start(0).await;
    for (line, code, words) in [
        ("network create early", 0, "the cluster has no pool"),
        ("network create Front", 1, "up to 63 of a-z and 0-9"),
        ("network create my.net", 1, "up to 63 of a-z and 0-9"),
        ("network create host", 1, "is reserved"),
        ("network create a --driver macvlan", 1, "spans all hosts"),
        ("network create a --subnet 10.1.0.0/24", 1, "network pool add"),
        ("network create my_net-1 --driver overlay", 0, "is created"),
        ("network rm default", 1, "can't be removed"),
        ("network rule create a --from early --to 192.0.2.1", 1, "only with --limit-out"),
        ("network pool add a 10.200.0.1/16", 1, "begins at 10.200.0.0/16"),
        ("network pool add a 10.200.0.0/16", 0, "is added"),
        ("network pool add b 10.0.0.0/8", 1, "overlaps 10.200.0.0/16"),
        ("network pool add b 10.201.0.0/16 --unencrypted", 0, "stays encrypted"),
        ("network pool ls", 0, "10.201.0.0/16"),
        ("network pool rm b", 0, "is removed"),
        ("namespace create shop --limit networks:1,network-rules:1", 0, ""),
        ("network create default -n shop", 1, "is built in"),
        ("network create front -n shop", 0, "network front in namespace shop"),
        ("network create back -n shop", 1, "networks:1"),
        ("networks -n shop -q", 0, "default\nfront\n"),
        ("network rule create a -n shop --from front --to default/early", 1, "namespace default"),
        ("network rule create a --from early --to /shop/web", 1, "namespace shop"),
        ("network rule create a -n shop --from 10.1.1.256 --to front", 1, "no range"),
        ("network rule create a -n shop --from front --to 192.0.2.1 --limit-out", 0, "created"),
        ("network rule create b -n shop --from front --limit-out", 1, "network-rules:1"),
        ("network rule ls", 0, "192.0.2.1/32"),
        ("network inspect default -n shop", 0, "no members"),
    ] {
        check(&meros(&roles.home, &roles.master.api, line).await, code, &[words]);
    }
    let master = &roles.master.api;
    let subnets = json!({"spec": {"subnets": ["10.200.0.0/26"]}});
    assert_eq!(master.put("/objects/network-hosts/a", &subnets).await.status, 409);
    master.put("/objects/namespaces/shop", &json!({"spec": {"removing": true}})).await.expect(200);
    master.delete("/objects/namespaces/shop").await.expect(204);
    assert_eq!(master.get("/objects/network-rules").await, json!([]));
    assert_eq!(master.get("/objects/networks?namespace=shop").await, json!([]));
    roles.stop().await;

    let home = Home::new();
    let line = ["--work-dir", "master", "--advertise-ip", "192.0.2.7"];
    let master = Role::start(&home, "master", &line).await;
    let spec = json!({"spec": {"cidr": "192.0.2.0/24"}});
    let answer = master.api.put("/objects/network-pools/a", &spec).await;
    assert!(answer.status == 409 && answer.text.contains("the master at 192.0.2.7"), "{answer:?}");
    master.stop().await;
}

#[tokio::test]
async fn simulated_agents_open_all_streams() {
    let home = Home::new();
    let (master, [_, token]) = master(&home, &["--network-pool", "10.200.0.0/24"]).await;
    let flags =
        ["--master", &master.address(), "--join", &token, "--simulate=3", "--simulate-streams"];
    let mut agents = agent(&home, "simulated", &flags).await;
    for name in ["networks", "volumes", "CSI", "endpoints"] {
        agents.process.logs(&format!("has its stream of {name}")).await;
    }
    until("three hosts with a subnet", async || {
        let shown = master.api.get("/networks").await;
        let hosts = list(&shown["hosts"]).iter();
        let joined = hosts.filter(|it| it["connected"] == true && it["subnets"][0].is_string());
        if joined.count() == 3 { Ok(()) } else { Err(shown) }
    })
    .await;
}
