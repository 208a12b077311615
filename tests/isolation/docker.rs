//! An agent with the daemon of `MEROS_TEST_DOCKER`: the images of teams, and what the daemon has.
//!
//! The registries are in the test's network, which the daemon doesn't reach.

use std::sync::atomic::Ordering;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use meros_images::Digest;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::host::{ADDRESS, Host, assert_contains, shell, with};
use crate::http::Api;
use crate::image::{Image, Layer};
use crate::marathon::{deploy, running};
use crate::namespaces::{INTERNAL, create, failure, serve};
use crate::registry::{LOGIN, REGISTRY, Registry};

/// Also returns Docker's command line for that daemon.
async fn start() -> Option<(Host, Api, String)> {
    let Some(socket) = std::env::var("MEROS_TEST_DOCKER").ok().filter(|it| !it.is_empty()) else {
        eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
        return None;
    };
    let flags = format!(
        "--containerizers docker,mesos --docker-socket {socket} --docker-remove-delay 0secs \
         --insecure-registries {REGISTRY},{ADDRESS}/32"
    );
    let mut host = Host::start(&Vec::from_iter(flags.split_whitespace())).await?;
    let marathon = host.framework("marathon").await;
    Some((host, marathon, format!("docker --host unix://{socket}")))
}

fn app(id: &str, image: &str) -> Value {
    json!({
        "id": id, "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32, "backoffSeconds": 300,
        "taskKillGracePeriodSeconds": 0, "container": {"type": "DOCKER", "docker": {"image": image}},
    })
}

/// Removes an app, and waits until the daemon has no container that the filter matches.
async fn remove(marathon: &Api, id: &str, docker: &str, filter: &str) {
    marathon.delete(&format!("/v2/apps{id}?force=true")).await.expect(200);
    until("no container", async || match shell(&format!("{docker} ps -aq --filter {filter}")) {
        left if left.is_empty() => Ok(()),
        left => Err(left),
    })
    .await;
}

/// The name of a team's image at the daemon.
fn loaded(repository: &str, image: &Image) -> String {
    format!("meros.invalid/{repository}:{}", Digest::of(image.config.to_string().as_bytes()).hex())
}

/// Its layers are those of no other test or run.
fn unique_image() -> Image {
    let layer = |name| Layer::default().file(name, uuid::Uuid::new_v4().to_string());
    Image::busybox().layer(layer("first")).layer(layer("second"))
}

#[tokio::test]
async fn a_team_gets_no_layer_of_another_and_no_server_of_the_host() {
    let Some((host, marathon, docker)) = start().await else { return };
    create(&host, &marathon, "shop", json!({})).await;
    create(&host, &marathon, "blog", json!({})).await;
    let (registry, secret) = (Registry::start(), unique_image());
    let private = registry.push("a", &secret).replace("public", "private");
    let config = BASE64_STANDARD.encode(json!({"auths": {REGISTRY: {"auth": LOGIN}}}).to_string());
    let login = json!([{"uri": format!("data:;base64,{config}"), "destPath": ".docker/config.json", "extract": false}]);
    deploy(&marathon, &with(app("/shop/db", &private), "fetch", login)).await;
    assert_eq!(host.cli("meros exec /shop/db -- ls /second").await, "/second 0");

    // From here on only the daemon has those layers.
    let diff_ids = secret.config["rootfs"]["diff_ids"].clone();
    let mut forged = secret.clone();
    forged.layers[2] = Layer::default().file("second", "forged").0;
    // Docker takes the long s for an s.
    let mut ambiguous = Image { layers: forged.layers.clone(), ..Image::busybox() };
    let own = ambiguous.layers.iter().map(|_| Digest::of(&forged.layers[2]));
    ambiguous.config["rootfs"] =
        json!({"diff_ids": Vec::from_iter(own), "diff_id\u{17f}": diff_ids});
    ambiguous.layers.fill(forged.layers[2].clone());
    let names = [("b", &forged), ("c", &ambiguous)].map(|(tag, image)| registry.push(tag, image));
    registry.contents().files.remove(&Digest::of(&secret.layers[2]).to_string());
    let internal = serve(INTERNAL, "200 OK".into());
    serve(&format!("{ADDRESS}:7003"), format!("302 Found\r\nLocation: http://{INTERNAL}/a"));
    let id = Digest::of(secret.config.to_string().as_bytes());
    for (name, image, reason) in [
        ("name", private.clone(), "Failed to pull the image"),
        ("id", id.to_string(), "Failed to pull the image"),
        ("manifest", private.replace("private", "public"), "no such image"),
        ("forged", names[0].clone(), "layer 3: its digest is"),
        ("ambiguous", names[1].clone(), "Docker finds other layers"),
        ("redirected", format!("{ADDRESS}:7003/a"), "can't pull from 127.0.0.1"),
    ] {
        let message = failure(&marathon, &app(&format!("/blog/{name}"), &image)).await;
        assert_contains(&message, reason);
    }
    assert_eq!(internal.load(Ordering::SeqCst), 0);

    let name = loaded("private", &secret);
    assert_eq!(shell(&format!("{docker} images -q {private}")), "", "no tag of the team's choice");
    remove(&marathon, "/shop/db", &docker, &format!("ancestor={name}")).await;
    shell(&format!("{docker} rmi {name}"));
    host.stop().await;
}

#[tokio::test]
async fn a_teams_layers_are_downloaded_only_when_the_daemon_lacks_them() {
    let Some((host, marathon, docker)) = start().await else { return };
    create(&host, &marathon, "shop", json!({})).await;
    create(&host, &marathon, "blog", json!({"privileges": ["cached-images"]})).await;
    let (registry, old) = (Registry::start(), unique_image());
    let new = old.clone().layer(Layer::default().file("third", "a"));
    // Only the lowest layer is large enough to be counted.
    let downloads = || registry.contents().downloads.len();
    let name = registry.push("a", &old);
    deploy(&marathon, &app("/shop/old", &name)).await;
    registry.push("a", &new);
    deploy(&marathon, &app("/shop/new", &name)).await;
    assert_eq!(host.cli("meros exec /shop/new -- ls /first /third").await, "/first /third 0");
    assert_eq!(downloads(), 1);

    let names = [&old, &new].map(|it| loaded("public", it));
    remove(&marathon, "/shop/new", &docker, &format!("ancestor={}", names[1])).await;
    remove(&marathon, "/shop/old", &docker, &format!("ancestor={}", names[0])).await;
    shell(&format!("{docker} rmi {}", names.join(" ")));
    deploy(&marathon, &app("/shop/again", &name)).await;
    assert_eq!(downloads(), 2);

    registry.contents().files.clear();
    assert_contains(&failure(&marathon, &app("/shop/asks", &name)).await, "no such image");
    deploy(&marathon, &app("/blog/cached", &name)).await;
    marathon.delete("/v2/apps/shop/again?force=true").await.expect(200);
    remove(&marathon, "/blog/cached", &docker, &format!("ancestor={}", names[1])).await;
    shell(&format!("{docker} rmi {}", names[1]));

    // The agent's `--docker-registry` is a directory.
    let filed = unique_image();
    filed.save(&host.home, "filed");
    deploy(&marathon, &app("/shop/filed", "filed")).await;
    let name = loaded("library/filed", &filed);
    remove(&marathon, "/shop/filed", &docker, &format!("ancestor={name}")).await;
    shell(&format!("{docker} rmi {name}"));
    host.stop().await;
}

#[tokio::test]
async fn an_app_waits_for_a_daemon_that_has_its_network_drivers_and_runtime() {
    let Some((host, marathon, docker)) = start().await else { return };
    let network = format!("net-{}", &uuid::Uuid::new_v4().to_string()[..8]);
    for (id, key, value, lack) in [
        ("runtime", "runtime", "missing", "OCI runtime 'missing'"),
        ("log", "log-driver", "missing", "log driver 'missing'"),
        (
            "volume",
            "mount",
            "type=volume,src=a1,dst=/a,volume-driver=missing",
            "volume driver 'missing'",
        ),
        ("network", "network", &network, "network 'net-"),
    ] {
        let mut app = with(app(&format!("/{id}"), "busybox"), "backoffSeconds", json!(0));
        app["container"]["docker"]["parameters"] = json!([{"key": key, "value": value}]);
        marathon.post("/v2/apps", &app).await.expect(201);
        until(lack, async || {
            let why = host.cli(&format!("meros app why /{id}")).await;
            why.contains(&format!("Docker has no {lack}")).then_some(()).ok_or(why)
        })
        .await;
    }
    // The first app has waited for the inventory.
    let shown = marathon.get("/v2/apps/network?embed=app.lastTaskFailure").await;
    assert!(shown["app"]["lastTaskFailure"].is_null(), "{shown}");

    // Without an address, the host gets no route.
    shell(&format!(
        "{docker} network create --opt com.docker.network.bridge.inhibit_ipv4=true {network}"
    ));
    running(&marathon, "network", 1).await;
    remove(&marathon, "/network", &docker, &format!("network={network}")).await;
    shell(&format!("{docker} network rm {network}"));
    host.stop().await;
}
