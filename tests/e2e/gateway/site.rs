//! A cluster with certificates, an agent, Marathon and gateways.

use std::path::Path;

use meros_test_kit::until;
use serde_json::Value;

use crate::certificates::agent;
use crate::cluster::Role;
use crate::home::Home;
use crate::masters::three;
use crate::process::{Ended, Process};

/// Each gateway has a loopback address of its own, so these are free.
pub(super) const HTTP: u16 = 18_480;
pub(super) const HTTPS: u16 = 18_443;

pub(super) struct Site {
    pub(super) masters: Vec<Role>,
    /// The values of `--join` for servers and agents.
    pub(super) joins: [String; 2],
    /// The agent, and then Marathon.
    pub(super) workers: Vec<Role>,
    has_users: bool,
    pub(super) home: Home,
}

pub(super) struct Gateway {
    pub(super) ip: String,
    pub(super) process: Process,
}

impl Site {
    /// One master with `--access cluster`, as `meros init` sets it up.
    pub(super) async fn with_users() -> Self {
        let home = Home::new();
        let line = ["--init", "--access", "cluster", "--work-dir", "master"];
        let mut master = Role::start(&home, "master", &line).await;
        let for_servers = master.process.says("    meros master --join ").await;
        let joins = [for_servers, master.process.says("    meros agent --join ").await];
        let site =
            Self { masters: vec![master], joins, workers: Vec::new(), has_users: true, home };
        site.home
            .write("token", site.admin("token create marathon --policy system-framework").await);
        site.with_workers("--access cluster --mesos-authentication-principal marathon --mesos-authentication-secret-file token").await
    }

    pub(super) async fn with_three_masters() -> Self {
        let home = Home::new();
        let masters = three(&home).await;
        let joins = [masters.for_masters, masters.for_agents];
        Self { masters: masters.all, joins, workers: Vec::new(), has_users: false, home }
            .with_workers("")
            .await
    }

    async fn with_workers(mut self, of_marathon: &str) -> Self {
        self.workers.push(agent(&self.home, "agent", &["--join", &self.joins[1]]).await);
        let (masters, join) = (self.addresses(), &self.joins[0]);
        let line = format!(
            "--master {masters} --join {join} --hostname 127.0.0.1 --work-dir marathon {of_marathon}"
        );
        self.workers.push(
            Role::start(&self.home, "marathon", &Vec::from_iter(line.split_whitespace())).await,
        );
        self.says("app ls", "no apps").await;
        self
    }

    /// Starts a gateway, and waits until the leader lists it.
    pub(super) async fn gateway(&self, ip: String) -> Gateway {
        let line = format!(
            "gateway --join {} --work-dir {ip} --hostname {ip} --ip {ip} --http-port {HTTP} --https-port {HTTPS} \
             --status-address {ip}:0 --threads 1",
            self.joins[0]
        );
        let process = Process::start(&self.home, &Vec::from_iter(line.split(' ')));
        self.says("gateway ls", &ip).await;
        Gateway { ip, process }
    }

    /// Runs an app that answers with its id.
    pub(super) async fn serve(&self, id: &str) {
        let mut app = crate::marathon::server(id, 1);
        app["cmd"] = format!("exec {} serve --text {id}", env!("CARGO_BIN_EXE_meros")).into();
        // A busy machine would fail them.
        app["healthChecks"] = Value::Array(Vec::new());
        self.admin(&format!("apply -f {} --monitor 0s", self.home.write("app.json", app))).await;
    }

    /// Runs a command with `token`, or else as the cluster's admin.
    pub(super) async fn run(&self, token: Option<&str>, line: &str) -> Ended {
        let (masters, identity) = (self.addresses(), self.home.join("master/identity.pem"));
        let marathon = self.workers.get(1).filter(|_| !self.has_users).map(Role::address);
        let mut variables = vec![("MEROS_MASTER", &*masters)];
        variables.extend(marathon.as_deref().map(|it| ("MEROS_MARATHON", it)));
        let admin = self.has_users.then_some(("MEROS_IDENTITY", &*identity));
        variables.extend(token.map(|it| ("MEROS_TOKEN", it)).or(admin));
        Process::start_with(&self.home, &Vec::from_iter(line.split(' ')), &variables).ended().await
    }

    pub(super) async fn admin(&self, line: &str) -> String {
        self.ends(None, line, 0, "").await
    }

    /// Checks a command's exit code and a part of all that it prints. Returns its standard output.
    pub(super) async fn ends(
        &self,
        token: Option<&str>,
        line: &str,
        code: i32,
        part: &str,
    ) -> String {
        let ended = self.run(token, line).await;
        let has_part = ended.stdout.contains(part) || ended.stderr.contains(part);
        assert!(ended.code == Some(code) && has_part, "{line} should say {part:?}: {ended:?}");
        ended.stdout.trim().to_owned()
    }

    pub(super) async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.admin(&format!("{line} --json")).await).expect("it prints JSON")
    }

    /// Repeats a command until it prints `part`.
    pub(super) async fn says(&self, line: &str, part: &str) {
        until(part, async || {
            let ended = self.run(None, line).await;
            let all = ended.stdout + &ended.stderr;
            all.contains(part).then_some(()).ok_or(all)
        })
        .await;
    }

    /// The body and the status, or curl's error. It trusts only the file `trusted.pem`.
    pub(super) async fn get(&self, gateway: &Gateway, url: &str) -> String {
        let ip = &gateway.ip;
        let line = format!(
            "--cacert trusted.pem --connect-to :80:{ip}:{HTTP} --connect-to :443:{ip}:{HTTPS} -w %{{http_code}} {url}"
        );
        curl(&self.home, &line).await
    }

    pub(super) async fn answers(&self, gateway: &Gateway, url: &str, part: &str) -> String {
        until(&format!("{part} from {url}"), async || {
            let answer = self.get(gateway, url).await;
            if answer.contains(part) { Ok(answer) } else { Err(answer) }
        })
        .await
    }

    /// The masters may have logged warnings with the words in `allowed`.
    pub(super) async fn stop(mut self, allowed: &[&str]) {
        self.workers[1].process.terminated().await;
        self.workers[0].process.left().await;
        for master in self.masters {
            master.stop_allowing(allowed).await;
        }
    }

    fn addresses(&self) -> String {
        Vec::from_iter(self.masters.iter().map(Role::address)).join(",")
    }
}

pub(super) fn loopback_address() -> String {
    let [a, b, c] = rand::random::<[u8; 3]>().map(|it| it.clamp(2, 254));
    format!("127.{a}.{b}.{c}")
}

pub(super) async fn curl(home: &Home, line: &str) -> String {
    let words = Vec::from_iter(["-sS", "--noproxy", "*"].into_iter().chain(line.split(' ')));
    let ended = Process::start_program(home, Path::new("curl"), &words).ended().await;
    ended.stdout + &ended.stderr
}
