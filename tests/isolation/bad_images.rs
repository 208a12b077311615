//! Corrupt, oversized and malicious images. Their links lead to a folder of the test, which must not change.

use meros_images::Digest;
use serde_json::json;
use tar::EntryType;

use crate::host::{Host, assert_contains, docker, enter, mesos, shell};
use crate::image::{Image, Layer};
use crate::registry::{Fault, REGISTRY, Registry};

async fn check_malicious_layers(backend: &str) {
    let Some(host) =
        Host::start(&["--image-size-limit=8MB", "--image-provisioner-backend", backend]).await
    else {
        return;
    };
    let outside = host.home.join("outside");
    let look = format!("cd {outside}; stat -c '%n %a %h %s' . *");
    let before = shell(&format!("mkdir {outside}; echo kept > {outside}/file; {look}"));
    let (new, file) = (Layer::default, format!("{outside}/file"));
    let link = || new().symlink("out", &outside);
    let cases = [
        (vec![new().file("../../../../../outside/file", "x")], "'..' leads out of the image"),
        (vec![link().hard_link("h", "out/file")], "No such file"),
        (vec![link(), new().hard_link("h", "out/file")], "No such file"),
        (vec![new().hard_link("h", &file)], "No such file"),
        (vec![new().hard_link("h", "../../../../../outside/file")], "'..' leads out of the image"),
        (vec![new().file("a/.wh...", "")], "a whiteout needs a name"),
        (vec![new().file("bomb", vec![0; 9 << 20])], "more than 8MB (--image-size-limit)"),
        (
            vec![(0..3000).fold(new(), |it, number| it.file(&number.to_string(), ""))],
            "more than 8MB",
        ),
        (
            vec![new().entry(EntryType::GNULongName, "n", 0, &vec![b'a'; 2 << 20])],
            "headers of an entry",
        ),
        (
            vec![
                new()
                    .entry(EntryType::GNULongName, "n", 0, "a/".repeat(200).as_bytes())
                    .file("x", ""),
            ],
            "directories deep",
        ),
        (vec![new().symlink("proc", &outside)], "mount \"/proc\": No such file"),
        (vec![new().symlink("mnt", "mnt/a")], "Too many levels of symbolic links"),
        (vec![new().symlink("mnt/mesos/sandbox", "/")], "change its root directory"),
        // These are valid, and stay inside.
        (vec![new().symlink("mnt", &outside)], "harmless"),
        (vec![new().symlink("mnt", &format!("../../../../../..{outside}"))], "harmless"),
        (vec![new().symlink("mnt", "next").symlink("next", "var/mnt")], "harmless"),
        (vec![link().file("out/file", "x")], "harmless"),
        (vec![link().file("out/.wh.file", "")], "harmless"),
        (vec![link().file("out/.wh..wh..opq", "")], "harmless"),
        (vec![new().file(&file, "x")], "harmless"),
        (vec![new().symlink("f", &file).file("f", "x")], "harmless"),
        (vec![link().entry(EntryType::Directory, "out", 0o700, b"")], "harmless"),
        (vec![link(), new().file("out/new", "").file("out/.wh.file", "")], "harmless"),
        (vec![new().symlink("etc/hosts", &format!("{outside}/new"))], "harmless"),
        (vec![new().entry(EntryType::Fifo, "etc/passwd", 0o644, b"")], "harmless"),
        (vec![new().entry(EntryType::Block, "disk", 0o666, b"")], "harmless"),
    ];
    for (number, (layers, reason)) in cases.into_iter().enumerate() {
        let name = format!("case{number}");
        layers.into_iter().fold(Image::busybox(), Image::layer).save(&host.home, &name);
        assert_contains(&host.run(&mesos(&name), "[ -e /disk ] || echo harmless").await, reason);
        assert_eq!(shell(&look), before, "{name}");
    }
    for number in 3..24 {
        let image = docker("busybox", &[&format!("workdir=/proc/self/fd/{number}")]);
        assert_contains(&host.run(&image, "true").await, "enter \"/proc/self/fd/");
    }
    host.stop().await;
}

#[tokio::test]
async fn malicious_layers_change_nothing_outside_with_overlayfs() {
    check_malicious_layers("overlay").await;
}

#[tokio::test]
async fn malicious_layers_change_nothing_outside_with_copies() {
    check_malicious_layers("copy").await;
}

#[tokio::test]
async fn corrupt_images_are_refused_with_the_reason() {
    let Some(host) = Host::start(&[]).await else { return };
    let registry = Registry::start();
    let good = mesos(&registry.push("good", &Image::busybox()));
    registry.contents().fault = Some(Fault::FlipByte);
    assert_contains(&host.run(&good, "true").await, "layer 1: its digest is sha256:");
    assert_eq!(host.run(&good, "echo ran").await, "ran");

    type Damage = fn(&mut Image);
    let damages: [(Damage, &str); 6] = [
        (|it| it.layers[1].truncate(30), "layer 2: "),
        (|it| it.layers[1] = Layer::default().file("other", "").0, "layer 2: its digest is"),
        (|it| it.layers.truncate(1), "differ in the number of layers"),
        (|it| it.config["os"] = json!("windows"), "not available for linux/"),
        (|it| it.config["rootfs"]["diff_ids"][1] = json!("sha256:../x"), "is not a SHA-256 digest"),
        (|it| it.config["padding"] = json!("x".repeat(5 << 20)), "more than 4 MB"),
    ];
    for (damage, reason) in damages {
        let mut image = Image::busybox().layer(Layer::default().file("a", "b"));
        damage(&mut image);
        image.save(&host.home, "bad");
        for name in ["bad", &registry.push("bad", &image)] {
            assert_contains(&host.run(&mesos(name), "true").await, reason);
        }
    }
    let mut foreign = Image::busybox().layer(Layer::default().file("foreign", b"\x7fELF"));
    (foreign.config["architecture"], foreign.config["config"]) =
        (json!("s390x"), json!({"cmd": ["/foreign"]}));
    foreign.save(&host.home, "foreign");
    assert_eq!(host.run(&mesos("foreign"), "echo ran").await, "ran");
    assert_contains(
        &host.run(&mesos("foreign"), json!(null)).await,
        "Exec format error (the image is for linux/s390x)",
    );
    let pinned = Digest::of(b"another manifest").to_string();
    for (reference, manifest, reason) in [
        (":old", r#"{"schemaVersion":1}"#, "schema 1"),
        (
            ":both",
            r#"{"schemaVersion":2,"manifests":[],"layers":[]}"#,
            "neither an index nor an image",
        ),
        (":html", "<html>", "the manifest is invalid"),
        (&format!("@{pinned}"), "{}", "its digest is"),
    ] {
        registry.contents().files.insert(reference[1..].to_owned(), manifest.into());
        assert_contains(
            &host.run(&mesos(&format!("{REGISTRY}/public{reference}")), "true").await,
            reason,
        );
    }
    assert_contains(
        &host.run(&mesos(&format!("{REGISTRY}/public:missing")), "true").await,
        "has no such image",
    );
    assert_contains(&host.run(&mesos("../busybox"), "true").await, "not a valid image name");
    host.stop().await;
}

#[tokio::test]
async fn a_full_disk_fails_the_pull_and_not_the_agent() {
    let Some(home) = enter() else { return };
    let disk = home.join("agent");
    shell(&format!("mkdir {disk}; mount -t tmpfs -o size=200m tmpfs {disk}"));
    let host = Host::start_in(home, &[]).await;
    let leave = |megabytes| {
        shell(&format!(
            "cd {disk}; rm -f ballast; fallocate -l $(($(df -m --output=avail . | tail -1) - {megabytes}))M ballast"
        ))
    };
    let large = mesos(
        &Registry::start()
            .push("a", &Image::busybox().layer(Layer::default().file("zeros", vec![0; 24 << 20]))),
    );
    leave(60);
    assert_contains(
        &host.run(&large, "true").await,
        "public:a: the disk of the image store is full",
    );
    leave(76);
    // Both layers are unpacked at once, so the first may still be writing when the second has filled the disk.
    let failure = host.run(&large, "true").await;
    let places = ["layer 2: \"zeros\"", "layer 1: \""];
    assert!(places.iter().any(|place| failure.contains(place)), "{failure}");
    assert_contains(&failure, "\": the disk of the image store is full");
    assert_eq!(shell(&format!("ls {disk}/images/*/layers")), "");
    leave(110);
    assert_eq!(host.run(&large, "echo ran").await, "ran");
    host.stop().await;
}
