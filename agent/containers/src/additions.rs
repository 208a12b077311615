//! What hooks add to containers.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use meros_plugin_api::container_runtime::{PersistentVolume, VolumeKind};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_runtime::sync::lock;
use meros_secrets::places;
use serde::{Deserialize, Serialize};

/// Those of one container.
#[derive(Debug, Default)]
pub struct Additions {
    pub files: Vec<AddedFile>,
    pub mounts: Vec<Mount>,
    /// For variables and pulls.
    pub values: Vec<(SecretId, Text)>,
    /// Those of plugins and GPUs.
    pub variables: BTreeMap<String, Text>,
    /// The device files of its GPUs.
    pub devices: Vec<crate::gpus::Node>,
}

/// The name and the key of a reference.
pub type SecretId = (String, Option<String>);

/// A secret's value, which no debug output shows.
#[derive(Clone, Serialize, Deserialize)]
pub struct Text(pub String);

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl Additions {
    /// Makes ordinary variables of those with secrets, and appends those of plugins.
    pub fn complete_command(&self, command: &mut v1::CommandInfo) {
        for variable in command.environment.iter_mut().flat_map(|it| &mut it.variables) {
            if let Some(secret) = variable.secret.take() {
                (variable.r#type, variable.value) = (None, self.text_of(&secret));
            }
        }
        for (name, Text(value)) in &self.variables {
            let variables = &mut command.environment.get_or_insert_default().variables;
            variables.retain(|it| it.name() != name);
            variables.push(v1::environment::Variable {
                name: Some(name.clone()),
                value: Some(value.clone()),
                ..v1::environment::Variable::default()
            });
        }
    }

    /// Makes inline secrets of those for pulls. Volumes with secrets are replaced by [`Additions::files`], and those
    /// of the cluster by [`Additions::mounts`] once they are prepared.
    pub fn complete_container(&self, info: &mut v1::ContainerInfo) {
        info.volumes.retain(|volume| volume.source.as_ref().is_none_or(|it| it.secret.is_none()));
        info.volumes.retain(|it| self.mounts.is_empty() || !meros_volumes::is_reference(it));
        for (_, secret) in places::mutable::of_container(info) {
            secret.value =
                self.text_of(secret).map(|it| v1::secret::Value { data: Some(it.into()) });
        }
    }

    pub fn files(&self) -> Vec<AddedFile> {
        self.files.clone()
    }

    pub fn mounts(&self) -> Vec<Mount> {
        self.mounts.clone()
    }

    fn text_of(&self, secret: &v1::Secret) -> Option<String> {
        let Some(reference) = &secret.reference else {
            return String::from_utf8(secret.value.as_ref()?.data().to_vec()).ok();
        };
        let is_meant = |(name, key): &SecretId| name == reference.name() && *key == reference.key;
        self.values.iter().find(|it| is_meant(&it.0)).map(|(_, text)| text.0.clone())
    }
}

/// A file or folder of the agent's that a container gets.
#[derive(Debug, Clone)]
pub struct AddedFile {
    pub source: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub container_path: String,
    pub read_only: bool,
}

/// Those of all prepared containers, until they are released. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct AllAdditions(Arc<Mutex<HashMap<ContainerId, Arc<Additions>>>>);

impl AllAdditions {
    /// Empty ones if nothing was prepared for it.
    pub fn of(&self, container: &ContainerId) -> Arc<Additions> {
        lock(&self.0).get(container).cloned().unwrap_or_default()
    }

    pub fn has(&self, container: &ContainerId) -> bool {
        lock(&self.0).contains_key(container)
    }

    pub fn set(&self, container: ContainerId, additions: Additions) {
        lock(&self.0).insert(container, Arc::new(additions));
    }

    /// Whether it had any.
    pub fn remove(&self, container: &ContainerId) -> bool {
        lock(&self.0).remove(container).is_some()
    }
}

/// A volume as a container gets it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Mount {
    /// Its namespace and name.
    pub volume: (String, String),
    pub source: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub container_path: String,
    pub read_only: bool,
    /// The task has chosen `source`.
    pub is_host_path: bool,
    /// `source` may have yet to appear. Then: whether it gets the image's files.
    pub seed: Option<bool>,
    /// Absent if it is read-only, and in the records of release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<meros_volumes::Writer>,
}

impl Mount {
    /// For another runtime than the built-in one.
    pub fn into_volume(self) -> PersistentVolume {
        let kind = match self.seed {
            Some(copies) => VolumeKind::New { copies },
            None if self.is_host_path => VolumeKind::HostPath,
            None => VolumeKind::Cluster,
        };
        let (container_path, read_only) = (self.container_path.into(), self.read_only);
        PersistentVolume { directory: self.source, container_path, read_only, kind }
    }
}
