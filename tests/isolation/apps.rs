//! Apps, pods and jobs with images and networks.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::access::in_image;
use crate::host::{ADDRESS, Host, assert_contains, docker, enter, mesos, shell, with};
use crate::http::{Api, list, text};
use crate::image::{Image, Layer};
use crate::marathon::{deploy, deployed, healthy, ids, running};
use crate::process::Process;

pub(crate) fn web(kind: &str) -> Value {
    json!({
        "id": "/web", "cpus": 0.1, "mem": 32, "networks": [{"mode": "container/bridge"}],
        "cmd": "echo page > /tmp/index.html; exec httpd -f -h /tmp -u guest",
        "container": {"type": kind, "docker": {"image": "busybox"}, "portMappings": [{"containerPort": 80, "hostPort": 21080}]},
        "healthChecks": [{"protocol": "MESOS_HTTP", "path": "/", "delaySeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 1}],
    })
}

fn get(address: &str) -> String {
    format!("busybox timeout 5 busybox wget -Y off -qO- http://{address}/")
}

#[tokio::test]
async fn a_published_port_answers_from_everywhere_also_while_the_agent_is_away() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let tasks = deploy(&marathon, &web("DOCKER")).await;
    assert_eq!(tasks[0]["ipAddresses"][0]["ipAddress"], "172.30.0.2");
    // Another host, which has no route to the bridge.
    let peer = host.home.write("peer", "");
    shell(&format!(
        "mount --make-rprivate /; unshare --net={peer} true
        nsenter --net={peer} ip link add eth0 type veth peer name up0 netns $$
        ip link set up0 up; ip route add 198.51.100.2 dev up0 src {ADDRESS}
        nsenter --net={peer} sh -ec 'ip link set eth0 up; ip address add 198.51.100.2/24 dev eth0'"
    ));
    let published = get(&format!("{ADDRESS}:21080"));
    host.kill_agent().await;
    assert_eq!(
        shell(&format!(
            "{}; {published}; nsenter --net={peer} {published}",
            get("127.0.0.1:21080")
        )),
        "page page page"
    );
    host.restart_agent().await;
    assert_eq!(host.cli(&format!("meros exec web -- {published}")).await, "page 0");

    let bridged = with(mesos("busybox"), "network_infos", json!([{"name": "mesos-bridge"}]));
    let script = format!(
        "hostname -i; {published}; {}; ping -c 1 198.51.100.2 >/dev/null && echo out",
        get("172.30.0.2")
    );
    assert_eq!(host.run(&bridged, script).await, "172.30.0.3 page page out");
    assert_eq!(ids(&running(&marathon, "/web", 1).await), ids(&tasks));
    shell(&format!("ip link delete up0; umount {peer}"));
    host.stop().await;
}

#[tokio::test]
async fn dev_runs_the_docker_example_without_a_daemon() {
    let Some(home) = enter() else { return };
    Image::busybox()
        .layer(Layer::default().file("www/index.html", "page"))
        .process(json!({"Cmd": ["httpd", "-f", "-h", "/www"]}))
        .save(&home, "nginx:alpine");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/docker.json");
    let missing = format!("unix://{}", home.join("docker.sock"));
    let mut dev = Process::start_with(&home, &["dev", example], &[("DOCKER_HOST", &missing)]);
    dev.says("    running  ").await;
    let marathon = Api::at("127.0.0.1:8080");
    let tasks = running(&marathon, "/nginx", 2).await;
    assert_ne!(tasks[0]["host"], tasks[1]["host"]);
    for task in tasks {
        let page = get(&format!("{}:{}", text(&task["host"]), task["ports"][0]));
        until("the page", async || {
            let seen = shell(&format!("{page} 2>&1 || true"));
            if seen == "page" { Ok(()) } else { Err(seen) }
        })
        .await;
    }
    assert_eq!(dev.terminated().await.code, Some(0));
    home.assert_nothing_left(Vec::new());
    assert_eq!(
        shell("ip -o link show type bridge; nft list ruleset | grep -e meros -e accept$ || true"),
        ""
    );
}

#[tokio::test]
async fn a_named_network_gives_each_address_once() {
    let Some(host) = Host::start(&["--container-networks=tiny=10.9.0.0/30"]).await else { return };
    let on = |network| with(mesos("busybox"), "network_infos", json!([network]));
    for _ in 0..3 {
        assert_eq!(
            host.run(&on(json!({"name": "tiny"})), "echo $MESOS_CONTAINER_IP").await,
            "10.9.0.2"
        );
    }
    host.launch("holder", &on(json!({"name": "tiny"})), "sleep 600").await.expect(200);
    for (network, expected) in [
        (json!({"name": "tiny"}), "10.9.0.0/30 has no free address"),
        (
            json!({"name": "mesos-bridge", "ip_addresses": [{"ip_address": "172.30.1.7"}]}),
            "inet 172.30.1.7/22",
        ),
        (
            json!({"name": "mesos-bridge", "ip_addresses": [{"ip_address": "172.30.0.1"}]}),
            "is in use or not in",
        ),
        (json!({"name": "other"}), "isn't in this agent's --container-networks"),
        (
            json!({"name": "tiny", "port_mappings": [{"host_port": 22, "container_port": 22}]}),
            "Port [22] not included in resources",
        ),
    ] {
        assert_contains(&host.run(&on(network), "ip address").await, expected);
    }
    let mut offline = docker("busybox", &[]);
    offline["docker"]["network"] = "NONE".into();
    assert_eq!(host.run(&offline, "ip -o link | grep UP | cut -d: -f2").await, "lo");
    host.call("KILL_CONTAINER", "holder", json!({})).await.expect(200);
    host.stop().await;
}

/// `mapping`: the container's `uid_map`.
async fn check_user_namespace(host: Option<Host>, mapping: &str) {
    let Some(mut host) = host else { return };
    let marathon = host.framework("marathon").await;
    let app = web("MESOS");
    deploy(&marathon, &app).await;
    host.kill_agent().await;
    host.restart_agent().await;
    assert_eq!(shell(&get("127.0.0.1:21080")), "page");
    let script = "id -u; cat /proc/self/uid_map; touch /new /bin/new $MESOS_SANDBOX/new; chown guest /new; tty";
    assert_eq!(
        host.cli(&format!("meros exec -t web -- sh -c '{script}'")).await,
        format!("0 {mapping} /dev/pts/0 0")
    );
    check_pod(&host, &marathon).await;
    host.stop().await;
}

#[tokio::test]
async fn images_ports_exec_and_pods_work_without_root() {
    check_user_namespace(Host::start_rootless().await, "0 65534 1").await;
}

#[tokio::test]
async fn the_same_works_with_subordinate_ids() {
    let host = Host::start_rootless_with(crate::host::RANGE, &[]).await;
    check_user_namespace(host, "0 65534 1 1 300000 65535").await;
}

#[tokio::test]
async fn a_remapped_root_is_another_user_on_the_host() {
    check_user_namespace(Host::start(&["--userns-remap=200000"]).await, "0 200000 65536").await;
}

async fn check_pod(host: &Host, marathon: &Api) {
    let container = |name, mem, command| {
        json!({
            "name": name, "image": {"kind": "DOCKER", "id": "busybox"}, "exec": {"command": {"shell": command}},
            "resources": {"cpus": 0.1, "mem": mem}, "volumeMounts": [{"name": "files", "mountPath": format!("/{name}")}],
        })
    };
    let check = |kind: &str, what| json!({kind: what, "delaySeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 1});
    let mut server = container(
        "server",
        40,
        "echo page > /server/index.html; echo shm > /dev/shm/f; httpd -f -p 127.0.0.1:81 -h /server",
    );
    server["endpoints"] = json!([{"name": "http", "containerPort": 81}]);
    server["healthCheck"] = check("http", json!({"endpoint": "http", "path": "/"}));
    let mut client = container("client", 50, "echo $ENDPOINT_HTTP; exec sleep 600");
    client["resourceLimits"] = json!({"mem": 100});
    client["healthCheck"] =
        check("exec", json!({"command": {"shell": "test -s /client/index.html"}}));
    let pod = json!({"id": "/pod", "containers": [server, client], "volumes": [{"name": "files"}], "networks": [{"mode": "container/bridge"}]});
    let created = marathon.post("/v2/pods", &pod).await;
    let shown = created.expect(201);
    deployed(marathon, &created).await;
    assert_eq!(
        marathon.put("/v2/pods/pod", &shown).await.expect(200),
        shown,
        "sending it back changes nothing"
    );
    let script = format!("{}; cat /dev/shm/f; pidof httpd", get("localhost:81"));
    assert_eq!(
        host.cli(&format!("meros logs .client; meros exec .client -- sh -c '{script}'")).await,
        "81 page shm 1"
    );
}

#[tokio::test]
async fn containers_of_a_pod_share_network_ipc_and_volumes_and_have_their_own_limits() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    check_pod(&host, &marathon).await;
    assert_eq!(
        marathon.get("/v2/pods/pod::status").await["instances"][0]["networks"][0]["addresses"],
        json!(["172.30.0.2"])
    );
    let all = host
        .agent
        .api
        .post(
            "/api/v1",
            &json!({"type": "GET_CONTAINERS", "get_containers": {"show_nested": true}}),
        )
        .await
        .expect(200);
    let limits = list(&all["get_containers"]["containers"])
        .iter()
        .filter_map(|it| it["resource_statistics"]["mem_limit_bytes"].as_u64());
    assert_eq!(Vec::from_iter(limits.map(|bytes| bytes >> 20)), [172, 100, 40]);
    host.cli("meros exec .server -- dd if=/dev/zero of=/dev/null bs=60M count=1").await;
    until("the server's failure", async || {
        let tasks = host.master.api.get("/tasks").await;
        let has_failed = |it: &Value| it["name"] == "server" && it["state"] == "TASK_FAILED";
        if list(&tasks["tasks"]).iter().any(has_failed) { Ok(()) } else { Err(tasks) }
    })
    .await;
    host.stop().await;
}

#[tokio::test]
async fn a_persistent_volume_is_mounted_and_outlives_its_container() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let mut app = with(web("MESOS"), "user", "guest".into());
    app["cmd"] = "echo run >> /var/db/index.html; exec httpd -f -h data".into();
    app["container"]["volumes"] = json!([
        {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}},
        {"containerPath": "/var/db", "mode": "RW", "hostPath": "data"},
    ]);
    deploy(&marathon, &app).await;
    deployed(&marathon, &marathon.post("/v2/apps/web/restart", &json!({})).await).await;
    healthy(&marathon, "/web", 1).await;
    assert_eq!(shell(&get("127.0.0.1:21080")), "run run");
    host.stop().await;
}

#[tokio::test]
async fn persistent_volumes_on_path_and_mount_disks_keep_their_data_there() {
    let Some(home) = enter() else { return };
    let [path, mount] = ["path", "mount"].map(|name| home.join(name));
    shell(&format!("mkdir {path} {mount}; mount -t tmpfs -o size=20m disk {mount}"));
    let scalar = |name, value| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let disk = |source| with(scalar("disk", 20), "disk", json!({"source": source}));
    let resources = json!([
        scalar("cpus", 4),
        scalar("mem", 1000),
        scalar("disk", 100),
        disk(json!({"type": "PATH", "path": {"root": path}})),
        disk(json!({"type": "MOUNT", "mount": {"root": mount}})),
    ]);
    let mut host = Host::start_in(home, &["--resources", &resources.to_string()]).await;
    let marathon = host.framework("marathon").await;
    let mut app = in_image("/db", "echo one > path/f; echo two > mount/f; exec sleep 600");
    app["container"]["volumes"] = Value::from_iter(["path", "mount"].map(
        |kind| json!({"containerPath": kind, "mode": "RW", "persistent": {"type": kind, "size": 10}}),
    ));
    deploy(&marathon, &app).await;
    until("the files", async || {
        let seen = shell(&format!("cat {path}/volumes/roles/web/*/f {mount}/f 2>&1 || true"));
        if seen == "one two" { Ok(()) } else { Err(seen) }
    })
    .await;
    assert_eq!(host.cli("meros exec db -- grep -c sandbox/ /proc/mounts").await, "2 0");
    shell(&format!("umount --lazy {mount}"));
    host.stop().await;
}

#[tokio::test]
async fn containers_of_a_pod_share_a_persistent_volume_that_outlives_them() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let container = |name, command, read_only| {
        json!({
            "name": name, "image": {"kind": "DOCKER", "id": "busybox"}, "exec": {"command": {"shell": command}},
            "resources": {"cpus": 0.1, "mem": 32}, "volumeMounts": [{"name": "db", "mountPath": "data", "readOnly": read_only}],
        })
    };
    for (word, expected) in [("one", "one"), ("two", "one two")] {
        let containers = [
            container("writer", format!("echo {word} >> data/log; exec sleep 600"), false),
            container("reader", "exec sleep 600".to_owned(), true),
        ];
        let pod = json!({"id": "/pod", "containers": containers, "volumes": [{"name": "db", "persistent": {"size": 10}}]});
        deployed(&marathon, &marathon.put("/v2/pods/pod", &pod).await).await;
        until("the writer's line", async || {
            let seen = host.cli("meros exec .reader -- cat data/log").await;
            if seen == format!("{expected} 0") { Ok(()) } else { Err(seen) }
        })
        .await;
    }
    assert_contains(&host.cli("meros exec .reader -- touch data/x").await, "Read-only file system");
    host.stop().await;
}

#[tokio::test]
async fn a_custom_executor_runs_in_an_image_with_its_volumes() {
    let Some(mut host) = Host::start(&["--executor_shutdown_grace_period=1secs"]).await else {
        return;
    };
    let script = host
        .home
        .write("executor", "#!/bin/sh\necho $MESOS_SANDBOX $MESOS_AGENT_ENDPOINT $$ > /host/seen");
    let mut app = with(web("MESOS"), "executor", "/host/executor".into());
    app["container"]["volumes"] =
        json!([{"containerPath": "/host", "hostPath": host.home.path(), "mode": "RW"}]);
    host.framework("marathon").await.post("/v2/apps", &app).await.expect(201);
    until("the executor's file", async || {
        let seen = std::fs::read_to_string(script.replace("executor", "seen")).unwrap_or_default();
        if seen == "/mnt/mesos/sandbox 127.0.0.1:5051 1\n" { Ok(()) } else { Err(seen) }
    })
    .await;
    host.stop().await;
}

#[tokio::test]
async fn jobs_of_metronome_and_chronos_run_images_without_docker() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let (batch, command) = (host.framework("batch").await, "grep toor /etc/passwd");
    let run = json!({"cpus": 0.1, "mem": 32, "disk": 0, "cmd": command, "ucr": {"image": {"id": "busybox"}}});
    batch.post("/v1/jobs", &json!({"id": "a", "run": run})).await.expect(201);
    batch.post("/v1/jobs/a/runs", &json!({})).await.expect(201);
    let job = json!({"name": "b", "schedule": "R1//PT1H", "command": command, "container": {"type": "MESOS", "image": "busybox"}});
    batch.post("/v1/scheduler/iso8601", &job).await.expect(204);
    until("both runs", async || {
        let tasks = host.master.api.get("/tasks").await;
        let states = Vec::from_iter(list(&tasks["tasks"]).iter().map(|it| text(&it["state"])));
        if states == ["TASK_FINISHED"; 2] { Ok(()) } else { Err(tasks.clone()) }
    })
    .await;
    host.stop().await;
}
