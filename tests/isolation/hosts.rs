//! Well-known images on each kind of host, as a new user starts them. Needs `MEROS_TEST_IMAGES` and `newuidmap`.

use std::os::unix::net::UnixListener;
use std::time::Duration;

use meros_test_kit::until;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::home::Home;
use crate::host::{Host, RANGE, assert_contains, docker, enter, mesos, set_subordinate_ids, shell};
use crate::image::{Image, Layer};
use crate::marathon::{deploy, deployed};
use crate::process::{Ended, Process};

pub(crate) const AS_NOBODY: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups";
/// Uses up the only user namespace that it allows, for an ordinary user.
pub(crate) const WITHOUT_USER_NAMESPACES: &str = "unshare --user --map-root-user sh -c \
    'echo 1 >/proc/sys/user/max_user_namespaces; exec unshare --map-user=1000 --map-group=1000 \"$@\"' sh";

/// A home with the program and the images where every user can read them, and a Docker socket that only root can
/// open.
fn prepare(ranges: &str) -> Option<(Home, UnixListener)> {
    let Ok(images) = std::env::var("MEROS_TEST_IMAGES") else {
        eprintln!("skipped: needs MEROS_TEST_IMAGES from tests/images/make");
        return None;
    };
    let home = enter()?;
    set_subordinate_ids(&home, ranges);
    share_program(&home);
    let socket = UnixListener::bind(home.join("docker.sock")).expect("a new path");
    shell(&format!(
        "cd {}; chmod 660 docker.sock; chmod 1777 tmp
        for it in nginx redis postgres; do touch $it.tar; mount --bind {images}/$it.tar $it.tar; done",
        home.path().display(),
    ));
    Some((home, socket))
}

/// Mounts the program in the home, where every user can run it.
pub(crate) fn share_program(home: &Home) {
    let file = home.write("meros", "");
    shell(&format!("mount --bind {} {file}", env!("CARGO_BIN_EXE_meros")));
}

/// Runs `meros ARGUMENTS` behind a wrapper.
pub(crate) fn start(home: &Home, wrapper: &str, socket: &str, arguments: &str) -> Process {
    let line =
        format!("exec env DOCKER_HOST=unix://$PWD/{socket} {wrapper} $PWD/meros {arguments}");
    Process::start_program(home, "sh".as_ref(), &["-c", &line])
}

async fn start_dev(home: &Home, wrapper: &str, socket: &str) -> Process {
    let dev = start(home, wrapper, socket, "dev --agents 1 --no-batch");
    until("Marathon", async || match cli(home, "app list").await {
        Ended { code: Some(0), .. } => Ok(()),
        other => Err(other.stderr),
    })
    .await;
    dev
}

async fn cli(home: &Home, line: &str) -> Ended {
    Process::run(home, &Vec::from_iter(line.split(' '))).await
}

async fn run_app(home: &Home, arguments: &str) {
    let ended = cli(home, &format!("app run {arguments}")).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

/// Returns the log.
async fn stop(home: Home, mut dev: Process) -> String {
    let ended = dev.terminated().await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    shell(&format!("cd {}; umount meros nginx.tar redis.tar postgres.tar", home.path().display()));
    home.assert_nothing_left(Vec::new());
    ended.stderr
}

async fn until_answer(port: u16, request: &[u8], expected: &str) {
    let ask = async || {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.write_all(request).await?;
        let mut answer = [0; 512];
        let length =
            tokio::time::timeout(Duration::from_secs(2), stream.read(&mut answer)).await??;
        Ok::<_, std::io::Error>(String::from_utf8_lossy(&answer[..length]).into_owned())
    };
    until(&format!("{expected:?} from port {port}"), async || match ask().await {
        Ok(answer) if answer.contains(expected) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

async fn check_nginx(home: &Home) {
    run_app(home, "--name web -p 8000:80 nginx").await;
    until_answer(8000, b"GET / HTTP/1.0\r\n\r\n", "200 OK").await;
}

async fn check_servers(home: &Home) {
    run_app(home, "--name db -p 5432:5432 -e POSTGRES_HOST_AUTH_METHOD=trust postgres").await;
    run_app(home, "--name cache -p 6379:6379 redis").await;
    check_nginx(home).await;
    // Saving needs the directory that the image gives to its user.
    until_answer(6379, b"SAVE\r\n", "+OK").await;
    until_answer(5432, b"\0\0\0\x17\0\x03\0\0user\0postgres\0\0", "server_encoding").await;
    let owner = cli(home, "exec cache -- stat -c %U /data/dump.rdb").await;
    assert_eq!(owner.stdout, "redis\n", "{owner:?}");
}

#[tokio::test]
async fn servers_run_as_root_without_docker() {
    let Some((home, _socket)) = prepare("") else { return };
    let dev = start_dev(&home, "", "missing.sock").await;
    check_servers(&home).await;
    stop(home, dev).await;
}

#[tokio::test]
async fn servers_run_for_a_user_who_may_not_open_dockers_socket() {
    let Some((home, _socket)) = prepare(RANGE) else { return };
    let dev = start_dev(&home, AS_NOBODY, "docker.sock").await;
    check_servers(&home).await;
    assert_contains(&stop(home, dev).await, "without Docker, because this user may not open");
}

#[tokio::test]
async fn without_subordinate_ids_nginx_runs_and_redis_fails_with_the_remedy() {
    let Some((home, _socket)) = prepare("") else { return };
    let dev = start_dev(&home, AS_NOBODY, "missing.sock").await;
    check_nginx(&home).await;
    run_app(&home, "--name client redis sleep 600").await;
    for image in ["redis", "postgres"] {
        let ended = cli(&home, &format!("app run --name {image} {image}")).await;
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert_contains(&ended.stderr, "usermod --add-subuids");
    }
    stop(home, dev).await;
}

#[tokio::test]
async fn where_user_namespaces_are_forbidden_a_task_names_the_setting() {
    let Some((home, _socket)) = prepare("") else { return };
    let dev = start_dev(&home, WITHOUT_USER_NAMESPACES, "missing.sock").await;
    let ended = cli(&home, "app run --name web -p 8000:80 nginx").await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert_contains(&ended.stderr, "sysctl user.max_user_namespaces=");
    stop(home, dev).await;
}

#[tokio::test]
async fn with_subordinate_ids_an_image_has_its_user_and_owners() {
    for backend in ["overlay", "copy"] {
        let flags = ["--image-provisioner-backend", backend];
        let Some(host) = Host::start_rootless_with(RANGE, &flags).await else { return };
        Image::busybox()
            .layer(Layer::default().private_directory("own", 1000).file("own/a", "a"))
            .layer(Layer::default().file("own/b", "b"))
            .process(json!({"User": "guest"}))
            .save(&host.home, "app");
        // What it leaves, the agent's user can't delete by itself.
        let script = "id -u; cat /own/a /own/b; touch /bin/x 2>/dev/null && echo root
            umask 077; for it in /own/d $MESOS_SANDBOX/d; do mkdir $it; touch $it/f; done";
        assert_eq!(host.run(&mesos("app"), script).await, "1000 ab", "{backend}");
        assert_eq!(host.run(&docker("app", &["user=root"]), "id -u").await, "0");
        let left = format!("find {} -uid +299999", host.home.join("agent"));
        until("the removal of its files", async || {
            // A container that has just ended may still hold the image.
            host.agent.api.post("/api/v1", &json!({"type": "PRUNE_IMAGES"})).await.expect(200);
            Some(shell(&format!("{left} || true"))).filter(|it| !it.is_empty()).map_or(Ok(()), Err)
        })
        .await;
        host.stop().await;
    }
}

#[tokio::test]
async fn a_volume_of_a_subordinate_id_outlives_its_container_and_is_deleted_with_its_app() {
    let Some(mut host) = Host::start_rootless_with(RANGE, &[]).await else { return };
    let marathon = host.framework("marathon").await;
    let mut container = docker("busybox", &["user=guest"]);
    container["volumes"] = json!([
        {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}},
        {"containerPath": "/var/db", "mode": "RW", "hostPath": "data"},
    ]);
    let script = "chmod 700 /var/db; echo run >>/var/db/log; exec sleep 600";
    let app = json!({"id": "/db", "cpus": 0.1, "mem": 32, "cmd": script, "container": container});
    deploy(&marathon, &app).await;
    let until_log = async |expected: &str| {
        until("its log", async || {
            let seen = host.cli("meros exec db -- sh -c 'cat /var/db/log >/dev/stdout'").await;
            if seen == expected { Ok(()) } else { Err(seen) }
        })
        .await;
    };
    until_log("run 0").await;
    deployed(&marathon, &marathon.post("/v2/apps/db/restart", &json!({})).await).await;
    until_log("run run 0").await;
    marathon.delete("/v2/apps/db").await.expect(200);
    let left = format!("find {} -uid +299999 || true", host.home.join("agent/volumes"));
    until("no volume", async || Some(shell(&left)).filter(|it| !it.is_empty()).map_or(Ok(()), Err))
        .await;
    host.stop().await;
}

#[tokio::test]
async fn a_task_with_a_subordinate_id_is_found_after_the_death_of_agent_and_launcher() {
    let Some(mut host) = Host::start_rootless_with(RANGE, &[]).await else { return };
    let marathon = host.framework("marathon").await;
    let container = docker("busybox", &["user=guest"]);
    deploy(&marathon, &json!({"id": "/app", "cpus": 0.1, "mem": 32, "container": container})).await;
    let identity = "meros exec app -- sh -c 'id -u; cut -d\\  -f22 /proc/1/stat'";
    let before = host.cli(identity).await;
    assert!(before.starts_with("1000 "), "{before}");
    host.kill_agent().await;
    shell(&format!("read pid _ <{} || true; kill -9 $pid", host.home.join("agent/launcher.pid")));
    host.restart_agent().await;
    until("the same process", async || {
        Some(host.cli(identity).await).filter(|it| *it != before).map_or(Ok(()), Err)
    })
    .await;
    host.stop().await;
}

#[tokio::test]
async fn a_stop_for_the_host_gives_apps_and_pods_their_signal_and_grace_period() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    Image::busybox().process(json!({"StopSignal": "SIGINT"})).save(&host.home, "saver");
    let script = "trap 'sleep 6; touch $MESOS_SANDBOX/saved; exit' INT; touch $MESOS_SANDBOX/ready; \
                  while :; do sleep 0.1; done";
    let app = json!({
        "id": "/app", "cpus": 0.1, "mem": 32, "cmd": script, "taskKillGracePeriodSeconds": 60,
        "container": {"type": "MESOS", "docker": {"image": "saver"}},
    });
    let pod = json!({"id": "/pod", "containers": [{
        "name": "one", "image": {"kind": "DOCKER", "id": "saver"}, "exec": {"command": {"shell": script}},
        "resources": {"cpus": 0.1, "mem": 32}, "lifecycle": {"killGracePeriodSeconds": 60},
    }]});
    marathon.post("/v2/apps", &app).await.expect(201);
    marathon.post("/v2/pods", &pod).await.expect(201);
    let work_dir = host.home.join("agent");
    let count = |name| shell(&format!("find {work_dir}/slaves -name {name} | wc -l"));
    let until_ready = async |wanted: &str| {
        until("the tasks", async || {
            Some(count("ready")).filter(|it| it != wanted).map_or(Ok(()), Err)
        })
        .await;
    };
    until_ready("2").await;
    host.kill_agent().await;

    let ended =
        cli(&host.home, &format!("agent --master 127.0.0.1 --work-dir {work_dir} --recover stop"))
            .await;
    assert_eq!((ended.code, &*count("saved")), (Some(0), "2"), "{ended:?}");
    host.restart_agent().await;
    until_ready("4").await;
    assert_eq!(shell(&format!("ls {work_dir}/slaves | grep -cv latest")), "1", "it kept its id");
    host.stop().await;
}
