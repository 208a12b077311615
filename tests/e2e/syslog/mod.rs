//! Agents forward their tasks' output to rsyslog.

mod outages;
mod rsyslog;
mod tls;

use meros_sdk::http::Method;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use self::rsyslog::{MANUAL, Rsyslog};
use crate::cluster::{AWAY, Role, Roles, assert_log_is_clean};
use crate::marathon::{deploy, deployed, ids, sleeper};
use crate::process::Process;

const FAILS: &str = "can't forward tasks' output";

/// A master, a Marathon and an agent, and a receiver that has yet to be started.
struct WithRsyslog {
    rsyslog: Rsyslog,
    agent: Option<Role>,
    marathon: Role,
    roles: Roles,
}

impl WithRsyslog {
    /// Without the agent. `None`: the test is skipped.
    async fn start() -> Option<Self> {
        let roles = Roles::start(0).await;
        let rsyslog = Rsyslog::new(&roles.home)?;
        let marathon = roles.marathon().await;
        crate::marathons::leader(&marathon.api, "").await;
        Some(Self { rsyslog, agent: None, marathon, roles })
    }

    async fn start_agent(&mut self, scheme: &str, flags: &[&str]) {
        let address = self.rsyslog.flag(scheme);
        self.agent = Some(self.roles.agent(1, &[&[&*address], flags].concat()).await);
        self.agent().process.logs("registered as ").await;
    }

    fn agent(&mut self) -> &mut Role {
        self.agent.as_mut().expect("it runs")
    }

    /// Its tasks run on. Returns its log.
    async fn end_agent(&mut self, signal: Signal) -> String {
        let mut agent = self.agent.take().expect("it runs");
        agent.process.signal(signal);
        agent.process.ended().await.stderr
    }

    /// Returns the task's id.
    async fn deploy(&self, id: &str, command: &str) -> String {
        let mut app = sleeper(id, 1);
        app["cmd"] = json!(command);
        ids(&deploy(&self.marathon.api, &app).await).remove(0)
    }

    async fn remove(&self, id: &str) {
        let api = &self.marathon.api;
        deployed(api, &api.delete(&format!("/v2/apps{id}?force=true")).await).await;
    }

    /// A command that waits until the file `name` exists in the test's directory.
    fn gate(&self, name: &str) -> String {
        format!("until [ -e {} ]; do sleep 0.05; done", self.roles.home.join(name))
    }

    async fn file_exists(&self, name: &str) {
        let path = self.roles.home.path().join(name);
        until(&format!("the file {name}"), async || path.metadata()).await;
    }

    async fn metric_is(&mut self, name: &str, is_wanted: impl Fn(f64) -> bool) {
        let (api, name) = (&self.agent().api, format!("slave/syslog_{name}"));
        until(&name, async || {
            let value = api.get("/metrics/snapshot").await[&name].take();
            if value.as_f64().is_some_and(&is_wanted) { Ok(()) } else { Err(value) }
        })
        .await;
    }

    /// The agent leaves first, with the tasks that it still has. `last` is a line that an app writes then.
    async fn stop(mut self, allowed: &[&str], last: Option<(&str, &str)>) {
        // The agent may be quicker than the receiver's start.
        assert_log_is_clean(
            &self.end_agent(Signal::USR1).await,
            &[AWAY, &[FAILS], allowed].concat(),
        );
        if let Some((app, line)) = last {
            self.rsyslog.stream_until(app, line).await;
        }
        drop(self.rsyslog);
        self.marathon.stop().await;
        // An agent that leaves just after its start may yet report what its Docker daemon has.
        self.roles.stop_allowing(&[AWAY, &["dropped Lending"]].concat()).await;
    }
}

#[tokio::test]
async fn output_of_apps_pods_and_jobs_arrives_with_its_origin() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.rsyslog.start(&cluster.roles.home);
    cluster.start_agent("tcp", &["--syslog-facility=local3"]).await;
    let WithRsyslog { rsyslog, marathon, roles, .. } = &cluster;
    let created =
        roles.run(&marathon.address(), "namespace create shop --allow host").ended().await;
    assert_eq!(created.code, Some(0), "{created:?}");
    let command =
        "trap 'printf goodbye; exit' TERM; echo out; echo err >&2; while :; do sleep 0.1; done";
    let mut app = sleeper("/shop/web", 1);
    (app["cmd"], app["role"]) = (json!(command), json!("shop"));
    until("that Marathon knows the namespace", async || {
        let answer = marathon.api.post("/v2/apps", &app).await;
        if answer.status == 201 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    let task = ids(&crate::marathon::running(&marathon.api, "/shop/web", 1).await).remove(0);
    for (text, stream, priority) in
        [("out", "stdout", "local3.info"), ("err", "stderr", "local3.err")]
    {
        let found = rsyslog.stream_until("/shop/web", text).await.remove(0);
        let found =
            [found.text, found.stream, found.priority, found.host, found.namespace, found.task];
        assert_eq!(found, [text, stream, priority, "127.0.0.1", "shop", &task]);
    }
    until("the file that the manual promises", async || {
        let file =
            std::fs::read_to_string(roles.home.join("logs/shop/shop_web.log")).unwrap_or_default();
        file.find(&format!("Z 127.0.0.1 shop_web[{task}] out\n")).ok_or(file)
    })
    .await;

    let container = |name: &str| -> Value {
        let exec = json!({"command": {"shell": format!("echo {name}; exec sleep 1000")}});
        json!({"name": name, "resources": {"cpus": 0.1, "mem": 32}, "exec": exec})
    };
    let pod = json!({"id": "/pod", "containers": [container("left"), container("right")]});
    marathon.api.post("/v2/pods", &pod).await.expect(201);
    for name in ["left", "right"] {
        let found = rsyslog.stream_until("/pod", name).await.remove(0);
        assert!(found.task.contains(name) && found.namespace == "default", "{found:?}");
    }

    let (master, work_dir) = (roles.master.address(), roles.home.join("batch"));
    let line = ["--master", &master, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let mut batch = Role::start(&roles.home, "batch", &line).await;
    batch.process.logs("subscribed").await;
    let line = format!(
        "job --master {master} --batch {} run --name report -- printf done",
        batch.address()
    );
    let ended = Process::run(&roles.home, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert_eq!(rsyslog.lines_until("report", "done").await, ["done"]);
    batch.stop().await;

    cluster.metric_is("messages", |count| count >= 5.0).await;
    cluster.metric_is("tasks_waiting", |count| count == 0.0).await;
    let served = cluster.agent().api.send(Method::GET, "/metrics", "").await.text;
    let documented = Vec::from_iter(MANUAL.split('`').filter(|it| it.starts_with("meros_agent_")));
    let is_served = |name: &&str| served.contains(&format!("\n{name} "));
    assert!(documented.len() == 6 && documented.iter().all(is_served), "{served}");
    cluster.stop(&[], Some(("/shop/web", "goodbye"))).await;
}

#[tokio::test]
async fn output_of_a_custom_executor_and_of_a_failed_download_arrives() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.rsyslog.start(&cluster.roles.home);
    cluster.start_agent("tcp", &[]).await;
    let WithRsyslog { rsyslog, marathon, roles, .. } = &cluster;
    let mut app = sleeper("/custom", 1);
    app["executor"] =
        json!(roles.home.write("executor", "#!/bin/sh\necho starting; exec sleep 1000\n"));
    marathon.api.post("/v2/apps", &app).await.expect(201);
    let found = rsyslog.stream_until("/custom", "starting").await.remove(0);
    assert!(found.task.starts_with("marathon-custom.instance-"), "{found:?}");
    cluster.remove("/custom").await;

    let (mut app, missing) = (sleeper("/fetching", 1), roles.home.join("missing"));
    app["fetch"] = json!([{"uri": missing}]);
    marathon.api.post("/v2/apps", &app).await.expect(201);
    until("the fetcher's error", async || {
        let mut all = rsyslog.messages().into_iter();
        all.find(|it| it.app == "/fetching" && it.text.contains(&missing)).ok_or("none")
    })
    .await;
    cluster.remove("/fetching").await;
    cluster.stop(&[], None).await;
}

#[tokio::test]
async fn a_task_forges_no_message_and_has_no_other_file_sent() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    let home = &cluster.roles.home;
    let forged = r#"<11>1 - other other - - [meros@32473 app="/other" offset="0"] forged"#;
    let (framed, long) = (format!("{} {forged}", forged.len()), format!("é{forged} ").repeat(400));
    let mut output = format!("{framed}\na\r{framed}\0\x1b[0m\r\n\n{long}\n").into_bytes();
    output.extend(b"caf\xe9\nend\n");
    std::fs::write(home.join("output"), output).expect("writable");
    let [output, secret, ready] =
        [home.join("output"), home.write("secret", "secret\n"), home.join("ready")];
    cluster.start_agent("tcp", &[]).await;
    // As if both streams had been rotated twice.
    let trap = format!(
        "printf 1234 | tee .stdout.rotations-v1 >.stderr.rotations-v1; ln -s {secret} stdout.1; mkfifo stdout.2 stderr.1; \
         rm stderr; ln -s {secret} stderr; echo own; touch {ready}; exec sleep 1000"
    );
    cluster.deploy("/trap", &trap).await;
    cluster.file_exists("ready").await;
    cluster.deploy("/odd", &format!("cat {output}; exec sleep 1000")).await;
    cluster.rsyslog.start(&cluster.roles.home);

    let mut lines = vec![String::new()];
    for message in cluster.rsyslog.stream_until("/odd", "end").await {
        *lines.last_mut().expect("there is one") += &message.text;
        lines.extend((!message.is_partial).then(String::new));
    }
    let escaped = format!("a#015{framed}#000#033[0m");
    assert_eq!(lines, [&framed, &escaped, "", &long, "caf#351", "end", ""]);
    assert_eq!(cluster.rsyslog.lines_until("/trap", "own").await, ["own"]);
    cluster.metric_is("tasks_waiting", |count| count == 0.0).await;
    for message in cluster.rsyslog.messages() {
        assert!(
            ["/odd", "/trap"].contains(&&*message.app) && message.text != "secret",
            "{message:?}"
        );
    }
    cluster.stop(&["deleted before it was forwarded"], None).await;
}

#[tokio::test]
async fn output_of_a_docker_container_arrives_also_if_it_ended_without_an_agent() {
    let socket = std::env::var("MEROS_TEST_DOCKER").unwrap_or_default();
    if socket.is_empty() {
        return eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
    }
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.rsyslog.start(&cluster.roles.home);
    let flags =
        ["--containerizers=docker", "--docker-remove-delay=0secs", "--docker-socket", &socket];
    cluster.start_agent("tcp", &flags).await;
    let mut app = sleeper("/boxed", 1);
    app["container"] = json!({"docker": {"image": "busybox"}});
    app["cmd"] = json!(
        "echo out; echo err >&2; cd $MESOS_SANDBOX; until [ -e gate ]; do sleep 0.05; done; echo last; touch ended"
    );
    let task = ids(&deploy(&cluster.marathon.api, &app).await).remove(0);
    let error = cluster.rsyslog.stream_until("/boxed", "err").await.remove(0);
    assert_eq!([error.stream, error.task], ["stderr", &task]);
    let state = cluster.agent().api.get("/state").await;
    let sandbox = crate::http::text(&state["frameworks"][0]["executors"][0]["directory"]);
    cluster.end_agent(Signal::KILL).await;
    std::fs::write(format!("{sandbox}/gate"), "").expect("writable");
    cluster.file_exists(&format!("{sandbox}/ended")).await;
    cluster.start_agent("tcp", &flags).await;
    assert_eq!(cluster.rsyslog.lines_until("/boxed", "last").await, ["out", "last"]);
    cluster.remove("/boxed").await;
    cluster.stop(&[], None).await;
}
