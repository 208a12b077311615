//! Who reaches whom in the cluster's networks.

use std::net::TcpListener;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::containers::prints;
use crate::http::{list, text};
use crate::lan::{HUB, Host, Lan, Plan};
use crate::marathon::{deployed, healthy};
use crate::members::{self, SERVE, app, find, gets, member, put, resolve, run, usage};
use crate::process::Process;

/// Gives the port 80 a host port and a virtual address.
pub(crate) fn published(mut app: Value) -> Value {
    let labels = json!({"VIP_0": format!("{}:80", text(&app["id"]))});
    app["container"]["portMappings"] =
        json!([{"containerPort": 80, "hostPort": 0, "labels": labels}]);
    app["container"]["portMappings"][0]["networkNames"] = json!([app["networks"][0]["name"]]);
    app
}

/// In its namespace's network `default`. It names its role, since Marathon may not know a new namespace yet.
fn tenant(id: &str, host: &Host) -> Value {
    let mut app = app(id, host, &["default"]);
    app["role"] = id.split('/').nth(1).into();
    app
}

/// Creates an app, and waits for a task that fails with this message.
async fn fails(lan: &Lan, app: &Value, expected: &str) {
    let (marathon, path) = (&lan.marathon.api, format!("/v2/apps{}", text(&app["id"])));
    marathon.post("/v2/apps", app).await.expect(201);
    until(expected, async || {
        let failure = marathon.get(&path).await["app"]["lastTaskFailure"].clone();
        if failure["message"].to_string().contains(expected) { Ok(()) } else { Err(failure) }
    })
    .await;
    marathon.delete(&format!("{path}?force=true")).await.expect(200);
}

#[tokio::test]
async fn only_members_of_a_common_network_or_a_rule_reach_each_other() {
    let plan = Plan { agents: 2, strangers: 1, ..Plan::default() };
    let Some(lan) =
        members::start(plan, &[("front", false), ("back", false), ("closed", true)]).await
    else {
        return;
    };
    let [near, far] = &lan.hosts[..] else { unreachable!() };
    let web = run(&lan, &app("/web", near, &["front"])).await;
    let api = run(&lan, &app("/api", far, &["front", "back", "closed"])).await;
    let cache = run(&lan, &published(app("/cache", near, &["back"]))).await;
    let db = run(&lan, &published(app("/db", far, &["back"]))).await;
    let vault = run(&lan, &app("/vault", near, &["closed"])).await;
    for (from, to) in [(&web, &api), (&api, &web), (&api, &db), (&cache, &db), (&vault, &api)] {
        from.reaches(to, 81).await;
    }
    for (target, host) in [(&cache, near), (&db, far)] {
        let host_port = (host.address, target.host_ports[0]).into();
        gets(&lan.strangers[0], host_port, &target.app).await;
        let name = format!("{}.marathon.l4lb.thisdcos.directory", &target.app[1..]);
        let virtual_address = (resolve(&lan, "/cache", &name).await, 80).into();
        for way in [host_port, virtual_address] {
            gets(&cache.network, way, &target.app).await;
        }
        for way in [target.at(80), host_port, virtual_address] {
            assert!(!web.connects(way), "{} at {way}", target.app);
        }
        for (from, way, may, kind) in [
            ("/web", host_port, "may not", "host port"),
            ("/api", virtual_address, "may", "virtual address"),
        ] {
            let why = lan.cli(&format!("network why {from} {} {}", way.ip(), way.port())).await;
            let parts =
                [format!("{may} connect to {}", target.app), format!("on 80 by the {kind} {way}")];
            assert!(parts.iter().all(|it| why.contains(it)), "{why}");
        }
    }

    let outside = TcpListener::bind((HUB, 0)).unwrap();
    let outside = outside.local_addr().unwrap();
    until("a way out", async || api.connects(outside).then_some(()).ok_or("none")).await;
    assert!(!vault.connects(outside));

    let rule = json!({"effect": "allow", "from": {"apps": ["/web"]}, "to": {"networks": ["back"]}, "ports": ["81"]});
    put(&lan, "network-rules/debug", rule).await;
    for target in [&cache, &db] {
        web.reaches(target, 81).await;
        assert!(!web.connects(target.at(80)) && !target.connects(web.at(81)));
    }
    lan.leader().await.delete("/objects/network-rules/debug").await.expect(204);
    for target in [&cache, &db] {
        web.loses(target.at(81)).await;
    }

    // The last request is in plain text, and shows that the capture has all before it.
    let arguments =
        ["-l", "-n", "-A", "--immediate-mode", "-i", "wire2", "not", "portrange", "5050-5059"];
    let mut capture = Process::start_program(&lan.home, "tcpdump".as_ref(), &arguments);
    capture.logs("listening on").await;
    web.reaches(&api, 80).await;
    gets(&lan.strangers[0], (far.address, db.host_ports[0]).into(), "/db").await;
    until("the capture", async || capture.stdout().contains("/db\n").then_some(()).ok_or("less"))
        .await;
    assert!(capture.stdout().contains("UDP") && !capture.stdout().contains("/api\n"));
    drop(capture);

    fails(&lan, &app("/lost", near, &["front", "missing"]), "missing").await;
    lan.marathon.api.delete("/v2/apps/db").await.expect(200);
    until("the release of its address", async || {
        let routes = far.shell("ip route show table all");
        let shown = lan.leader().await.get("/networks").await;
        let is_left = routes.contains(&format!("{} ", db.network.address));
        if is_left || list(&shown["members"]).len() > 4 {
            Err(format!("{routes} {shown}"))
        } else {
            Ok(())
        }
    })
    .await;
    members::stop(lan, &[]).await;
}

/// The proxy connects as its host, which may reach every container.
#[tokio::test]
async fn the_proxy_leads_other_networks_only_to_published_ports() {
    let plan = Plan { agents: 1, agent_flags: "--load-balancer proxy", ..Plan::default() };
    let Some(lan) =
        members::start(plan, &[("front", false), ("back", false), ("closed", true)]).await
    else {
        return;
    };
    let host = &lan.hosts[0];
    let mut db = published(app("/db", host, &["back"]));
    let labels = &mut db["container"]["portMappings"][0]["labels"];
    (labels["MEROS_PUBLISH"], labels["MEROS_PUBLISH_LOCAL"]) = ("8088".into(), "8089".into());
    let db = run(&lan, &db).await;
    let web = run(&lan, &app("/web", host, &["front"])).await;
    let vault = run(&lan, &app("/vault", host, &["closed"])).await;

    let public = (host.address, 8088).into();
    gets(&web.network, public, "/db").await;
    assert!(!vault.connects(public));
    gets(host, ([127, 0, 0, 1], 8089).into(), "/db").await;
    // The proxy's other sockets, such as that of the virtual address, are all on the host's loopback.
    let sockets =
        host.shell("ss --no-header --listening --tcp --numeric '( sport = 80 or sport = 8089 )'");
    let own = Vec::from_iter(sockets.lines().filter_map(|it| it.split_whitespace().nth(3)));
    assert!(own.len() >= 2 && own.iter().all(|it| it.starts_with("127.")), "{sockets}");
    for port in [80, 8089, db.host_ports[0]] {
        assert!(!web.connects((host.address, port).into()), "{port}");
    }
    assert!(!web.connects(db.at(80)));
    members::stop(lan, &[]).await;
}

#[tokio::test]
async fn a_pod_a_command_and_a_tenant_are_members_of_their_namespaces_networks() {
    let plan = Plan { agents: 2, agent_flags: "--userns-remap 100000", ..Plan::default() };
    let Some(lan) = members::start(plan, &[]).await else { return };
    let (marathon, [near, far]) = (&lan.marathon.api, &lan.hosts[..]) else { unreachable!() };
    let pod = json!({
        "id": "/pod", "networks": [{"mode": "container", "name": "default"}],
        "scheduling": {"placement": {"constraints": [{"fieldName": "hostname", "operator": "IS", "value": far.address}]}},
        "containers": [{
            "name": "http", "resources": {"cpus": 0.1, "mem": 32}, "image": {"kind": "DOCKER", "id": "busybox"},
            "exec": {"command": {"shell": SERVE}},
        }],
    });
    deployed(marathon, &marathon.post("/v2/pods", &pod).await).await;
    let pod = find(&lan, "/pod").await;

    let mut command = app("/command", near, &["default"]);
    command["cmd"] = "echo /command > index.html; exec busybox httpd -f -h .".into();
    command["container"] = json!({"type": "MESOS", "portMappings": [{"containerPort": 80}]});
    let check = json!({"protocol": "MESOS_HTTP", "port": 80, "intervalSeconds": 1, "delaySeconds": 0, "maxConsecutiveFailures": 0});
    command["healthChecks"] = json!([check]);
    let command = run(&lan, &command).await;
    command.reaches(&pod, 81).await;
    pod.reaches(&command, 80).await;
    healthy(marathon, "/command", 1).await;
    let is_ready = async |app: &str, expected: bool| {
        until(&format!("{app} ready: {expected}"), async || {
            let member = member(&lan, app).await;
            if member["ready"] == expected { Ok(()) } else { Err(member) }
        })
        .await;
    };
    is_ready("/pod", true).await;
    is_ready("/command", true).await;
    lan.cli("exec /command -- rm index.html").await;
    is_ready("/command", false).await;

    put(&lan, "namespaces/shop", json!({"privileges": ["cached-images"]})).await;
    let web = run(&lan, &tenant("/shop/web", near)).await;
    let db = run(&lan, &tenant("/shop/db", far)).await;
    web.reaches(&db, 81).await;
    assert_eq!(member(&lan, "/shop/db").await["networks"], json!(["shop/default"]));
    assert!(!web.connects(pod.at(80)) && !web.connects(command.at(80)) && !pod.connects(db.at(80)));

    put(&lan, "namespaces/ops", json!({"privileges": ["host"]})).await;
    let tool = run(&lan, &tenant("/ops/tool", near)).await;
    assert_eq!(member(&lan, "/ops/tool").await["networks"], json!(["ops/default"]));
    assert!(!tool.connects(pod.at(80)));
    members::stop(lan, &[]).await;
}

#[tokio::test]
async fn dockers_containers_are_members_from_their_first_instruction() {
    if std::env::var_os("MEROS_TEST_DOCKER").is_none() {
        return eprintln!("skipped: MEROS_TEST_DOCKER is not set");
    }
    let plan = Plan { agents: 2, has_docker: true, strangers: 1, ..Plan::default() };
    let Some(mut lan) = members::start(plan, &[("front", false), ("back", false)]).await else {
        return;
    };
    let [docker, other] = &lan.hosts.clone()[..] else { unreachable!() };
    // As Docker does where it manages the rules.
    docker.shell("iptables --policy FORWARD DROP");
    let db = run(&lan, &published(app("/db", other, &["back"]))).await;
    let mut api = published(app("/api", docker, &["front", "back"]));
    api["cmd"] = format!("grep -c 00000000 /proc/net/route > /tmp/routes; {SERVE}").into();
    api["container"]["docker"]["parameters"] = json!([{"key": "hostname", "value": "gopher"}]);
    let api = run(&lan, &api).await;
    let web = run(&lan, &app("/web", docker, &["front"])).await;
    for (from, to) in [(&api, &db), (&db, &api), (&web, &api)] {
        from.reaches(to, 81).await;
    }
    assert!(!web.connects(db.at(81)));
    gets(&lan.strangers[0], (docker.address, api.host_ports[0]).into(), "/api").await;
    let script = "test $(cat /tmp/routes) -gt 0 && cat /proc/1/comm; hostname; hostname -i; get db";
    let expected = format!("httpd gopher {} /db", api.network.address);
    prints(&lan, "/api", script, &expected).await;
    let statistics = &usage(&lan, &member(&lan, "/api").await).await["statistics"];
    assert!(statistics["net_rx_bytes"].as_u64() > Some(0), "{statistics}");

    let link = api.network.shell("ip -o link show eth0");
    lan.agents[0].kill().await;
    db.reaches(&api, 80).await;
    lan.agents[0].start_again(&lan.home).await;
    prints(&lan, "/api", script, &expected).await;
    assert_eq!(api.network.shell("ip -o link show eth0"), link);

    // The image's own command, and a network of the daemon.
    let mut idle = app("/idle", docker, &["front"]);
    idle.as_object_mut().unwrap().remove("cmd");
    crate::marathon::deploy(&lan.marathon.api, &idle).await;
    prints(&lan, "/idle", &format!("cat /proc/1/comm; get {}", web.network.address), "sleep /web")
        .await;
    let socket = lan.home.join("docker/docker.sock");
    docker.shell(&format!("docker -H unix://{socket} network create --subnet 172.29.0.0/24 own"));
    let task = crate::marathon::deploy(&lan.marathon.api, &app("/own", docker, &["own"])).await;
    assert_eq!(task[0]["ipAddresses"][0]["ipAddress"], "172.29.0.2");
    members::stop(lan, &["is no task's"]).await;
}
