//! `meros app run` of an image whose registry wants a password and is slow, with both runtimes.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use meros_images::Digest;
use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::json;

use crate::cluster::Dev;
use crate::home::Home;
use crate::http::Api;
use crate::process::Process;

/// `ann:new`
const LOGIN: &str = "YW5uOm5ldw==";
const LAYER_BYTES: usize = 4_000_000;

/// Has every image, and sends only the first half of its layer.
fn start_registry() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let host = listener.local_addr().expect("an address").to_string();
    let layer = Digest::of(host.as_bytes());
    std::thread::spawn(move || {
        for (stream, layer) in listener.incoming().flatten().zip(std::iter::repeat(layer)) {
            std::thread::spawn(move || answer(stream, &layer));
        }
    });
    host
}

fn answer(mut stream: TcpStream, layer: &Digest) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    if !reader.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    }
    let lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head = Vec::from_iter(lines).join("\n");
    let kind = |name: &str| format!("application/vnd.docker.{name}");
    let config =
        json!({"os": "linux", "rootfs": {"type": "layers", "diff_ids": [layer]}}).to_string();
    let manifest = json!({
        "schemaVersion": 2, "mediaType": kind("distribution.manifest.v2+json"),
        "config": {"mediaType": kind("container.image.v1+json"), "digest": Digest::of(config.as_bytes()), "size": config.len()},
        "layers": [{"mediaType": kind("image.rootfs.diff.tar.gzip"), "digest": layer, "size": LAYER_BYTES}],
    });
    let is_layer = head.contains(layer.hex());
    let (status, body) = match () {
        () if !head.contains(LOGIN) => {
            ("401 No\r\nWWW-Authenticate: Basic realm=\"test\"", String::new())
        }
        () if head.contains("/manifests/") => ("200 OK", manifest.to_string()),
        () if is_layer => ("200 OK", "x".repeat(LAYER_BYTES)),
        () => ("200 OK", config),
    };
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Type: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        kind("distribution.manifest.v2+json"),
        body.len()
    )?;
    match () {
        () if head.starts_with("HEAD") => Ok(()),
        () if is_layer => {
            stream.write_all(&body.as_bytes()[..body.len() / 2])?;
            reader.read_exact(&mut [0])
        }
        () => stream.write_all(body.as_bytes()),
    }
}

/// The password changes after the cluster's start. `socket` is that of Docker, if it exists.
async fn check_pull(home: Home, socket: &str) {
    let registry = start_registry();
    let write =
        |login: &str| home.write("docker.json", json!({"auths": {&registry: {"auth": login}}}));
    let (config, docker) = (write("YW5uOm9sZA=="), format!("unix://{socket}"));
    let line =
        ["dev", "--no-networks", "--agents", "1", "--master-port", "0", "--marathon-port", "0"];
    let mut process = Process::start_with(
        &home,
        &line,
        &[("DOCKER_HOST", &docker), ("MEROS_DOCKER_CONFIG", &config)],
    );
    let master = Api::at(&process.says("master    ").await);
    let marathon = Api::at(&process.says("marathon  ").await);
    let batch = Api::at(&process.says("batch     ").await);
    let agents = vec![Api::at(&process.says("agent 1   ").await)];
    write(LOGIN);
    let dev = Dev { process, master, marathon, agents, home };
    dev.is_whole().await;

    let addresses = [&dev.master, &dev.marathon, &batch].map(|it| it.address.to_string());
    let variables = Vec::from_iter(
        ["MEROS_MASTER", "MEROS_MARATHON", "MEROS_BATCH"]
            .into_iter()
            .zip(addresses.iter().map(String::as_str)),
    );
    let image = format!("{registry}/slow:1");
    let app = Process::start_with(
        &dev.home,
        &["app", "run", "--name", "slow", "--reserve-cpu", "0.01", &image],
        &variables,
    );
    let job = Process::start_with(
        &dev.home,
        &["job", "run", "--cpus", "0.01", "--image", &image, "--", "true"],
        &variables,
    );
    // An update that stops first has no new task until its agent has the image.
    let stops_first = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    let mut old =
        json!({"id": "/old", "cmd": "sleep 600", "cpus": 0.01, "upgradeStrategy": stops_first});
    crate::marathon::deploy(&dev.marathon, &old).await;
    old["container"] = json!({"type": "DOCKER", "docker": {"image": image}});
    let file = dev.home.write("old.json", old);
    let update = Process::start_with(&dev.home, &["app", "deploy", &file], &variables);
    for process in [app, job, update] {
        until("a line of progress", async || {
            let output = process.stdout() + &process.stderr();
            let is_it = |line: &str| {
                line.contains(&format!("pulling  {image} on 127.0.0.1: "))
                    && line.ends_with(" of 4.0 MB downloaded")
            };
            if output.lines().any(is_it) { Ok(()) } else { Err(output) }
        })
        .await;
    }
    assert_eq!(dev.agents[0].send(Method::GET, "/pulls", "").await.status, 400);
    dev.stop().await;
}

#[tokio::test]
async fn the_built_in_runtime_takes_a_new_password_and_shows_its_progress() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("skipped: needs root");
    }
    let home = Home::new();
    let missing = home.join("docker.sock");
    check_pull(home, &missing).await;
}

#[tokio::test]
async fn docker_takes_a_new_password_and_shows_its_progress() {
    match std::env::var("MEROS_TEST_DOCKER").unwrap_or_default() {
        socket if socket.is_empty() => {
            eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
        }
        socket => check_pull(Home::new(), &socket).await,
    }
}
