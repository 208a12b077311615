//! Where instances are placed, and why some are not.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{Dev, Roles};
use crate::http::{Api, list, text};
use crate::marathon::{deploy, deployed, ids, running, sleeper};

/// Waits until the queue gives `reason` for offers that didn't fit the app.
async fn why_not(marathon: &Api, app: &str, reason: &str) -> Value {
    until(&format!("{reason} of {app}"), async || {
        let queue = marathon.get("/v2/queue?embed=lastUnusedOffers").await;
        let item = list(&queue["queue"]).iter().find(|item| item["app"]["id"] == app);
        let item = item.cloned().unwrap_or_default();
        let rejects = list(&item["processedOffersSummary"]["rejectSummaryLastOffers"]);
        let named = rejects.iter().any(|one| {
            one["reason"] == reason && one["declined"].as_u64().is_some_and(|count| count > 0)
        });
        if named { Ok(item) } else { Err(queue) }
    })
    .await
}

fn hosts(tasks: &[Value]) -> Vec<&str> {
    let mut hosts: Vec<&str> = tasks.iter().map(|task| text(&task["host"])).collect();
    hosts.sort_unstable();
    hosts
}

#[tokio::test]
async fn constraints_place_instances_and_the_queue_explains_missing_ones() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let mut apart = sleeper("/apart", 2);
    apart["constraints"] = json!([["hostname", "UNIQUE"]]);
    let tasks = deploy(&dev.marathon, &apart).await;
    assert_eq!(hosts(&tasks), ["127.0.0.1", "127.0.0.2"]);
    let mut together = sleeper("/together", 3);
    together["constraints"] = json!([["rack", "LIKE", "r[2-9]"]]);
    let tasks = deploy(&dev.marathon, &together).await;
    assert_eq!(hosts(&tasks), ["127.0.0.2"; 3]);

    let third = dev.marathon.put("/v2/apps/apart", &json!({"instances": 3})).await;
    third.expect(200);
    let item = why_not(&dev.marathon, "/apart", "UnfulfilledConstraint").await;
    assert_eq!((&item["count"], &item["delay"]["overdue"]), (&json!(1), &json!(true)));
    let unused = list(&item["lastUnusedOffers"]);
    assert!(!unused.is_empty(), "{item}");
    for offer in unused {
        assert_eq!(offer["reason"], json!(["UnfulfilledConstraint"]), "{item}");
        assert!(text(&offer["offer"]["hostname"]).starts_with("127.0.0."), "{item}");
    }
    running(&dev.marathon, "apart", 2).await;
    dev.stop().await;
}

#[tokio::test]
async fn the_queue_names_the_resource_that_an_app_lacks() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    for (id, field, reason) in [
        ("/cpus", "cpus", "InsufficientCpus"),
        ("/mem", "mem", "InsufficientMemory"),
        ("/disk", "disk", "InsufficientDisk"),
    ] {
        let mut app = sleeper(id, 1);
        app[field] = json!(1_000_000_000);
        dev.marathon.post("/v2/apps", &app).await.expect(201);
        why_not(&dev.marathon, id, reason).await;
    }
    // Apps that fit aren't delayed by apps that don't.
    deploy(&dev.marathon, &sleeper("/small", 1)).await;
    dev.stop().await;
}

#[tokio::test]
async fn a_required_port_is_assigned_once_on_each_agent() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let mut app = sleeper("/required", 1);
    app["requirePorts"] = json!(true);
    let port = dev.home.ports.for_tasks("").start() + 5;
    app["portDefinitions"] = json!([{"port": port}]);
    let tasks = deploy(&dev.marathon, &app).await;
    assert_eq!(tasks[0]["ports"], json!([port]));
    dev.marathon.put("/v2/apps/required", &json!({"instances": 2})).await.expect(200);
    why_not(&dev.marathon, "/required", "InsufficientPorts").await;
    dev.stop().await;
}

#[tokio::test]
async fn service_ports_are_chosen_once_and_kept() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let mut app = sleeper("/web", 1);
    app["portDefinitions"] = json!([{"port": 0, "name": "http"}]);
    let created = dev.marathon.post("/v2/apps", &app).await.expect(201);
    let port = created["portDefinitions"][0]["port"].clone();
    assert!((10_000..=20_000).contains(&port.as_u64().expect("a number")), "{created}");
    let shown = dev.marathon.get("/v2/apps/web").await;
    assert_eq!(
        shown["app"]["portDefinitions"],
        json!([{"name": "http", "port": port, "protocol": "tcp"}])
    );
    running(&dev.marathon, "web", 1).await;
    let tasks = dev.marathon.get("/v2/tasks?status=running").await;
    assert_eq!(tasks["tasks"][0]["servicePorts"], json!([port]));
    dev.stop().await;
}

#[tokio::test]
async fn an_app_with_a_new_role_leaves_running_apps_alone() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let plain = deploy(&dev.marathon, &sleeper("/plain", 1)).await;
    let mut first = sleeper("/team/first", 2);
    first["role"] = json!("team");
    let of_team = deploy(&dev.marathon, &first).await;
    let mut second = sleeper("/other/second", 1);
    second["role"] = json!("other");
    deploy(&dev.marathon, &second).await;
    // Marathon has registered this role before, so nothing changes.
    first["id"] = json!("/team/third");
    deploy(&dev.marathon, &first).await;

    let still = running(&dev.marathon, "team/first", 2).await;
    assert_eq!(ids(&still), ids(&of_team));
    assert_eq!(ids(&running(&dev.marathon, "plain", 1).await), ids(&plain));
    let frameworks = dev.master.get("/frameworks").await;
    let marathon = &list(&frameworks["frameworks"])[0];
    assert_eq!(marathon["roles"], json!(["*", "other", "team"]), "{marathon}");
    let tasks = list(&marathon["tasks"]);
    let of_role = |role: &str| tasks.iter().filter(|task| task["role"] == role).count();
    assert_eq!((of_role("*"), of_role("team"), of_role("other")), (1, 4, 1), "{marathon}");
    dev.stop().await;
}

#[tokio::test]
async fn instances_spread_beside_an_array_of_short_tasks() {
    let mut dev = Dev::start(&["--batch-port", "0"]).await;
    let batch = Api::at(&dev.process.says("batch     ").await);
    dev.is_whole().await;
    let task = json!({"cmd": "sleep 0.3", "cpus": 0.01, "mem": 16});
    let job = json!({"task": task, "completions": 100_000, "parallelism": 3});
    assert!(batch.put("/v1/batch/jobs/many", &job).await.status < 300);
    assert!(batch.post("/v1/batch/jobs/many/runs", &json!({})).await.status < 300);
    for number in 0..10 {
        let app = format!("/app-{number}");
        let tasks = deploy(&dev.marathon, &sleeper(&app, 3)).await;
        assert_eq!(hosts(&tasks), ["127.0.0.1", "127.0.0.2", "127.0.0.3"], "{app}");
        deployed(&dev.marathon, &dev.marathon.delete(&format!("/v2/apps{app}")).await).await;
    }
    dev.stop().await;
}

#[tokio::test]
async fn an_app_waits_for_the_app_that_it_must_be_near_and_why_says_so() {
    let dev = Dev::start(&[]).await;
    dev.is_whole().await;
    let mut cache = sleeper("/cache", 2);
    cache["placement"] = json!({"affinity": ["db"]});
    dev.marathon.post("/v2/apps", &cache).await.expect(201);
    why_not(&dev.marathon, "/cache", "UnfulfilledConstraint").await;
    let words = ["near /db, which runs nowhere", "a place near /db (by agent)"];
    check(&dev.verb(&["app", "why", "cache"]).await, 0, &words);
    let db = deploy(&dev.marathon, &sleeper("/db", 1)).await;
    assert_eq!(hosts(&running(&dev.marathon, "cache", 2).await), [hosts(&db)[0]; 2]);

    let run = "app run --name web --replicas 4 --cpus 0.1 --anti-affinity db --cmd";
    let run: Vec<_> = run.split(' ').chain(["exec sleep 1000"]).collect();
    check(&dev.verb(&run).await, 0, &["done"]);
    assert!(!hosts(&running(&dev.marathon, "web", 4).await).contains(&hosts(&db)[0]));
    dev.stop().await;
}

#[tokio::test]
async fn a_global_app_reports_a_full_agent_and_starts_there_when_it_has_room() {
    let dev = Dev::start(&[]).await;
    dev.is_whole().await;
    let mut large = sleeper("/large", 1);
    large["cpus"] = dev.master.get("/slaves").await["slaves"][0]["resources"]["cpus"].clone();
    let full = deploy(&dev.marathon, &large).await;
    let mut global = sleeper("/each", 1);
    global["global"] = json!(true);
    deployed(&dev.marathon, &dev.marathon.post("/v2/apps", &global).await).await;
    let agent = format!("{} (agent {}) has no room", hosts(&full)[0], text(&full[0]["slaveId"]));
    check(&dev.verb(&["app", "why", "each"]).await, 0, &["2 of 3 instances are up", &agent]);
    dev.marathon.delete("/v2/apps/large").await.expect(200);
    running(&dev.marathon, "each", 3).await;
    dev.stop().await;
}

#[tokio::test]
async fn an_instance_without_a_task_gets_a_new_volume_once_its_agent_is_gone() {
    let mut roles = Roles::start(2).await;
    let marathon = roles.marathon().await;
    let mut db = sleeper("/shop/db", 1);
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 8}});
    (db["role"], db["container"]) = (json!("shop"), json!({"type": "MESOS", "volumes": [volume]}));
    let old = deploy(&marathon.api, &db).await.remove(0);
    let order = async |kind: &str| {
        let call =
            json!({"type": kind, kind.to_lowercase(): {"agent_id": {"value": old["slaveId"]}}});
        assert_eq!(roles.master.api.post("/api/v1", &call).await.status, 200);
    };
    order("DRAIN_AGENT").await;
    let wipe = format!("DELETE /v2/apps/shop/db/tasks/{}?wipe=true", text(&old["id"]));
    until("the blocker", async || {
        let queue = marathon.api.get("/v2/queue?embed=blockers").await;
        let blocker = &queue["queue"][0]["blockers"][0];
        let names_wipe = blocker["message"].as_str().is_some_and(|it| it.ends_with(&wipe));
        if names_wipe && blocker["agentId"] == old["slaveId"] { Ok(()) } else { Err(queue) }
    })
    .await;
    order("MARK_AGENT_GONE").await;
    assert_ne!(running(&marathon.api, "shop/db", 1).await[0]["slaveId"], old["slaveId"]);
    let gone = usize::from(old["host"] != "127.0.0.1");
    roles.agents.remove(gone).process.ended().await;
    deployed(&marathon.api, &marathon.api.delete("/v2/apps/shop/db").await).await;
    marathon.stop().await;
    roles.stop().await;
}
