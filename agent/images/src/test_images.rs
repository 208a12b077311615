//! Builds layers and images for tests, also unusual ones, and reads what a store has made of them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};
use tar::{EntryType, Header};
use tempfile::TempDir;

use crate::{Digest, Image, ImageName, LayerFormat, PullRequest, Settings, Source, Store, tree};

#[derive(Debug, Clone, Default)]
pub(crate) struct Layer(pub(crate) Vec<u8>);

/// A store in a directory of its own.
pub(crate) struct TestStore {
    pub(crate) store: Arc<Store>,
    pub(crate) directory: TempDir,
}

impl Layer {
    /// Names are written as they are. For links, `data` is the target.
    pub(crate) fn entry(
        mut self,
        kind: EntryType,
        name: &str,
        mut data: &[u8],
        change: impl FnOnce(&mut Header),
    ) -> Self {
        let mut header = Header::new_ustar();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        if matches!(kind, EntryType::Link | EntryType::Symlink) {
            header.set_link_name_literal(std::mem::take(&mut data)).expect("a short target");
        }
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_size(data.len() as u64);
        change(&mut header);
        header.set_cksum();
        self.0.extend_from_slice(header.as_bytes());
        self.0.extend_from_slice(data);
        self.0.resize(self.0.len().next_multiple_of(512), 0);
        self
    }

    pub(crate) fn file(self, name: &str, data: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, name, data.as_ref(), |_| ())
    }

    pub(crate) fn symlink(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, target.as_bytes(), |_| ())
    }

    pub(crate) fn hard_link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Link, name, target.as_bytes(), |_| ())
    }

    /// A header for the next entry, from `KEY=VALUE` each.
    pub(crate) fn pax(self, records: &[&str]) -> Self {
        let record = |text: &&str| {
            let fits = |length: &usize| *length == format!("{length} {text}\n").len();
            format!("{} {text}\n", (0..).find(fits).expect("a length"))
        };
        self.entry(
            EntryType::XHeader,
            "pax",
            String::from_iter(records.iter().map(record)).as_bytes(),
            |_| (),
        )
    }
}

pub(crate) fn config_of(layers: &[Layer]) -> Value {
    let digests = Vec::from_iter(layers.iter().map(|layer| Digest::of(&layer.0)));
    json!({"os": "linux", "config": {"Cmd": ["none"]}, "rootfs": {"type": "layers", "diff_ids": digests}})
}

/// As `docker save` writes it.
pub(crate) fn archive_of(name: &str, config: &Value, layers: &[Layer]) -> Vec<u8> {
    let files = Vec::from_iter((0..layers.len()).map(|index| format!("{index}.tar")));
    let manifest =
        json!([{"Config": "config.json", "RepoTags": [format!("{name}:latest")], "Layers": files}]);
    let archive =
        files.iter().zip(layers).fold(Layer::default(), |all, (file, it)| all.file(file, &it.0));
    archive.file("config.json", config.to_string()).file("manifest.json", manifest.to_string()).0
}

pub(crate) fn request(name: &str) -> PullRequest {
    let name = ImageName::parse(name).expect("a valid name");
    PullRequest { name, platform: None, credentials: None, force: true, is_confined: false }
}

pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl TestStore {
    /// Its directory replaces Docker Hub, unless `change` sets something else.
    pub(crate) fn new(overlay: bool, change: impl FnOnce(&mut Settings)) -> Self {
        Self::with_offset(overlay, 0, change)
    }

    pub(crate) fn with_offset(
        overlay: bool,
        offset: u32,
        change: impl FnOnce(&mut Settings),
    ) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let mut settings = Settings {
            default_source: Some(Source::Directory(directory.path().to_owned())),
            certificates: directory.path().join("certs.d"),
            disk_headroom: 0.0,
            ..Settings::default()
        };
        change(&mut settings);
        let format =
            LayerFormat { overlay, id_offset: is_root().then_some(offset), subordinate_ids: None };
        let store = Store::open(directory.path(), settings, format).expect("it is ours");
        Self { store, directory }
    }

    pub(crate) fn write(&self, path: &str, contents: impl AsRef<[u8]>) {
        let path = self.directory.path().join(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("it is ours");
        fs::write(path, contents).expect("it is ours");
    }

    pub(crate) async fn load(&self, layers: &[Layer]) -> Result<Arc<Image>, String> {
        self.write("a.tar", archive_of("a", &config_of(layers), layers));
        self.store.get(&request("a")).await
    }
}

/// The root that a container gets from a store without overlayfs.
pub(crate) fn copy_of(image: &Image) -> TempDir {
    let root = tempfile::tempdir().expect("a directory");
    image.layers.iter().for_each(|it| tree::copy_layer(it, root.path()).expect("a copy"));
    root
}

/// Each path below `root`, with what `describe` says of it.
pub(crate) fn walk(root: &Path, describe: &dyn Fn(&Path) -> String) -> BTreeMap<String, String> {
    let (mut all, mut pending) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(directory) = pending.pop() {
        for path in fs::read_dir(directory).expect("a directory").flatten().map(|it| it.path()) {
            // overlayfs lists a whiteout that hides nothing.
            let Ok(found) = path.symlink_metadata() else { continue };
            let name = path.strip_prefix(root).expect("it is below").display().to_string();
            all.insert(name, describe(&path));
            pending.extend(found.is_dir().then_some(path));
        }
    }
    all
}

/// `/` for a directory, `|` for a pipe, `->TARGET` for a link, and `=DATA` for a file.
pub(crate) fn contents(path: &Path) -> String {
    match path.symlink_metadata().expect("it exists").file_type() {
        kind if kind.is_dir() => "/".to_owned(),
        kind if kind.is_fifo() => "|".to_owned(),
        kind if kind.is_symlink() => {
            format!("->{}", fs::read_link(path).expect("a link").display())
        }
        _ => format!("={}", fs::read(path).expect("a file").escape_ascii()).replace("\\x00", "."),
    }
}

/// The same with mode, owner, and the time of all but directories.
pub(crate) fn details(path: &Path) -> String {
    let found = path.symlink_metadata().expect("it exists");
    let time = if found.is_dir() { 0 } else { found.mtime() };
    format!("{} {:o} {}:{} {time}", contents(path), found.mode() & 0o7777, found.uid(), found.gid())
}
