//! Containers in the cluster's networks. Tests connect from their network namespaces, which needs no agent.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::http::{list, text};
use crate::lan::{Host, Lan, Plan, shell};
use crate::leaks::assert_no_network;
use crate::leftovers::processes_of;
use crate::marathon::deploy;

/// Serves its app's id on the ports 80 and 81.
pub(crate) const SERVE: &str =
    "echo $MARATHON_APP_ID > /tmp/index.html; httpd -p 81 -h /tmp; exec httpd -f -h /tmp";
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);
pub(crate) const WARNINGS: [&str; 1] = ["overlayfs"];

/// The only task of an app.
pub(crate) struct Container {
    pub(crate) app: String,
    pub(crate) network: Host,
    pub(crate) host_ports: Vec<u16>,
}

pub(crate) fn has_tools() -> bool {
    let has = "command -v tcpdump && command -v wg && { command -v wireguard-go || test -d /sys/module/wireguard; }";
    std::process::Command::new("sh").args(["-c", has]).output().unwrap().status.success()
}

/// With a pool, and with these networks. `None` skips the test.
pub(crate) async fn start(plan: Plan<'_>, networks: &[(&str, bool)]) -> Option<Lan> {
    let master_flags = &format!("--network-pool 10.200.0.0/16 {}", plan.master_flags);
    let lan = start_without_pool(Plan { master_flags, ..plan }).await?;
    for (name, internal) in networks {
        put(&lan, &format!("networks/{name}"), json!({"internal": internal})).await;
    }
    Some(lan)
}

pub(crate) async fn start_without_pool(plan: Plan<'_>) -> Option<Lan> {
    if !has_tools() {
        eprintln!("skipped: needs tcpdump, wg, and WireGuard or wireguard-go");
        return None;
    }
    let agent_flags = &format!("--cluster-network {}", plan.agent_flags);
    Lan::start(Plan { agent_flags, ..plan }).await
}

pub(crate) async fn put(lan: &Lan, path: &str, spec: Value) {
    let answer = lan.leader().await.put(&format!("/objects/{path}"), &json!({"spec": spec})).await;
    assert!(answer.status < 300, "{answer:?}");
}

/// It declares no port.
pub(crate) fn app(id: &str, host: &Host, networks: &[&str]) -> Value {
    let networks = networks.iter().map(|name| json!({"mode": "container", "name": name}));
    json!({
        "id": id, "cpus": 0.1, "mem": 32, "cmd": SERVE, "taskKillGracePeriodSeconds": 0,
        "constraints": [["hostname", "IS", host.address.to_string()]], "networks": Vec::from_iter(networks),
        "container": {"type": "DOCKER", "docker": {"image": "busybox"}},
    })
}

/// Deploys an app, and waits until it serves.
pub(crate) async fn run(lan: &Lan, app: &Value) -> Container {
    let task = deploy(&lan.marathon.api, app).await.remove(0);
    let ports = task["ports"].as_array().into_iter().flatten();
    let host_ports = ports.map(|it| it.as_u64().unwrap().try_into().unwrap()).collect();
    let container = Container { host_ports, ..find(lan, text(&app["id"])).await };
    assert_eq!(task["ipAddresses"][0]["ipAddress"], container.network.address.to_string());
    container
}

/// The same for an app on its host's bridge.
pub(crate) async fn bridged(lan: &Lan, app: &Value) -> Container {
    let task = deploy(&lan.marathon.api, app).await.remove(0);
    let pid = until(&format!("the process of {}", app["id"]), async || {
        let shown = usage(lan, &json!({"task": task["id"]})).await;
        shown["status"]["executor_pid"].as_u64().ok_or(shown)
    })
    .await;
    let address = text(&task["ipAddresses"][0]["ipAddress"]).parse().unwrap();
    let ports = list(&task["ports"]).iter().map(|it| it.as_u64().unwrap().try_into().unwrap());
    let (app, network) = (text(&app["id"]).to_owned(), Host::of_process(address, pid));
    Container { app, network, host_ports: ports.collect() }
}

/// The running container of an app or pod.
pub(crate) async fn find(lan: &Lan, app: &str) -> Container {
    let member = member(lan, app).await;
    let address = text(&member["address"]).parse().unwrap();
    let pid = until(&format!("the process of {app}"), async || {
        let shown = usage(lan, &member).await;
        shown["status"]["executor_pid"].as_u64().ok_or(shown)
    })
    .await;
    let network = Host::of_process(address, pid);
    let container = Container { app: app.to_owned(), network, host_ports: Vec::new() };
    container.reaches(&container, 80).await;
    container
}

/// What the leader knows of an app's member.
pub(crate) async fn member(lan: &Lan, app: &str) -> Value {
    until(&format!("a member of {app}"), async || {
        let shown = lan.leader().await.get("/networks").await;
        list(&shown["members"]).iter().find(|it| it["app"] == app).cloned().ok_or(shown)
    })
    .await
}

/// A member's entry in its agent's `/containers`, or null.
pub(crate) async fn usage(lan: &Lan, member: &Value) -> Value {
    for agent in lan.agents.iter().map(|it| &it.role.api) {
        // Another agent may be down.
        if TcpStream::connect(agent.address).is_ok() {
            let all = agent.get("/containers").await;
            if let Some(own) = list(&all).iter().find(|it| it["executor_id"] == member["task"]) {
                return own.clone();
            }
        }
    }
    Value::Null
}

impl Container {
    pub(crate) fn at(&self, port: u16) -> SocketAddr {
        (self.network.address, port).into()
    }

    pub(crate) async fn reaches(&self, other: &Self, port: u16) {
        gets(&self.network, other.at(port), &other.app).await;
    }

    pub(crate) fn connects(&self, to: SocketAddr) -> bool {
        self.network.run(|| TcpStream::connect_timeout(&to, CONNECT_TIMEOUT).is_ok())
    }

    /// For a right that has just been withdrawn.
    pub(crate) async fn loses(&self, to: SocketAddr) {
        until(&format!("{} to lose {to}", self.app), async || {
            if self.connects(to) { Err("a connection") } else { Ok(()) }
        })
        .await;
    }
}

/// One request. Bare connections in a row would overflow the queue of busybox's server, which holds about ten.
pub(crate) fn fetch(from: &Host, to: SocketAddr) -> io::Result<String> {
    from.run(|| {
        let (mut stream, mut page) =
            (TcpStream::connect_timeout(&to, CONNECT_TIMEOUT)?, String::new());
        stream.set_read_timeout(Some(Duration::from_secs(3)))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page).map(|_| page)
    })
}

/// Waits until a page ends with `expected`.
pub(crate) async fn gets(from: &Host, to: SocketAddr, expected: &str) {
    until(&format!("{} to get {expected} from {to}", from.address), async || {
        match fetch(from, to) {
            Ok(page) if page.trim_end().ends_with(expected) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

/// Checks that the agents take all of their networks along.
pub(crate) async fn stop(lan: Lan, allowed: &[&str]) {
    let (hosts, work_dirs) = (lan.hosts.clone(), lan.home.path().to_owned());
    lan.stop_checking(&[&WARNINGS, allowed].concat(), || {
        hosts.iter().for_each(assert_no_network);
        let keys = format!("ls -d {}/*-agent/network 2>/dev/null || true", work_dirs.display());
        assert_eq!(shell(&keys), "");
        let processes = Vec::from_iter(processes_of(&work_dirs).iter().map(ToString::to_string));
        assert!(!processes.concat().contains(" dns-fallback "), "{processes:?}");
    })
    .await;
}

/// The address that a name has for a container.
pub(crate) async fn resolve(lan: &Lan, app: &str, name: &str) -> Ipv4Addr {
    until(&format!("an address of {name}"), async || {
        let output = lan.cli(&format!("exec {app} -- nslookup -type=a {name}")).await;
        let answer = output
            .split_once("Name:")
            .and_then(|it| it.1.split(' ').find_map(|it| it.parse().ok()));
        answer.ok_or(output)
    })
    .await
}
