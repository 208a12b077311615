//! What the members of a namespace can't raise, exhaust or inherit.

use meros_access::Audience;
use meros_sdk::driver::Credential;
use meros_sdk::state::{Masters, Transaction};
use meros_test_kit::until;
use serde_json::{Value, json};

use super::{admin, asserted, assertions, open, run, send, start};
use crate::home::Home;

#[tokio::test]
async fn members_stay_within_their_limits_and_leave_nothing_to_a_successor() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    let limits = "--limit tokens:1,secrets:2,secret-bytes:10,stores:1,store-bytes:100";
    admin(&home, &master, &format!("namespace create shop --quota cpus:1 --ports 80-90 {limits}"))
        .await;
    let token = admin(&home, &master, "token create ann -n shop --policy admin").await;
    let why = admin(&home, &master, "why ann --marathon 127.0.0.1:0 --batch 127.0.0.1:0").await;
    assert!(why.contains("principal  shop/ann") && why.contains("state      valid"), "{why}");
    let bearer = format!("Bearer {token}");
    let quota = r#"{"type":"UPDATE_QUOTA","update_quota":{"quota_configs":[{"role":"shop"}]}}"#;
    let cpus = r#"{"name":"cpus","type":"SCALAR","scalar":{"value":9},"reservations":[{"type":"DYNAMIC","role":"shop","principal":"shop/ann"}]}"#;
    let reserve = format!(
        r#"{{"type":"RESERVE_RESOURCES","reserve_resources":{{"agent_id":{{"value":"a"}},"resources":[{cpus}]}}}}"#
    );
    for (request, body, status, reason) in [
        ("PUT /objects/namespaces/shop", "{}", 403, "update_objects"),
        ("POST /api/v1", quota, 403, "quota"),
        ("PUT /weights", r#"[{"role":"shop","weight":9}]"#, 403, "weight"),
        ("POST /api/v1", &reserve, 403, "through offers"),
        (
            "PUT /objects/tokens/b?namespace=shop",
            r#"{"spec":{"policies":["viewer:shop"]}}"#,
            403,
            "tokens:1",
        ),
        ("PUT /objects/secrets/a?namespace=shop", r#"{"spec":{"text":"123456"}}"#, 201, ""),
        (
            "PUT /objects/secrets/a?namespace=shop",
            r#"{"spec":{"text":"abcdef"}}"#,
            403,
            "secret-bytes:10",
        ),
        ("PUT /objects/configs/b?namespace=shop", r#"{"spec":{"text":"1"}}"#, 201, ""),
        ("PUT /objects/configs/c?namespace=shop", r#"{"spec":{"text":"1"}}"#, 403, "secrets:2"),
    ] {
        let answer = send(&master.api, &bearer, request, body).await;
        assert!(answer.0 == status && answer.1.contains(reason), "{request}: {answer:?}");
    }

    let credential = Credential { principal: "shop/ann".into(), secret: token };
    let store =
        |name| Masters::new(&[master.address()], name, Some(&credential)).expect("an address");
    for (name, bytes, reason) in
        [("shop.a", 1, ""), ("shop.a", 1, "store-bytes:100"), ("shop.b", 1, "stores:1")]
    {
        let refusal = store(name).commit(Transaction::new().put("key", vec![0; bytes])).await.err();
        let refusal = refusal.map(|it| it.to_string()).unwrap_or_default();
        assert!(
            refusal.contains(reason) && refusal.is_empty() == reason.is_empty(),
            "{name}: {refusal}"
        );
    }
    let info = json!({"user": "", "name": "marathon", "role": "shop/a", "failover_timeout": 600});
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}).to_string();
    let mut events = open(&master.api, &bearer, "POST /api/v1/scheduler", &call).await;
    events.chunk().await.expect("it is readable").expect("SUBSCRIBED");
    let listed = admin(&home, &master, "frameworks").await;
    assert!(listed.contains("marathon.shop"), "{listed}");

    for (line, reason) in [
        ("namespace create blog --ports 90", "shop has some of the ports 90"),
        ("namespace rm shop", "1 framework, 1 token, 1 config, 1 secret"),
        ("namespace rm shop --yes", "is removed"),
        ("namespace show shop", "no namespace shop"),
        ("namespace release shop", "is released"),
        ("namespace release shop", "no namespace shop"),
        ("namespace create shop", "the sandboxes of an earlier one"),
        ("namespace create shop --adopt --yes", "is created"),
        ("namespace release shop", "is not removed"),
    ] {
        let ended = run(&home, &master, None, line).await;
        let output = ended.stdout + &ended.stderr;
        assert!(output.contains(reason), "{line}: {output}");
    }
    assert_eq!(admin(&home, &master, "secret ls -n shop -q").await, "");
    assert_eq!(send(&master.api, &bearer, "GET /objects/secrets", "").await.0, 401);
    let secret = admin(&home, &master, "token create ann -n shop --policy admin").await;
    let successor = Credential { principal: "shop/ann".into(), secret };
    let store = Masters::new(&[master.address()], "shop.a", Some(&successor)).expect("an address");
    assert!(store.get("key").await.expect("it may read").0.is_none());
}

#[tokio::test]
async fn the_history_of_a_members_stores_stays_within_their_limit() {
    const VALUE: u32 = 50_000;
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    admin(&home, &master, "namespace create shop --limit store-bytes:500000").await;
    let secret = admin(&home, &master, "token create ann -n shop --policy admin").await;
    let bearer = asserted(&assertions(&home, "master"), Audience::Master, "cluster-admin");
    let credential = Credential { principal: "shop/ann".into(), secret };
    let stores = ["shop.a", "shop.b"].map(|name| {
        Masters::new(&[master.address()], name, Some(&credential)).expect("an address")
    });
    for nth in 0..40 {
        let put = Transaction::new().put("key", vec![nth; VALUE as usize]);
        stores[usize::from(nth % 2)].commit(put).await.expect("it fits");
    }
    let row = stores[1].get("key").await.expect("it may read").0;
    assert_eq!(row.expect("it exists").value[0], 39);
    let metrics = send(&master.api, &bearer, "GET /metrics/snapshot", "").await.1;
    let metrics: Value = serde_json::from_str(&metrics).expect("it is JSON");
    let history = metrics["state_store/history_size_bytes"].as_f64().expect("it is a number");
    assert!((f64::from(5 * VALUE)..f64::from(12 * VALUE)).contains(&history), "{history}");
}

#[tokio::test]
async fn a_members_job_runs_in_its_namespace_from_the_first_moment() {
    let home = Home::new();
    let mut master = start(&home, "master", "master", "--init").await;
    let server = master.process.says("    meros master --join ").await;
    let join = master.process.says("    meros agent --join ").await;
    let _agent =
        start(&home, "agent", "agent", &format!("--join {join} --resources cpus:1;mem:512")).await;
    let token = admin(&home, &master, "token create batch --policy system-framework").await;
    let (at, file) = (master.address(), home.write("batch.token", token));
    let more = format!(
        "--master {at} --join {server} --mesos-authentication-principal batch --mesos-authentication-secret-file {file}"
    );
    let batch = start(&home, "batch", "batch", &more).await;
    let key = assertions(&home, "master");
    let root = asserted(&key, Audience::Master, "cluster-admin");
    for (name, spec) in [("shop", json!({"privileges": ["host"]})), ("blog", json!({}))] {
        let request = format!("PUT /objects/namespaces/{name}");
        assert_eq!(
            send(&master.api, &root, &request, &json!({"spec": spec}).to_string()).await.0,
            201
        );
    }
    let put = async |id: &str, job: Value| {
        let member = asserted(&key, Audience::Batch, &format!("deployer:{}", &id[..4]));
        until("the batch framework", async || {
            let answer =
                send(&batch.api, &member, &format!("PUT /v1/batch/jobs/{id}"), &job.to_string())
                    .await;
            if answer.0 == 503 { Err(answer.1) } else { Ok(answer) }
        })
        .await
    };
    let (plain, image) = (json!({"cmd": "true"}), json!({"docker": {"image": "nginx"}}));
    for (id, job, status, reason) in [
        ("shop.report", json!({"task": plain}), 201, ""),
        ("blog.report", json!({"task": plain}), 422, "without an image"),
        (
            "blog.report",
            json!({"task": image, "after": {"jobs": ["shop.report"]}}),
            422,
            "outside the namespace",
        ),
        (
            "blog.report",
            json!({"task": image, "priorityClass": "system"}),
            422,
            "no priority class",
        ),
    ] {
        let answer = put(id, job).await;
        assert!(answer.0 == status && answer.1.contains(reason), "{id}: {answer:?}");
    }
    let member = asserted(&key, Audience::Batch, "deployer:shop");
    assert_eq!(send(&batch.api, &member, "POST /v1/batch/jobs/shop.report/runs", "").await.0, 201);
    let tasks = async |grant| {
        send(&master.api, &asserted(&key, Audience::Master, grant), "GET /tasks", "").await.1
    };
    until("the job's task", async || {
        let all = tasks("viewer:shop").await;
        all.contains("TASK_FINISHED").then_some(()).ok_or(all)
    })
    .await;
    assert!(!tasks("admin:blog").await.contains("shop.report"));
}

#[tokio::test]
async fn the_streams_of_one_namespace_leave_room_for_others() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    let key = assertions(&home, "master");
    let member = |grant| asserted(&key, Audience::Master, grant);
    let mut streams = Vec::new();
    for _ in 0..500 {
        let watch = "GET /objects/secrets?watch=true";
        streams.push(open(&master.api, &member("viewer:shop"), watch, "").await);
    }
    let status = async |grant| send(&master.api, &member(grant), "GET /version", "").await.0;
    assert_eq!((status("admin:shop").await, status("viewer:blog").await), (429, 200));
    drop(streams);
    until("a free place", async || match status("viewer:shop").await {
        200 => Ok(()),
        other => Err(other),
    })
    .await;
}

#[tokio::test]
async fn a_member_runs_on_docker_through_the_one_address() {
    let socket = std::env::var("MEROS_TEST_DOCKER").unwrap_or_default();
    if socket.is_empty() || !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root and MEROS_TEST_DOCKER");
    }
    let home = Home::new();
    let mut master = start(&home, "master", "master", "--init").await;
    let server = master.process.says("    meros master --join ").await;
    let join = master.process.says("    meros agent --join ").await;
    // The daemon has the image, and no registry.
    admin(&home, &master, "namespace create shop --allow cached-images --limit processes:40").await;
    let more = format!(
        "--join {join} --tls require --resources cpus:1;mem:512 --containerizers docker,mesos --docker-socket {socket}"
    );
    let _agent = start(&home, "agent", "agent", &more).await;
    let system = admin(&home, &master, "token create system --policy system-framework").await;
    let more = format!(
        "--master {} --join {server} --tls require --mesos-authentication-principal system --mesos-authentication-secret-file {}",
        master.address(),
        home.write("system.token", system)
    );
    let _marathon = start(&home, "marathon", "marathon", &more).await;
    let token = admin(&home, &master, "token create ann -n shop --policy deployer").await;
    let bearer = format!("Bearer {token}");
    let member = async |request: &str, body: Value| {
        until(request, async || {
            match send(&master.api, &bearer, request, &body.to_string()).await {
                (404 | 503, text) => Err(text),
                answer => Ok(answer),
            }
        })
        .await
    };
    let secret = json!({"spec": {"text": "hidden"}});
    assert_eq!(member("PUT /objects/secrets/word?namespace=shop", secret).await.0, 201);
    let mut app = json!({
        "id": "/shop/web", "cmd": "echo served; exec sleep 600", "cpus": 0.1, "mem": 32, "taskKillGracePeriodSeconds": 1,
        "env": {"WORD": {"secret": "a"}}, "secrets": {"a": {"source": "word"}},
        "container": {"type": "DOCKER", "docker": {"image": "busybox"}, "portMappings": []},
    });
    let created = member("POST /v2/apps", app.clone()).await;
    assert_eq!(created.0, 201, "{}", created.1);
    let prints = async |line: &str, part: &str| {
        until(line, async || {
            let ended = run(&home, &master, Some(&token), line).await;
            ended.stdout.contains(part).then_some(()).ok_or(ended.stdout + &ended.stderr)
        })
        .await;
    };
    prints("logs /shop/web", "served").await;
    prints("exec /shop/web -- env", "WORD=hidden").await;
    prints("exec /shop/web -- cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max", "40\n")
        .await;
    let root = asserted(&assertions(&home, "master"), Audience::Master, "cluster-admin");
    let removal = send(&master.api, &root, "DELETE /objects/namespaces/shop", "").await;
    assert!(removal.0 == 409 && removal.1.contains("apps or pods in /shop"), "{removal:?}");
    let (mut archive, file) = (tar::Builder::new(Vec::new()), home.write("file", "in a volume"));
    archive.append_path_with_name(file, "file").expect("it was written");
    let archive = archive.into_inner().expect("it is in memory");
    let archive = home.write("site.tar", String::from_utf8_lossy(&archive));
    prints(&format!("volume import site {archive} -n shop"), "is imported").await;
    prints("volume export site - -n shop", "in a volume").await;
    let mut local = app.clone();
    (local["id"], local["container"]["docker"]["image"]) =
        ("/shop/local".into(), format!("{}/a", master.address()).into());
    assert_eq!(member("POST /v2/apps", local).await.0, 201);
    until("the refusal of a registry on loopback", async || {
        let all =
            send(&master.api, &bearer, "GET /v2/apps/shop/local?embed=app.lastTaskFailure", "")
                .await
                .1;
        all.contains("can't pull from 127.0.0.1").then_some(()).ok_or(all)
    })
    .await;
    assert_eq!(member("DELETE /v2/apps/shop/local?force=true", json!({})).await.0, 200);
    app["container"]["volumes"] =
        json!([{"containerPath": "/host", "hostPath": "/", "mode": "RO"}]);
    let refusal = member("PUT /v2/apps/shop/web?force=true", app).await;
    assert!(refusal.0 == 422 && refusal.1.contains("host-paths"), "{refusal:?}");
    assert_eq!(member("DELETE /v2/apps/shop/web?force=true", json!({})).await.0, 200);
    until("the container's end", async || {
        let all = send(&master.api, &bearer, "GET /tasks", "").await.1;
        let tasks: Value = serde_json::from_str(&all).unwrap_or_default();
        let is_ended = |it: &Value| it["name"] == "web.shop" && it["state"] == "TASK_KILLED";
        tasks["tasks"].as_array().into_iter().flatten().any(is_ended).then_some(()).ok_or(all)
    })
    .await;
}

#[tokio::test]
async fn only_its_deployers_move_a_volume_between_agents_that_require_tls() {
    let home = Home::new();
    let mut master = start(&home, "master", "master", "--init").await;
    let join = master.process.says("    meros agent --join ").await;
    let more = format!("--join {join} --tls require --resources cpus:1;mem:512");
    let _agents =
        [start(&home, "agent", "one", &more).await, start(&home, "agent", "two", &more).await];
    let ids = until("two agents", async || {
        let ids = admin(&home, &master, "agent list -q").await;
        if ids.lines().count() == 2 { Ok(ids) } else { Err(ids) }
    })
    .await;
    let (from, to) = ids.split_once('\n').expect("two lines");
    for namespace in ["shop", "blog"] {
        admin(&home, &master, &format!("namespace create {namespace}")).await;
    }
    let (mut archive, file) = (tar::Builder::new(Vec::new()), home.write("file", "in a volume"));
    archive.append_path_with_name(file, "file").expect("it was written");
    let archive = archive.into_inner().expect("it is in memory");
    let archive = home.write("site.tar", String::from_utf8_lossy(&archive));
    admin(&home, &master, &format!("volume import site {archive} -n shop --agent {from}")).await;
    for (holder, code) in [
        ("a -n shop --policy viewer", 1),
        ("b -n blog --policy admin", 1),
        ("c -n shop --policy deployer", 0),
    ] {
        let token = admin(&home, &master, &format!("token create {holder}")).await;
        let ended =
            run(&home, &master, Some(&token), &format!("volume move site -n shop --to {to}")).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        assert!(
            ended.stdout.contains("is moved to") || ended.stderr.contains("Not authorized"),
            "{ended:?}"
        );
    }
    assert!(admin(&home, &master, "volume export site - -n shop").await.contains("in a volume"));
}
