//! Containers find each other by short names, on one host and across hosts.

use std::net::{Ipv4Addr, SocketAddr};

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::clients::resolve;
use crate::lan::{Lan, Plan, shell};
use crate::marathon::{deploy, deployed};

/// Serves its own id on port 80, and on 81, which it doesn't declare.
pub(crate) fn server(id: &str, host: Ipv4Addr, labels: &Value) -> Value {
    json!({
        "id": id, "cpus": 0.1, "mem": 32, "labels": labels, "env": {"OWNER": id}, "taskKillGracePeriodSeconds": 1,
        "cmd": "echo $MARATHON_APP_ID > /tmp/index.html; httpd -p 81 -h /tmp; exec httpd -f -h /tmp",
        "constraints": [["hostname", "IS", host.to_string()]],
        "networks": [{"mode": "container/bridge"}],
        "container": {
            "type": "DOCKER", "docker": {"image": "busybox"},
            "portMappings": [{"containerPort": 80, "hostPort": 0, "labels": {"VIP_0": format!("{id}:80")}}],
        },
    })
}

/// Waits until a script in an app's container prints `expected`.
pub(crate) async fn prints(lan: &Lan, app: &str, script: &str, expected: &str) {
    until(&format!("{script} to print {expected}"), async || {
        let get = "get() { timeout 3 wget -Y off -qO- \"http://$1/\"; }";
        let output = lan.cli(&format!("exec {app} -- sh -c '{get}; {script}'")).await;
        if output == expected { Ok(()) } else { Err(output) }
    })
    .await;
}

#[tokio::test]
async fn a_short_name_leads_to_the_app_of_the_own_group() {
    let Some(mut lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let [near, far] = [0, 1].map(|index| lan.hosts[index].address);
    for (id, host, labels) in [
        ("/shop/db", far, json!({})),
        ("/blog/db", far, json!({})),
        ("/shop/cache", near, json!({"MEROS_DNS_ALIASES": "my_redis"})),
        ("/shop/web", near, json!({"MEROS_LINKS": "db"})),
    ] {
        deploy(&lan.marathon.api, &server(id, host, &labels)).await;
    }
    crate::upstream::start();
    let script = "get db; get db.blog; get cache; get cache:81; get my_redis; get tasks.cache; get web; get ${DB_PORT#tcp://}; echo $DB_ENV_OWNER";
    let expected = "/shop/db /blog/db /shop/cache /shop/cache /shop/cache /shop/cache /shop/web /shop/db /shop/db";
    prints(&lan, "/shop/web", script, expected).await;
    lan.agents[0].kill().await;
    lan.agents[0].start_again(&lan.home).await;
    prints(&lan, "/shop/web", script, expected).await;

    // A plain command has the host's resolver, so its link must hold an address.
    let plain = json!({
        "id": "/shop/plain", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 1000",
        "labels": {"MEROS_LINKS": "db"}, "constraints": [["hostname", "IS", far.to_string()]],
    });
    deploy(&lan.marathon.api, &plain).await;
    let script = "busybox wget -Y off -qO- http://$DB_PORT_80_TCP_ADDR ${DB_PORT#tcp://}";
    prints(&lan, "/shop/plain", script, "/shop/db /shop/db").await;

    // A host with a route to the bridge gets no answers.
    shell(&format!("ip route add 172.30.0.0/22 via {near}"));
    let gateway = SocketAddr::from(([172, 30, 0, 1], 53));
    assert_eq!(
        resolve(gateway, "leader.mesos.", RecordType::A).unwrap(),
        (ResponseCode::Refused, Vec::new())
    );
    // The watchdog of `timeout` may have outlived the agent.
    lan.stop(&["overlayfs", "is no task's"]).await;
}

#[tokio::test]
async fn pods_and_containers_in_the_hosts_network_use_short_names_too() {
    let Some(lan) = Lan::start(Plan { agents: 1, ..Plan::default() }).await else { return };
    let marathon = &lan.marathon.api;
    let pod = json!({
        "id": "/shop/api", "networks": [{"mode": "container/bridge"}],
        "containers": [{
            "name": "http", "resources": {"cpus": 0.1, "mem": 32}, "image": {"kind": "DOCKER", "id": "busybox"},
            "exec": {"command": {"shell": "echo pod > /tmp/index.html; exec httpd -f -h /tmp"}},
            "endpoints": [{"name": "http", "containerPort": 80, "hostPort": 0, "labels": {"VIP_0": "/shop/api:8080"}}],
        }],
    });
    deployed(marathon, &marathon.post("/v2/pods", &pod).await).await;
    let client = json!({"id": "/shop/client", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 1000", "container": {"type": "MESOS", "docker": {"image": "busybox"}}});
    deploy(marathon, &client).await;
    for app in ["/shop/client", "/shop/api"] {
        prints(&lan, app, "get api:8080", "pod").await;
    }
    let script = "for file in hostname hosts resolv.conf; do touch /etc/$file 2>/dev/null && echo $file; done";
    prints(&lan, "/shop/client", script, "resolv.conf").await;
    prints(&lan, "/shop/api", script, "hostname hosts resolv.conf").await;
    lan.stop(&["overlayfs"]).await;
}

#[tokio::test]
async fn the_compose_example_is_published_and_its_services_find_each_other() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/compose.yaml");
    lan.cli(&format!("compose up {file}")).await;
    let script = "get web:8000; echo ${HOST:-no} ${MARATHON_HOST%.*}";
    prints(&lan, "/site/visitor", script, "Hello from site no 198.51.100").await;
    for host in &lan.hosts {
        let page = shell(&format!("busybox wget -Y off -qO- http://{}:8088/", host.address));
        assert_eq!(page, "Hello from site");
    }
    lan.stop(&["overlayfs"]).await;
}

#[tokio::test]
async fn compose_services_know_the_names_of_their_networks_also_across_projects() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let service = |networks: Value| {
        let script = "echo $$MARATHON_APP_ID > /tmp/index.html; exec httpd -f -h /tmp";
        json!({"image": "busybox", "command": ["sh", "-c", script], "expose": [80], "stop_grace_period": "1s", "networks": networks})
    };
    let shop = json!({
        "edge": service(json!(["front", "shared"])),
        "web": service(json!({"front": {"aliases": ["next"]}, "back": null})),
        "db": service(json!({"back": {"aliases": ["next"]}})),
    });
    let networks = json!({"front": null, "back": null, "shared": {"external": true}});
    let folder = tempfile::tempdir().unwrap();
    for (name, services) in [("shop", shop), ("blog", json!({"wiki": service(json!(["shared"]))}))]
    {
        let file = folder.path().join(format!("{name}.yaml"));
        let project = json!({"name": name, "services": services, "networks": networks});
        std::fs::write(&file, project.to_string()).unwrap();
        lan.cli(&format!("compose up {}", file.display())).await;
    }
    crate::upstream::start();
    let script = "for name in edge web db next wiki; do get $name 2>/dev/null || echo -; done";
    prints(&lan, "/shop/edge", script, "/shop/edge /shop/web - /shop/web /blog/wiki").await;
    prints(&lan, "/shop/db", script, "- /shop/web /shop/db /shop/db -").await;
    prints(&lan, "/blog/wiki", script, "/shop/edge - - - /blog/wiki").await;
    lan.stop(&["overlayfs"]).await;
}

#[tokio::test]
async fn a_job_of_a_compose_file_reaches_a_service_by_its_name_hostname_and_alias() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let batch = lan.start_batch().await;
    crate::upstream::start();
    // Its agent may learn the service's addresses later than the job starts.
    let script = "for name in db primary db.shop.test; do \
        until timeout 3 wget -Y off -qO- http://$$name | grep -q found; do sleep 1; done; echo reached; done";
    let services = json!({
        "db": {
            "image": "busybox", "command": ["sh", "-c", "echo found > /tmp/index.html; exec httpd -f -h /tmp"],
            "hostname": "primary", "networks": {"default": {"aliases": ["db.shop.test"]}},
            "expose": [80], "stop_grace_period": "0s",
        },
        "seed": {"image": "busybox", "command": ["sh", "-c", script], "restart": "no", "depends_on": ["db"]},
    });
    let file = lan.home.write("compose.yaml", json!({"name": "shop", "services": services}));
    let compose = format!("compose --batch {} -f {file}", batch.api.address);
    let output = lan.cli(&format!("{compose} up --wait --monitor 0s")).await;
    assert!(output.contains("seed succeeded"), "{output}");
    let output = lan.cli(&format!("{compose} logs seed")).await;
    assert_eq!(output.matches("| reached").count(), 3, "{output}");
    lan.stop(&["overlayfs"]).await;
}

#[tokio::test]
async fn dockers_containers_use_short_names_on_a_host_that_drops_forwarded_packets() {
    if std::env::var_os("MEROS_TEST_DOCKER").is_none() {
        return eprintln!("skipped: MEROS_TEST_DOCKER is not set");
    }
    let Some(lan) = Lan::start(Plan { agents: 2, has_docker: true, ..Plan::default() }).await
    else {
        return;
    };
    let [docker, other] = &lan.hosts[..] else { unreachable!() };
    // As Docker does where it manages the rules.
    docker.shell("iptables --policy FORWARD DROP");
    for (id, host) in [("/shop/db", other), ("/shop/cache", docker), ("/shop/web", docker)] {
        let mut app = server(id, host.address, &json!({}));
        if id == "/shop/db" {
            app["container"]["portMappings"][0]["labels"]["MEROS_PUBLISH"] = "8000".into();
        }
        deploy(&lan.marathon.api, &app).await;
    }
    prints(&lan, "/shop/web", "get db; get cache", "/shop/db /shop/cache").await;
    assert_eq!(
        shell(&format!("busybox wget -Y off -qO- http://{}:8000/", docker.address)),
        "/shop/db"
    );
    lan.stop(&["overlayfs"]).await;
}

#[tokio::test]
async fn a_steady_udp_client_reaches_each_container_that_gets_the_host_port() {
    let Some(lan) = Lan::start(Plan { agents: 1, strangers: 1, ..Plan::default() }).await else {
        return;
    };
    let (host, port) = (&lan.hosts[0], 21_005);
    // Connections are tracked once there is a bridge.
    deploy(&lan.marathon.api, &server("/first", host.address, &json!({}))).await;
    let client = lan.strangers[0].run(|| std::net::UdpSocket::bind("0.0.0.0:0")).unwrap();
    client.set_read_timeout(Some(std::time::Duration::from_millis(200))).unwrap();
    client.send_to(b"early", (host.address, port)).unwrap();
    for word in ["one", "two"] {
        let script = format!(
            "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', 7000))\n\
             while True: s.sendto(b'{word}', s.recvfrom(99)[1])"
        );
        let mapping = json!({"containerPort": 7000, "hostPort": port, "protocol": "udp"});
        let app = json!({
            "args": ["/usr/bin/python3", "-c", script], "cpus": 0.1, "mem": 64,
            "networks": [{"mode": "container/bridge"}],
            "container": {"type": "MESOS", "portMappings": [mapping]},
            "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
        });
        let changed = lan.marathon.api.put("/v2/apps/echo", &app).await;
        crate::marathon::deployed(&lan.marathon.api, &changed).await;
        meros_test_kit::until(word, async || {
            let mut answer = [0; 3];
            client.send_to(b"?", (host.address, port))?;
            client.recv(&mut answer)?;
            if answer == word.as_bytes() {
                Ok(())
            } else {
                Err(std::io::Error::other("the last one"))
            }
        })
        .await;
    }
    lan.stop(&["overlayfs"]).await;
}
