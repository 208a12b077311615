//! The secrets of an app or a pod: declared under names, by which variables, volumes and images refer to them.

use std::collections::BTreeMap;

use meros_service_core::Needed;
use meros_task::{Secret, SecretVersions};
use serde::{Deserialize, Serialize};

use super::RunSpec;

/// What a definition says of secrets. The containers of a pod have no sources: they use the pod's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Secrets {
    /// By their names.
    pub sources: BTreeMap<String, SecretSource>,
    /// The name for each variable.
    pub variables: BTreeMap<String, String>,
    /// Paths, each with a name.
    pub files: Vec<(String, String)>,
    /// The name for the image's registry.
    pub pull: Option<String>,
    /// The versions that its tasks get. Set by the core, and part of the configuration.
    pub versions: SecretVersions,
    /// Later versions that a rollback has left, and that don't roll out again. Set by the core.
    pub skipped: SecretVersions,
}

/// One of `secrets`, as the API shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretSource {
    /// A reference.
    pub source: String,
    /// A field of the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl Secrets {
    /// Whether it says nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Its uses, with the sources of `owner`. Those of undefined names are left out.
    pub fn resolved(&self, owner: &Self) -> Vec<Secret> {
        let named = |name: &String| {
            let SecretSource { source, key } = owner.sources.get(name)?.clone();
            Some(Secret { source, key, ..Secret::default() })
        };
        let variables = self.variables.iter();
        let variables =
            variables.filter_map(|it| Some(Secret { env: Some(it.0.clone()), ..named(it.1)? }));
        let files = self
            .files
            .iter()
            .filter_map(|it| Some(Secret { file: Some(it.0.clone()), ..named(&it.1)? }));
        let pull = self.pull.iter().filter_map(|name| Some(Secret { pull: true, ..named(name)? }));
        variables.chain(files).chain(pull).collect()
    }
}

impl RunSpec {
    /// The uses of secrets by all tasks of an instance.
    pub fn used_secrets(&self) -> Vec<Secret> {
        let of_pod = self.containers().iter().map(|it| &it.task);
        let tasks = self.pod.is_none().then_some(self).into_iter().chain(of_pod);
        tasks.flat_map(|task| task.secrets.resolved(&self.secrets)).collect()
    }

    /// The objects that an instance in `namespace` needs.
    pub fn needed_secrets(&self, namespace: &str) -> Needed {
        let object = |it: Secret| it.object(namespace, &self.secrets.versions);
        self.used_secrets().into_iter().filter_map(object).collect()
    }

    /// Whether `other` differs in more than the versions of secrets, as [`Self::config_differs`] compares.
    pub(crate) fn differs_beyond_values(&self, other: &Self) -> bool {
        let mut alike = other.clone();
        alike.secrets.versions.clone_from(&self.secrets.versions);
        self.config_differs(&alike)
    }
}
