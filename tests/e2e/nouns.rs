//! The verbs of apps for pods and groups, the names that they take, states, and the verbs of agents.

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::Dev;
use crate::daily_commands::{run, start};
use crate::http::{list, text};
use crate::marathon::{deploy, ids, running, sleeper};
use crate::process::Process;

fn pod(id: &str, command: &str) -> Value {
    let container = |name| json!({"name": name, "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": command}}});
    json!({"id": id, "containers": [container("a")]})
}

/// Runs a command until it prints all `parts`, with single spaces between columns.
async fn prints(dev: &Dev, line: &str, parts: &[&str]) {
    until(&format!("{parts:?} from {line}"), async || {
        let printed = run(&dev.home, line).await;
        let rows =
            printed.lines().map(|row| Vec::from_iter(row.split_whitespace()).join(" ") + "\n");
        let rows: String = rows.collect();
        if parts.iter().all(|part| rows.contains(part)) { Ok(()) } else { Err(printed) }
    })
    .await;
}

async fn refused(dev: &Dev, line: &str, says: &str) {
    let ended = Process::run(&dev.home, &Vec::from_iter(line.split(' '))).await;
    assert!(ended.code == Some(1) && ended.stderr.contains(says), "{line}: {ended:?}");
}

async fn change(dev: &Dev, line: &str) -> String {
    run(&dev.home, &format!("{line} --monitor=0s")).await
}

/// The numbers of instances of all apps and pods, by their ids.
async fn wanted(dev: &Dev) -> Vec<u64> {
    let all = dev.marathon.get("/v2/statuses").await;
    let members = list(&all["statuses"]).iter().filter(|it| it["kind"] != "group");
    members.filter_map(|it| it["wanted"].as_u64()).collect()
}

/// The task of the only instance of /shop/clock, once it is stable.
async fn pod_task(dev: &Dev) -> String {
    until("a stable instance", async || {
        let pod = dev.marathon.get("/v2/pods/shop/clock::status").await;
        match list(&pod["instances"]) {
            [only] if only["status"] == "STABLE" => {
                Ok(text(&only["containers"][0]["containerId"]).to_owned())
            }
            _ => Err(pod.clone()),
        }
    })
    .await
}

#[tokio::test]
async fn pods_and_groups_take_the_verbs_of_apps() {
    let dev = start().await;
    let mut web = sleeper("/shop/web", 1);
    web["labels"] = json!({"tier": "front"});
    let all = json!([pod("/shop/clock", "exec sleep 1000"), sleeper("/shop/db", 1), web]);
    change(&dev, &format!("apply -f {}", dev.home.write("all.json", all))).await;
    assert_eq!(run(&dev.home, "apps -q").await, "/shop/clock\n/shop/db\n/shop/web\n");
    assert_eq!(run(&dev.home, "app ls -q -l tier==front").await, "/shop/web\n");
    prints(&dev, "groups", &["/shop 3/3 running 0 "]).await;
    prints(&dev, "app show shop", &["state running\n", "/shop/clock 1/1 running"]).await;
    prints(&dev, "app inspect clock.shop", &["container a: exec sleep 1000\n", "TASK_RUNNING"])
        .await;
    refused(&dev, "pod rm shop/web", "there is no pod /shop/web").await;

    let first = pod_task(&dev).await;
    change(&dev, "app restart shop/clock").await;
    let second = pod_task(&dev).await;
    assert_ne!(first.split('.').nth(1), second.split('.').nth(1), "another instance");
    run(&dev.home, &format!("task kill {second}")).await;
    until("a new task", async || {
        Some(pod_task(&dev).await).filter(|it| *it != second).map(drop).ok_or("the old one")
    })
    .await;

    refused(&dev, "app scale shop/web=2 nothing=1", "there is no app /nothing").await;
    assert_eq!(wanted(&dev).await, [1, 1, 1], "nothing is changed unless all names are known");
    change(&dev, "app scale shop=2 shop/db=1").await;
    assert_eq!(wanted(&dev).await, [2, 1, 2]);
    change(&dev, "group stop shop").await;
    assert_eq!(wanted(&dev).await, [0, 0, 0]);
    change(&dev, "group start shop").await;
    assert_eq!(wanted(&dev).await, [2, 1, 2]);
    change(&dev, "pod scale shop/clock --by 0.5").await;

    let tasks = ids(&running(&dev.marathon, "shop/web", 2).await);
    let short = &tasks[0].replace(".instance-", ".")[.."shop_web.".len() + 8];
    for name in [short, &tasks[0], "web.shop", "shop_web", "/shop/web"] {
        prints(&dev, &format!("why {name}"), &["/shop/web: 2 of 2 instances are up"]).await;
    }
    let page = dev.master.send(Method::GET, "/ui/tasks?q=/shop/web", "").await.text;
    assert!(page.contains(&tasks[0]) && !page.contains("shop_db"), "{page}");
    refused(&dev, &format!("app rm {short}"), "means /shop/web\nerror: nothing was changed").await;
    run(&dev.home, &format!("task kill --scale {short}")).await;
    prints(&dev, "deployments", &["no deployments"]).await;
    assert_eq!(ids(&running(&dev.marathon, "shop/web", 1).await), tasks[1..]);

    change(&dev, "app rm shop/db").await;
    assert!(change(&dev, "group rollback shop").await.contains("create /shop/db\n"));
    assert_eq!(wanted(&dev).await, [1, 1, 1]);
    refused(&dev, "app rm shop", "this removes the group /shop with /shop/clock, /shop/db").await;
    change(&dev, "group rm shop").await;
    assert_eq!(dev.marathon.get("/v2/statuses").await, json!({"statuses": []}));

    run(&dev.home, "group create team --enforce-role").await;
    assert_eq!(dev.marathon.get("/v2/groups/team").await["enforceRole"], true);
    prints(&dev, "deployments", &["no deployments"]).await;
    run(&dev.home, "group update team --enforce-role=false").await;
    assert_eq!(dev.marathon.get("/v2/groups/team").await["enforceRole"], false);
    dev.stop().await;
}

#[tokio::test]
async fn what_keeps_crashing_or_fits_nowhere_needs_attention() {
    let dev = start().await;
    prints(&dev, "status", &["1 active", "nothing needs attention"]).await;
    let (mut crashing, mut big) = (sleeper("/pay", 1), sleeper("/big", 1));
    crashing["cmd"] = json!("echo starting; sleep 1; echo 'FATAL: no database' >&2; exit 3");
    (crashing["backoffSeconds"], crashing["backoffFactor"], big["cpus"]) =
        (json!(0), json!(1), json!(999));
    let job = json!({"id": "report", "task": {"cmd": "echo 'no input' >&2; exit 1"}});
    let all = json!([crashing, pod("/clock", "echo 'no time' >&2; exit 1"), job]);
    run(&dev.home, &format!("apply -d -f {}", dev.home.write("all.json", all))).await;
    // In a deployment of its own, which never ends and locks nothing else.
    run(&dev.home, &format!("apply -d -f {}", dev.home.write("big.json", big))).await;
    let started = run(&dev.home, "job run -d report").await;

    prints(&dev, "ls", &["/pay 1/1 failing", "/big 0/1 waiting 999 32 0 "]).await;
    let page = async || dev.marathon.send(Method::GET, "/ui/app?id=/pay", "").await;
    until("the same state on the page", async || {
        Some(page().await.text).filter(|it| it.contains(">failing<")).map(drop).ok_or("another one")
    })
    .await;
    prints(&dev, "why pay", &["restarts: ", "| starting\n", "| FATAL: no database\n"]).await;
    prints(&dev, "why clock", &["| no time\n"]).await;
    for name in ["report", started.trim(), &started.trim().replace(' ', "/")] {
        prints(&dev, &format!("why {name}"), &["of report (manual): failed", "| no input\n"]).await;
    }
    let rows = ["/pay app failing", "/clock pod failing", "/big app waiting", "report job failed"];
    prints(&dev, "status", &rows).await;

    change(&dev, "rm pay clock").await;
    run(&dev.home, "agent drain S0").await;
    prints(&dev, "status", &["0 unreachable, 1 drained\n", "127.0.0.1 agent drained"]).await;
    prints(&dev, "why big", &["agent S0 on 127.0.0.1 is drained"]).await;
    refused(&dev, "why nothing", "there is no app, job, task, agent or other thing named nothing")
        .await;
    dev.stop().await;
}

#[tokio::test]
async fn the_operator_api_has_verbs() {
    let dev = start().await;
    let task = ids(&deploy(&dev.marathon, &sleeper("/web", 1)).await).remove(0);
    run(&dev.home, "agent deactivate S0").await;
    prints(&dev, "agent show S0", &["state deactivated: ", &format!("{task} TASK_RUNNING")]).await;
    prints(&dev, "task show web", &["app /web\n", "agent S0 on 127.0.0.1\n"]).await;
    refused(&dev, "agent rm S0", "this ends all tasks of agent S0").await;

    run(&dev.home, "agent reserve S0 --role db --resources disk:100").await;
    run(&dev.home, "agent create-volume S0 data --role db --size 10m").await;
    for size in [30, 20] {
        run(&dev.home, &format!("agent resize-volume S0 data --size {size}m")).await;
        prints(&dev, "agent show S0", &[&format!("volume data: {size} MiB at data\n")]).await;
    }
    run(&dev.home, "agent remove-volume S0 data").await;
    refused(&dev, "agent remove-volume S0 data", "has no volume data").await;

    prints(&dev, "debug flags S0", &["\"work_dir\""]).await;
    prints(&dev, "debug metrics master", &["\"master/tasks_running\": 1"]).await;
    prints(&dev, "debug get master GET_FRAMEWORKS", &["\"name\": \"marathon\""]).await;
    prints(&dev, "marathon show", &[&format!("leader {}\n", dev.marathon.address)]).await;
    prints(&dev, "version", &[concat!("batch ", env!("CARGO_PKG_VERSION"))]).await;
    for (server, level) in [("master", "debug"), ("marathon", "info")] {
        run(&dev.home, &format!("debug log-level {server} {level}")).await;
        assert_eq!(run(&dev.home, &format!("debug log-level {server}")).await.trim(), level);
    }
    dev.stop().await;
}
