//! `meros status`, the first page, alerts and metrics show one list, and each viewer only its own part.

use std::collections::BTreeSet;
use std::fs;

use meros_test_kit::until;
use serde_json::{Value, json};
use warp::Filter as _;

use super::listeners::{Hook, Mode};
use crate::access::{admin, run, send, start};
use crate::app_waiting::check;
use crate::cluster::Role;
use crate::home::Home;
use crate::http::{list, text};
use crate::process::Process;
use crate::raw_http::exchange;
use crate::scheduler::Scheduler;

/// The kind, name and state of each problem.
type Rows = BTreeSet<[String; 3]>;

/// The problems of a namespace after [`give_problems`].
fn problems_of(namespace: &str) -> Rows {
    Rows::from([
        ["image".into(), format!("{namespace}/app:1"), "lost".into()],
        ["task group".into(), format!("{namespace}-crashing"), "failing".into()],
        ["task group".into(), format!("{namespace}-large"), "waiting".into()],
    ])
}

fn rows(entries: impl IntoIterator<Item = Value>) -> Rows {
    let row = |entry: Value| ["kind", "name", "state"].map(|field| text(&entry[field]).to_owned());
    entries.into_iter().map(row).collect()
}

fn alerts(hook: &Hook, status: &str) -> Rows {
    let all = hook.messages().into_iter().flat_map(|message| list(&message["alerts"]).to_vec());
    rows(all.filter(|alert| alert["status"] == status))
}

async fn push_image(home: &Home, master: &Role, namespace: &str) {
    let config = json!({"rootfs": {"diff_ids": [format!("sha256:{}", "0".repeat(64))]}});
    let manifest = json!([{"Config": "config", "Layers": ["layer"]}]);
    let path = home.join("image.tar");
    let mut archive = tar::Builder::new(fs::File::create(&path).unwrap());
    let files = [("layer", json!(namespace)), ("config", config), ("manifest.json", manifest)];
    for (name, content) in files {
        archive.append_path_with_name(home.write(name, content), name).unwrap();
    }
    archive.finish().unwrap();
    admin(home, master, &format!("image push {path} app:1 -n {namespace}")).await;
}

/// Pushes an image, and subscribes a framework with a group that backs off and one that fits nowhere.
async fn give_problems(home: &Home, master: &Role, namespace: &str) -> Scheduler {
    push_image(home, master, namespace).await;
    let token =
        admin(home, master, &format!("token create pool -n {namespace} --policy framework")).await;
    let authorization = format!("Authorization: Bearer {token}\r\n");
    let labels = json!({"labels": [{"key": "MEROS_EXTENSIONS", "value": "json"}]});
    let name = format!("{namespace}-pool");
    let info = json!({"user": "", "name": name, "role": namespace, "labels": labels});
    let scheduler = Scheduler::subscribe_as(master.api.address, &authorization, info).await;
    let demands = [("crashing", true), ("large", false)].map(|(group, delayed)| {
        let id = format!("{namespace}-{group}");
        json!({"id": id, "role": namespace, "count": 1, "scalars": {"cpus": 1}, "delayed": delayed})
    });
    let call = json!({"framework_id": scheduler.framework, "demand": {"demands": demands}});
    let (address, call) = (master.api.address, call.to_string());
    let request = format!(
        "POST /api/v1/scheduler/extension HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{authorization}\
         Content-Type: application/json\r\nMesos-Stream-Id: {}\r\nContent-Length: {}\r\n\r\n{call}",
        scheduler.stream_id,
        call.len()
    );
    let answer = exchange(address, request.as_bytes()).await;
    assert_eq!(answer.status, 202, "{answer:?}");
    scheduler
}

#[tokio::test]
async fn command_page_alert_and_metric_agree_and_hide_other_namespaces() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    let by_admin = async |line: &str| admin(&home, &master, line).await;
    let mut schedulers = Vec::new();
    for namespace in ["shop", "blog"] {
        by_admin(&format!("namespace create {namespace}")).await;
        schedulers.push(give_problems(&home, &master, namespace).await);
    }
    for blob in fs::read_dir(home.join("master/blobs-v1/sha256")).unwrap() {
        fs::remove_file(blob.unwrap().path()).unwrap();
    }
    let [of_cluster, of_shop, of_images] = [Mode::Takes; 3].map(Hook::start);
    by_admin(&format!("alert configure --notify-hosts {}", of_shop.address)).await;
    for (hook, more) in
        [(&of_cluster, "a"), (&of_shop, "b -n shop"), (&of_images, "c --kinds image")]
    {
        by_admin(&format!("alert create --webhook {} --after 1s {more}", hook.url())).await;
    }
    let root = by_admin("token create root --policy cluster-admin").await;
    let member = by_admin("token create ann -n shop --policy viewer").await;
    let status = async |token: &str, more: &str| {
        let ended = run(&home, &master, Some(token), &format!("status --json{more}")).await;
        let status: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        assert_eq!(status["unchecked"], json!({}));
        rows(list(&status["attention"]).to_vec())
    };

    let all = &problems_of("shop") | &problems_of("blog");
    for (token, hook, expected) in
        [(&root, &of_cluster, &all), (&member, &of_shop, &problems_of("shop"))]
    {
        until("the alerts", async || match alerts(hook, "firing") {
            firing if firing == *expected => Ok(()),
            firing => Err(format!("{firing:?}")),
        })
        .await;
        assert_eq!(status(token, "").await, *expected);
        let bearer = format!("Bearer {token}");
        let get = async |path| send(&master.api, &bearer, &format!("GET {path}"), "").await.1;
        let (page, metrics) = (get("/ui").await, get("/metrics/cluster").await);
        let series = expected.iter().map(|[kind, name, state]| {
            format!("meros_needs_attention{{kind=\"{kind}\",name=\"{name}\",state=\"{state}\"}} 1")
        });
        let shown = metrics.lines().filter(|line| line.starts_with("meros_needs_attention"));
        assert_eq!(BTreeSet::from_iter(shown.map(String::from)), series.collect());
        for row @ [kind, name, state] in &all {
            let has_row = page.split("<tr").any(|cells| {
                [kind, name, state].iter().all(|cell| cells.contains(&format!(">{cell}<")))
            });
            assert_eq!(has_row, expected.contains(row), "{row:?}: {page}");
        }
        let told = [page, metrics, get("/problems").await, json!(hook.messages()).to_string()];
        assert!(told.iter().all(|text| text.contains("blog") == (token == &root)), "{told:?}");
    }
    assert_eq!(status(&root, " -n shop").await.iter().filter(|row| row[0] != "image").count(), 2);

    push_image(&home, &master, "shop").await;
    of_shop.gets("shop/app:1", &["firing", "resolved"]).await;
    assert!(status(&member, "").await.iter().all(|row| row[0] == "task group"));
    let images = Rows::from_iter(all.into_iter().filter(|row| row[0] == "image"));
    assert_eq!(alerts(&of_images, "firing"), images);
    drop(schedulers);
    master.stop().await;
}

#[tokio::test]
async fn a_master_without_the_list_is_not_taken_for_a_healthy_cluster() {
    let old_master = warp::path("slaves").or(warp::path("metrics")).unify().map(|| "{}");
    let missing = warp::any().map(|| warp::http::StatusCode::NOT_FOUND);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = tokio::spawn(warp::serve(old_master.or(missing)).incoming(listener).run());

    let home = Home::new();
    let line = ["status", "--master", &address, "--marathon", &address];
    let status = Process::run(&home, &line).await;
    check(&status, 0, &["problems weren't checked: the leading master can't list problems"]);
    assert!(!status.stdout.contains("nothing needs attention"), "{status:?}");
    let status = Process::run(&home, &[&line[..], &["--json"]].concat()).await;
    let status: Value = serde_json::from_str(&status.stdout).expect(&status.stderr);
    assert_eq!(status["attention"][0]["state"], "unchecked");
    serving.abort();
}
