//! The owners of volumes on an agent with `--userns-remap`, and containers that are exempt from it.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Role, registered};
use crate::host::{Host, assert_contains, docker, shell, with};
use crate::image::{Image, Layer};
use crate::marathon::deploy;
use crate::namespaces::{create, failure};

const REMAP: &str = "--userns-remap=200000";
const NOTICE: &str = "has owners that may keep this container out";

/// A command of the host's user `user`.
fn by(user: &str, script: &str) -> Value {
    json!({"value": script, "user": user})
}

fn busybox(options: &[String]) -> Value {
    docker("busybox", &Vec::from_iter(options.iter().map(String::as_str)))
}

/// Runs `meros LINE`, and returns its output.
async fn meros(host: &Host, line: &str) -> String {
    let printed = host.cli(&format!("meros {line}")).await;
    printed
        .strip_suffix('0')
        .filter(|it| it.is_empty() || it.ends_with(' '))
        .expect(&printed)
        .trim()
        .to_owned()
}

#[tokio::test]
async fn only_a_trusted_user_has_roots_rights_to_host_paths() {
    let Some(host) = Host::start(&[REMAP, "--userns-trusted-users=daemon"]).await else { return };
    let srv = host.home.join("srv");
    shell(&format!(
        "mkdir {srv}; cd {srv}; mkdir -m 700 keys; echo secret > keys/key; chmod 600 keys/key; cp -p keys/key key
        mkdir -m 755 site"
    ));
    let mounts =
        |all: &[&str]| busybox(&Vec::from_iter(all.iter().map(|it| format!("volume={srv}/{it}"))));

    let container =
        mounts(&["keys/key:/key:ro", "new/data:/data", "site:/site", "keys:/site/a/keys"]);
    let script = "cat /key /site/a/keys/key; touch /data/file; chown guest:guests /data/file; chmod 700 /data; \
                  cat /proc/self/uid_map";
    assert_eq!(host.run(&container, by("daemon", script)).await, "secret secret 0 200000 65536");
    let owners = shell(&format!("cd {srv}; stat -c %u:%g:%a new/data new/data/file site/a"));
    assert_eq!(owners, "0:0:700 1000:1001:644 0:0:755");

    for user in ["nobody", "root"] {
        let seen = host.run(&mounts(&["key:/key:ro"]), by(user, "cat /key")).await;
        assert_contains(&seen, "Permission denied");
        assert_contains(&seen, &format!("add {user} to the agent's --userns-trusted-users"));
    }
    let refusal = host.run(&mounts(&["missing:/data"]), by("nobody", "true")).await;
    assert_contains(&refusal, "does not exist: create it");
    assert_contains(&refusal, "chown -R 200000:200000");
    assert_eq!(host.run(&mounts(&["site:/site:ro"]), by("nobody", "ls /site")).await, "a");
    assert_eq!(host.run(&mounts(&["of-root:/data"]), by("root", "touch /data/file")).await, "");
    assert_eq!(shell(&format!("cd {srv}; test ! -e missing; stat -c %u of-root/file")), "200000");
    host.stop().await;
}

#[tokio::test]
async fn a_master_that_forbids_root_ends_the_trust_in_other_users() {
    let Some(mut host) = Host::start(&[REMAP, "--userns-trusted-users=daemon"]).await else {
        return;
    };
    let key = host.home.join("key");
    shell(&format!("echo secret > {key}; chmod 600 {key}"));
    let container = busybox(&[format!("volume={key}:/key:ro")]);
    assert_eq!(host.run(&container, by("daemon", "cat /key")).await, "secret");

    host.master.process.signal(Signal::KILL);
    host.master.process.ended().await;
    let flags =
        ["--work-dir", &host.home.join("master"), "--port", "5050", "--root-submissions=false"];
    host.master = Role::start(&host.home, "master", &flags).await;
    registered(&host.master.api, 1).await;
    assert_contains(&host.run(&container, by("daemon", "cat /key")).await, "Permission denied");
    host.stop().await;
}

#[tokio::test]
async fn folders_of_remapped_ids_keep_working_and_a_file_system_without_mapping_gets_a_remedy() {
    let Some(host) = Host::start(&[REMAP, "--userns-trusted-users=daemon"]).await else { return };
    let srv = host.home.join("srv");
    shell(&format!(
        "mkdir {srv}; cd {srv}; mkdir -m 700 given; mkdir -m 777 open; touch given/old open/old
        chown 200000 given; chown 201000:201001 given/old open/old
        mkdir plain; mount -t ramfs none plain; mkdir -m 755 plain/closed"
    ));
    let at_data = |path: &str| busybox(&[format!("volume={srv}/{path}:/data")]);
    for folder in ["given", "open"] {
        let script = "stat -c %u /data/old; touch /data/new";
        assert_eq!(host.run(&at_data(folder), by("daemon", script)).await, "1000");
        assert_eq!(shell(&format!("stat -c %u {srv}/{folder}/new")), "200000");
    }

    shell(&format!("mkdir -m 700 {srv}/open/of-the-host"));
    for (folder, cause) in [("open", "mixed owners"), (".", "a ramfs below")] {
        assert!(host.run(&at_data(folder), by("daemon", "true")).await.contains(NOTICE), "{cause}");
    }
    let in_memory =
        busybox(&["tmpfs=/a:mode=0700".into(), "tmpfs=/b:uid=999,gid=998,mode=0700".into()]);
    let owners = by("daemon", "touch /a/file && echo $(stat -c %u:%g /a /b)");
    assert_eq!(host.run(&in_memory, owners).await, "0:0 999:998");

    let write = by("daemon", "touch /data/file && echo written");
    assert_eq!(host.run(&at_data("plain/missing"), write.clone()).await, "written");
    let seen = host.run(&at_data("plain/closed"), write.clone()).await;
    assert_contains(&seen, NOTICE);
    assert_contains(&seen, "Permission denied");
    shell(seen.split('`').nth(1).expect("a command"));
    assert_eq!(host.run(&at_data("plain/closed"), write).await, "written");
    shell(&format!("umount {srv}/plain"));
    host.stop().await;
}

#[tokio::test]
async fn postgres_keeps_its_data_in_a_missing_host_folder_also_once_it_is_exempt() {
    let Ok(images) = std::env::var("MEROS_TEST_IMAGES") else {
        return eprintln!("skipped: needs MEROS_TEST_IMAGES");
    };
    let flags = [REMAP, "--userns-trusted-users=daemon", "--docker-registry", &images];
    let Some(mut host) = Host::start(&flags).await else { return };
    let marathon = host.framework("marathon").await;
    let folder = host.home.join("srv/pg");
    for (options, statement, expected) in [
        (&[][..], "create table if not exists orders as select 7 as id", "0 200000 65536"),
        (&["userns=host"], "select 1 / count(*) from orders", "0 0 4294967295"),
    ] {
        let volume =
            json!({"hostPath": folder, "containerPath": "/var/lib/postgresql/data", "mode": "RW"});
        let app = json!({
            "id": "/db", "user": "daemon", "cpus": 0.5, "mem": 256, "env": {"POSTGRES_HOST_AUTH_METHOD": "trust"},
            "container": with(docker("postgres", options), "volumes", json!([volume])),
        });
        deploy(&marathon, &app).await;
        until("the database", async || {
            let line = format!("meros exec db -- psql -h 127.0.0.1 -U postgres -c '{statement}'");
            let printed = host.cli(&line).await;
            printed.ends_with(" 0").then_some(()).ok_or(printed)
        })
        .await;
        assert_eq!(meros(&host, "exec db -- cat /proc/self/uid_map").await, expected);
        let user = meros(&host, "exec db -- id -u postgres").await;
        assert_eq!(shell(&format!("stat -c %u {folder}/PG_VERSION")), user);
        meros(&host, "app remove db").await;
    }
    host.stop().await;
}

#[tokio::test]
async fn an_exempt_container_has_the_hosts_ids_and_needs_root_or_a_trusted_user() {
    let Some(host) = Host::start(&[REMAP, "--userns-trusted-users=daemon"]).await else { return };
    let image = Image::busybox().layer(Layer::default().private_directory("own", 1_000_660_000));
    image.process(json!({"User": "1000660000"})).save(&host.home, "high");
    let script = "id -u; stat -c %u /bin/busybox; touch /own/file";
    assert_contains(&host.run(&docker("high", &[]), by("daemon", script)).await, "userns=host");
    let exempt = docker("high", &["userns=host"]);
    for user in ["root", "daemon"] {
        assert_eq!(host.run(&exempt, by(user, script)).await, "1000660000 0");
    }
    let refusal = host.run(&exempt, by("nobody", script)).await;
    assert_contains(&refusal, "only tasks of root can have the option userns");
    host.launch("parent", &json!({"type": "MESOS"}), by("daemon", "exec sleep 600"))
        .await
        .expect(200);
    let fields = json!({"container": exempt, "command": by("daemon", script)});
    let nested = host.call("LAUNCH_CONTAINER", "parent.child", fields).await;
    assert_contains(&nested.text, "only tasks of root can have the option userns");
    host.call("KILL_CONTAINER", "parent", json!({})).await.expect(200);
    host.stop().await;
}

#[tokio::test]
async fn named_volumes_follow_an_app_into_and_out_of_the_exemption() {
    let Some(mut host) = Host::start(&[REMAP, "--userns-trusted-users=daemon"]).await else {
        return;
    };
    host.framework("marathon").await;
    let up = async |mode: Option<&str>, volumes: &[&str]| {
        let mut service = json!({
            "image": "busybox", "x-meros-task-user": "daemon", "stop_grace_period": "0s", "volumes": volumes,
            "network_mode": "host",
        });
        mode.into_iter().for_each(|mode| service["userns_mode"] = mode.into());
        let project =
            json!({"name": "shop", "services": {"db": service}, "volumes": {"a": {}, "b": {}}});
        let file = host.home.write("compose.yaml", project.to_string());
        meros(
            &host,
            &format!("compose -f {file} down 2>&1; meros compose -f {file} up --monitor 0s"),
        )
        .await;
    };
    let inside =
        async |script: &str| meros(&host, &format!("exec shop/db -- sh -ec '{script}'")).await;
    up(None, &["a:/a"]).await;
    inside("touch /a/file; chown -R guest /a; chmod 700 /a").await;
    up(Some("host"), &["a:/a", "b:/b"]).await;
    let script =
        "touch /b/file; chown -R guest /b; chmod 700 /b; touch /a/new; stat -c %u /a/file /a/new";
    assert_eq!(inside(script).await, "1000 0");
    assert_eq!(inside("id -u; cat /proc/self/uid_map").await, "0 0 0 4294967295");
    up(None, &["a:/a", "b:/b"]).await;
    assert_eq!(
        inside("touch /b/new; stat -c %u /a/file /a/new /b/file /b/new").await,
        "1000 0 1000 0"
    );
    host.stop().await;
}

#[tokio::test]
async fn a_namespace_without_the_privilege_host_is_never_trusted() {
    let Some(mut host) = Host::start(&[REMAP, "--userns-trusted-users=nobody,root"]).await else {
        return;
    };
    let marathon = host.framework("marathon").await;
    create(&host, &marathon, "shop", json!({"privileges": ["host-paths", "host-namespaces"]}))
        .await;
    let srv = host.home.join("srv");
    shell(&format!("mkdir {srv}; echo secret > {srv}/key; chmod 600 {srv}/key"));
    let app = |id: &str, option: String| {
        json!({
            "id": id, "user": "root", "cpus": 0.1, "mem": 32, "container": busybox(&[option]),
            "backoffSeconds": 300, "taskKillGracePeriodSeconds": 0,
        })
    };
    let answer = marathon.post("/v2/apps", &app("/shop/exempt", "userns=host".into())).await;
    assert_eq!(answer.status, 422, "{}", answer.text);
    assert_contains(&answer.text, "userns=host");
    let missing = app("/shop/missing", format!("volume={srv}/missing:/data"));
    assert_contains(&failure(&marathon, &missing).await, "does not exist");
    deploy(&marathon, &app("/shop/reader", format!("volume={srv}/key:/key:ro"))).await;
    assert_contains(&host.cli("meros exec shop/reader -- cat /key").await, "Permission denied");
    host.stop().await;
}
