//! Networks of Debian's CNI plugins, and of one that hangs.

use std::fs;
use std::path::Path;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::apps::web;
use crate::home::Home;
use crate::host::{ADDRESS, Host, assert_contains, enter, mesos, shell, with};
use crate::http::{list, text};
use crate::marathon::{deploy, deployed, ids, running};
use crate::namespaces::{create, failure};

const PLUGINS: &str = "/usr/lib/cni";
/// The attachment of a container that had 10.7.0.2 in `blue`.
const SAMPLE: &str = include_str!("../formats/0.3.0/cni-attachment.json");

/// `None` skips the test.
fn enter_with_plugins() -> Option<Home> {
    if !Path::new(PLUGINS).exists() {
        eprintln!("skipped: needs the package containernetworking-plugins");
        return None;
    }
    let home = enter()?;
    let (networks, plugins) = (home.join("networks"), home.join("plugins"));
    shell(&format!("mkdir {networks} {plugins}"));
    let pid = home.join("hanging");
    let hang = format!("#!/bin/sh\n[ $CNI_COMMAND != ADD ] || {{ echo $$ > {pid}; sleep 600; }}\n");
    shell(&format!("chmod +x {}", home.write("plugins/hang", hang)));
    Some(home)
}

async fn start(home: Home, flags: &[&str]) -> Host {
    let directories = [
        format!("--network_cni_config_dir={}", home.join("networks")),
        format!("--network_cni_plugins_dir={}:{PLUGINS}", home.join("plugins")),
    ];
    Host::start_in(home, &[&[&*directories[0], &*directories[1]][..], flags].concat()).await
}

fn bridge(home: &Home, device: &str, subnet: &str) -> Value {
    let ipam = json!({"type": "host-local", "subnet": subnet, "dataDir": home.join("leases")});
    json!({"type": "bridge", "bridge": device, "isGateway": true, "ipam": ipam})
}

/// The network `blue`, with one address: each container after the first shows that it was released.
fn add_blue(home: &Home, further: &[Value]) {
    let mut first = with(bridge(home, "cni0", "10.7.0.0/30"), "ipMasq", true.into());
    first["isDefaultGateway"] = true.into();
    let mapper = json!({"type": "portmap", "capabilities": {"portMappings": true}});
    let plugins = [&[first, mapper][..], further].concat();
    home.write(
        "networks/blue.conflist",
        json!({"cniVersion": "1.0.0", "name": "blue", "plugins": plugins}),
    );
}

fn app_in(id: &str, network: &str) -> Value {
    let mut app = with(with(web("MESOS"), "id", id.into()), "backoffSeconds", 300.into());
    app["healthChecks"][0]["maxConsecutiveFailures"] = 0.into();
    with(app, "networks", json!([{"mode": "container", "name": network}]))
}

fn container_in(networks: Value) -> Value {
    with(mesos("busybox"), "network_infos", networks)
}

async fn shows(script: &str, expected: &str) {
    until(script, async || {
        let seen = shell(&format!("{{ {script}; }} 2>&1 || true"));
        if seen == expected { Ok(()) } else { Err(seen) }
    })
    .await;
}

async fn answers(address: &str) {
    shows(&format!("busybox timeout 5 busybox wget -Y off -qO- http://{address}/"), "page").await;
}

/// No address, attachment, interface or packet rule of a container is left.
async fn released(home: &Home) {
    let (leases, attachments) = (home.join("leases"), home.join("agent/cni-v1"));
    let files =
        format!("find {leases} {attachments} -name '10.*' -o -name '*.json' -o -name '*.net'");
    let rules = "iptables -t nat -S | grep -e 10.7 -e 21080";
    shows(&format!("{files} 2>/dev/null; ip -o link show type veth; {rules}"), "").await;
}

async fn stop(host: Host) {
    released(&host.home).await;
    shell("for it in cni0 cni1; do ip link delete $it 2>/dev/null || true; done");
    host.stop().await;
}

#[tokio::test]
async fn an_app_and_a_pod_answer_and_release_their_address_also_after_a_restart_of_the_agent() {
    let Some(home) = enter_with_plugins() else { return };
    add_blue(&home, &[]);
    let mut host = start(home, &[]).await;
    let marathon = host.framework("marathon").await;
    let tasks = deploy(&marathon, &app_in("/web", "blue")).await;
    assert_eq!(tasks[0]["ipAddresses"][0]["ipAddress"], "10.7.0.2");
    answers("10.7.0.2").await;
    host.kill_agent().await;
    answers(&format!("{ADDRESS}:21080")).await;
    let file = host.home.join("networks/blue.conflist");
    host.restart_agent().await;
    assert_eq!(ids(&running(&marathon, "/web", 1).await), ids(&tasks));
    let script = "hostname -i; grep nameserver /etc/resolv.conf; nslookup -type=a leader.mesos.";
    let seen = host.cli(&format!("meros exec web -- sh -c '{script}'")).await;
    assert_contains(&seen, "10.7.0.2 nameserver 10.7.0.1");
    assert_contains(&seen, "Address: 127.0.0.1");
    let full = host.run(&container_in(json!([{"name": "blue"}])), "true").await;
    assert_contains(&full, "ADD of the CNI plugin bridge failed: failed to allocate");
    deployed(&marathon, &marathon.delete("/v2/apps/web").await).await;
    released(&host.home).await;

    let container = |name, command| {
        json!({
            "name": name, "image": {"kind": "DOCKER", "id": "busybox"}, "exec": {"command": {"shell": command}},
            "resources": {"cpus": 0.1, "mem": 32},
        })
    };
    let mut server = container("server", "echo page > /tmp/index.html; exec httpd -f -h /tmp");
    server["endpoints"] = json!([{"name": "http", "containerPort": 80, "hostPort": 21080}]);
    let containers = [server, container("client", "exec sleep 600")];
    let networks = json!([{"mode": "container", "name": "blue"}]);
    let pod = json!({"id": "/pod", "containers": containers, "networks": networks});
    deployed(&marathon, &marathon.post("/v2/pods", &pod).await).await;
    let status = marathon.get("/v2/pods/pod::status").await;
    assert_eq!(status["instances"][0]["networks"][0]["addresses"], json!(["10.7.0.2"]));
    answers(&format!("{ADDRESS}:21080")).await;
    assert_eq!(host.cli("meros exec .client -- hostname -i").await, "10.7.0.2 0");

    // The next agent has only the stored attachment.
    host.kill_agent().await;
    fs::remove_file(file).expect("it is ours");
    host.restart_agent().await;
    deployed(&marathon, &marathon.delete("/v2/pods/pod").await).await;
    stop(host).await;
}

#[tokio::test]
async fn a_container_has_an_address_in_each_network_and_the_name_servers_of_its_plugins() {
    let Some(home) = enter_with_plugins() else { return };
    let mut old = with(bridge(&home, "cni0", "10.7.0.0/24"), "name", "old".into());
    old["dns"] = json!({"nameservers": ["10.7.0.53"], "search": ["example.test"]});
    home.write("networks/old.conf", old);
    let delegate = bridge(&home, "cni1", "10.8.0.0/24");
    let mapped = json!({"name": "mapped", "type": "mesos-cni-port-mapper", "delegate": delegate});
    home.write("networks/mapped.conf", mapped);
    let mut host = start(home, &[]).await;

    let wanted = json!([{"name": "old", "ip_addresses": [{"ip_address": "10.7.0.9"}]}]);
    let script = "hostname -i; grep -e nameserver -e search /etc/resolv.conf";
    assert_eq!(
        host.run(&container_in(wanted), script).await,
        "10.7.0.9 nameserver 10.7.0.53 search example.test"
    );
    for (other, expected) in [("old", "named twice"), ("mesos-bridge", "only CNI networks")] {
        let both = container_in(json!([{"name": "old"}, {"name": other}]));
        assert_contains(&host.run(&both, "true").await, expected);
    }

    let marathon = host.framework("marathon").await;
    let mut app = app_in("/web", "old");
    app["networks"] =
        Value::from_iter(["old", "mapped"].map(|name| json!({"mode": "container", "name": name})));
    app["container"]["portMappings"] = json!([
        {"containerPort": 80, "hostPort": 21081, "networkNames": ["old"]},
        {"containerPort": 80, "hostPort": 21080, "networkNames": ["mapped"]},
    ]);
    deploy(&marathon, &app).await;
    let tasks = host.master.api.get("/tasks").await;
    let statuses = list(&tasks["tasks"][0]["statuses"]);
    let networks = &statuses.last().expect("it runs")["container_status"]["network_infos"];
    for (index, name, address) in [(0, "old", "10.7.0.10"), (1, "mapped", "10.8.0.2")] {
        assert_eq!(networks[index]["name"], name);
        assert_eq!(networks[index]["ip_addresses"][0]["ip_address"], address);
        answers(address).await;
    }
    // The agent forwards the port of the network without a plugin for that, and the kernel the other.
    answers("127.0.0.1:21081").await;
    host.kill_agent().await;
    answers("127.0.0.1:21080").await;
    host.restart_agent().await;
    answers("127.0.0.1:21081").await;
    deployed(&marathon, &marathon.delete("/v2/apps/web").await).await;
    stop(host).await;
}

#[tokio::test]
async fn a_container_without_a_bridge_reaches_a_service_by_its_name() {
    let Some(home) = enter_with_plugins() else { return };
    add_blue(&home, &[]);
    let mut ptp = with(bridge(&home, "", "10.9.0.0/24"), "type", "ptp".into());
    (ptp["name"], ptp["ipam"]["routes"]) = ("ptp".into(), json!([{"dst": "0.0.0.0/0"}]));
    home.write("networks/ptp.conf", ptp);
    let mut host = start(home, &[]).await;
    let marathon = host.framework("marathon").await;
    let mut app = app_in("/web", "blue");
    app["container"]["portMappings"][0]["labels"] = json!({"VIP_0": "/web:80"});
    deploy(&marathon, &app).await;
    let mut client = app_in("/client", "ptp");
    client["container"]["portMappings"][0]["hostPort"] = 21081.into();
    deploy(&marathon, &client).await;
    until("the page", async || {
        let script = "timeout 5 wget -Y off -qO- web 2>&1 || cat /etc/resolv.conf";
        let seen = host.cli(&format!("meros exec client -- sh -c '{script}'")).await;
        if seen == "page 0" { Ok(()) } else { Err(seen) }
    })
    .await;
    deployed(&marathon, &marathon.delete("/v2/groups").await).await;
    stop(host).await;
}

#[tokio::test]
async fn an_address_is_released_after_a_reboot_and_after_a_crash_during_add() {
    let Some(home) = enter_with_plugins() else { return };
    add_blue(&home, &[json!({"type": "hang"})]);
    let red = with(bridge(&home, "cni1", "10.8.0.0/24"), "name", "red".into());
    home.write("networks/red.conf", red);
    let sample: Value = serde_json::from_str(SAMPLE).expect("JSON");
    let id = text(&sample["id"]);
    shell(&format!("mkdir -p {} {}", home.join("agent/cni-v1"), home.join("leases/blue")));
    let stored = SAMPLE.replace("/var/lib/cni/networks", &home.join("leases"));
    home.write(&format!("agent/cni-v1/{id}.json"), stored);
    home.write(&format!("agent/cni-v1/{id}.net"), "");
    home.write("leases/blue/10.7.0.2", format!("{id}\r\neth0"));
    let mut host = start(home, &[]).await;
    released(&host.home).await;

    let marathon = host.framework("marathon").await;
    marathon.post("/v2/apps", &app_in("/web", "blue")).await.expect(201);
    let (pid, lease) = (host.home.join("hanging"), host.home.join("leases/blue/10.7.0.2"));
    shows(&format!("test -s {pid} && ls {lease}"), &lease).await;
    assert_eq!(host.run(&container_in(json!([{"name": "red"}])), "hostname -i").await, "10.8.0.2");
    host.kill_agent().await;
    let deleted = marathon.delete("/v2/apps/web?force=true").await;
    host.restart_agent().await;
    deployed(&marathon, &deleted).await;
    shows(&format!("grep -sc hang /proc/$(cat {pid})/cmdline | grep -v 0"), "").await;
    stop(host).await;
}

#[tokio::test]
async fn a_hanging_plugin_and_bad_files_are_named_in_why_and_doctor() {
    let Some(home) = enter_with_plugins() else { return };
    let file = |name, plugin| json!({"cniVersion": "0.4.0", "name": name, "plugins": [plugin]});
    let files = [
        ("a", file("slow", json!({"type": "hang"})).to_string(), ""),
        ("b", "{\n\"name\": }".to_owned(), "expected value at line 2 column 9"),
        ("c", file("slow", json!({"type": "ptp"})).to_string(), "an earlier file has the network"),
        (
            "d",
            file("lost", json!({"type": "x"})).to_string(),
            "plugins[0]: there is no plugin \"x\"",
        ),
        ("e", file("../up", json!({"type": "ptp"})).to_string(), "\"name\" must be"),
        ("f", file("mesos-bridge", json!({})).to_string(), "\"mesos-bridge\" is a bridge"),
        ("g", json!({"name": "g", "cniVersion": "9"}).to_string(), "\"cniVersion\" must be one of"),
    ];
    for (name, text, _) in &files {
        home.write(&format!("networks/{name}.conflist"), text);
    }
    let mut host = start(home, &["--network-cni-timeout=1secs"]).await;
    let marathon = host.framework("marathon").await;
    let late = "ADD of the CNI plugin hang took more than 1secs";
    assert_contains(&failure(&marathon, &app_in("/slow", "slow")).await, late);
    assert_contains(&host.cli("meros why /slow").await, late);
    marathon.post("/v2/apps", &app_in("/lost", "lost")).await.expect(201);
    until("the reason", async || {
        let why = host.cli("meros why /lost").await;
        if why.contains("the network 'lost' isn't") { Ok(()) } else { Err(why) }
    })
    .await;
    let lost = host.run(&container_in(json!([{"name": "lost"}])), "true").await;
    assert_contains(&lost, "d.conflist: plugins[0]: there is no plugin");

    let [networks, plugins, work] = ["networks", "plugins", "agent"].map(|it| host.home.join(it));
    let flags = format!("--network-cni-config-dir {networks} --network-cni-plugins-dir {plugins}");
    let report = host.cli(&format!("meros doctor {flags} --agent-work-dir {work}")).await;
    assert_contains(&report, "warning cni network slow: ");
    assert_contains(&report, "of the CNI plugin hang took more than 1secs");
    for (name, _, cause) in &files[1..] {
        assert_contains(&report, &format!("problem cni {networks}/{name}.conflist: {cause}"));
    }
    stop(host).await;
}

#[tokio::test]
async fn a_namespace_needs_the_right_to_a_network() {
    let Some(home) = enter_with_plugins() else { return };
    add_blue(&home, &[]);
    let flags = ["--userns-remap=200000", "--cluster-network"];
    let mut host = start(home, &flags).await;
    let marathon = host.framework("marathon").await;
    create(&host, &marathon, "shop", json!({"networks": ["blue"]})).await;
    create(&host, &marathon, "blog", json!({})).await;
    let app = |id| {
        let mut app = app_in(id, "blue");
        app["container"]["portMappings"] = json!([{"containerPort": 80}]);
        app
    };
    // Without the right, the name means the namespace's own network of the cluster.
    let made = "meros network pool add main 10.200.0.0/16 --unencrypted >/dev/null \
                && meros network create blue -n blog >/dev/null";
    assert!(host.cli(made).await.ends_with('0'));
    let tasks = deploy(&marathon, &app("/blog/web")).await;
    assert_contains(text(&tasks[0]["ipAddresses"][0]["ipAddress"]), "10.200.");
    deployed(&marathon, &marathon.delete("/v2/apps/blog/web").await).await;
    assert!(!Path::new(&host.home.join("leases")).exists());
    let tasks = deploy(&marathon, &app("/shop/web")).await;
    assert_eq!(tasks[0]["ipAddresses"][0]["ipAddress"], "10.7.0.2");
    answers("10.7.0.2").await;
    deployed(&marathon, &marathon.delete("/v2/apps/shop/web").await).await;
    stop(host).await;
}
