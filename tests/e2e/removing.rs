//! Commands that remove something or get a short name: they ask at a terminal. Otherwise they warn, or refuse to guess.

use std::path::{Path, PathBuf};

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::http::{Api, list, text};
use crate::marathon::{deploy, ids, running, sleeper};
use crate::process::{Ended, Process};

/// A cluster that is the current context.
async fn start() -> (Dev, Api) {
    let mut dev = Dev::start(&["--agents", "1", "--batch-port", "0", "--mesos-role", "shop"]).await;
    let batch = Api::at(&dev.process.says("batch     ").await);
    let (master, marathon) = (dev.master.address, dev.marathon.address);
    let addresses = format!("--master {master} --marathon {marathon} --batch {}", batch.address);
    check(&run(&dev, &format!("context set dev {addresses}")).await, 0, &[]);
    check(&run(&dev, "context use dev").await, 0, &[]);
    dev.is_whole().await;
    (dev, batch)
}

async fn run(dev: &Dev, line: &str) -> Ended {
    Process::run(&dev.home, &Vec::from_iter(line.split(' '))).await
}

/// Runs a command at a terminal, where the user types `answer`.
async fn typing(dev: &Dev, answer: &str, line: &str) -> Ended {
    let meros = env!("CARGO_BIN_EXE_meros");
    let script = format!("echo {answer} | script -qec '{meros} {line}' /dev/null");
    Process::start_program(&dev.home, Path::new("/bin/sh"), &["-c", &script]).ended().await
}

async fn all_ids(dev: &Dev) -> Vec<String> {
    let (apps, pods) = (dev.marathon.get("/v2/apps").await, dev.marathon.get("/v2/pods").await);
    list(&apps["apps"]).iter().chain(list(&pods)).map(|it| text(&it["id"]).to_owned()).collect()
}

fn pod(id: &str, cpus: f64, command: &str) -> Value {
    let exec = json!({"command": {"shell": command}});
    json!({"id": id, "containers": [{"name": "a", "resources": {"cpus": cpus, "mem": 32}, "exec": exec}]})
}

fn too_big(id: &str) -> Value {
    json!({"id": id, "cmd": "exec sleep 1000", "cpus": 6400})
}

/// The files named `name` in the cluster's persistent volumes.
fn stored(dev: &Dev, name: &str) -> Vec<PathBuf> {
    let mut find = std::process::Command::new("find");
    find.arg(dev.home.path()).args(["-path", "*/volumes/roles/*", "-name", name]);
    let found = find.output().expect("find is installed").stdout;
    String::from_utf8_lossy(&found).lines().map(PathBuf::from).collect()
}

async fn until_stored(dev: &Dev, name: &str, count: usize) {
    until(&format!("{count} files {name}"), async || match stored(dev, name) {
        files if files.len() == count => Ok(()),
        files => Err(format!("{files:?}")),
    })
    .await;
}

#[tokio::test]
async fn data_is_deleted_only_after_a_question_or_with_a_warning() {
    let (dev, _) = start().await;
    let app = |name: &str| {
        let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 5}});
        json!({
            "id": format!("/shop/{name}"), "cmd": format!("touch data/{name}; exec sleep 1000"),
            "cpus": 0.1, "container": {"type": "MESOS", "volumes": [volume]},
        })
    };
    let mut pod = pod("/shop/pod", 0.1, "touch data/pod; exec sleep 1000");
    pod["volumes"] = json!([{"name": "data", "persistent": {"size": 5}}]);
    pod["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "data"}]);
    let mut unhealthy = app("new");
    unhealthy["healthChecks"] = json!([{"protocol": "COMMAND", "command": {"value": "false"}}]);
    dev.marathon.post("/v2/apps", &app("db")).await.expect(201);
    dev.marathon.post("/v2/pods", &pod).await.expect(201);
    dev.marathon.post("/v2/apps", &unhealthy).await.expect(201);
    check(&run(&dev, "app show shop/db").await, 0, &["data (5 MiB), persistent"]);
    until_stored(&dev, "db", 1).await;
    check(
        &typing(&dev, "n", "agent drain --gone S0").await,
        1,
        &["gives up the data", "shop_db#data"],
    );

    for (name, verb, is_typed) in [
        ("db", "app remove", false),
        ("pod", "pods remove", true),
        ("new", "deployments rollback", false),
    ] {
        until_stored(&dev, name, 1).await;
        let line = format!("{verb} shop/{name}");
        let warning =
            format!("deletes the data in the persistent volumes of /shop/{name}: data (5 MiB)");
        check(&typing(&dev, "", &line).await, 1, &[&warning, "[y/N]", "nothing was changed"]);
        assert!(all_ids(&dev).await.contains(&format!("/shop/{name}")));
        assert_eq!(stored(&dev, name).len(), 1);
        let removed =
            if is_typed { typing(&dev, "y", &line).await } else { run(&dev, &line).await };
        check(&removed, 0, &[&warning]);
        until_stored(&dev, name, 0).await;
    }

    until("the trash", async || match run(&dev, "volume ls --removed").await {
        listed if listed.stdout.matches("persistent-shop-").count() == 3 => Ok(()),
        listed => Err(format!("{listed:?}")),
    })
    .await;
    check(&run(&dev, "volume reinstate persistent-shop-db-data").await, 0, &[]);
    let mut reader = app("reader");
    reader["cmd"] = json!("test -e data/db && exec sleep 1000");
    reader["healthChecks"] =
        json!([{"protocol": "COMMAND", "command": {"value": "test -e data/db"}}]);
    let named = json!({"name": "persistent-shop-db-data", "provider": "meros"});
    reader["container"]["volumes"] =
        json!([{"containerPath": "data", "mode": "RW", "external": named}]);
    deploy(&dev.marathon, &reader).await;
    dev.stop().await;
}

#[tokio::test]
async fn a_database_that_was_left_out_of_its_group_is_not_lost_without_a_question() {
    let (dev, _) = start().await;
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 5}});
    let db = json!({
        "id": "/shop/db", "cmd": "touch data/db-$MESOS_TASK_ID; exec sleep 1000",
        "cpus": 0.1, "container": {"type": "MESOS", "volumes": [volume]},
    });
    deploy(&dev.marathon, &db).await;
    until_stored(&dev, "db-*", 1).await;
    let first = stored(&dev, "db-*");
    let without = json!({"id": "/shop", "apps": [too_big("/shop/new")]});
    dev.marathon.put("/v2/groups", &without).await.expect(200);

    let warning = "deletes the data in the persistent volumes of /shop/db: data (5 MiB)";
    for line in
        ["deployments stop shop/new", "app remove shop/new --force", "app scale shop/new 0 --force"]
    {
        check(&typing(&dev, "n", line).await, 1, &[warning, "meros deployment rollback"]);
    }
    let page = dev.marathon.send(meros_sdk::http::Method::GET, "/ui/deployments", "").await.text;
    assert!(page.contains("volumes of removed apps go to the trash: /shop/db"), "{page}");
    check(&run(&dev, "app rollback shop/db").await, 1, &["meros deployment rollback"]);
    check(&run(&dev, "deployments rollback shop/db").await, 0, &["done"]);
    until_stored(&dev, "db-*", 2).await;
    assert!(first[0].exists());
    dev.stop().await;
}

#[tokio::test]
async fn tasks_that_cannot_move_first_are_killed_only_after_a_question() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    check(&dev.verb(&["agent", "drain", "S0"]).await, 0, &["is drained"]);
    check(&dev.verb(&["agent", "drain", "S0", "--cancel"]).await, 1, &["meros agent reactivate"]);
    let before = ids(&deploy(&dev.marathon, &sleeper("/web", 1)).await);
    let line = format!("agent drain S1 --master {}", dev.master.address);
    check(&typing(&dev, "n", &line).await, 1, &["the only active agent", "nothing was changed"]);
    let host = text(&running(&dev.marathon, "web", 1).await[0]["host"]).to_owned();
    check(&dev.verb(&["maintenance", "schedule", &host, "--in", "1h"]).await, 0, &["planned"]);
    let line = format!("maintenance start {host} --master {}", dev.master.address);
    check(&typing(&dev, "n", &line).await, 1, &["kills the tasks", "meros agent drain"]);
    let line = format!("frameworks teardown marathon --master {}", dev.master.address);
    check(&typing(&dev, "n", &line).await, 1, &["ends all tasks of marathon"]);
    assert_eq!(ids(&running(&dev.marathon, "web", 1).await), before);
    dev.stop().await;
}

#[tokio::test]
async fn a_short_name_changes_nothing_without_consent_at_a_terminal() {
    let (dev, batch) = start().await;
    let tasks = ids(&deploy(&dev.marathon, &sleeper("/web-shop", 1)).await);
    dev.marathon.post("/v2/apps", &too_big("/stuck")).await.expect(201);
    batch.put("/v1/batch/jobs/report", &json!({"id": "report", "task": {"cmd": "true"}})).await;
    let agent = "127.0.";
    let state = async || {
        let agent = dev.master.get("/slaves").await["slaves"][0].take();
        json!([
            dev.marathon.get("/v2/apps/web-shop").await["app"]["version"],
            list(&dev.marathon.get("/v2/deployments").await).len(),
            batch.get("/v1/batch/jobs/report").await,
            [&agent["attributes"], &agent["drain_info"], &agent["reserved_resources"]],
        ])
    };
    let (before, touched) = (state().await, dev.home.join("touched"));
    let lines = format!(
        "app scale web 0,app update web -e A=1,app restart web,app rebalance web,app rollback web,\
         app remove web,exec web touch {touched},deployments stop stu,deployments rollback stu,\
         deployments resume stu,job run rep,job suspend rep,job resume rep,job stop rep,job retry rep,\
         job remove rep,agent drain {agent},agent reactivate {agent},agents label {agent} a=b,\
         agent reserve {agent} --role r --resources cpus:0.1,master transfer 127."
    );
    for line in lines.split(',') {
        check(&typing(&dev, "n", line).await, 1, &[" means ", "[y/N]", "nothing was"]);
        check(&run(&dev, line).await, 1, &["nothing was changed", " is short for "]);
    }
    for line in ["app remove web --yes", "app scale web 0 --yes", "job remove rep --yes"] {
        check(&run(&dev, line).await, 1, &["nothing was changed", " is short for "]);
    }
    assert_eq!(state().await, before);
    assert_eq!(ids(&running(&dev.marathon, "/web-shop", 1).await), tasks);
    assert!(!Path::new(&touched).exists());

    let asks = |ended: &Ended| ended.stdout.contains("[y/N]");
    for line in ["app show web", "app scale web-shop 2 -d", "job run report -d"] {
        let ended = typing(&dev, "n", line).await;
        assert!(ended.code == Some(0) && !asks(&ended), "{line}: {ended:?}");
    }
    running(&dev.marathon, "/web-shop", 2).await;
    check(&typing(&dev, "y", "app scale web 0 --force").await, 0, &["web means /web-shop"]);
    running(&dev.marathon, "/web-shop", 0).await;
    dev.stop().await;
}

#[tokio::test]
async fn what_never_started_is_removed_without_force() {
    let (dev, batch) = start().await;
    dev.marathon.post("/v2/apps", &too_big("/typo")).await.expect(201);
    dev.marathon.post("/v2/pods", &pod("/pod", 6400.0, "true")).await.expect(201);
    let service = "{image: busybox, deploy: {resources: {reservations: {cpus: '6400'}}}}";
    dev.home.write("compose.yaml", format!("name: wiki\nservices: {{a: {service}, b: {service}}}"));
    check(&run(&dev, "compose up -d").await, 0, &["under way"]);
    dev.marathon.put("/v2/apps", &json!([sleeper("/fine", 1), too_big("/one")])).await.expect(200);
    dev.marathon.put("/v2/apps", &json!([too_big("/two"), too_big("/three")])).await.expect(200);
    let fine = ids(&running(&dev.marathon, "/fine", 1).await);
    for line in ["app remove typo", "pods remove pod", "compose down", "app remove one"] {
        check(&run(&dev, line).await, 0, &["done"]);
    }
    // That would cancel the deployment of the other app.
    check(&run(&dev, "app remove two").await, 1, &["locked", "--force"]);
    assert_eq!(all_ids(&dev).await, ["/fine", "/three", "/two"]);
    assert_eq!(ids(&running(&dev.marathon, "/fine", 1).await), fine);

    for (id, cpus) in [("waits", 6400.0), ("runs", 0.1)] {
        let job = json!({"id": id, "task": {"cmd": "exec sleep 1000", "cpus": cpus}});
        batch.put(&format!("/v1/batch/jobs/{id}"), &job).await;
        check(&run(&dev, &format!("job run -d {id}")).await, 0, &[]);
    }
    until("a running job", async || {
        let runs = batch.get("/v1/batch/jobs/runs/runs").await;
        if runs["runs"][0]["state"] == "running" { Ok(()) } else { Err(runs) }
    })
    .await;
    check(&run(&dev, "job remove waits").await, 0, &["removed"]);
    check(&run(&dev, "job remove runs").await, 1, &["active runs", "--force"]);
    assert_eq!(list(&batch.get("/v1/batch/jobs").await["jobs"]).len(), 1);
    dev.stop().await;
}

#[tokio::test]
async fn a_taken_id_is_refused_with_its_owner_and_the_way_out() {
    let (dev, _) = start().await;
    let apps = json!([sleeper("/hello", 0), sleeper("/shop/web", 0)]);
    dev.marathon.put("/v2/apps", &apps).await.expect(200);
    dev.marathon.post("/v2/pods", &pod("/clock", 6400.0, "true")).await.expect(201);
    dev.home.write("compose.yaml", "name: hello\nservices: {a: {image: busybox}}");
    dev.home.write("pod.json", pod("/hello", 0.1, "true"));
    dev.home.write("in-pod.json", sleeper("/clock/a", 0));
    dev.home.write("both.json", json!([sleeper("/a", 0), sleeper("/a/b", 0)]));
    for (line, says) in [
        ("compose up", ["the app /hello exists", "--project-name"]),
        ("compose up --project-name clock", ["the pod /clock exists", "meros pod remove /clock"]),
        ("app deploy pod.json", ["the app /hello exists", "meros app remove /hello"]),
        ("apply -f pod.json", ["the app /hello exists", "meros app remove /hello"]),
        ("apply -f in-pod.json", ["the pod /clock exists", "/clock/a needs a group"]),
        ("app run --name clock --cmd true", ["the pod /clock exists", "meros pod remove /clock"]),
        ("app run --name shop --cmd true", ["/shop is the group of /shop/web", "another id"]),
        ("app deploy both.json", ["/a can't be both", "the group of /a/b"]),
    ] {
        check(&run(&dev, line).await, 1, &says);
    }
    assert_eq!(all_ids(&dev).await, ["/hello", "/shop/web", "/clock"]);
    dev.stop().await;
}

#[tokio::test]
async fn an_empty_name_or_a_pattern_is_no_app() {
    let (dev, _) = start().await;
    let kept = ids(&deploy(&dev.marathon, &sleeper("/web", 1)).await);
    for name in ["", "/", "*", "web/tasks"] {
        for line in [&["remove", name, "--yes"][..], &["scale", name, "0"], &["show", name]] {
            let ended = Process::run(&dev.home, &[&["app"], line].concat()).await;
            check(&ended, 1, &["there is no app"]);
        }
    }
    assert_eq!(ids(&running(&dev.marathon, "web", 1).await), kept);
    dev.stop().await;
}
