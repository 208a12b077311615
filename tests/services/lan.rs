//! A cluster whose agents are on hosts of their own.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use meros_sdk::http::Method;
use meros_test_kit::until;
use nix::sched::{CloneFlags, setns, unshare};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{AWAY, Role, registered, subscribed};
use crate::home::Home;
use crate::http::{Api, list};
use crate::image::Image;
use crate::process::Process;

/// The host of the test, the masters and Marathon.
pub(crate) const HUB: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);
/// Where agents forward other names to. A test may listen there.
pub(crate) const UPSTREAM: (Ipv4Addr, u16) = (HUB, 5_300);
/// The agents' D-Bus. Each network namespace has its own, so no agent reaches this machine's firewalld.
pub(crate) const BUS: &str = "unix:abstract=test-bus";

pub(crate) struct Lan {
    pub(crate) marathon: Role,
    pub(crate) agents: Vec<Member>,
    pub(crate) masters: Vec<Member>,
    docker: Option<DockerDaemon>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) strangers: Vec<Host>,
    pub(crate) home: Home,
}

/// A role that can be started again.
pub(crate) struct Member {
    pub(crate) role: Role,
    line: String,
}

#[derive(Debug, Clone)]
pub(crate) struct Host {
    pub(crate) address: Ipv4Addr,
    namespace: String,
}

/// Stopped when it is dropped.
struct DockerDaemon {
    host: Host,
    command: String,
}

#[derive(Default)]
pub(crate) struct Plan<'a> {
    pub(crate) agents: u8,
    pub(crate) has_standbys: bool,
    /// The first agent's host runs a Docker daemon.
    pub(crate) has_docker: bool,
    /// That daemon uses iptables, as it does by default.
    pub(crate) has_docker_rules: bool,
    /// How many further hosts have no agent.
    pub(crate) strangers: u8,
    pub(crate) master_flags: &'a str,
    pub(crate) agent_flags: &'a str,
}

impl Lan {
    /// Moves the test's thread, and so all that it starts, into new namespaces. `None` skips the test.
    pub(crate) async fn start(plan: Plan<'_>) -> Option<Self> {
        let tools =
            "for tool in ip nft conntrack python3 busybox; do command -v $tool || exit; done";
        let has_tools =
            Command::new("sh").args(["-c", tools]).output().is_ok_and(|it| it.status.success());
        if !has_tools || unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).is_err() {
            eprintln!("skipped: needs root, ip, nft, conntrack, python3 and busybox");
            return None;
        }
        shell(&format!(
            "mount --make-rprivate /; ip link set lo up; echo 0 > /proc/sys/net/ipv4/ip_forward
            ip link add lan address 02:00:00:00:00:01 type bridge; ip address add {HUB}/24 dev lan; ip link set lan up"
        ));
        let home = Home::new();
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).expect("it is ours");
        Image::busybox().save(&home, "busybox");
        let hosts = Vec::from_iter((1..=plan.agents).map(|number| Host::add(&home, number)));

        let strangers =
            Vec::from_iter((1..=plan.strangers).map(|number| Host::add(&home, 100 + number)));

        let meros = env!("CARGO_BIN_EXE_meros");
        let master = |number: u8, more: &str| {
            let work_dir = home.join(&format!("master-{number}"));
            format!(
                "{meros} master --allow-anonymous --ip {HUB} --hostname {HUB} --port 505{number} --work-dir {work_dir} {more} {}",
                plan.master_flags
            )
        };
        let mut masters = vec![
            Member::start(&home, master(0, if plan.has_standbys { "--init" } else { "" })).await,
        ];
        let mut way_in = format!("--master {HUB}:5050");
        if plan.has_standbys {
            let token = masters[0].role.process.says("    meros master --join ").await;
            way_in =
                format!("--join {}", masters[0].role.process.says("    meros agent --join ").await);
            for number in 1..=2 {
                masters
                    .push(Member::start(&home, master(number, &format!("--join {token}"))).await);
            }
            until("three masters with a vote", async || {
                let shown = masters[0].role.api.get("/masters").await;
                let voters = list(&shown["masters"]).iter().filter(|it| it["role"] != "observer");
                if voters.count() == 3 { Ok(()) } else { Err(shown) }
            })
            .await;
        }
        let mut agents = Vec::new();
        let docker =
            plan.has_docker.then(|| DockerDaemon::start(&home, &hosts[0], plan.has_docker_rules));
        for Host { address, namespace } in &hosts {
            let runtimes = match docker.is_some() && agents.is_empty() {
                true => format!("--docker-socket {}", home.join("docker/docker.sock")),
                false => "--containerizers mesos".to_owned(),
            };
            let line = format!(
                "env DBUS_SYSTEM_BUS_ADDRESS={BUS} \
                 nsenter --net={namespace} {meros} agent --allow-anonymous {way_in} --ip {address} --hostname {address} \
                 --work-dir {namespace}-agent {runtimes} --anonymous-exec --no-cgroups --recovery-timeout 1mins \
                 --resources cpus:40;mem:8000;disk:4000;ports:[21000-21999] --dns-upstream {}:{} {}",
                UPSTREAM.0, UPSTREAM.1, plan.agent_flags
            );
            agents.push(Member::start(&home, line).await);
        }
        registered(&masters[0].role.api, hosts.len()).await;
        let line = format!(
            "{meros} marathon --allow-anonymous --ip {HUB} --hostname {HUB} --master {HUB}:5050 --work-dir {}",
            home.join("marathon")
        );
        let marathon = Member::start(&home, line).await.role;
        until("a report of each agent", async || {
            let shown = masters[0].role.api.get("/services").await;
            if shown["awaited_agents"] == 0 { Ok(()) } else { Err(shown) }
        })
        .await;
        Some(Self { marathon, agents, masters, docker, hosts, strangers, home })
    }

    /// Starts the batch framework on its default port, and waits until it leads.
    pub(crate) async fn start_batch(&self) -> Role {
        let (meros, work_dir) = (env!("CARGO_BIN_EXE_meros"), self.home.join("batch"));
        let line = format!(
            "{meros} batch --allow-anonymous --ip {HUB} --hostname {HUB} --master {HUB}:5050 --work-dir {work_dir}"
        );
        let batch = Member::start(&self.home, line).await.role;
        until("the batch framework", async || {
            let answer = batch.api.http.get(&format!("http://{HUB}:4400/v1/batch/jobs")).await;
            if answer.is_ok_and(|it| it.status.is_success()) { Ok(()) } else { Err("no leader") }
        })
        .await;
        batch
    }

    /// An app of `backend.py` whose port has these labels, and that Marathon checks.
    pub(crate) fn app(&self, id: &str, instances: u32, port_labels: Value) -> Value {
        let python = shell("python3 -c 'import sys; print(sys.executable)'");
        json!({
            "id": id, "instances": instances, "cpus": 0.1, "mem": 64, "backoffSeconds": 0,
            "cmd": format!("exec {python} -IS {}/tests/services/backend.py", env!("CARGO_MANIFEST_DIR")),
            "env": {"SICK": self.home.join("sick")},
            "portDefinitions": [{"port": 0, "name": "http", "protocol": "udp,tcp", "labels": port_labels}],
            "healthChecks": [{"path": "/", "intervalSeconds": 2, "timeoutSeconds": 1, "delaySeconds": 0, "maxConsecutiveFailures": 0}],
        })
    }

    /// The master that leads, once one does.
    pub(crate) async fn leader(&self) -> &Api {
        let leader = until("a leader", async || {
            for api in self.masters.iter().map(|it| &it.role.api) {
                let answer = api.http.get(&format!("http://{}/slaves", api.address)).await;
                if answer.is_ok_and(|it| it.status.is_success()) {
                    return Ok(api);
                }
            }
            Err("none")
        })
        .await;
        subscribed(leader).await;
        leader
    }

    /// Runs `meros ARGUMENTS` in a shell, and returns its output.
    pub(crate) async fn cli(&self, arguments: &str) -> String {
        let (meros, master) = (env!("CARGO_BIN_EXE_meros"), self.leader().await.address);
        let script =
            format!("MEROS_MASTER={master} MEROS_MARATHON={HUB}:8080 {meros} {arguments} 2>&1");
        let ended =
            Process::start_program(&self.home, "sh".as_ref(), &["-c", &script]).ended().await;
        Vec::from_iter(ended.stdout.split_whitespace()).join(" ")
    }

    /// Checks that agents that leave take their rules along, and logged no other warnings than these.
    pub(crate) async fn stop(self, allowed: &[&str]) {
        self.stop_checking(allowed, || {}).await;
    }

    /// The same with a further check of what they have left.
    pub(crate) async fn stop_checking(self, allowed: &[&str], check: impl FnOnce()) {
        self.marathon.api.send(Method::DELETE, "/v2/groups?force=true", "").await.expect(200);
        for agent in self.agents {
            agent.role.stop_allowing(&[AWAY, allowed].concat()).await;
        }
        for host in &self.hosts {
            // Each of our iptables rules names its table in a comment.
            let rules = "nft list ruleset; ! command -v iptables || iptables --wait --list-rules";
            assert_eq!(host.shell(&format!("{{ {rules}; }} | grep meros || true")), "");
        }
        check();
    }
}

impl Member {
    async fn start(home: &Home, line: String) -> Self {
        let words = Vec::from_iter(line.split_whitespace());
        let process = Process::start_program(home, words[0].as_ref(), &words[1..]);
        Self { role: Role::listening(process).await, line }
    }

    pub(crate) async fn kill(&mut self) {
        self.role.process.signal(Signal::KILL);
        self.role.process.ended().await;
    }

    pub(crate) async fn start_again(&mut self, home: &Home) {
        self.start_again_with(home, "").await;
    }

    pub(crate) async fn start_again_with(&mut self, home: &Home, flags: &str) {
        *self = Self::start(home, format!("{} {flags}", self.line)).await;
    }
}

impl DockerDaemon {
    fn start(home: &Home, host: &Host, has_rules: bool) -> Self {
        let command = format!(
            "DBUS_SYSTEM_BUS_ADDRESS={BUS} MEROS_TEST_DOCKER_RULES={has_rules} \
             MEROS_TEST_DOCKER_DIR={} MEROS_TEST_DOCKER_BRIDGE=docker0 {}/tests/docker/daemon",
            home.join("docker"),
            env!("CARGO_MANIFEST_DIR")
        );
        host.shell(&format!("echo 1 > /proc/sys/net/ipv4/ip_forward; {command} busybox"));
        Self { host: host.clone(), command }
    }
}

impl Drop for DockerDaemon {
    fn drop(&mut self) {
        self.host.shell(&format!("{} stop || true", self.command));
    }
}

impl Host {
    /// Its default route ends at the hub, which forwards nothing.
    fn add(home: &Home, number: u8) -> Self {
        let namespace = home.write(&format!("host-{number}"), "");
        let host = Self { address: Ipv4Addr::new(198, 51, 100, 10 + number), namespace };
        shell(&format!("unshare --net={} true", host.namespace));
        shell(&format!(
            "nsenter --net={} ip link add eth0 type veth peer name wire{number} netns $$",
            host.namespace
        ));
        shell(&format!("ip link set wire{number} master lan up"));
        host.shell(&format!(
            "echo 0 > /proc/sys/net/ipv4/ip_forward
            ip link set lo up; ip link set eth0 up; ip address add {}/24 dev eth0; ip route add default via {HUB}",
            host.address
        ));
        host
    }

    /// Adds a host that is connected only to this one: `SUBNET.2` behind `device`, which has `SUBNET.1`.
    pub(crate) fn attach(&self, home: &Home, device: &str, subnet: &str, is_bridge: bool) -> Self {
        let namespace = home.write(&format!("behind-{}-{device}", self.address), "");
        let other = Self { address: format!("{subnet}.2").parse().expect("an address"), namespace };
        shell(&format!("unshare --net={} true", other.namespace));
        let wire = if is_bridge { format!("veth-{device}") } else { device.to_owned() };
        self.shell(&format!(
            "nsenter --net={} ip link add eth0 type veth peer name {wire} netns $$",
            other.namespace
        ));
        if is_bridge {
            self.shell(&format!(
                "ip link add {device} type bridge; ip link set {wire} master {device} up"
            ));
        }
        self.shell(&format!("ip address add {subnet}.1/24 dev {device}; ip link set {device} up"));
        other.shell(&format!("ip link set eth0 up; ip address add {subnet}.2/24 dev eth0; ip route add default via {subnet}.1"));
        other
    }

    /// A container's network.
    pub(crate) fn of_process(address: Ipv4Addr, pid: u64) -> Self {
        Self { address, namespace: format!("/proc/{pid}/ns/net") }
    }

    /// Kills the process that [`Host::of_process`] was given.
    pub(crate) fn kill_process(&self) {
        shell(&format!("kill -KILL {}", self.namespace.split('/').nth(2).expect("a number")));
    }

    /// Runs `work` on a thread in this host's network.
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let entered = || {
            self.enter();
            work()
        };
        std::thread::scope(|scope| scope.spawn(entered).join()).expect("it doesn't panic")
    }

    /// Moves the calling thread here.
    pub(crate) fn enter(&self) {
        let namespace = File::open(&self.namespace).expect("it is mounted");
        setns(namespace, CloneFlags::CLONE_NEWNET).expect("we are root");
    }

    pub(crate) fn shell(&self, script: &str) -> String {
        self.run(|| shell(script))
    }
}

#[track_caller]
pub(crate) fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().expect("a shell");
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
