//! The names of images, and their layers.

use std::fs;
use std::os::unix::fs::{MetadataExt, chroot};
use std::path::{Path, PathBuf};

use meros_images::{ImageName, LayerFormat, Mirror, Platform, tree, unpack_layer};
use nix::sched::{CloneFlags, unshare};
use tar::{EntryType, Header};

use super::{Target, text, texts};

const BLOCK_BYTES: usize = 512;
const LAYER_BYTES_MAX: u64 = 1 << 20;

pub(super) const TARGETS: &[Target] = &[
    Target {
        name: "image-reference",
        seeds: || {
            texts(&[
                "nginx",
                "docker.io/library/a_b--c.d:1.2-x",
                "[::1]:5000/a/b:v1@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
                "linux/arm/v7",
                "r.io:5000=https://m.io/v2/project",
            ])
        },
        read: |bytes| text(bytes, reference),
        growth: 64,
    },
    Target { name: "layer", seeds: layer_seeds, read: layers, growth: 256 },
];

fn reference(text: &str) -> bool {
    let name = ImageName::parse(text).inspect(|name| {
        assert_eq!(ImageName::parse(&name.to_string()).as_ref(), Ok(name));
        // It becomes part of URLs and paths.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+:/@[]".contains(&byte);
        assert!(name.canonical().bytes().all(is_plain) && !text.split('/').any(|it| it == ".."));
    });
    let platform = text.parse::<Platform>().inspect(|platform| {
        assert_eq!(platform.to_string().parse().as_ref(), Ok(platform));
    });
    name.is_ok() | platform.is_ok() | text.parse::<Mirror>().is_ok()
}

fn layer_seeds() -> Vec<Vec<u8>> {
    use EntryType::{Directory, Fifo, GNULongName, Link, Regular, Symlink, XHeader};
    let entry = |&(kind, name, data): &(EntryType, &str, &str)| {
        let (mut header, is_link) = (Header::new_ustar(), matches!(kind, Link | Symlink));
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_link_name_literal(if is_link { data } else { "" }).expect("a short name");
        let data = if is_link { "" } else { data };
        header.set_entry_type(kind);
        header.set_mode(0o750);
        header.set_size(data.len() as u64);
        let mut bytes = [header.as_bytes(), data.as_bytes()].concat();
        bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), 0);
        bytes
    };
    let layer = |entries: &[_]| {
        [Vec::from_iter(entries.iter().flat_map(entry)), vec![0; BLOCK_BYTES]].concat()
    };
    let holes = "21 GNU.sparse.size=9\n26 GNU.sparse.map=1,2,5,1\n25 SCHILY.xattr.user.a=b\n";
    let lower = layer(&[(Directory, "d", ""), (Regular, "d/f", "x"), (Symlink, "l", "../outside")]);
    let uppers = [
        layer(&[(Symlink, "m", "/outside"), (Regular, "m/kept", "x"), (Link, "h", "d/f")]),
        layer(&[(Regular, "d/.wh.f", ""), (Regular, "l/.wh..wh..opq", ""), (Fifo, "a/../p", "")]),
        layer(&[(GNULongName, "n", "d/long"), (XHeader, "x", holes), (Regular, "s", "abc")]),
    ];
    uppers.map(|upper| [&lower[..], &upper].concat()).into()
}

/// A block of zeros separates two layers. Checksums are corrected, or no changed header would be read.
///
/// A fault could write anywhere, so this runs in a root directory of its own, which only root can have.
fn layers(bytes: &[u8]) -> bool {
    let mut bytes = bytes.to_vec();
    let (blocks, _) = bytes.as_chunks_mut::<BLOCK_BYTES>();
    for block in blocks.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = Header::from_byte_slice(block).clone();
        header.set_cksum();
        *block = *header.as_bytes();
    }
    let end = blocks.iter().position(|block| *block == [0; BLOCK_BYTES]);
    let (lower, upper) = bytes.split_at(end.map_or(0, |it| (it + 1) * BLOCK_BYTES));
    let root = tempfile::tempdir().expect("a temporary folder");
    let confined = || {
        unshare(CloneFlags::CLONE_FS).is_ok()
            && chroot(root.path()).and_then(|()| std::env::set_current_dir("/")).is_ok()
            && unpack_beside_a_file([lower, upper])
    };
    let result = std::thread::scope(|scope| scope.spawn(confined).join());
    tree::remove(root.path()).expect("it is ours");
    result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn unpack_beside_a_file(tars: [&[u8]; 2]) -> bool {
    let layers = ["/lower", "/upper"].map(PathBuf::from);
    for directory in
        layers.iter().map(PathBuf::as_path).chain(["/merged", "/outside"].map(Path::new))
    {
        fs::create_dir(directory).expect("it is ours");
    }
    fs::write("/outside/kept", "kept").expect("it is ours");
    let look = || {
        let of = |path| {
            let found = fs::symlink_metadata(path).ok()?;
            let entries = fs::read_dir(path).map(Iterator::count).ok();
            Some((entries, found.ino(), found.mode(), found.uid(), found.nlink(), found.len()))
        };
        ["/", "/outside", "/outside/kept"].map(of)
    };
    let (before, format) =
        (look(), LayerFormat { overlay: false, id_offset: Some(0), subordinate_ids: None });
    let unpack = |index: usize| {
        unpack_layer(tars[index], &layers[index], &layers[..index], format, LAYER_BYTES_MAX)?;
        tree::copy_layer(&layers[index], Path::new("/merged"))
    };
    let is_accepted = (0..2).try_for_each(unpack).is_ok();
    assert_eq!(look(), before, "a layer has changed what is outside of it");
    is_accepted
}
