//! Apps and jobs that compete for one CPU: places, large tasks, priority classes and preemption.

use std::time::Duration;

use meros_proto::ids::TaskId;
use meros_proto::resources::Resources;
use meros_sdk::demand::Demand;
use meros_sdk::matching::Want;
use meros_sdk::offers::Offer;
use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, Scheduler, command_task};
use meros_test_kit::{until, within_patience};
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{Role, Roles, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, deployed, ids, running, sleeper, tasks};
use crate::process::Process;

/// One agent with one CPU, Marathon and the batch framework, all with default settings.
struct Crowded {
    roles: Roles,
    marathon: Role,
    batch: Role,
}

impl Crowded {
    async fn start() -> Self {
        let mut roles = Roles::start(0).await;
        let resources = ["--resources", "cpus:1;mem:2048;disk:1024"];
        roles.agents.push(roles.agent(1, &resources).await);
        registered(&roles.master.api, 1).await;
        let marathon = roles.marathon().await;
        let (master, work_dir) = (roles.master.address(), roles.home.join("batch"));
        let line = ["--master", &master, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
        let batch = Role::start(&roles.home, "batch", &line).await;
        let crowded = Self { roles, marathon, batch };
        crowded.meros(&["job", "list"]).await;
        crowded.meros(&["app", "list"]).await;
        crowded
    }

    /// Runs a command, again while a framework is still starting. Returns what it printed.
    async fn meros(&self, arguments: &[&str]) -> String {
        let (master, marathon) = (self.roles.master.address(), self.marathon.address());
        let (batch, mut line) = (self.batch.address(), arguments.to_vec());
        let framework =
            if arguments[0] == "job" { ["--batch", &batch] } else { ["--marathon", &marathon] };
        line.extend(["--master", &master].into_iter().chain(framework));
        until(&arguments.join(" "), async || {
            let ended = Process::run(&self.roles.home, &line).await;
            if ended.code == Some(0) { Ok(ended.stdout) } else { Err(format!("{ended:?}")) }
        })
        .await
    }

    async fn run_job(&self, id: &str, job: Value) {
        let stored = self.batch.api.put(&format!("/v1/batch/jobs/{id}"), &job).await;
        assert!(stored.status < 300, "{}", stored.text);
        self.meros(&["job", "run", id, "--no-wait"]).await;
    }

    /// Queues far more long tasks than fit, and waits until `running` of them run.
    async fn queue_long_jobs(&self, running: usize) {
        let task = json!({"cmd": "exec sleep 600", "cpus": 0.25, "mem": 16});
        self.run_job("long", json!({"task": task, "completions": 50})).await;
        self.until_tasks("long", "TASK_RUNNING", running).await;
    }

    /// Starts a stream of short, small tasks that end at different times.
    async fn start_stream(&self) {
        let cmd = "sleep 0.$((3 + JOB_COMPLETION_INDEX % 7))";
        let task = json!({"cmd": cmd, "cpus": 0.1, "mem": 16});
        self.run_job("small", json!({"task": task, "completions": 100_000})).await;
        self.until_tasks("small", "TASK_FINISHED", 10).await;
    }

    /// How many tasks whose id begins with `prefix` the master knows in this state.
    async fn count(&self, prefix: &str, state: &str) -> usize {
        let all = self.roles.master.api.get("/tasks?limit=10000").await;
        let is_meant = |it: &&Value| text(&it["id"]).starts_with(prefix) && it["state"] == state;
        list(&all["tasks"]).iter().filter(is_meant).count()
    }

    async fn until_tasks(&self, prefix: &str, state: &str, least: usize) {
        until(&format!("{least} tasks of {prefix} in {state}"), async || {
            let count = self.count(prefix, state).await;
            if count >= least { Ok(()) } else { Err(count) }
        })
        .await;
    }

    /// Waits until the app runs one task, which isn't among `before`.
    async fn replaced(&self, app: &str, before: &[Value]) -> Vec<Value> {
        until("another task", async || {
            let now = tasks(&self.marathon.api, app).await;
            let is_new = ids(&now) != ids(before) && now.len() == 1;
            if is_new && now[0]["state"] == "TASK_RUNNING" { Ok(now) } else { Err(json!(now)) }
        })
        .await
    }

    async fn stop(self) {
        self.batch.stop().await;
        self.marathon.stop().await;
        self.roles.stop().await;
    }
}

fn app(id: &str, cpus: f64) -> Value {
    let mut app = sleeper(id, 1);
    app["cpus"] = json!(cpus);
    app
}

#[tokio::test]
async fn an_app_that_crashes_keeps_its_place_through_its_back_off() {
    let cluster = Crowded::start().await;
    let mut web = app("/web", 0.75);
    let crash = cluster.roles.home.join("crash");
    web["cmd"] = json!(format!("until rm {crash}; do sleep 0.1; done; exit 1"));
    web["backoffSeconds"] = json!(3);
    let mut before = deploy(&cluster.marathon.api, &web).await;
    cluster.queue_long_jobs(1).await;
    for _ in 0..2 {
        cluster.roles.home.write("crash", "");
        until("the explanation", async || {
            let why = cluster.meros(&["why", "marathon"]).await;
            if why.contains("the place of a task that has ended") { Ok(()) } else { Err(why) }
        })
        .await;
        before = cluster.replaced("web", &before).await;
    }
    assert_eq!(cluster.count("long", "TASK_RUNNING").await, 1);
    cluster.stop().await;
}

#[tokio::test]
async fn apps_and_global_apps_keep_their_place_in_a_stop_first_update() {
    for is_global in [false, true] {
        let cluster = Crowded::start().await;
        let mut web = app("/web", 0.75);
        web["global"] = json!(is_global);
        web["upgradeStrategy"] = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
        let before = deploy(&cluster.marathon.api, &web).await;
        cluster.queue_long_jobs(1).await;
        let update = cluster.marathon.api.put("/v2/apps/web", &json!({"env": {"V": "2"}})).await;
        deployed(&cluster.marathon.api, &update).await;
        cluster.replaced("web", &before).await;
        assert_eq!(cluster.count("long", "TASK_RUNNING").await, 1);

        // A place that nothing needs goes to the jobs.
        cluster.marathon.api.delete("/v2/apps/web").await.expect(200);
        cluster.until_tasks("long", "TASK_RUNNING", 4).await;
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_pod_keeps_the_place_of_all_its_containers_and_has_its_class() {
    let cluster = Crowded::start().await;
    let crash = cluster.roles.home.join("crash");
    let container = |name, cmd: &str| json!({"name": name, "resources": {"cpus": 0.3, "mem": 16}, "exec": {"command": {"shell": cmd}}});
    let crashing = format!("until rm {crash}; do sleep 0.1; done; exit 1");
    let containers = [container("a", &crashing), container("b", "exec sleep 600")];
    let pod = json!({"id": "/pair", "containers": containers, "priorityClass": "ours"});
    cluster.marathon.api.post("/v2/pods", &pod).await.expect(201);
    cluster.until_tasks("pair", "TASK_RUNNING", 2).await;
    let all = cluster.roles.master.api.get("/tasks").await;
    for task in list(&all["tasks"]) {
        assert_eq!(task["labels"], json!([{"key": "MEROS_PRIORITY_CLASS", "value": "ours"}]));
    }
    cluster.queue_long_jobs(1).await;
    cluster.roles.home.write("crash", "");
    cluster.until_tasks("pair", "TASK_KILLED", 1).await;
    cluster.until_tasks("pair", "TASK_RUNNING", 2).await;
    assert_eq!(cluster.count("long", "TASK_RUNNING").await, 1);
    cluster.stop().await;
}

#[tokio::test]
async fn a_large_app_and_a_large_job_start_beside_a_stream_of_small_tasks() {
    let cluster = Crowded::start().await;
    cluster.start_stream().await;
    let task = json!({"cmd": "true", "cpus": 0.9, "mem": 16});
    cluster.run_job("large", json!({"task": task, "priority": 100})).await;
    cluster.until_tasks("large", "TASK_FINISHED", 1).await;
    deploy(&cluster.marathon.api, &app("/first", 0.5)).await;
    // Now Marathon has the larger share.
    deploy(&cluster.marathon.api, &app("/second", 0.4)).await;
    let finished = cluster.count("small", "TASK_FINISHED").await;
    cluster.until_tasks("small", "TASK_FINISHED", finished + 2).await;
    cluster.stop().await;
}

/// A framework that needs most of the agent once.
struct Large(Resources);

impl Handler for Large {
    async fn subscribed(&mut self, cluster: &mut Cluster) -> HandlerResult {
        cluster.demand(Demand::new("large", 1, &self.0));
        Ok(())
    }

    async fn offers(&mut self, cluster: &mut Cluster, offers: Vec<Offer>) -> HandlerResult {
        for offer in offers.into_iter().filter(|offer| offer.held_for() == Some("large")) {
            let want = Want { resources: self.0.clone(), ..Want::default() };
            let fit = want.try_offer(&offer, &[]).expect("what was held fits");
            let task = command_task(&TaskId::parse("large")?, &offer, &fit.resources, "true");
            cluster.launch(offer, vec![task]).await?;
            cluster.demand(Demand::new("large", 0, &self.0));
        }
        Ok(())
    }

    async fn update(
        &mut self,
        cluster: &mut Cluster,
        status: &meros_proto::v1::TaskStatus,
    ) -> HandlerResult {
        if status.state() == meros_proto::v1::TaskState::TaskFinished {
            cluster.finish();
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_framework_of_the_sdk_gets_what_it_demands() {
    let cluster = Crowded::start().await;
    cluster.start_stream().await;
    let each = Resources::parse("cpus:0.8;mem:32", &meros_proto::resources::Role::star());
    let mut large = Large(each.expect("they are resources"));
    let scheduler = Scheduler::ephemeral(&cluster.roles.master.address(), "large");
    within_patience("its task", scheduler.run(&mut large)).await.expect("it ends well");
    cluster.stop().await;
}

#[tokio::test]
async fn an_app_with_priority_preempts_jobs_which_are_repeated_without_a_failure() {
    let cluster = Crowded::start().await;
    cluster.meros(&["priorities", "set", "high", "100", "--preempt"]).await;
    cluster.meros(&["priorities", "set", "spare", "-5"]).await;
    let listed = cluster.meros(&["priorities"]).await;
    assert!(listed.find("high") < listed.find("spare") && listed.contains("-5"), "{listed}");
    let done = cluster.roles.home.join("done");
    let task =
        json!({"cmd": format!("until [ -e {done} ]; do sleep 0.2; done"), "cpus": 0.5, "mem": 16});
    let retry = json!({"limit": 0, "countLost": true});
    cluster.run_job("spare", json!({"task": task, "retry": retry, "priorityClass": "spare"})).await;
    cluster.run_job("usual", json!({"task": task})).await;
    cluster.until_tasks("", "TASK_RUNNING", 2).await;

    // Without a class an app waits.
    cluster.marathon.api.post("/v2/apps", &app("/plain", 0.5)).await.expect(201);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.count("", "TASK_KILLED").await, 0);
    cluster.marathon.api.delete("/v2/apps/plain?force=true").await.expect(200);

    let mut urgent = app("/urgent", 0.5);
    urgent["priorityClass"] = json!("high");
    deploy(&cluster.marathon.api, &urgent).await;
    assert_eq!(cluster.count("spare", "TASK_KILLED").await, 1);
    assert_eq!(cluster.count("usual", "TASK_RUNNING").await, 1);
    for line in [&["why", "marathon"][..], &["app", "why", "urgent"]] {
        let why = cluster.meros(line).await;
        assert!(why.contains("(priority -5)") && why.contains("evicted"), "{why}");
    }

    cluster.roles.home.write("done", "");
    cluster.until_tasks("spare", "TASK_FINISHED", 1).await;
    running(&cluster.marathon.api, "urgent", 1).await;
    cluster.meros(&["priorities", "remove", "spare"]).await;
    let classes = cluster.roles.master.api.get("/priority-classes").await;
    assert_eq!(classes, json!([{"name": "high", "priority": 100, "preempts": true, "roles": []}]));
    cluster.stop().await;
}

#[tokio::test]
async fn a_job_with_priority_preempts_an_app_only_within_its_budget() {
    let cluster = Crowded::start().await;
    cluster.meros(&["priorities", "set", "high", "100", "--preempt"]).await;
    deploy(&cluster.marathon.api, &app("/needed", 0.5)).await;
    let task = json!({"cmd": "true", "cpus": 0.75, "mem": 16});
    cluster.run_job("refused", json!({"task": task, "priorityClass": "high"})).await;
    until("the refusal", async || {
        let why = cluster.meros(&["why", "marathon"]).await;
        if why.contains("refused: ") { Ok(()) } else { Err(why) }
    })
    .await;

    let mut spare = app("/spare", 0.5);
    spare["upgradeStrategy"] = json!({"minimumHealthCapacity": 0});
    let before = deploy(&cluster.marathon.api, &spare).await;
    let task = json!({"cmd": "true", "cpus": 0.5, "mem": 16});
    cluster.run_job("urgent", json!({"task": task, "priorityClass": "high"})).await;
    cluster.until_tasks("urgent", "TASK_FINISHED", 1).await;
    cluster.replaced("spare", &before).await;
    assert_eq!(cluster.count("needed", "TASK_KILLED").await, 0);
    cluster.stop().await;
}

#[tokio::test]
async fn no_job_is_preempted_in_vain_beside_an_app_that_refuses() {
    let cluster = Crowded::start().await;
    cluster.meros(&["priorities", "set", "high", "100", "--preempt"]).await;
    deploy(&cluster.marathon.api, &app("/needed", 0.5)).await;
    let (master, batch) = (cluster.roles.master.address(), cluster.batch.address());
    let line = format!(
        "job run --priority-class hihg --cpus 0.1 --master {master} --batch {batch} -- true"
    );
    let mistyped = Process::run(&cluster.roles.home, &Vec::from_iter(line.split(' '))).await;
    check(&mistyped, 0, &["there is no priority class hihg"]);
    cluster.queue_long_jobs(2).await;
    let task = json!({"cmd": "true", "cpus": 1, "mem": 16});
    cluster.run_job("whole", json!({"task": task, "priorityClass": "high"})).await;
    until("the refusal", async || {
        let why = cluster.meros(&["job", "why", "whole"]).await;
        if why.contains("refused: ") { Ok(()) } else { Err(why) }
    })
    .await;
    assert!(!cluster.meros(&["job", "why", "long"]).await.contains("reempted"));

    // This one needs only the two tasks of the job, which both agree.
    let task = json!({"cmd": "true", "cpus": 0.5, "mem": 16});
    cluster.run_job("half", json!({"task": task, "priorityClass": "high"})).await;
    cluster.until_tasks("half", "TASK_FINISHED", 1).await;
    assert_eq!(cluster.count("long", "TASK_KILLED").await, 2);
    cluster.stop().await;
}

#[tokio::test]
async fn classes_are_validated_and_changed_only_with_the_right_to() {
    let home = Home::new();
    let rule = |classes| json!({"principals": {"type": "ANY"}, "classes": classes});
    let rules = [rule(json!({"values": ["ours", "Ours"]})), rule(json!({"type": "NONE"}))];
    let acls = home.write("acls.json", json!({"update_priority_classes": rules}));
    let master =
        Role::start(&home, "master", &["--work-dir", &home.join("master"), "--acls", &acls]).await;
    for (class, status) in [
        (json!({"name": "ours", "priority": -1, "roles": ["eng"]}), 200),
        (json!({"name": "theirs", "priority": 1}), 403),
        (json!({"name": "Ours", "priority": 1}), 400),
        (json!({"name": "ours"}), 400),
        (json!({"name": "ours", "priority": 1, "preempt": true}), 400),
        (json!({"name": "ours", "priority": 1, "roles": ["a b"]}), 400),
        (json!({"name": "ours", "priority": 3_000_000_000_u32}), 400),
    ] {
        assert_eq!(master.api.put("/priority-classes", &class).await.status, status, "{class}");
    }
    let ours = json!([{"name": "ours", "priority": -1, "preempts": false, "roles": ["eng"]}]);
    assert_eq!(master.api.get("/priority-classes").await, ours);
    for (name, status) in [("theirs", 403), ("ours", 200), ("ours", 400), ("", 400)] {
        assert_eq!(
            master.api.delete(&format!("/priority-classes?name={name}")).await.status,
            status
        );
    }
    master.stop().await;
}

#[tokio::test]
async fn invalid_names_of_classes_are_refused_by_both_frameworks() {
    let cluster = Crowded::start().await;
    for (key, value) in
        [("priorityClass", json!("High")), ("labels", json!({"MEROS_PRIORITY_CLASS": "High"}))]
    {
        let mut web = app("/web", 0.1);
        web[key] = value.clone();
        assert_eq!(cluster.marathon.api.post("/v2/apps", &web).await.status, 422, "{web}");
        let job = json!({"task": {"cmd": "true"}, key: value});
        assert_eq!(cluster.batch.api.put("/v1/batch/jobs/a", &job).await.status, 422, "{job}");
    }
    cluster.stop().await;
}
