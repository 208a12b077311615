//! Layers of all kinds of builders. `docker` compares generated ones with a Docker daemon.

mod docker;
mod generated;

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::process::Command;

use tar::EntryType;

use crate::test_images::{Layer, TestStore, contents, copy_of, is_root, walk};

fn new() -> Layer {
    Layer::default()
}

fn cut(mut layer: Layer, length: usize) -> Layer {
    layer.0.truncate(length);
    layer
}

/// All but the directories of the image, or why it is refused.
async fn files_of(layers: &[Layer]) -> String {
    let store = TestStore::new(false, |settings| settings.image_bytes_max = 8 << 20);
    match store.load(layers).await {
        Ok(image) => {
            let all = walk(copy_of(&image).path(), &contents).into_iter().filter(|it| it.1 != "/");
            Vec::from_iter(all.map(|(name, contents)| name + &contents)).join(" ")
        }
        Err(error) => error.replace("pull the image a:latest: ", ""),
    }
}

#[tokio::test]
async fn links_are_followed_inside_the_image() {
    let usr = || new().file("usr/lib/old", "o");
    for (layers, expected) in [
        (
            vec![usr().symlink("lib", "usr/lib").file("lib/new", "n")],
            "lib->usr/lib usr/lib/new=n usr/lib/old=o",
        ),
        (vec![usr(), new().symlink("lib", "/usr/lib").file("lib/.wh.old", "")], "lib->/usr/lib"),
        (vec![new().symlink("a/up", "../../..").file("a/up/f", "x")], "a/up->../../.. f=x"),
        (
            vec![new().symlink("a", "b"), new().symlink("c", "a").file("c/f", "x")],
            "a->b b/f=x c->a",
        ),
        // As with overlay2, the layer's own directory wins.
        (
            vec![usr().symlink("lib", "usr/lib"), new().file("lib/new", "n")],
            "lib/new=n usr/lib/old=o",
        ),
        (
            vec![usr().symlink("l", "usr/lib"), new().hard_link("h", "l/old")],
            "h=o l->usr/lib usr/lib/old=o",
        ),
        (vec![new().file("f", "x").hard_link("f", "f")], "f=x"),
        (vec![new().file("a/../b", "x").file("/../c", "y")], "b=x c=y"),
        (vec![new().file("a/../../b", "")], "layer 1: \"a/../../b\": '..' leads out of the image"),
        (
            vec![new().symlink("a", "a").file("a/f", "")],
            "layer 1: \"a/f\": Too many levels of symbolic links (os error 40)",
        ),
        (
            vec![new().symlink("a", ".wh...").file("a/f", "")],
            "layer 1: \"a/f\": its path leads through a whiteout",
        ),
        (
            vec![new().file("f", "").symlink("a", "f").file("a/g", "")],
            "layer 1: \"a/g\": Not a directory (os error 20)",
        ),
        (
            vec![usr(), new().file("usr/.wh.lib", "").hard_link("h", "usr/lib/old")],
            "layer 2: \"h\": No such file or directory (os error 2)",
        ),
    ] {
        assert_eq!(files_of(&layers).await, expected);
    }
}

#[tokio::test]
async fn no_link_leads_out_of_the_image() {
    let outside = tempfile::tempdir().expect("a directory");
    let (path, file) = (outside.path().display().to_string(), outside.path().join("f"));
    fs::write(&file, "kept").expect("it is ours");
    let look = || {
        (
            walk(outside.path(), &crate::test_images::details),
            file.metadata().expect("it is kept").nlink(),
        )
    };
    let before = look();
    for target in [path.clone(), format!("../../../../../..{path}")] {
        let link = || new().symlink("out", &target);
        for layer in [
            link().file("out/f", "x").file("out/new/g", "x"),
            link().file("out/.wh.f", "").file("out/.wh..wh..opq", ""),
            link().hard_link("h", "out/f"),
            new().symlink("f", &format!("{target}/f")).hard_link("h", "f"),
            link().entry(EntryType::Directory, "out/f", b"", |_| ()),
        ] {
            for overlay in [false, is_root()] {
                let store = TestStore::new(overlay, |_| ());
                if let Ok(image) = store.load(std::slice::from_ref(&layer)).await {
                    assert!(["out/f", "f", "h"].iter().all(|it| image.read(it) != "kept"));
                }
                assert_eq!(look(), before);
            }
        }
    }
}

#[tokio::test]
async fn headers_are_read_as_go_reads_them() {
    let sized = |kind, name| new().entry(kind, name, b"", |it| it.set_size(700));
    let sparse = |records: &[&str], data: &[u8]| {
        new().pax(&[records, &["GNU.sparse.name=f"]].concat()).file("GNUSparseFile.1/f", data)
    };
    let map_first = [&b"2\n1\n2\n5\n1\n"[..], &[0; 502], b"abc"].concat();
    let mut signed = new().file("é", "x");
    let sum = signed.0[..512].iter().enumerate().map(|(at, byte)| match at {
        148..156 => 32,
        _ => i32::from(byte.cast_signed()),
    });
    let sum = format!("{:06o}\0 ", sum.sum::<i32>());
    signed.0[148..156].copy_from_slice(sum.as_bytes());
    let pieces = [
        "GNU.sparse.offset=1",
        "GNU.sparse.numbytes=2",
        "GNU.sparse.offset=5",
        "GNU.sparse.numbytes=1",
    ];
    for (layer, expected) in [
        (new(), ""),
        (cut(new().file("f", "abc"), 515), "f=abc"),
        (cut(new().file("f", "abc"), 514), "layer 1: the tar file ends in the middle of an entry"),
        (cut(new().file("f", "abc"), 100), "layer 1: the tar file ends in the middle of an entry"),
        (sized(EntryType::Directory, "d").file("d/f", "x"), "d/f=x"),
        (sized(EntryType::Fifo, "p").file("f", "x"), "f=x p|"),
        (
            new()
                .entry(EntryType::Regular, "d/", b"", |it| it.as_old_mut().linkflag = [0])
                .file("d/f", "x"),
            "d/f=x",
        ),
        (new().entry(EntryType::Regular, "f", b"", |it| it.as_old_mut().size = [0; 12]), "f="),
        (signed, "é=x"),
        (
            new().entry(EntryType::XGlobalHeader, "g", b"12 path=bad\n", |_| ()).file("f", "x"),
            "f=x",
        ),
        (
            new().pax(&["comment=two\nlines", "path=long", "size=1", "linkpath="]).file("f", "xy"),
            "long=x",
        ),
        (sparse(&["GNU.sparse.size=8", "GNU.sparse.map=1,2,5,1"], b"abc"), "f=.ab..c.."),
        (sparse(&[&["GNU.sparse.size=8"], &pieces[..]].concat(), b"abc"), "f=.ab..c.."),
        (
            sparse(
                &["GNU.sparse.major=1", "GNU.sparse.minor=0", "GNU.sparse.realsize=8"],
                &map_first,
            ),
            "f=.ab..c..",
        ),
        (
            sparse(&["GNU.sparse.size=8", "GNU.sparse.map=5,1,1,2"], b"abc"),
            "layer 1: a tar header has an invalid map of holes",
        ),
        (
            sparse(&["GNU.sparse.size=9000000", "GNU.sparse.map=0,0"], b""),
            "layer 1: \"f\": the image has more than 8MB (--image-size-limit)",
        ),
        (Layer(vec![b'x'; 512]), "layer 1: a tar header has an invalid checksum"),
    ] {
        assert_eq!(files_of(&[layer]).await, expected);
    }
}

#[tokio::test]
async fn sparse_files_of_gnu_tar_are_restored() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("f");
    let file = fs::File::create(&path).expect("it is ours");
    // More pieces than the header and its first extension hold.
    (1..60).for_each(|piece| file.write_all_at(b"data", piece * 16_384).expect("it is ours"));
    file.set_len(1 << 20).expect("it is ours");
    for format in ["gnu", "posix --sparse-version=0.0", "posix --sparse-version=0.1", "posix"] {
        let arguments = format!("--create --sparse --format={format} f");
        let made = Command::new("tar").args(arguments.split(' ')).current_dir(&directory).output();
        let Some(made) = made.ok().filter(|it| it.status.success()) else {
            return eprintln!("skipped: needs GNU tar");
        };
        let store = TestStore::new(false, |_| ());
        let image = store.load(&[Layer(made.stdout)]).await.expect(format);
        assert!(fs::read(image.layers[0].join("f")).ok() == fs::read(&path).ok(), "{format}");
    }
}

#[tokio::test]
async fn users_are_found_through_links_and_not_below_deletions() {
    let accounts =
        || new().file("nix/store/passwd", "app:x:7:8::/:\n").file("nix/store/group", "logs:x:9:\n");
    let plain = || new().file("etc/passwd", "app:x:7:8::/:\n");
    for (layers, is_found) in [
        (vec![accounts(), new().symlink("etc/passwd", "/nix/store/passwd")], true),
        (vec![new().symlink("etc", "nix/store"), accounts()], true),
        (vec![plain(), new().file("etc/other", "")], true),
        (vec![plain(), new().file("etc/.wh.passwd", "")], false),
        (vec![plain(), new().file("etc/.wh..wh..opq", "")], false),
        (vec![plain(), new().file(".wh.etc", ""), new().file("etc/other", "")], false),
        (vec![plain(), new().file("etc", ""), new().file("etc/other", "")], false),
    ] {
        for overlay in [false, is_root()] {
            let store = TestStore::new(overlay, |_| ());
            let image = store.load(&layers).await.expect("a valid image");
            assert_eq!(image.user("app").ok().map(|it| it.uid), is_found.then_some(7), "{overlay}");
        }
    }
    let store = TestStore::new(false, |_| ());
    let image = store.load(&[accounts().symlink("etc", "nix/store")]).await.expect("a valid image");
    assert_eq!(["logs", "12", "x"].map(|it| image.group(it).ok()), [Some(9), Some(12), None]);
}

#[tokio::test]
async fn an_owner_beyond_the_remapped_ids_becomes_nobody() {
    if !is_root() {
        return eprintln!("skipped: needs root");
    }
    let store = TestStore::with_offset(false, 200_000, |_| {});
    let image = store.load(&[new().pax(&["uid=197609", "gid=7"]).file("f", "x")]).await.unwrap();
    let file = copy_of(&image).path().join("f").metadata().unwrap();
    assert_eq!((file.uid(), file.gid()), (265_534, 200_007));
}
