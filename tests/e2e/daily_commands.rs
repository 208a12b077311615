//! `apply`, formats, `--watch`, `events`, `top`, contexts, completion and the debug bundle.

use std::io::Read;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Dev, Role, Roles};
use crate::home::Home;
use crate::marathon::{deploy, sleeper};
use crate::process::Process;

/// A cluster that is the current context.
pub(crate) async fn start() -> Dev {
    let mut dev = Dev::start(&["--agents", "1", "--batch-port", "0"]).await;
    let (batch, master, marathon) =
        (dev.process.says("batch     ").await, dev.master.address, dev.marathon.address);
    run(
        &dev.home,
        &format!("context set dev --master {master} --marathon {marathon} --batch {batch}"),
    )
    .await;
    run(&dev.home, "context use dev").await;
    dev
}

pub(crate) async fn run(home: &Home, line: &str) -> String {
    let ended = Process::run(home, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    ended.stdout
}

#[tokio::test]
async fn apply_checks_everything_first_and_resets_what_a_file_lacks() {
    let dev = start().await;
    let mut all = json!([
        {"id": "shop/web", "cmd": "sleep 600", "cpus": 0.1, "env": {"A": "b"}},
        {"id": "child", "task": {"cmd": "true"}, "after": {"jobs": ["parent"]}},
        {"id": "parent", "task": {"cmd": "true", "cpus": -1}},
    ]);
    let refused =
        Process::run(&dev.home, &["apply", "-f", &dev.home.write("all.json", &all)]).await;
    assert!(refused.stderr.contains("all.json: parent: /task/cpus"), "{refused:?}");
    let apply = async |all: &Value, flag| {
        run(&dev.home, &format!("apply -f {} {flag}", dev.home.write("all.json", all))).await
    };
    all[2]["task"]["cpus"] = json!(0.1);
    for flag in ["--dry-run", "--monitor=0s"] {
        assert!(
            apply(&all, flag).await.starts_with("create /shop/web\ncreate parent\ncreate child\n")
        );
    }
    let tasks = run(&dev.home, "task list -q").await;
    assert!(apply(&all, "--monitor=0s").await.starts_with("no differences\n"));
    assert_eq!(run(&dev.home, "task list -q").await, tasks);

    all[0].as_object_mut().expect("an app").remove("env");
    assert!(apply(&all, "--monitor=0s").await.contains("\n-    \"A\": \"(hidden)\"\n"));
    assert!(dev.marathon.get("/v2/apps/shop/web").await["app"]["env"]["A"].is_null());
    dev.stop().await;
}

#[tokio::test]
async fn lists_have_all_formats_and_follow_changes() {
    let dev = start().await;
    let mut watchers = [&["app", "list", "-w"][..], &["tasks", "-w"], &["job", "list", "-w"]]
        .map(|line| Process::start(&dev.home, line));
    for watcher in &mut watchers {
        watcher.says("no ").await;
    }
    let mut events = Process::start(&dev.home, &["events", "-o", "yaml"]);
    events.logs("listening to").await;
    deploy(&dev.marathon, &json!({"id": "/spin", "cmd": "while :; do :; done", "cpus": 0.5})).await;
    run(
        &dev.home,
        &format!(
            "apply -f {}",
            dev.home.write("j.json", json!({"id": "once", "task": {"cmd": "true"}}))
        ),
    )
    .await;
    run(&dev.home, "job run once").await;
    for (mut watcher, row) in watchers.into_iter().zip(["/spin", "spin.instance-", "once"]) {
        watcher.says(row).await;
        watcher.signal(Signal::TERM);
        watcher.ended().await;
    }
    for kind in ["kind: deployment", "kind: task", "kind: run"] {
        events.says(kind).await;
    }
    events.signal(Signal::TERM);
    events.ended().await;

    let top: Value = serde_json::from_str(&run(&dev.home, "top spin --json").await).expect("JSON");
    assert!(top[0]["cpus"].as_f64().is_some_and(|cpus| cpus > 0.0 && cpus < 1.5), "{top}");
    let lists = "app list,pods,deployments,job list,job history once,tasks,agents,frameworks,\
                 roles,quota,weights,masters,maintenance,context,context list";
    for list in lists.split(',') {
        let output = async |format| run(&dev.home, &format!("{list} -o {format}")).await;
        assert!(output("wide").await.len() >= output("table").await.len(), "{list}");
        assert!(serde_json::from_str::<Value>(&output("json").await).is_ok(), "{list}");
        assert!(output("yaml").await.starts_with("---\n"), "{list}");
    }
    dev.stop().await;
}

#[tokio::test]
async fn the_list_of_contexts_follows_changes() {
    let home = Home::new();
    let mut watcher = Process::start(&home, &["context", "list", "--watch"]);
    watcher.says("local").await;
    run(&home, "context set prod --master 127.0.0.1:9").await;
    watcher.says("prod").await;
    watcher.signal(Signal::TERM);
    watcher.ended().await;
}

#[tokio::test]
async fn names_are_completed_from_the_cluster() {
    let dev = start().await;
    deploy(&dev.marathon, &sleeper("/shop/web", 1)).await;
    run(&dev.home, "volume create db").await;
    for (line, expected) in [
        ("app sca", "scale"),
        ("app scale sh", "shop/web"),
        ("app show /", "/shop/web"),
        ("logs shop_", "shop_web.instance-"),
        ("rm sh", "shop/web"),
        ("agent drain ", "127.0.0.1"),
        ("volume move d", "db"),
        ("volume move db --to ", "127.0.0.1"),
        ("apps rm sh", "shop/web"),
        ("why mar", "marathon"),
        ("tasks --context d", "dev"),
    ] {
        let words = Vec::from_iter(["--", "meros"].into_iter().chain(line.split(' ')));
        let ended =
            Process::start_with(&dev.home, &words, &[("MEROS_COMPLETE", "fish")]).ended().await;
        assert!(ended.stdout.starts_with(expected), "{line}: {ended:?}");
    }
    dev.stop().await;
}

#[tokio::test]
async fn a_bundle_has_names_but_no_secrets() {
    let dev = start().await;
    let all = json!([
        {"id": "web", "cmd": "A=hunter2 sleep 600", "cpus": 0.1, "env": {"name": "hunter2"}, "labels": {"id": "hunter2"}},
        {"id": "pod", "environment": {"host": "hunter2"}, "containers": [
            {"name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "A=hunter2 sleep 600"}}}]},
        {"id": "job", "description": "hunter2", "task": {"cmd": "echo", "args": ["hunter2"]}},
    ]);
    run(&dev.home, &format!("apply --monitor=0s -f {}", dev.home.write("all.json", all))).await;
    run(&dev.home, "job run -- echo hunter2").await;
    let (file, mut text) = (dev.home.join("bundle.tar.gz"), String::new());
    run(&dev.home, &format!("debug bundle {file}")).await;
    flate2::read::GzDecoder::new(std::fs::File::open(&file).expect("a file"))
        .read_to_string(&mut text)
        .expect("text");
    assert_eq!(text.lines().find(|line| line.contains("hunter")), None);
    for part in ["\"/web\"", "TASK_RUNNING", "containers.json", "\"missing\": []"] {
        assert!(text.contains(part), "{part}");
    }
    assert_eq!(Process::run(&dev.home, &["debug", "bundle", &file]).await.code, Some(1));
    dev.stop().await;
}

#[tokio::test]
async fn a_context_keeps_its_credential_from_other_addresses() {
    let home = Home::new();
    let (users, secret) =
        (home.write("users", "ops pw"), home.write("secret", "\u{feff}ops:pw\r\n"));
    let master = Role::start(
        &home,
        "master",
        &[
            "--work-dir",
            &home.join("master"),
            "--credentials",
            &users,
            "--authenticate-http-readonly",
        ],
    )
    .await;
    run(
        &home,
        &format!("context set prod --master {} --credential-file {secret}", master.address()),
    )
    .await;
    run(&home, "context use prod").await;
    run(&home, "roles").await;
    let other = master.address().replace("127.0.0.1", "localhost");
    for (line, code) in [
        (&["roles"][..], 1),
        (&["--context", "prod", "roles"], 0),
        (&["roles", "--context", "pro"], 2),
    ] {
        let ended = Process::start_with(&home, line, &[("MEROS_MASTER", &other)]).ended().await;
        assert_eq!(
            (ended.code, ended.stderr.contains("requires authentication")),
            (Some(code), code == 1),
            "{ended:?}"
        );
    }
    master.stop_allowing(&["users"]).await;
}

#[tokio::test]
async fn exec_cp_and_port_forward_need_a_principal_that_the_acls_permit() {
    let roles = Roles::start(0).await;
    let acls = json!({"launch_nested_container_sessions_under_parent_with_user": [
        {"principals": {"values": ["guest"]}, "users": {"type": "NONE"}}]});
    let (users, acls) =
        (roles.home.write("users", "ops pw\nguest pw"), roles.home.write("acls", acls));
    let mut open = roles.agent(1, &["--attributes", "is:open"]).await;
    let mut closed = roles
        .agent(
            2,
            &[
                "--attributes",
                "is:closed",
                "--http-credentials",
                &users,
                "--acls",
                &acls,
                "--authenticate-http-readwrite",
            ],
        )
        .await;
    let marathon = roles.marathon().await;
    for id in ["open", "closed"] {
        deploy(
            &marathon.api,
            &json!({"id": id, "cmd": "sleep 600", "cpus": 0.1, "constraints": [["is", "IS", id]]}),
        )
        .await;
    }
    for (app, credential, error) in [
        ("open", "ops:pw", "--anonymous-exec"),
        ("open", "", "MEROS_ANONYMOUS_EXEC=true"),
        ("closed", "", "requires authentication"),
        ("closed", "guest:pw", "Not authorized"),
        ("closed", "ops:pw", ""),
    ] {
        let variables =
            [("MEROS_MASTER", &*roles.master.address()), ("MEROS_CREDENTIAL", credential)];
        let file = format!("{app}:stdout");
        let lines = [["exec", app, "true"], ["cp", &file, "-"], ["port-forward", app, ":80"]];
        // The last one doesn't end if it is permitted.
        for line in &lines[..if error.is_empty() { 2 } else { 3 }] {
            let ended = Process::start_with(&roles.home, line, &variables).ended().await;
            assert!(ended.stderr.contains(error), "{line:?}, {credential}: {ended:?}");
            assert_eq!(
                ended.code == Some(0),
                error.is_empty(),
                "{line:?}, {credential}: {ended:?}"
            );
        }
    }
    marathon.stop().await;
    open.process.left().await;
    closed.process.left().await;
    roles.stop().await;
}
