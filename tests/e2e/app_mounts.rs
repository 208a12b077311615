//! Host volumes, read-only mounts and private shared memory without Docker. They need root.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::Dev;
use crate::marathon::deploy;

/// A cluster, and a folder with the file `file` that all users may change.
async fn start() -> Option<(Dev, String)> {
    if !rustix::process::geteuid().is_root() {
        eprintln!("skipped: only root can mount");
        return None;
    }
    let dev = Dev::start(&["--agents", "1"]).await;
    let data = dev.home.join("data");
    fs::create_dir(&data).expect("a folder");
    for path in [&dev.home.join(""), &data, &dev.home.write("data/file", "kept\n")] {
        fs::set_permissions(path, fs::Permissions::from_mode(0o777)).expect("our own files");
    }
    Some((dev, data))
}

fn app(id: &str, cmd: &str, volumes: &[(&str, &str, &str)]) -> Value {
    let volume = |(host, at, mode): &(&str, &str, &str)| json!({"hostPath": host, "containerPath": at, "mode": mode});
    let container =
        json!({"type": "MESOS", "volumes": Value::from_iter(volumes.iter().map(volume))});
    json!({"id": id, "cmd": cmd, "user": "nobody", "cpus": 0.1, "backoffSeconds": 200, "container": container})
}

async fn output(dev: &Dev, task: &str) -> String {
    until("the task's last line", async || {
        let text = dev.verb(&["logs", task]).await.stdout;
        if text.ends_with("done\n") { Ok(text) } else { Err(text) }
    })
    .await
}

#[tokio::test]
async fn mounts_exist_only_for_the_task_and_its_checks() {
    let Some((dev, data)) = start().await else { return };
    let cmd = "cat conf/one /mnt/file; echo new > rw/new; touch /mnt/x || echo refused; \
               df -m --output=size /dev/shm | tail -n 1; grep NoNewPrivs /proc/self/status; echo done; sleep 600";
    let mut app = app(
        "/a",
        cmd,
        &[(&data, "rw", "RW"), (&data, "/mnt", "RO"), (&format!("{data}/file"), "conf/one", "RO")],
    );
    app["container"]["linuxInfo"] = json!({"ipcInfo": {"mode": "PRIVATE", "shmSize": 3}});
    app["healthChecks"] = json!([{"protocol": "COMMAND", "command": {"value": "test -s rw/file"}, "delaySeconds": 0}]);
    deploy(&dev.marathon, &app).await;
    assert_eq!(
        Vec::from_iter(output(&dev, "a").await.split_whitespace()).join(" "),
        "kept kept refused 3 NoNewPrivs: 1 done"
    );
    dev.marathon.patch("/v2/apps/a", &json!({"instances": 1})).await.expect(200);
    assert_eq!(dev.marathon.get("/v2/apps/a").await["app"]["container"], app["container"]);
    assert!(!fs::read_to_string("/proc/self/mountinfo").expect("Linux").contains(&data));
    // Stopping deletes the sandboxes.
    let _home = dev.stop().await;
    assert_eq!(fs::read_to_string(format!("{data}/new")).expect("it stays"), "new\n");
}

#[tokio::test]
async fn containers_of_a_pod_mount_volumes_in_their_own_modes() {
    let Some((dev, data)) = start().await else { return };
    let container = |name, shell, mounts| {
        json!({
            "name": name, "resources": {"cpus": 0.1, "mem": 32},
            "exec": {"command": {"shell": shell}}, "volumeMounts": mounts,
        })
    };
    let containers = [
        container(
            "writer",
            "cp host/file /mnt; sleep 600",
            json!([{"name": "host", "mountPath": "host"}, {"name": "shared", "mountPath": "/mnt"}]),
        ),
        container(
            "reader",
            "until [ -s in/file ]; do sleep 0.1; done; rm in/file; cat in/file; echo done; sleep 600",
            json!([{"name": "shared", "mountPath": "in", "readOnly": true}]),
        ),
    ];
    let pod = json!({"id": "/pod", "containers": containers, "volumes": [{"name": "host", "host": data}, {"name": "shared"}]});
    assert_eq!(dev.marathon.post("/v2/pods", &pod).await.expect(201)["volumes"], pod["volumes"]);
    assert_eq!(output(&dev, ".reader").await, "kept\ndone\n");
    dev.stop().await;
}

#[tokio::test]
async fn a_volume_that_cannot_be_mounted_fails_the_task_with_the_reason() {
    let Some((dev, data)) = start().await else { return };
    fs::set_permissions(&data, fs::Permissions::from_mode(0o700)).expect("our own folder");
    let missing = dev.home.join("missing");
    for (id, host, at, reason) in [
        ("private", &*format!("{data}/file"), "in", "Permission denied"),
        ("no-source", &missing, "in", "does not exist"),
        ("no-target", &data, &missing, "must exist on the host"),
        ("source-above", "../..", "in", "does not stay in the sandbox"),
        ("target-above", &data, "a/../../b", "does not stay in the sandbox"),
    ] {
        dev.marathon.post("/v2/apps", &app(id, "sleep 600", &[(host, at, "RW")])).await.expect(201);
        until(id, async || {
            let failure =
                dev.marathon.get(&format!("/v2/apps/{id}")).await["app"]["lastTaskFailure"]
                    .to_string();
            if failure.contains(reason) { Ok(()) } else { Err(failure) }
        })
        .await;
    }
    assert!(fs::metadata(missing).is_err());
    dev.stop_allowing(&["mount", "sandbox"]).await;
}
