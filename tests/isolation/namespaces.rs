//! Two teams on one agent: what their tasks are, reach and pull.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::host::{ADDRESS, Host, assert_contains, with};
use crate::http::{Api, list, text};
use crate::image::Image;
use crate::marathon::{deploy, deployed, healthy, running};
use crate::registry::{LOGIN, REGISTRY, Registry};

/// A server that only the host reaches.
pub(crate) const INTERNAL: &str = "127.0.0.1:7001";

fn app(id: &str, cmd: &str) -> Value {
    let container = json!({"type": "MESOS", "docker": {"image": "busybox"}});
    json!({"id": id, "cmd": cmd, "cpus": 0.1, "mem": 32, "container": container, "backoffSeconds": 300})
}

/// Answers every request alike, and counts them.
pub(crate) fn serve(address: &str, head: String) -> Arc<AtomicUsize> {
    let (listener, count) =
        (TcpListener::bind(address).expect("the network is ours"), Arc::default());
    let counted: Arc<AtomicUsize> = Arc::clone(&count);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            counted.fetch_add(1, Ordering::SeqCst);
            let _ = write!(
                stream,
                "HTTP/1.1 {head}\r\nContent-Length: 4\r\nConnection: close\r\n\r\nfile"
            );
        }
    });
    count
}

/// Creates a namespace, and waits until Marathon knows it.
pub(crate) async fn create(host: &Host, marathon: &Api, name: &str, spec: Value) {
    host.master
        .api
        .put(&format!("/objects/namespaces/{name}"), &json!({"spec": spec}))
        .await
        .expect(201);
    let plain = json!({"id": format!("/{name}/plain"), "cmd": "true"});
    until("Marathon's refusal", async || {
        let answer =
            marathon.post("/v2/pods?dryRun=true", &pod(&format!("/{name}/p"), &Value::Null)).await;
        answer.text.contains("without an image").then_some(()).ok_or(answer.text)
    })
    .await;
    assert_contains(&marathon.post("/v2/apps", &plain).await.text, "needs the privilege host");
}

fn pod(id: &str, image: &Value) -> Value {
    let container = json!({
        "name": "main", "resources": {"cpus": 0.1, "mem": 32}, "image": image,
        "exec": {"command": {"shell": "exec sleep 600"}},
    });
    json!({"id": id, "containers": [container], "networks": [{"mode": "container/bridge"}]})
}

/// The message with which the first task of an app fails.
pub(crate) async fn failure(marathon: &Api, app: &Value) -> String {
    marathon.post("/v2/apps", app).await.expect(201);
    let path = format!("/v2/apps{}", text(&app["id"]));
    until("a failure", async || {
        let shown = marathon.get(&format!("{path}?embed=app.lastTaskFailure")).await;
        shown["app"]["lastTaskFailure"]["message"].as_str().map(str::to_owned).ok_or(shown)
    })
    .await
}

#[tokio::test]
async fn a_teams_tasks_are_nobody_on_the_host_and_reach_nothing_through_the_agent() {
    let shared = format!("{ADDRESS}:7002,{ADDRESS}:7003,{ADDRESS}:7004");
    let flags = [
        "--userns-remap",
        "200000",
        "--shared-servers",
        &shared,
        "--insecure-registries",
        REGISTRY,
    ];
    let Some(mut host) = Host::start(&flags).await else { return };
    let marathon = host.framework("marathon").await;
    create(
        &host,
        &marathon,
        "shop",
        json!({"defaultTask": {"cpus": 0.2, "mem": 48}, "limits": {"processes": 40}}),
    )
    .await;
    create(&host, &marathon, "blog", json!({})).await;
    let internal = serve(INTERNAL, "200 OK".into());
    serve(&format!("{ADDRESS}:7002"), "200 OK".into());
    let unshared = serve(&format!("{ADDRESS}:7005"), "200 OK".into());
    serve(&format!("{ADDRESS}:7003"), format!("302 Found\r\nLocation: http://{INTERNAL}/a"));
    serve(&format!("{ADDRESS}:7004"), "302 Found\r\nLocation: http://localhost:7001/a".into());

    // Its health check is redirected to the host's server.
    let answer = format!(
        "printf 'HTTP/1.0 302 Found\\r\\nLocation: http://{INTERNAL}/\\r\\n\\r\\n'; exec cat >/dev/null"
    );
    let mut web = app("/shop/web", "exec nc -ll -p 80 -e sh -c \"$ANSWER\"");
    web["env"] = json!({"ANSWER": answer});
    (web["mem"], web["user"]) = (Value::Null, "root".into());
    web["fetch"] = json!([{"uri": format!("http://{ADDRESS}:7002/a"), "extract": false}]);
    web["container"]["portMappings"] = json!([{"containerPort": 80}]);
    web["healthChecks"] = json!([{"protocol": "MESOS_HTTP", "port": 80, "delaySeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 1}]);
    let address = deploy(&marathon, &web).await[0]["ipAddresses"][0]["ipAddress"].clone();
    healthy(&marathon, "/shop/web", 1).await;
    let stored = marathon.get("/v2/apps/shop/web").await["app"].take();
    assert_eq!((text(&stored["role"]), stored["mem"].as_f64()), ("shop", Some(48.0)));
    let inside = "meros exec /shop/web -- sh -c 'id -u; cat /proc/self/uid_map $MESOS_SANDBOX/a'";
    assert_eq!(host.cli(inside).await, "0 0 200000 65536 file0");
    let forks = "meros exec /shop/web -- sh -c 'for i in $(seq 50); do sleep 1 & done' 2>&1";
    assert_contains(&host.cli(forks).await, "can't fork");
    let image = json!({"kind": "DOCKER", "id": "busybox"});
    let mut plain = pod("/shop/pod", &image);
    (plain["networks"], plain["containers"][0]["resources"]) = (json!([]), json!({}));
    deployed(&marathon, &marathon.post("/v2/pods", &plain).await).await;
    let stored = marathon.get("/v2/pods/shop/pod").await;
    assert_eq!(stored["networks"][0]["mode"], "container/bridge");
    assert_eq!(stored["containers"][0]["resources"]["mem"].as_f64(), Some(48.0));

    let wide = |id| {
        let mut wide = with(app(id, "true"), "instances", json!(0));
        wide["container"]["portMappings"] =
            (1..=1_001).map(|it| json!({"containerPort": it})).collect();
        wide
    };
    let both = marathon.put("/v2/apps", &json!([wide("/blog/a"), wide("/blog/b")])).await;
    assert_contains(&both.text, "at most 2000 ports");

    let uris = [
        format!("{ADDRESS}:7003"),
        format!("{ADDRESS}:7004"),
        format!("{}:80", text(&address)),
        format!("{ADDRESS}:7005"),
        format!("[::ffff:{ADDRESS}]:7005"),
    ];
    for (number, uri) in uris.iter().enumerate() {
        let fetching = with(
            app(&format!("/blog/f{number}"), "true"),
            "uris",
            json!([format!("http://{uri}/a")]),
        );
        assert_contains(
            &failure(&marathon, &fetching).await,
            "a task of a namespace can't fetch from",
        );
    }
    assert_eq!(internal.load(Ordering::SeqCst) + unshared.load(Ordering::SeqCst), 0);

    let image = Registry::start().push("a", &Image::busybox()).replace("public", "private");
    let private = |id| {
        with(
            app(id, "exec sleep 600"),
            "container",
            json!({"type": "MESOS", "docker": {"image": image}}),
        )
    };
    let config = BASE64_STANDARD.encode(json!({"auths": {REGISTRY: {"auth": LOGIN}}}).to_string());
    let login = json!([{"uri": format!("data:;base64,{config}"), "destPath": ".docker/config.json", "extract": false}]);
    deploy(&marathon, &with(private("/shop/private"), "fetch", login)).await;
    assert_contains(&failure(&marathon, &private("/blog/private")).await, "pull the image");
    host.stop().await;
}

#[tokio::test]
async fn a_group_is_adopted_kept_within_its_quota_and_removed_with_its_jobs() {
    let Some(mut host) = Host::start(&["--userns-remap", "200000"]).await else { return };
    let (marathon, batch) = (host.framework("marathon").await, host.framework("batch").await);
    let master = &host.master.api;
    until("both frameworks", async || {
        let all = master.get("/frameworks").await;
        (list(&all["frameworks"]).len() == 2).then_some(()).ok_or(all)
    })
    .await;
    let web =
        with(app("/shop/web", "exec sleep 600"), "networks", json!([{"mode": "container/bridge"}]));
    deploy(&marathon, &web).await;
    let task = json!({"cmd": "cat /proc/self/uid_map; ip link show eth0", "cpus": 0.1, "mem": 32, "docker": {"image": "busybox"}});
    batch.put("/v1/batch/jobs/shop.report", &json!({"task": task})).await.expect(201);
    let meros = async |line: &str| {
        host.cli(&format!("export MEROS_BATCH={}; meros {line}", batch.address)).await
    };

    let create = "namespace create shop --quota cpus:0.3 --limit apps:1,jobs:1,instances:5";
    assert_contains(&meros(create).await, "would take over 1 app or pod, 1 job");
    let raw = master.put("/objects/namespaces/shop", &json!({})).await;
    assert_contains(&raw.text, "would take over apps or pods in /shop");
    assert_eq!(raw.header("meros-error"), "would-take-over");
    let preview = meros(&format!("{create} --adopt")).await;
    assert!(
        preview.contains("/shop/web restarts in the role shop") && preview.ends_with(" 1"),
        "{preview}"
    );
    assert_eq!(master.get("/objects/namespaces").await, json!([]));
    let adopted = meros(&format!("{create} --adopt --yes")).await;
    assert!(adopted.ends_with(" 0"), "{adopted}");
    assert_eq!(marathon.get("/v2/groups/shop").await["enforceRole"], true);
    until("the batch framework's refusal", async || {
        let answer =
            batch.post("/v1/batch/preview", &json!({"id": "shop.more", "task": task})).await;
        answer.text.contains("the limit jobs:1").then_some(()).ok_or(answer.text)
    })
    .await;
    let output = meros("job run shop.report").await;
    assert!(output.contains("0 200000 65536") && output.ends_with(" 0"), "{output}");
    let tasks = master.get("/tasks").await;
    let job = list(&tasks["tasks"]).iter().find(|it| it["name"] == "shop.report");
    assert_eq!(job.expect("it has run")["role"], "shop");

    until("the end of the adoption", async || {
        let all = marathon.get("/v2/deployments").await;
        list(&all).is_empty().then_some(()).ok_or(all)
    })
    .await;
    for (answer, reason) in [
        (marathon.post("/v2/apps", &app("/shop/more", "true")).await, "the limit apps:1"),
        (
            marathon.patch("/v2/apps/shop/web", &json!({"instances": 6})).await,
            "the limit instances:5",
        ),
        (marathon.patch("/v2/apps/shop/web", &json!({"cpus": 1})).await, "at most cpus:0.3"),
        (
            marathon.patch("/v2/apps/shop/web", &json!({"dependencies": ["/blog"]})).await,
            "outside /shop",
        ),
        (
            marathon.patch("/v2/groups/shop", &json!({"enforceRole": false})).await,
            "must enforce its role",
        ),
    ] {
        assert_contains(&answer.text, reason);
    }
    marathon.patch("/v2/apps/shop/web", &json!({"instances": 5})).await.expect(200);
    running(&marathon, "/shop/web", 3).await;
    assert_contains(&meros("namespace list").await, "shop cpus:0.3;");
    until("the reason", async || {
        let why = meros("why shop/web").await;
        why.contains("the quota of its role or namespace is used up").then_some(()).ok_or(why)
    })
    .await;

    assert_contains(&meros("namespace remove shop").await, "1 app or pod, 1 job");
    running(&marathon, "/shop/web", 3).await;
    assert_contains(&meros("namespace remove shop --yes").await, "namespace shop is removed 0");
    assert_eq!(marathon.get("/v2/apps").await["apps"], json!([]));
    assert_eq!(batch.get("/v1/batch/jobs").await["jobs"], json!([]));

    // The masters alone remove it, and know nothing of its job.
    assert_contains(
        &meros("namespace create shop --adopt --yes --default-task 'cpus:0.2;mem:48'").await,
        "is created 0",
    );
    until("the job's acceptance", async || {
        let answer = batch.put("/v1/batch/jobs/shop.left", &json!({"task": task})).await;
        (!answer.text.contains("removed")).then_some(()).ok_or(answer.text)
    })
    .await;
    let run = json!({"cmd": "true", "disk": 0, "docker": {"image": "busybox"}});
    let sized = batch.post("/v1/jobs", &json!({"id": "shop.sized", "run": run})).await;
    assert_contains(&sized.text, r#""cpus":0.2"#);
    assert_contains(&master.delete("/objects/namespaces/shop").await.text, "still has jobs");
    master.put("/objects/namespaces/shop", &json!({"spec": {"removing": true}})).await.expect(200);
    master.delete("/objects/namespaces/shop").await.expect(204);
    assert_eq!(master.get("/objects/namespaces").await, json!([]));
    assert_contains(&meros("job run shop.left").await, "the namespace shop was removed");
    assert_contains(&meros("namespace release shop").await, "still has 2 jobs");
    assert_eq!(master.get("/quota").await["configs"].as_array().map_or(0, Vec::len), 0);
    host.stop().await;
}
