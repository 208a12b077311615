//! `meros app update` of pods and groups, and `meros app run` in groups and namespaces.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_options::shell;
use crate::app_routes::says;
use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::http::{list, text};
use crate::marathon::{deploy, deployed, ids, sleeper, tasks};

async fn meros(dev: &Dev, line: &str, code: i32, words: &[&str]) {
    check(&shell(dev, &format!("meros {line}")).await, code, words);
}

/// Waits until the running task of `name` has these variables.
async fn has_variables(dev: &Dev, name: &str, wanted: &str) {
    until(&format!("{wanted} in {name}"), async || {
        let ended = shell(dev, &format!("meros exec {name} -- sh -c 'echo \"$A,$B\"'")).await;
        (ended.stdout.trim() == wanted).then_some(()).ok_or(format!("{ended:?}"))
    })
    .await;
}

/// A cluster with the pod /shop/in/clock, whose container `a` sets `A` itself.
async fn with_pod() -> Dev {
    let dev = Dev::start(&["--agents", "1"]).await;
    let container = |name: &str, environment: Value| {
        json!({
            "name": name, "resources": {"cpus": 0.1, "mem": 32}, "environment": environment,
            "exec": {"command": {"shell": "exec sleep 1000"}},
        })
    };
    let containers = [container("a", json!({"A": "own"})), container("b", json!({}))];
    let pod = dev.home.write("pod.json", json!({"id": "/shop/in/clock", "containers": containers}));
    meros(&dev, &format!("app deploy {pod} --monitor=0s"), 0, &[]).await;
    dev
}

#[tokio::test]
async fn a_pod_takes_the_options_that_have_a_meaning_there() {
    let dev = with_pod().await;
    let update = "pod update shop/in/clock --monitor=0s";
    for (line, says) in [
        (format!("{update} -p 80"), "--publish can't change the pod /shop/in/clock"),
        (format!("{update} -m 64m"), "--memory is for one container, and /shop/in/clock has a, b"),
        (format!("{update} -e 1=x"), "--env 1"),
        ("app run --name shop/in/clock --cmd true".into(), "the pod /shop/in/clock exists"),
        ("app run --name shop --cmd true".into(), "/shop is the group of /shop/in/clock"),
    ] {
        meros(&dev, &line, 1, &[says]).await;
    }
    assert_eq!(list(&dev.marathon.get("/v2/pods/shop/in/clock::versions").await).len(), 1);

    let line = "--container b -m 48m -e B=b --cmd 'echo other; exec sleep 1000' --update-deadline 9m -l l=1";
    meros(&dev, &format!("{update} {line}"), 0, &["done"]).await;
    has_variables(&dev, "shop/in/clock/b", ",b").await;
    has_variables(&dev, "shop/in/clock/a", "own,").await;
    until("the new command's output", async || {
        let printed = shell(&dev, "meros logs shop/in/clock/b").await.stdout;
        printed.contains("other").then_some(()).ok_or(printed)
    })
    .await;
    meros(&dev, "app update shop/in/clock --replicas 2 --monitor=0s", 0, &["done"]).await;
    let tasks = dev.master.get("/tasks").await;
    let running = list(&tasks["tasks"]).iter().filter(|it| it["state"] == "TASK_RUNNING");
    let memory: f64 = running.filter_map(|it| it["resources"]["mem"].as_f64()).sum();
    assert_eq!(memory, 2.0 * (32.0 + 48.0), "{tasks}");
    let labels = &dev.marathon.get("/v2/pods/shop/in/clock").await["labels"];
    assert!(labels["l"] == "1" && text(&labels["MEROS_ROLLOUT"]).contains("9mins"), "{labels}");
    dev.stop().await;
}

#[tokio::test]
async fn the_apps_and_pods_of_a_group_change_in_one_deployment_or_not_at_all() {
    let dev = with_pod().await;
    meros(&dev, "app run --name /shop/web -e B=b --cmd 'exec sleep 1000' --monitor=0s", 0, &[])
        .await;
    deploy(&dev.marathon, &sleeper("/shopping", 1)).await;
    let versions = async || list(&dev.marathon.get("/v2/groups/versions").await).len();
    let before = versions().await;
    for (options, says) in [
        ("-p 80", "--publish can't change the group /shop"),
        ("--restart-condition none", "--restart-condition can't change the pod /shop/in/clock"),
        ("--env-rm C", "--env-rm C"),
        ("-e 1=x", "/shop/in/clock: --env 1"),
    ] {
        meros(&dev, &format!("app update shop {options}"), 1, &[says]).await;
    }
    assert_eq!(versions().await, before);

    meros(&dev, "app update shop -e A=all --env-rm B --monitor=0s", 0, &["done"]).await;
    assert_eq!(versions().await, before + 1);
    for name in ["shop/web", "shop/in/clock/a", "shop/in/clock/b"] {
        has_variables(&dev, name, "all,").await;
    }
    has_variables(&dev, "shopping", ",").await;

    // Without pods it takes Marathon's own route.
    deployed(&dev.marathon, &dev.marathon.delete("/v2/groups/shop/in").await).await;
    deploy(&dev.marathon, &sleeper("/shop/db", 1)).await;
    meros(&dev, "app update shop --replicas 2 --monitor=0s", 0, &["done"]).await;
    meros(&dev, "group list", 0, &["4/4"]).await;
    dev.stop().await;
}

#[tokio::test]
async fn a_new_app_has_the_default_sizes_of_its_namespace() {
    let dev = Dev::start(&["--agents", "1"]).await;
    meros(&dev, "namespace create shop --allow host --default-task 'cpus:0.3;mem:48'", 0, &[])
        .await;
    for (name, options, cpus, mem) in
        [("shop/a", "", 0.3, 48.0), ("shop/b", "--cpus 0.2", 0.2, 48.0), ("blog/a", "", 0.1, 128.0)]
    {
        meros(&dev, &format!("app run --name {name} {options} --replicas 0 --cmd true -d"), 0, &[])
            .await;
        let app = &dev.marathon.get(&format!("/v2/apps/{name}")).await["app"];
        assert_eq!([app["cpus"].as_f64(), app["mem"].as_f64()], [Some(cpus), Some(mem)], "{name}");
    }
    dev.stop().await;
}

#[tokio::test]
async fn an_update_whose_files_are_missing_fails_and_its_correction_needs_no_force() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let present = dev.home.write("present", "x");
    let write = |name: &str, id: &str, file: &str, over_capacity: u32| {
        let mut app = sleeper(id, 1);
        app["fetch"] = json!([{"uri": file}]);
        app["upgradeStrategy"] =
            json!({"minimumHealthCapacity": over_capacity, "maximumOverCapacity": over_capacity});
        format!("meros apply -f {} --monitor 0s", dev.home.write(name, app))
    };
    let missing = dev.home.join("mistyped");
    let stops_first = async {
        says(&dev, &write("a.json", "/a", &present, 0), 0, &[]).await;
        let before = ids(&tasks(&dev.marathon, "/a").await);
        let wrong = write("a.json", "/a", &missing, 0);
        for _ in 0..2 {
            says(&dev, &wrong, 1, &["the update of /a is failing", "mistyped"]).await;
        }
        says(&dev, "meros apps | grep '/a '", 0, &["failing"]).await;
        says(&dev, "meros status | grep '/a '", 0, &["failing", "mistyped"]).await;
        assert_eq!(ids(&tasks(&dev.marathon, "/a").await), before);
        says(&dev, &write("a.json", "/a", &dev.home.write("other", "y"), 0), 0, &[]).await;
    };
    let starts_first = async {
        says(&dev, &write("b.json", "/b", &present, 1), 0, &[]).await;
        says(&dev, &write("b.json", "/b", &missing, 1), 1, &["can't be started"]).await;
        says(&dev, &write("b.json", "/b", &present, 1), 0, &[]).await;
    };
    tokio::join!(stops_first, starts_first);
    says(&dev, "meros status", 0, &["nothing needs attention"]).await;
    dev.stop().await;
}
