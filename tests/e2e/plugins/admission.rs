//! Plugins that check and change definitions.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use meros_sdk::http::Method;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{health, home, install, runs, signal};
use crate::cluster::{Role, Roles};
use crate::home::Home;
use crate::http::{Api, list, text};
use crate::marathon::sleeper;

const MARATHON: &str = "/v2/plugins";

pub(super) async fn start(home: Home, arguments: &[&str]) -> (Roles, Role) {
    let roles = Roles::with_master(home, &[]).await;
    let line = ["--state", "file", "--plugins-dir", &roles.home.join("plugins")];
    let marathon = roles.marathon_with(&[&line, arguments].concat()).await;
    (roles, marathon)
}

fn wishing(id: &str, wish: &str) -> Value {
    let mut app = sleeper(id, 0);
    app["labels"] = json!({"wish": wish});
    app
}

/// Sends `METHOD PATH`, and expects an error with these words.
async fn refused(api: &Api, request: &str, body: &Value, status: u16, words: &str) {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let answer = api.send(method.parse::<Method>().expect("a method"), path, body).await;
    assert!(answer.status == status && answer.text.contains(words), "{request}: {answer:?}");
}

#[tokio::test]
async fn every_route_of_marathon_that_stores_a_definition_asks_the_plugins() {
    let Some(home) = home().await else { return };
    install(&home, "admission/policy", 0o755);
    let (roles, marathon) = start(home, &[]).await;
    let api = &marathon.api;
    health(api, MARATHON, "policy", runs).await;
    let pod = |mem: u32| {
        let container = json!({"name": "a", "resources": {"cpus": 0.1, "mem": mem}, "exec": {"command": {"shell": "true"}}});
        json!({"id": "/pod", "scaling": {"kind": "fixed", "instances": 0}, "containers": [container]})
    };
    let mut rich = wishing("/g/a", "none");
    rich["env"] = json!({"A": "b"});
    rich["portDefinitions"] = json!([{"port": 0, "name": "http"}]);
    rich["healthChecks"] = json!([{"protocol": "MESOS_HTTP", "path": "/"}]);
    let created = api.post("/v2/apps", &rich).await.expect(201);
    assert_eq!(created["labels"], json!({"admitted": "app", "wish": "none"}));
    assert_eq!((&created["env"], &created["healthChecks"][0]["path"]), (&rich["env"], &json!("/")));
    assert_eq!(api.post("/v2/pods", &pod(32)).await.expect(201)["labels"]["admitted"], "pod");

    // Sending the same file again makes no new revision, and the preview says so.
    assert_eq!(api.post("/v2/preview/apps", &rich).await.expect(200)["changes"], json!([]));
    api.put("/v2/apps/g/a?partialUpdate=false&force=true", &rich).await.expect(200);
    assert_eq!(list(&api.get("/v2/revisions/g/a").await["revisions"]).len(), 1);
    let group = api.get("/v2/groups/g").await["version"].take();
    api.patch("/v2/apps/g/a?force=true", &json!({"mem": 77})).await.expect(200);

    for (wish, words) in [("rename", "/id must not change"), ("break", "/cpus"), ("role", "/role")]
    {
        let words = format!("the plugin 'policy' has made an invalid change: {words}");
        refused(api, "POST /v2/apps", &wishing("/b", wish), 424, &words).await;
    }
    roles.home.write("frozen", "");
    let before = api.get("/v2/groups").await["version"].take();
    let (new, patch) = (wishing("/n/b", "none"), json!({"id": "/g/a", "instances": 1}));
    for (request, body) in [
        ("POST /v2/apps", new.clone()),
        ("PUT /v2/apps/n/b", new.clone()),
        ("PUT /v2/apps", json!([new])),
        ("PATCH /v2/apps/g/a", patch.clone()),
        ("PATCH /v2/apps", json!([patch])),
        ("PUT /v2/apps/g/a", json!({"version": created["version"]})),
        ("POST /v2/rollbacks/g/a?to=1", json!({})),
        ("POST /v2/groups", json!({"id": "/n", "apps": [new]})),
        ("PUT /v2/groups/n", json!({"apps": [new]})),
        ("PUT /v2/groups/g", json!({"version": group})),
        ("PUT /v2/pods/pod", pod(64)),
        ("PATCH /v2/members", json!({"pods": [pod(64)]})),
        ("POST /v2/preview/apps", new.clone()),
    ] {
        refused(api, request, &body, 422, "The plugin 'policy' refuses /").await;
    }
    assert_eq!(api.get("/v2/groups").await["version"], before);
    let ended = roles.run(&marathon.address(), "app scale g/a 1").ended().await;
    assert!(ended.stderr.contains("The plugin 'policy' refuses /g/a: not today"), "{ended:?}");
    api.delete("/v2/groups/g?force=true").await.expect(200);
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn nothing_is_stored_while_a_plugin_hangs_or_is_refused() {
    let Some(home) = home().await else { return };
    let (roles, marathon) = start(home, &[]).await;
    let api = &marathon.api;
    let file = install(&roles.home, "admission/hasty", 0o755);
    let first = health(api, MARATHON, "hasty", runs).await;
    signal(&first, Signal::STOP);
    refused(
        api,
        "POST /v2/apps",
        &wishing("/a", "none"),
        424,
        "'hasty' has not answered within 1 s",
    )
    .await;
    health(api, MARATHON, "hasty", |it| it["state"] == "failed" || it["restarts"] == 1).await;
    health(api, MARATHON, "hasty", |it| runs(it) && it["pid"] != first["pid"]).await;

    let folder = file.parent().expect("it has a point");
    for (path, name) in [(&*file, "hasty"), (folder, "*")] {
        fs::set_permissions(path, Permissions::from_mode(0o775)).expect("it is ours");
        health(api, MARATHON, name, |it| it["state"] == "refused").await;
        refused(api, "POST /v2/apps", &wishing("/a", "none"), 424, "use chmod go-w").await;
    }
    assert_eq!(api.get("/v2/apps").await["apps"], json!([]));
    fs::remove_dir_all(folder).expect("it is ours");
    health(api, MARATHON, "*", Value::is_null).await;
    health(api, MARATHON, "hasty", Value::is_null).await;
    api.post("/v2/apps", &wishing("/a", "none")).await.expect(201);
    api.patch("/v2/apps/a?force=true", &json!({"instances": 1, "cpus": 99})).await.expect(200);
    install(&roles.home, "admission/hasty", 0o775);
    health(api, MARATHON, "hasty", |it| it["state"] == "refused").await;
    let status = roles.run(&marathon.address(), "status").ended().await;
    assert!(status.stdout.contains("no app can be changed"), "{status:?}");
    refused(api, "PATCH /v2/apps/a", &json!({"instances": 0, "mem": 77}), 424, "hasty").await;
    api.patch("/v2/apps/a?force=true", &json!({"instances": 0})).await.expect(200);
    marathon.stop_allowing(&["a plugin is refused", "a plugin has failed"]).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_plugin_s_change_needs_the_rights_of_the_caller() {
    let Some(home) = home().await else { return };
    install(&home, "admission/policy", 0o755);
    let acls =
        json!({"view_apps": [{"principals": {"type": "NONE"}, "ids": {"values": ["/hidden"]}}]});
    let (roles, marathon) = start(home, &["--acls", &acls.to_string()]).await;
    health(&marathon.api, MARATHON, "policy", runs).await;
    marathon.api.post("/v2/apps", &wishing("/hidden", "none")).await.expect(201);
    refused(&marathon.api, "POST /v2/apps", &wishing("/a", "link"), 403, "Missing right").await;
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn the_plugins_see_the_jobs_of_all_three_apis() {
    let Some(home) = home().await else { return };
    install(&home, "admission/policy", 0o755);
    let master = Role::start(&home, "master", &["--work-dir", &home.join("master")]).await;
    let (work_dir, directory) = (home.join("batch"), home.join("plugins"));
    let line =
        ["--master", &master.address(), "--work-dir", &work_dir, "--plugins-dir", &directory];
    let batch = Role::start(&home, "batch", &[&line[..], &["--state", "file"]].concat()).await;
    let api = &batch.api;
    health(api, "/v1/batch/plugins", "policy", runs).await;
    let native = |cmd: &str, wish: &str| json!({"id": "native", "labels": {"wish": wish}, "task": {"cmd": cmd}});
    let chronos = |cmd: &str| json!({"name": "chronos", "command": cmd, "schedule": "R/2099-01-01T00:00:00Z/PT1H"});
    let metronome = |id: &str, cmd: &str| json!({"id": id, "run": {"cmd": cmd, "cpus": 0.1, "mem": 32, "disk": 0}});
    api.put("/v1/batch/jobs/native", &native("true", "none")).await.expect(201);
    api.post("/scheduler/iso8601", &chronos("true")).await.expect(204);
    api.post("/v1/jobs", &metronome("metronome", "true")).await.expect(201);
    let before = api.get("/v1/batch/jobs").await;
    let labels = list(&before["jobs"]).iter().map(|it| text(&it["labels"]["admitted"]));
    assert_eq!(Vec::from_iter(labels), ["job"; 3]);
    let preview = api.post("/v1/batch/preview", &native("true", "none")).await.expect(200);
    assert_eq!(preview["changes"], json!([]));
    for wish in ["rename", "break"] {
        refused(api, "PUT /v1/batch/jobs/native", &native("true", wish), 424, "an invalid change")
            .await;
    }

    home.write("frozen", "");
    for (request, body) in [
        ("PUT /v1/batch/jobs/native", native("false", "none")),
        ("POST /v1/batch/preview", native("false", "none")),
        ("POST /scheduler/iso8601", chronos("false")),
        (
            "POST /v1/scheduler/dependency",
            json!({"name": "child", "command": "true", "parents": ["chronos"]}),
        ),
        ("POST /v1/jobs", metronome("other", "true")),
        ("PUT /v1/jobs/metronome", metronome("metronome", "false")),
        ("PUT /v0/scheduled-jobs/metronome", metronome("metronome", "false")),
        ("POST /v1/jobs/metronome/schedules", json!({"id": "a", "cron": "0 0 1 1 *"})),
    ] {
        refused(api, request, &body, 422, "The plugin 'policy' refuses ").await;
    }
    assert_eq!(api.get("/v1/batch/jobs").await, before);
    batch.stop().await;
    master.stop().await;
}
