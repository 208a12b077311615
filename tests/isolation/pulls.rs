//! Images from archives and registries.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use meros_images::Digest;
use meros_test_kit::until;
use serde_json::{Value, json};
use tar::EntryType;

use crate::host::{ADDRESS, Host, assert_contains, docker, enter, mesos, shell};
use crate::image::{Image, Layer};
use crate::registry::{Fault, LOGIN, REGISTRY, Registry};

async fn check_layers(host: Option<Host>) {
    let Some(host) = host else { return };
    let lower = Layer::default()
        .entry(EntryType::Directory, "d", 0o1777, b"")
        .file("d/gone", "")
        .file("d/kept", "k")
        .file("d/opaque/old", "")
        .file("d/again/old", "")
        .file("d/to-file/x", "")
        .file("d/to-dir", "");
    let upper = Layer::default()
        .file("d/.wh.gone", "")
        .file("d/opaque/new", "")
        .file("d/opaque/.wh..wh..opq", "")
        .file("d/.wh.again", "")
        .file("d/again/new", "")
        .file("d/to-file", "f")
        .file("d/to-dir/y", "")
        .hard_link("d/linked", "d/kept");
    Image::busybox().layer(lower).layer(upper).save_as_layout(&host.home, "layers");
    // Twice, because the first container's changes must not reach the image.
    for _ in 0..2 {
        let seen = host
            .run(
                &mesos("layers"),
                "cd /d; stat -c %a .; find . ! -type d | sort; cat linked to-file; rm -r /d",
            )
            .await;
        assert_eq!(seen, "1777 ./again/new ./kept ./linked ./opaque/new ./to-dir/y ./to-file kf");
    }
    let tall = (1..127).fold(Image::busybox(), |image, number| {
        image.layer(Layer::default().file(&format!("d/{number}"), ""))
    });
    tall.save(&host.home, "tall");
    assert_eq!(host.run(&mesos("tall"), "ls /d | wc -l").await, "126");
    host.stop().await;
}

#[tokio::test]
async fn layers_are_stacked_by_overlayfs() {
    check_layers(Host::start(&[]).await).await;
}

#[tokio::test]
async fn layers_are_stacked_by_copying() {
    check_layers(Host::start(&["--image_provisioner_backend=copy"]).await).await;
}

#[tokio::test]
async fn layers_are_stacked_without_root() {
    check_layers(Host::start_rootless().await).await;
}

#[tokio::test]
async fn layers_are_stacked_with_subordinate_ids() {
    check_layers(Host::start_rootless_with(crate::host::RANGE, &[]).await).await;
}

#[tokio::test]
async fn an_image_gives_the_defaults_of_its_process() {
    let Some(host) = Host::start(&[]).await else { return };
    let process = json!({
        "Entrypoint": ["sh", "-c", "echo $0 $A $B $HOME $PWD $(id -u) $(id -G); touch $MESOS_SANDBOX/own"],
        "Cmd": ["default"], "Env": ["A=image", "B=image"], "User": "guest", "WorkingDir": "/new/dir",
    });
    Image::busybox().process(process).save(&host.home, "app");
    assert_eq!(
        host.run(&mesos("app"), Value::Null).await,
        "default image image /tmp /new/dir 1000 1001 7"
    );
    let own = json!({"shell": false, "arguments": ["own"], "environment": {"variables": [{"name": "B", "value": "task"}]}});
    assert_eq!(
        host.run(&docker("app", &["user=5:6", "workdir=/etc"]), own).await,
        "own image task / /etc 5 6"
    );
    assert_contains(&host.run(&mesos("app:2"), "true").await, "no image with this name and tag");
    host.stop().await;
}

#[tokio::test]
async fn concurrent_tasks_share_one_download_which_resumes() {
    let Some(host) = Host::start(&[]).await else { return };
    let registry = Registry::start();
    let images = ["a", "b"].map(|tag| {
        mesos(&registry.push(tag, &Image::busybox().layer(Layer::default().file("tag", tag))))
    });
    registry.contents().fault = Some(Fault::Disconnect);
    let outputs = join_all((0..10).map(|number| host.run(&images[number % 2], "cat /tag"))).await;
    assert_eq!(outputs.concat(), "ababababab");

    let changed = Image::busybox().layer(Layer::default().file("tag", "new"));
    let mut forced = mesos(&registry.push("a", &changed));
    assert_eq!(host.run(&forced, "cat /tag").await, "a");
    forced["mesos"]["image"]["cached"] = false.into();
    assert_eq!(host.run(&forced, "cat /tag").await, "new");
    let pinned = format!("{REGISTRY}/public:b@{}", Digest::of(changed.blobs().0.as_bytes()));
    assert_eq!(host.run(&mesos(&pinned), "cat /tag").await, "new");
    assert_eq!(registry.contents().downloads, [0, 100_000]);
    host.stop().await;
}

#[tokio::test]
async fn a_stalled_pull_delays_no_other_task_and_can_be_killed_and_resumed() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let registry = Registry::start();
    let image = mesos(&registry.push("a", &Image::busybox()));
    registry.contents().fault = Some(Fault::Stall);
    let meanwhile = async {
        let find = format!("find {} -size 100000c || true", host.home.join("agent/images"));
        until(
            "the first part",
            async || if shell(&find).is_empty() { Err("none") } else { Ok(()) },
        )
        .await;
        assert_eq!(host.run(&Value::Null, "echo plain").await, "plain");
        host.call("KILL_CONTAINER", "slow", json!({})).await.expect(200);
    };
    let (launched, ()) = tokio::join!(host.launch("slow", &image, "true"), meanwhile);
    assert_contains(&launched.text, "killed before it was started");
    host.kill_agent().await;
    host.restart_agent().await;
    assert_eq!(host.run(&image, "echo ran").await, "ran");
    assert_eq!(registry.contents().downloads, [0, 100_000]);
    host.stop().await;
}

#[tokio::test]
async fn a_registry_on_another_host_needs_https_and_a_trusted_certificate() {
    let Some(home) = enter() else { return };
    let (registry, stranger) = (Registry::default(), "198.51.100.9");
    shell(&format!("ip address add {stranger} dev lo"));
    registry.push("a", &Image::busybox());
    registry.serve_https(stranger);
    let trusted = format!("SSL_CERT_FILE={}", home.write("ca.pem", registry.serve_https(ADDRESS)));
    let host = Host::start_by(home, &["env", &trusted, env!("CARGO_BIN_EXE_meros")], &[]).await;
    let run = async |address| host.run(&mesos(&format!("{address}/public:a")), "echo ran").await;
    assert_contains(&run(stranger).await, "invalid peer certificate");
    assert_eq!(run(ADDRESS).await, "ran");
    host.stop().await;
}

#[tokio::test]
async fn a_private_image_needs_a_pull_secret_or_a_fetched_configuration() {
    let Some(host) = Host::start(&[]).await else { return };
    let mut image =
        mesos(&Registry::start().push("a", &Image::busybox()).replace("public", "private"));
    image["mesos"]["image"]["cached"] = false.into();
    assert_contains(&host.run(&image, "true").await, "doesn't exist or needs other credentials");
    let config = json!({"auths": {REGISTRY: {"auth": LOGIN}}}).to_string();
    let uri =
        json!({"value": host.home.write("login", &config), "output_file": ".docker/config.json"});
    assert_contains(
        &host.run(&image, json!({"value": "echo ran", "uris": [uri]})).await,
        "ran Fetched",
    );
    image["mesos"]["image"]["docker"]["config"] =
        json!({"type": "VALUE", "value": {"data": STANDARD.encode(config)}});
    assert_eq!(host.run(&image, "echo ran").await, "ran");
    host.stop().await;
}

#[tokio::test]
async fn pruning_keeps_images_that_are_excluded_or_used_since_an_earlier_agent() {
    let Some(mut host) = Host::start(&["--image_gc_config={\"image_disk_headroom\":0}"]).await
    else {
        return;
    };
    for name in ["used", "excluded", "unused"] {
        Image::busybox()
            .layer(Layer::default().file("tag", format!("{name}\n")))
            .save(&host.home, name);
        assert_eq!(host.run(&mesos(name), "cat /tag").await, name);
    }
    host.launch("user", &mesos("used"), "sleep 600").await.expect(200);
    host.kill_agent().await;
    host.restart_agent().await;
    let excluded = json!({"excluded_images": [mesos("excluded")["mesos"]["image"]]});
    host.agent
        .api
        .post("/api/v1", &json!({"type": "PRUNE_IMAGES", "prune_images": excluded}))
        .await
        .expect(200);
    assert_eq!(
        shell(&format!("sort {}/*/layers/*/tag", host.home.join("agent/images"))),
        "excluded used"
    );
    host.call("KILL_CONTAINER", "user", json!({})).await.expect(200);
    host.stop().await;
}

#[tokio::test]
async fn a_pod_runs_on_until_all_its_new_images_and_files_are_there() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let (marathon, file) = (host.framework("marathon").await, host.home.write("note", "x"));
    let pod = |image: &str, artifacts: Value| {
        let container = |name: &str, image: &str, artifacts: Value| {
            json!({
                "name": name, "resources": {"cpus": 0.1, "mem": 32}, "artifacts": artifacts,
                "image": {"kind": "DOCKER", "id": image}, "exec": {"command": {"shell": "exec sleep 600"}},
            })
        };
        json!({
            "id": "/p", "containers": [container("a", "busybox", artifacts), container("b", image, json!([]))],
            "scheduling": {"upgrade": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0}},
        })
    };
    crate::marathon::deployed(
        &marathon,
        &marathon.post("/v2/pods", &pod("busybox", json!([]))).await,
    )
    .await;
    let instance = async || marathon.get("/v2/pods/p::status").await["instances"][0]["id"].clone();
    let before = instance().await;
    let changed = marathon.put("/v2/pods/p", &pod("later", json!([{"uri": file}]))).await;
    let waits_for = async |text: &str| {
        until(text, async || {
            let running = marathon.get("/v2/deployments?embed=progress").await;
            running[0]["progress"][0]["waitsFor"].to_string().find(text).ok_or(running)
        })
        .await;
        assert_eq!(instance().await, before);
    };
    waits_for("later").await;
    Image::busybox().save_as_layout(&host.home, "later");
    crate::marathon::deployed(&marathon, &changed).await;
    assert_ne!(instance().await, before);
    host.stop().await;
}
