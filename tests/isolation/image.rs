//! Builds images, also invalid ones.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::sync::LazyLock;

use meros_images::Digest;
use serde_json::{Value, json};
use tar::{EntryType, Header};

use crate::home::Home;

#[derive(Clone, Default)]
pub(crate) struct Layer(pub(crate) Vec<u8>);

#[derive(Clone)]
pub(crate) struct Image {
    pub(crate) config: Value,
    /// As they are stored.
    pub(crate) layers: Vec<Vec<u8>>,
}

impl Layer {
    /// Names are written as they are. For links, `data` is the target.
    pub(crate) fn entry(mut self, kind: EntryType, name: &str, mode: u32, mut data: &[u8]) -> Self {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        if matches!(kind, EntryType::Link | EntryType::Symlink) {
            header.set_link_name_literal(std::mem::take(&mut data)).expect("a short target");
        }
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(data.len() as u64);
        header.set_cksum();
        self.0.extend_from_slice(header.as_bytes());
        self.0.extend_from_slice(data);
        self.0.resize(self.0.len().next_multiple_of(512), 0);
        self
    }

    pub(crate) fn file(self, name: &str, data: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, name, 0o755, data.as_ref())
    }

    /// A directory that only its owner may enter.
    pub(crate) fn private_directory(self, name: &str, owner: u64) -> Self {
        let mut layer = self.entry(EntryType::Directory, name, 0o700, b"");
        let start = layer.0.len() - 512;
        let mut header = Header::from_byte_slice(&layer.0[start..]).clone();
        header.set_uid(owner);
        header.set_gid(owner);
        header.set_cksum();
        layer.0[start..].copy_from_slice(header.as_bytes());
        layer
    }

    pub(crate) fn symlink(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, 0o777, target.as_bytes())
    }

    pub(crate) fn hard_link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Link, name, 0o777, target.as_bytes())
    }
}

impl Image {
    pub(crate) fn busybox() -> Self {
        static BASE: LazyLock<Layer> = LazyLock::new(|| {
            let layer = Layer::default()
                .file("bin/busybox", fs::read("/bin/busybox").expect("it is installed"))
                .file("etc/passwd", "root:x:0:0::/root:\nguest:x:1000:1001::/tmp:\ntoor:x:0:0::/:\nnobody:x:0:0::/:\n")
                .file("etc/group", "guests:x:1001:\nlogs:x:7:guest\n")
                .symlink("etc/resolv.conf", "../run/missing");
            let applets =
                std::process::Command::new("/bin/busybox").arg("--list").output().expect("busybox");
            let applets = String::from_utf8_lossy(&applets.stdout);
            applets
                .lines()
                .filter(|name| *name != "busybox")
                .fold(layer, |layer, name| layer.symlink(&format!("bin/{name}"), "busybox"))
        });
        let config = json!({"os": "linux", "config": {"Cmd": ["sleep", "600"], "Env": null}, "rootfs": {"diff_ids": [Digest::of(&BASE.0)]}});
        Self { config, layers: vec![BASE.0.clone()] }
    }

    pub(crate) fn layer(mut self, layer: Layer) -> Self {
        self.config["rootfs"]["diff_ids"]
            .as_array_mut()
            .expect("a list")
            .push(json!(Digest::of(&layer.0)));
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(&layer.0).expect("memory");
        self.layers.push(packed.finish().expect("memory"));
        self
    }

    pub(crate) fn process(mut self, config: Value) -> Self {
        self.config["config"] = config;
        self
    }

    /// As `docker save` does.
    pub(crate) fn save(&self, home: &Home, name: &str) {
        let files =
            Vec::from_iter((0..self.layers.len()).map(|index| format!("{index}/layer.tar")));
        let tagged = if name.contains(':') { name.to_owned() } else { format!("{name}:latest") };
        let manifest = json!([{"Config": "config.json", "RepoTags": [tagged], "Layers": files}]);
        let archive = files
            .iter()
            .zip(&self.layers)
            .fold(Layer::default(), |archive, (file, layer)| archive.file(file, layer));
        let archive = archive
            .file("config.json", self.config.to_string())
            .file("manifest.json", manifest.to_string());
        fs::write(home.join(&format!("{name}.tar")), archive.0).expect("it is ours");
    }

    /// An index whose first entry is for another platform, and all blobs.
    pub(crate) fn blobs(&self) -> (String, BTreeMap<Digest, Vec<u8>>) {
        let mut blobs = BTreeMap::new();
        let mut add = |bytes: &[u8]| {
            blobs.insert(Digest::of(bytes), bytes.to_vec());
            json!({"digest": Digest::of(bytes), "size": bytes.len()})
        };
        let layers = Value::from_iter(self.layers.iter().map(|layer| add(layer)));
        let manifest = json!({"schemaVersion": 2, "config": add(self.config.to_string().as_bytes()), "layers": layers});
        let foreign = json!({"digest": Digest::of(b""), "size": 0, "platform": {"os": "linux", "architecture": "mips"}});
        let index = json!({"schemaVersion": 2, "manifests": [foreign, add(manifest.to_string().as_bytes())]}).to_string();
        add(index.as_bytes());
        (index, blobs)
    }

    pub(crate) fn save_as_layout(&self, home: &Home, name: &str) {
        let ((index, blobs), directory) =
            (self.blobs(), home.path().join(name).join("blobs/sha256"));
        fs::create_dir_all(&directory).expect("it is ours");
        home.write(&format!("{name}/index.json"), index);
        blobs.iter().for_each(|(digest, bytes)| {
            fs::write(directory.join(digest.hex()), bytes).expect("it is ours");
        });
    }
}
