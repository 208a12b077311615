//! A Docker daemon that goes away while its containers run on, as with `live-restore`.
//!
//! The agent reaches the daemon of `MEROS_TEST_DOCKER` through a socket of the test's own, which the test closes.

use meros_test_kit::until;
use serde_json::{Value, json};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::{JoinHandle, JoinSet};

use crate::app_waiting::check;
use crate::cluster::{AWAY, RECOVERY_TIMEOUT, Role, Roles, registered, subscribed};
use crate::http::text;
use crate::marathon::{deploy, healthy, ids, running, sleeper, tasks};
use crate::process::{Ended, Process};

struct ProxiedDocker {
    roles: Roles,
    marathon: Role,
    daemon: String,
    socket: String,
    proxy: Option<JoinHandle<()>>,
}

impl ProxiedDocker {
    /// Without an agent, and with the socket closed.
    async fn start() -> Option<Self> {
        let Some(daemon) = std::env::var("MEROS_TEST_DOCKER").ok().filter(|it| !it.is_empty())
        else {
            eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
            return None;
        };
        let roles = Roles::start(0).await;
        let marathon = roles.marathon().await;
        subscribed(&roles.master.api).await;
        Some(Self { socket: roles.home.join("docker.sock"), roles, marathon, daemon, proxy: None })
    }

    fn open_socket(&mut self) {
        let (listener, daemon) = (UnixListener::bind(&self.socket).unwrap(), self.daemon.clone());
        self.proxy = Some(tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((mut near, _)) = listener.accept().await {
                let mut far = UnixStream::connect(&daemon).await.unwrap();
                connections
                    .spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
            }
        }));
    }

    /// A daemon that stops removes its socket.
    fn close_socket(&mut self) {
        self.proxy.take().unwrap().abort();
        std::fs::remove_file(&self.socket).unwrap();
    }

    /// `DOCKER_HOST` stands for the default socket.
    async fn start_agent(&mut self, more: &str) {
        let Roles { master, home, agents } = &mut self.roles;
        let line = format!(
            "agent --ip 127.0.0.1 --port 0 --hostname 127.0.0.1 --master {} --work-dir {} --anonymous-exec \
             --recovery-timeout {RECOVERY_TIMEOUT} --docker-remove-delay 0secs \
             --resources cpus:4;mem:2048;disk:4096 {more}",
            master.address(),
            home.join("agent"),
        );
        let host = format!("unix://{}", self.socket);
        let process = Process::start_with(
            home,
            &Vec::from_iter(line.split_whitespace()),
            &[("DOCKER_HOST", &host)],
        );
        let mut agent = Role::listening(process).await;
        agent.process.logs("registered as ").await;
        agents.push(agent);
        registered(&master.api, 1).await;
    }

    async fn run(&self, line: &str) -> Ended {
        self.roles.run(&self.marathon.address(), line).ended().await
    }

    async fn shows(&self, line: &str, part: &str) {
        until(line, async || match self.run(line).await {
            ended if ended.stdout.contains(part) => Ok(()),
            ended => Err(format!("{ended:?}")),
        })
        .await;
    }

    async fn stop(mut self) {
        self.marathon.stop().await;
        let allowed = ["no Docker daemon", "waiting for the runtime", "output"];
        self.roles.agents.remove(0).stop_allowing(&allowed).await;
        self.roles.stop_allowing(AWAY).await;
    }
}

fn container(id: &str) -> Value {
    let mut app = sleeper(id, 1);
    app["container"] = json!({"docker": {"image": "busybox"}});
    app["taskKillGracePeriodSeconds"] = json!(0);
    app
}

fn checked(mut app: Value, command: &str) -> Value {
    app["healthChecks"] = json!([{
        "protocol": "COMMAND", "command": {"value": command},
        "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 1,
    }]);
    app
}

#[tokio::test]
async fn an_agent_that_starts_while_the_daemon_is_away_waits_for_its_containers() {
    let Some(mut cluster) = ProxiedDocker::start().await else { return };
    cluster.open_socket();
    cluster.start_agent("").await;
    let before = ids(&deploy(&cluster.marathon.api, &container("/away-db")).await);
    check(&cluster.run("exec away-db touch /mark").await, 0, &[]);

    cluster.close_socket();
    cluster.roles.agents.remove(0).process.terminated().await;
    cluster.start_agent("").await;
    // Its updates come after those about the containers that the agent has found.
    deploy(&cluster.marathon.api, &sleeper("/plain", 1)).await;
    assert_eq!(ids(&tasks(&cluster.marathon.api, "away-db").await), before);
    cluster.shows("status", "Docker down").await;

    cluster.open_socket();
    cluster.shows("status", "nothing needs attention").await;
    cluster.shows("exec away-db ls /mark", "/mark").await;
    assert_eq!(ids(&tasks(&cluster.marathon.api, "away-db").await), before);
    cluster.stop().await;
}

#[tokio::test]
async fn it_also_waits_for_containers_that_were_starting() {
    let Some(mut cluster) = ProxiedDocker::start().await else { return };
    // Its registry accepts connections and never answers, so the task stays starting.
    let registry = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut app = container("/away-slow");
    app["container"]["docker"]["image"] = json!(format!("{}/slow", registry.local_addr().unwrap()));
    cluster.open_socket();
    cluster.start_agent("").await;
    cluster.marathon.api.post("/v2/apps", &app).await.expect(201);
    cluster.shows("task list away-slow", "TASK_STARTING").await;

    cluster.close_socket();
    cluster.roles.agents.remove(0).process.terminated().await;
    cluster.start_agent("").await;
    cluster.shows("status", "Docker down").await;
    cluster.run("app remove --no-wait /away-slow").await;
    cluster.open_socket();
    cluster.shows("status", "nothing needs attention").await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_check_that_the_daemon_does_not_run_has_not_failed() {
    let Some(mut cluster) = ProxiedDocker::start().await else { return };
    cluster.open_socket();
    cluster.start_agent("").await;
    let ticks = cluster.roles.home.join("ticks");
    deploy(&cluster.marathon.api, &checked(sleeper("/clock", 1), &format!("echo >> {ticks}")))
        .await;
    let app = checked(container("/away-web"), "test ! -e /sick");
    let before = ids(&deploy(&cluster.marathon.api, &app).await);

    cluster.close_socket();
    let count = || std::fs::read(&ticks).unwrap().len();
    let enough = count() + 3;
    until("three rounds of checks", async || if count() >= enough { Ok(()) } else { Err(count()) })
        .await;
    cluster.shows("why away-web", "Docker daemon doesn't answer").await;
    let shown = &cluster.marathon.api.get("/v2/apps/away-web").await["app"];
    assert_eq!(
        (&shown["tasksHealthy"], text(&shown["tasks"][0]["id"])),
        (&json!(1), &*before[0]),
        "{shown}"
    );

    // Checks go on afterwards.
    cluster.open_socket();
    cluster.shows("status", "nothing needs attention").await;
    cluster.run("exec away-web touch /sick").await;
    until("another task", async || {
        match ids(&running(&cluster.marathon.api, "away-web", 1).await) {
            now if now == before => Err("the same"),
            _ => Ok(()),
        }
    })
    .await;
    healthy(&cluster.marathon.api, "away-web", 1).await;
    cluster.shows("why away-web", "It was unhealthy").await;
    cluster.stop().await;
}

#[tokio::test]
async fn containers_are_not_sent_to_an_agent_until_its_daemon_has_appeared() {
    let Some(mut cluster) = ProxiedDocker::start().await else { return };
    cluster.start_agent("--containerizers docker,mesos").await;
    cluster.shows("why S0", "Docker down").await;
    // Its offer comes after the news of the daemon.
    deploy(&cluster.marathon.api, &sleeper("/plain", 1)).await;
    cluster.marathon.api.post("/v2/apps", &container("/away-new")).await.expect(201);
    cluster.shows("why away-new", "1 agent can't run it: Docker doesn't answer").await;
    cluster.shows("why away-new", "unable to run it").await;
    assert!(tasks(&cluster.marathon.api, "away-new").await.is_empty());
    let queue = cluster.marathon.api.get("/v2/queue?embed=blockers").await;
    assert_eq!(queue["queue"][0]["blockers"][0]["everywhere"], false, "commands go on waiting");

    cluster.open_socket();
    running(&cluster.marathon.api, "away-new", 1).await;
    cluster.stop().await;
}
