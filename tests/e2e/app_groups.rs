//! Groups, pods and persistent volumes with real tasks, and their way to another cluster.

use meros_proto::wire::Encoding;
use meros_sdk::http::HttpClient;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{Dev, Role};
use crate::executor::Caller;
use crate::home::Home;
use crate::http::{list, text};
use crate::jobs::samples::Samples;
use crate::marathon::{deploy, deployed, ids, running, server, sleeper, tasks};
use crate::process::Process;

const POD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/pod.json");

async fn served(port: &Value) -> String {
    HttpClient::new()
        .get(&format!("http://127.0.0.1:{port}/"))
        .await
        .expect("it is healthy")
        .text()
        .trim()
        .to_owned()
}

async fn stable_instance(dev: &Dev, incarnation: &str) -> Value {
    until("a stable pod", async || {
        let status = dev.marathon.get("/v2/pods/clock::status").await;
        let instance = &status["instances"][0];
        let is_it = text(&instance["containers"][0]["containerId"]).ends_with(incarnation);
        if is_it && status["status"] == "STABLE" { Ok(instance.clone()) } else { Err(status) }
    })
    .await
}

/// Waits until the role has these CPUs and this memory on all agents together.
async fn reserves(dev: &Dev, expected: [f64; 2]) {
    until(&format!("a reservation of {expected:?}"), async || {
        let agents = dev.master.get("/slaves").await;
        let sum = |name: &str| -> f64 {
            let all = list(&agents["slaves"]).iter();
            all.filter_map(|it| it["reserved_resources"]["shop"][name].as_f64()).sum()
        };
        let found = ["cpus", "mem"].map(sum);
        if json!(found) == json!(expected) { Ok(()) } else { Err(json!(found)) }
    })
    .await;
}

/// Waits until the agents have volumes of these sizes, and without any no reservations either.
async fn volumes(dev: &Dev, expected: &[f64]) {
    until(&format!("volumes of {expected:?}"), async || {
        let agents = dev.master.get("/slaves").await;
        let reserved: Vec<_> = list(&agents["slaves"])
            .iter()
            .flat_map(|it| list(&it["reserved_resources_full"]["shop"]))
            .collect();
        let sizes: Vec<_> = reserved
            .iter()
            .filter(|it| it["disk"].is_object())
            .filter_map(|it| it["scalar"]["value"].as_f64())
            .collect();
        if sizes == expected && sizes.is_empty() == reserved.is_empty() {
            Ok(())
        } else {
            Err(json!(reserved))
        }
    })
    .await;
}

#[tokio::test]
async fn the_containers_of_a_pod_share_a_volume_which_outlasts_them_if_it_is_persistent() {
    let dev = Dev::start(&["--agents", "1", "--mesos-role", "shop"]).await;
    check(&dev.verb(&["app", "deploy", POD]).await, 0, &["scale /clock", "done"]);
    check(&dev.verb(&["pods"]).await, 0, &["1/1", "writer,server"]);
    let mut pod = dev.marathon.get("/v2/pods/clock").await;
    check(&dev.verb(&["pods", "remove", "clock"]).await, 0, &["done"]);

    let crashing = json!({"name": "a", "resources": {"cpus": 0.1}, "exec": {"command": {"shell": "sleep 0.3; exit 3"}}});
    let file = dev.home.write("pod.json", json!({"id": "crashing", "containers": [crashing]}));
    check(&dev.verb(&["app", "deploy", &file]).await, 1, &["keep ending", "status 3"]);
    check(&dev.verb(&["pods", "remove", "crashing"]).await, 0, &["done"]);

    pod["volumes"][0]["persistent"] = json!({"size": 7});
    pod["scheduling"] = Value::Null;
    pod["containers"][0]["exec"]["command"]["shell"] =
        json!("echo $MESOS_TASK_ID >> out/started; exec sleep 1000");
    dev.marathon.post("/v2/pods", &pod).await.expect(201);
    let first = stable_instance(&dev, ".1").await;
    dev.marathon
        .delete(&format!("/v2/pods/clock::instances/{}", text(&first["id"])))
        .await
        .expect(200);
    let second = stable_instance(&dev, ".2").await;
    let answer = served(&second["containers"][1]["endpoints"][0]["allocatedHostPort"]).await;
    assert!(answer.contains(text(&first["containers"][0]["containerId"])), "{answer}");
    assert_eq!(dev.marathon.get("/v2/tasks").await["tasks"], json!([]));
    dev.marathon.delete("/v2/pods/clock").await.expect(202);
    volumes(&dev, &[]).await;
    dev.stop().await;
}

#[tokio::test]
async fn data_outlasts_restarts_resizing_and_scaling_until_it_is_wiped() {
    let dev = Dev::start(&[]).await;
    let container = |size: u32| json!({"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW", "persistent": {"size": size}}]});
    let mut app = server("/shop/db", 1);
    // It doesn't listen: another test's task may have its reserved port, and each failure would count as a start.
    app["cmd"] = json!("printf x >> data/starts; touch started; exec sleep 1000");
    app["healthChecks"] = json!([{
        "protocol": "COMMAND", "command": {"value": "test -e started"}, "delaySeconds": 0, "intervalSeconds": 1,
    }]);
    (app["role"], app["container"]) = (json!("shop"), container(10));
    let first = deploy(&dev.marathon, &app).await.remove(0);
    let change = async |body| {
        deployed(&dev.marathon, &dev.marathon.put("/v2/apps/shop/db", &body).await).await;
    };
    let starts = async || {
        let marathon = dev.marathon.address.to_string();
        let master = dev.master.address.to_string();
        let line = [
            "exec",
            "--master",
            &master,
            "--marathon",
            &marathon,
            "shop/db",
            "--",
            "cat",
            "data/starts",
        ];
        Process::run(&dev.home, &line).await.stdout
    };

    check(&dev.verb(&["app", "restart", "shop/db"]).await, 0, &["done"]);
    for size in [30, 20] {
        change(json!({"container": container(size)})).await;
        volumes(&dev, &[size.into()]).await;
    }
    for (cpus, mem) in [(0.5, 24.0), (0.2, 64.0)] {
        change(json!({"cpus": cpus, "mem": mem})).await;
        reserves(&dev, [cpus, mem]).await;
    }
    change(json!({"instances": 0})).await;
    change(json!({"instances": 1})).await;
    assert_eq!(starts().await, "xxxxxxx");

    change(json!({"instances": 0})).await;
    let parked = tasks(&dev.marathon, "shop/db").await.remove(0);
    assert_eq!(
        (&parked["localVolumes"], text(&parked["state"])),
        (&first["localVolumes"], "TASK_KILLED")
    );
    dev.marathon
        .delete(&format!("/v2/apps/shop/db/tasks/{}?wipe=true", text(&parked["id"])))
        .await
        .expect(200);
    volumes(&dev, &[]).await;
    change(json!({"instances": 1})).await;
    assert_eq!(starts().await, "x");
    dev.marathon.delete("/v2/groups/shop").await.expect(200);
    volumes(&dev, &[]).await;
    dev.stop().await;
}

#[tokio::test]
async fn an_imported_group_starts_in_order_and_its_export_changes_nothing() {
    let (old, new) = (
        Dev::start(&["--agents", "1"]).await,
        Dev::start(&["--agents", "1", "--max-instances-per-app", "2"]).await,
    );
    let front = json!({"id": "front", "dependencies": ["../store"], "apps": [sleeper("web", 1)]});
    let group = json!({"id": "shop", "enforceRole": true, "groups": [front], "apps": [server("store", 1), sleeper("many", 3)]});
    old.marathon.post("/v2/groups", &group).await.expect(201);
    check(&old.verb(&["app", "deploy", POD]).await, 0, &[]);

    let url = format!("http://{}", old.marathon.address);
    let import = async |from: &str, more: &[&str]| {
        new.verb(&[&["marathon", "import", "--from", from], more].concat()).await
    };
    check(&import(&url, &[]).await, 1, &["nothing was imported", "/instances: must be at most 2"]);
    check(&import(&url, &["--dry-run", "--skip-refused"]).await, 0, &["/clock", "ready"]);
    assert_eq!(new.marathon.get("/v2/groups/versions").await.as_array().map(Vec::len), Some(1));
    check(&import(&url, &["--skip-refused"]).await, 0, &["imported"]);
    let web = running(&new.marathon, "shop/front/web", 1).await;
    let store = tasks(&new.marathon, "shop/store").await.remove(0);
    assert!(
        store["healthCheckResults"][0]["firstSuccess"].as_str().expect("healthy")
            <= text(&web[0]["stagedAt"])
    );
    assert_eq!(new.marathon.get("/v2/groups/shop").await["enforceRole"], true);
    let pod = stable_instance(&new, ".1").await;
    let saved = new.home.write("saved.json", old.marathon.get("/v2/groups").await);
    check(&import(&saved, &["--suspended"]).await, 0, &["exists", "imported"]);

    let read = new.marathon.get("/v2/groups").await;
    assert_eq!(
        new.marathon.put("/v2/groups?dryRun=true", &read).await.expect(200),
        json!({"steps": []})
    );
    let exported = new.home.write("exported.json", new.verb(&["app", "export"]).await.stdout);
    let again = new.verb(&["app", "deploy", &exported]).await;
    assert_eq!((again.code, &*again.stderr), (Some(0), ""));
    assert_eq!(ids(&tasks(&new.marathon, "shop/front/web").await), ids(&web));
    assert_eq!(stable_instance(&new, ".1").await["id"], pod["id"]);
    old.stop().await;
    new.stop().await;
}

/// The file has the fields that Marathon 1.4 and 1.11 write, by their source, with the role that DC/OS gives it.
#[tokio::test]
async fn what_a_real_marathon_answers_is_imported() {
    let dev = Dev::start(&["--agents", "1", "--mesos-role", "services"]).await;
    let saved = dev.home.write("groups.json", include_str!("marathon_groups.json"));
    let ran =
        dev.verb(&["marathon", "import", "--from", &saved, "--suspended", "--skip-refused"]).await;
    check(&ran, 0, &["instead of slave_public"]);
    // Only these must run on agents that are reserved for the old role.
    let refused = ran.stdout.lines().filter(|it| it.contains(" refused "));
    assert_eq!(
        Vec::from_iter(refused.filter_map(|it| it.split(' ').next())),
        ["/v1-4/public", "/v1-11/public"]
    );
    let app = async |id: &str| dev.marathon.get(&format!("/v2/apps/{id}")).await["app"].take();
    assert_eq!(app("v1-4/fetching").await["fetch"][0]["uri"], "http://example.com/a.tgz");
    assert_eq!(app("v1-4/bridged").await["container"]["portMappings"][1]["servicePort"], 10_002);
    assert_eq!(app("v1-11/resident").await["role"], "services");
    assert_eq!(app("team/enforced").await["role"], "team");
    assert_eq!(dev.marathon.get("/v2/pods/v1-11/pod").await["scaling"]["instances"], 0);
    dev.stop().await;
}

#[tokio::test]
async fn a_pod_that_any_release_has_stored_is_found_with_its_volumes() {
    let releases: Vec<_> = Samples::of_all_releases()
        .into_iter()
        .filter(|it| it.expected["pod"].is_object())
        .collect();
    assert!(!releases.is_empty());
    for release in releases {
        let home = Home::new();
        let (backup, work_dir) = (release.path("pod-backup"), home.join("master"));
        check(
            &Process::run(
                &home,
                &["master", "restore", &backup.to_string_lossy(), "--work-dir", &work_dir],
            )
            .await,
            0,
            &[],
        );
        let mut master = Role::start(&home, "master", &["--work-dir", &work_dir]).await;
        let mut marathon = Role::start(
            &home,
            "marathon",
            &["--master", &master.address(), "--work-dir", &home.join("marathon")],
        )
        .await;
        let found = marathon.api.get("/v2/pods/clock::status").await;
        for part in ["/spec", "/instances/0/localVolumes", "/instances/0/containers/0/containerId"]
        {
            assert_eq!(
                found.pointer(part),
                Some(release.expected["pod"].pointer(part).expect(part))
            );
        }
        assert_eq!(list(&marathon.api.get("/v2/groups/versions").await).len(), 2);
        marathon.process.terminated().await;
        master.process.terminated().await;
    }
}

#[tokio::test]
async fn a_custom_executor_gets_the_task_of_its_app() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let program = dev.home.write(
        "my executor",
        "#!/bin/sh\necho $MESOS_FRAMEWORK_ID $MESOS_EXECUTOR_ID $1 > \"$0.ids\"\nexec sleep 1000\n",
    );
    let app = json!({"id": "a", "cmd": "word", "cpus": 0.25, "executor": program, "executorResources": {"cpus": 0.5}});
    dev.marathon.post("/v2/apps", &app).await.expect(201);
    let line = until("the executor", async || {
        std::fs::read_to_string(format!("{program}.ids"))
            .ok()
            .filter(|it| it.ends_with(" word\n"))
            .ok_or("no ids")
    })
    .await;
    let words: Vec<_> = line.split(' ').collect();
    let caller = Caller {
        agent: dev.agents[0].address,
        encoding: Encoding::Json,
        framework: words[0].into(),
        id: words[1].into(),
        token: None,
    };
    let mut executor = caller.subscribe(&[], &[]).await;
    executor.event("LAUNCH").await;
    executor.update(words[1].trim_start_matches("marathon-"), "TASK_RUNNING").await;
    running(&dev.marathon, "a", 1).await;
    assert_eq!(dev.master.get("/slaves").await["slaves"][0]["used_resources"]["cpus"], 0.75);
    dev.stop().await;
}
