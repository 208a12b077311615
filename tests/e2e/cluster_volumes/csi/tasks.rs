//! What tasks and drivers get: secrets, options and owners.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use super::{PYTHON, Site, disk};
use crate::cluster_volumes::{empty_trash, mount, released, task};
use crate::secret_tasks::{files_in, has_mounts, prints, reference, run, store};

#[tokio::test]
async fn secrets_reach_only_the_driver_and_faults_fail_the_task_with_their_cause() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    let (home, master, mut scheduler) = (&site.roles.home, site.master(), site.scheduler().await);
    home.write("password", "swordfish");
    store(home, master, "secret create right", "swordfish").await;
    store(home, master, "secret create wrong", "swordfish-2").await;
    let with = |name, options| format!("{} opt.csi.secret.password={options}", disk(name));
    let db = with("db", "right opt.csi.fs-type=xfs opt.csi.mount-flags=noatime,discard");
    run(&mut scheduler, "writer", task("touch data/file", &db), "TASK_FINISHED").await;
    site.did("db", "publish:xfs:noatime:discard unpublish unstage detach:1").await;
    fs::remove_dir_all(home.join("storage/db/data")).expect("the task has had it");
    for (named, why) in [
        (db, "its data is missing"),
        (with("v1", "wrong"), "*** is not the password"),
        (with("v2", "absent"), "secret absent"),
        (with("v3", "right opt.csi.handle=typo"), "no such volume"),
        (with("v4", "right opt.csi.topology=zone=b"), "the CSI driver disk in zone=b"),
        (with("v5", "right opt.target=folder"), "nothing is mounted"),
        ("v6 driver=csi:absent".to_owned(), "'absent' is not installed"),
    ] {
        let refusal = run(&mut scheduler, &named[..2], task("true", &named), "TASK_FAILED").await;
        assert!(refusal.contains(why), "{refusal}");
    }
    site.meros("secret rm right", 1, "needs the secret right").await;
    site.meros("volume rm db v1 v2 v3 v4 v5 v6", 0, "").await;
    site.meros("secret rm right", 1, "--purge").await;
    empty_trash(master).await;
    site.did("db", "delete").await;
    site.meros("secret rm right", 0, "").await;

    let files = ["master", "agent-1"].into_iter().flat_map(|it| files_in(&home.path().join(it)));
    let stored = files.flat_map(fs::read).map(|it| String::from_utf8_lossy(&it).into_owned());
    let logs = [&site.roles.master, &site.roles.agents[0]].map(|it| it.process.stderr());
    assert!(stored.chain(logs).all(|it| !it.contains("swordfish")));
    site.stop(&[]).await;
}

#[tokio::test]
async fn the_agent_runs_a_driver_without_a_controller_for_a_csi_volume_of_mesos() {
    let Some(mut site) = Site::start(&[], &[]).await else { return };
    let driver = site.roles.home.join("driver.py");
    let script = format!(
        "#!/bin/sh\nexec {PYTHON} {driver} 1,a,Node,$MEROS_PLUGIN_SOCKET -controller -attach -stage -expand\n"
    );
    let program = site.roles.home.write(&format!("{}/csi/disk", site.plugins(1)), script);
    fs::set_permissions(program, Permissions::from_mode(0o755)).expect("it is ours");
    site.add_agent(1, &[]).await;
    let (home, mut scheduler) = (&site.roles.home, site.scheduler().await);
    fs::create_dir_all(home.join("storage/old")).expect("it is ours");
    home.write("storage/old/file", "one");
    home.write("password", "swordfish");
    store(home, site.master(), "secret create storage", "swordfish").await;

    let mut reader = task("grep one data/file", "");
    reader["container"]["volumes"][0]["source"] = json!({"type": "CSI_VOLUME", "csi_volume": {
        "plugin_name": "disk",
        "static_provisioning": {
            "volume_id": "old", "volume_context": {"label": "old"},
            "volume_capability": {"mount": {"fs_type": "ext4"}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}},
            "node_publish_secrets": {"password": reference("storage")},
        },
    }});
    run(&mut scheduler, "reader", reader, "TASK_FINISHED").await;
    site.meros("volume resize old 1g", 1, "can't expand volumes").await;
    let refusal = run(&mut scheduler, "new", task("true", &disk("new")), "TASK_FAILED").await;
    assert!(refusal.contains("creates no volumes"), "{refusal}");
    released(site.master(), "old").await;
    assert_eq!(site.calls("old"), "publish:ext4 unpublish");
    site.stop(&[]).await;
}

#[tokio::test]
async fn the_user_of_an_image_owns_a_new_volume_in_both_runtimes() {
    let (Ok(socket), Ok(images), true) = (
        std::env::var("MEROS_TEST_DOCKER"),
        std::env::var("MEROS_TEST_IMAGES"),
        rustix::process::geteuid().is_root() && has_mounts(),
    ) else {
        return eprintln!("skipped: needs root, MEROS_TEST_DOCKER and MEROS_TEST_IMAGES");
    };
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    fs::copy(format!("{images}/busybox.tar"), site.roles.home.join("busybox.tar"))
        .expect("it is there");
    site.add_agent(1, &["--containerizers", "mesos,docker", "--docker-socket", &socket]).await;
    let mut scheduler = site.scheduler().await;
    // As PostgreSQL wants it: empty, and its own.
    let script = "chmod 700 /db && touch /db/file && echo $(id -u) $(stat -c %u /db) $(ls -A /db)";
    let built_in = json!({"command": {"value": script, "user": "65534:65534"}, "container": {
        "type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox"}}},
        "volumes": [mount("/db", &(disk("built-in") + " opt.target=mount"))],
    }});
    let docker = json!({"command": {"value": script}, "container": {
        "type": "DOCKER", "docker": {"image": "busybox", "parameters": [{"key": "user", "value": "65534:65534"}]},
        "volumes": [mount("/db", &(disk("docker") + " opt.target=mount"))],
    }});
    for (name, task) in [("docker", docker), ("built-in", built_in)] {
        run(&mut scheduler, name, task, "TASK_FINISHED").await;
        prints(&site.roles.home, name, "65534 65534 file").await;
        assert!(site.roles.home.path().join(format!("storage/{name}/data/file")).exists());
    }
    // The agent leaves before the release, and no mount may stay.
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_volume_is_saved_during_its_first_mount() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &["--anonymous-exec"]).await;
    let (home, mut scheduler) = (&site.roles.home, site.scheduler().await);
    let script =
        format!("printf kept >data/file; until [ -e {} ]; do sleep 0.1; done", home.join("end"));
    run(&mut scheduler, "writer", task(&script, &disk("db")), "TASK_RUNNING").await;
    site.has("storage/db/data/file", "kept").await;
    let (vault, key) = (home.join("vault"), home.write("key", "secret"));
    fs::create_dir(&vault).expect("it is ours");
    site.meros(&format!("backup destination set vault {vault} --password-file {key}"), 0, "").await;
    site.meros("backup create b --to vault -v db --cron @yearly", 0, "").await;
    site.meros("backup run b", 0, "is saved").await;
    site.meros("backup restore b db --to copy", 0, "").await;
    site.meros("volume export copy -", 0, "kept").await;
    home.write("end", "");
    released(site.master(), "db").await;
    site.stop(&[]).await;
}
