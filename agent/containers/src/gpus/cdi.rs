//! Reads CDI files, in YAML or JSON. Their hooks aren't run. Blocks.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use tracing::warn;

use super::Gpu;

#[derive(Debug, thiserror::Error)]
#[error("read the CDI file {}: {why}", .file.display())]
pub struct CdiError {
    file: PathBuf,
    why: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    kind: String,
    #[serde(default)]
    devices: Vec<Device>,
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    name: String,
    #[serde(default)]
    container_edits: Edits,
}

/// What a container needs for a device.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Edits {
    /// Each is `NAME=VALUE`.
    pub env: Vec<String>,
    pub device_nodes: Vec<Node>,
    mounts: Vec<Mount>,
}

/// A device file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Node {
    /// In the container.
    pub path: PathBuf,
    host_path: Option<PathBuf>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mount {
    host_path: PathBuf,
    container_path: PathBuf,
}

impl Node {
    pub fn on_host(&self) -> &Path {
        self.host_path.as_deref().unwrap_or(&self.path)
    }
}

impl Edits {
    /// The file of the host for each path in the container.
    ///
    /// Programs look for `libcuda.so.1`, and only `libcuda.so.550.54` is named; a hook would make the link. So a
    /// library also gets the names of the host's links to it.
    pub fn files(&self) -> BTreeMap<PathBuf, PathBuf> {
        let mut all = BTreeMap::new();
        let mut links_in = BTreeMap::new();
        for Mount { host_path, container_path } in
            self.mounts.iter().filter(|it| it.host_path.exists())
        {
            all.insert(container_path.clone(), host_path.clone());
            let is_library = host_path.to_string_lossy().contains(".so");
            let (Some(folder), Ok(real)) =
                (host_path.parent().filter(|_| is_library), host_path.canonicalize())
            else {
                continue;
            };
            for (link, _) in links_in
                .entry(folder)
                .or_insert_with(|| links(folder))
                .iter()
                .filter(|it| it.1 == real)
            {
                all.insert(container_path.with_file_name(link), host_path.clone());
            }
        }
        all
    }
}

/// The names of a folder's links, with the files that they lead to.
fn links(folder: &Path) -> Vec<(PathBuf, PathBuf)> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let links = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_symlink()));
    links.filter_map(|it| Some((it.file_name().into(), it.path().canonicalize().ok()?))).collect()
}

pub(super) fn gpus_in(folders: &[PathBuf]) -> Result<Vec<Gpu>, CdiError> {
    let mut by_kind = BTreeMap::new();
    for folder in folders {
        let mut files = Vec::from_iter(
            fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path()),
        );
        files.retain(|it| {
            it.extension().is_some_and(|it| it == "json" || it == "yaml" || it == "yml")
        });
        files.sort();
        for file in files {
            let text = meros_runtime::text_file::read(&file).map_err(|error| error.to_string());
            let spec = text.and_then(|text| {
                serde_saphyr::from_str::<Option<Spec>>(&text).map_err(|error| error.to_string())
            });
            // A vendor's tool leaves an empty file on a host without devices.
            let spec = spec.map_err(|why| CdiError { file, why })?;
            if let Some(spec) = spec.filter(|spec| spec.kind.ends_with("/gpu")) {
                by_kind.insert(spec.kind.clone(), spec);
            }
        }
    }
    Ok(by_kind.into_values().flat_map(gpus_of).collect())
}

/// The vendors' tools list each GPU by number and again by UUID, and add `all`.
fn gpus_of(Spec { kind, mut devices, container_edits: common }: Spec) -> Vec<Gpu> {
    devices.retain(|it| it.name != "all" && !it.container_edits.device_nodes.is_empty());
    devices.sort_by_key(|it| it.name.parse::<u32>().unwrap_or(u32::MAX));
    let mut gpus = Vec::<Gpu>::new();
    for Device { name, container_edits: own } in devices {
        let mut devices = Vec::from_iter(own.device_nodes.iter().map(|it| it.on_host().to_owned()));
        devices.sort();
        let edits = Edits {
            env: [common.env.clone(), own.env].concat(),
            device_nodes: [common.device_nodes.clone(), own.device_nodes].concat(),
            mounts: [common.mounts.clone(), own.mounts].concat(),
        };
        if gpus.iter().all(|it| it.devices != devices) {
            gpus.push(Gpu { name: format!("{kind}={name}"), devices, edits });
        }
    }
    // A file outlasts a card that was taken out, and the driver that it names.
    for gpu in gpus.extract_if(.., |it| !it.is_present()) {
        warn!(
            gpu = gpu.name,
            devices = gpu.key(),
            "this GPU isn't offered: a device file is missing"
        );
    }
    if let Some(Mount { host_path, .. }) = common.mounts.iter().find(|it| !it.host_path.exists()) {
        warn!(kind, file = %host_path.display(), "a file of the driver is missing: generate the CDI file again");
    }
    gpus
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_has_no_gpus_and_a_broken_one_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name, text| fs::write(folder.path().join(name), text).expect("it is writable");
        let gpu = "{name: '0', containerEdits: {deviceNodes: [{path: /dev/null}]}}";
        write("real.yaml", format!("kind: vendor.com/gpu\ndevices: [{gpu}]"));
        write("empty.json", String::new());
        write("comment.yaml", "\n# Nothing was found.\n".to_owned());
        let folders = [folder.path().to_owned()];
        let found = gpus_in(&folders).expect("they are valid");
        assert_eq!(Vec::from_iter(found.iter().map(|gpu| &gpu.name)), ["vendor.com/gpu=0"]);

        write("broken.yaml", "devices: [".to_owned());
        assert!(gpus_in(&folders).is_err_and(|error| error.to_string().contains("broken.yaml")));
    }
}
