//! `meros plugin test`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{health, home, install, runs};
use crate::cluster::Role;
use crate::leftovers::processes_of;
use crate::process::Process;

#[tokio::test]
async fn the_contract_tests_pass_a_good_plugin_and_name_the_faults_of_others() {
    let Some(home) = home().await else { return };
    for (name, more, code, line) in [
        ("good", "--parameter=a", 0, "ok      task: releases what was prepared before that"),
        ("good", "--secret=db", 1, "FAILED  secrets: keeps it from another namespace"),
        ("forgetful", "--parameter=a", 1, "FAILED  task: releases the same task again"),
        (
            "future",
            "--parameter=a",
            1,
            "FAILED  starts and answers the handshake: it speaks version 2",
        ),
    ] {
        let file = install(&home, &format!("any/{name}"), 0o755);
        let ended = Process::run(&home, &["plugin", "test", &file.to_string_lossy(), more]).await;
        assert!(ended.code == Some(code) && ended.stdout.contains(line), "{ended:?}");
        assert!(processes_of(&file).is_empty(), "{name} is left");
    }
}

/// The paths of all fields, without the values.
fn fields(value: &Value, above: &str) -> BTreeSet<String> {
    let members =
        value.as_object().into_iter().flatten().map(|(key, it)| (format!("{above}/{key}"), it));
    let items = value.as_array().into_iter().flatten().map(|it| (format!("{above}/*"), it));
    members
        .chain(items)
        .flat_map(|(path, it)| fields(it, &path).into_iter().chain([path]))
        .collect()
}

#[tokio::test]
async fn the_contract_tests_show_a_plugin_the_fields_that_a_cluster_shows_it() {
    let Some(home) = home().await else { return };
    let file = install(&home, "admission/policy", 0o755);
    let folder = home.path().to_owned();
    let seen = || {
        ["app", "pod", "job"].map(|kind| {
            let text =
                std::fs::read_to_string(folder.join(format!("{kind}.json"))).expect("it was asked");
            std::fs::remove_file(folder.join(format!("{kind}.json"))).expect("it is ours");
            fields(&serde_json::from_str(&text).expect("it is JSON"), "")
        })
    };
    Process::run(&home, &["plugin", "test", &file.to_string_lossy()]).await;
    let in_tests = seen();

    let (roles, marathon) = super::admission::start(home, &[]).await;
    let (work_dir, plugins) = (roles.home.join("batch"), roles.home.join("plugins"));
    let line = [
        "--master",
        &roles.master.address(),
        "--work-dir",
        &work_dir,
        "--plugins-dir",
        &plugins,
        "--state",
        "file",
    ];
    let batch = Role::start(&roles.home, "batch", &line).await;
    health(&marathon.api, "/v2/plugins", "policy", runs).await;
    health(&batch.api, "/v1/batch/plugins", "policy", runs).await;
    let command = json!({"cmd": "sleep 1", "cpus": 0.1, "mem": 32});
    let container = json!({"name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "sleep 1"}}});
    marathon.api.put("/v2/apps/test", &command).await.expect(201);
    marathon
        .api
        .post("/v2/pods", &json!({"id": "/pod", "containers": [container]}))
        .await
        .expect(201);
    batch.api.put("/v1/batch/jobs/test", &json!({"task": command})).await.expect(201);
    assert_eq!(in_tests, seen());
    batch.stop().await;
    marathon.stop().await;
    roles.stop().await;
}
