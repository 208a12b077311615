//! The secrets and configs of a task: their rules, the objects that they need, and their places in a `TaskInfo`.

use std::collections::{BTreeMap, BTreeSet};

use meros_objects::Key;
use meros_proto::v1;
use meros_proto::v1::container_info::{MesosInfo, Type};
use meros_secrets::{FileOptions, Reference, file_volume, secret_of};
use serde::{Deserialize, Serialize};

/// The most variables, files and credentials that one definition takes from secrets and configs.
pub const SECRETS_MAX: usize = 256;

/// The version that a revision's tasks get, by [`Secret::followed`].
pub type SecretVersions = BTreeMap<String, u64>;

/// One use of a secret or config. It has exactly one of `env`, `file` and `pull`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Secret {
    /// A [`Reference`]; with Mesos, whatever its resolver takes.
    pub source: String,
    /// A field of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The variable that gets the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub env: Option<String>,
    /// The file that gets it: absolute, or in the sandbox.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// It is the `config.json` with which the image is pulled.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pull: bool,
}

impl Secret {
    /// What stands for it in [`SecretVersions`], if a new value needs new tasks. That isn't so for credentials, files
    /// that are replaced in place, fixed versions and external stores.
    pub fn followed(&self) -> Option<String> {
        let reference = self.reference().filter(|it| {
            !self.pull
                && it.store.kind().is_some()
                && it.version.is_none()
                && it.file.signal.is_none()
        })?;
        Some(Reference { file: FileOptions::default(), ..reference }.to_string())
    }

    /// The object of the masters that a task in `namespace` needs, and the version if it needs a certain one.
    pub fn object(&self, namespace: &str, versions: &SecretVersions) -> Option<(Key, Option<u64>)> {
        let reference = self.reference()?;
        Some((
            Key::of_reference(&reference, namespace)?,
            self.pinned(versions).or(reference.version),
        ))
    }

    /// Checks what the masters of Meros require of the source.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn check_source(&self) -> Result<(), String> {
        self.source.parse::<Reference>().map(drop)
    }

    /// Makes it the credentials for the image of `container`.
    pub fn add_as_credentials(&self, container: &mut v1::ContainerInfo) {
        add_credentials(container, Some(self.to_proto(&SecretVersions::new())));
    }

    fn pinned(&self, versions: &SecretVersions) -> Option<u64> {
        versions.get(&self.followed()?).copied()
    }

    /// A source may serve a file and a variable. Its options are only for the file.
    fn reference(&self) -> Option<Reference> {
        let reference: Reference = self.source.parse().ok()?;
        let file = if self.file.is_some() { reference.file } else { FileOptions::default() };
        Some(Reference { file, ..reference })
    }

    /// Without a version or options, the source is passed on as it is: Mesos's resolvers have their own syntax.
    fn to_proto(&self, versions: &SecretVersions) -> v1::Secret {
        let pinned = self.pinned(versions);
        let name = match self.reference().filter(|_| pinned.is_some() || self.source.contains('?'))
        {
            Some(it) => Reference { version: pinned.or(it.version), ..it }.to_string(),
            None => self.source.clone(),
        };
        secret_of(name, self.key.clone())
    }
}

/// Checks the secrets of one task, apart from the syntax of their sources.
///
/// # Errors
/// The first rule that they break.
pub fn check_secrets(secrets: &[Secret], has_image: bool) -> Result<(), String> {
    if secrets.len() > SECRETS_MAX {
        return Err(format!("must not be used more than {SECRETS_MAX} times"));
    }
    let mut targets = BTreeSet::new();
    for Secret { source, env, file, pull, .. } in secrets {
        let is_path = |path: &str| {
            !path.contains('\0') && !path.ends_with('/') && path.split('/').all(|it| it != "..")
        };
        let why = match (env.as_deref(), file.as_deref(), pull) {
            _ if source.is_empty() => "each needs a source".to_owned(),
            _ if !targets.insert((env, file)) => {
                let target = env.as_deref().or(file.as_deref()).unwrap_or("the pull");
                format!("{target:.200} must not have more than one")
            }
            (Some(name), None, false) if name.is_empty() || name.contains(['=', '\0']) => {
                "a variable's name must not be empty or contain =".to_owned()
            }
            (None, Some(path), false) if path.is_empty() || !is_path(path) => {
                format!("'{path:.200}' must be the path of a file, without '..'")
            }
            (None, None, true) if !has_image => "credentials for a pull need an image".to_owned(),
            (Some(_), None, false) | (None, Some(_), false) | (None, None, true) => continue,
            _ => "each needs exactly one of env, file and pull".to_owned(),
        };
        return Err(why);
    }
    Ok(())
}

/// Adds references to a task. They take the place of plain variables of the same name.
pub(crate) fn add(task: &mut v1::TaskInfo, secrets: &[Secret], versions: &SecretVersions) {
    for it in secrets {
        let secret = it.to_proto(versions);
        if let Some(name) = &it.env {
            let command = task.command.get_or_insert_default();
            let variables = &mut command.environment.get_or_insert_default().variables;
            variables.retain(|variable| variable.name() != name);
            variables.push(v1::environment::Variable {
                name: Some(name.clone()),
                r#type: Some(v1::environment::variable::Type::Secret.into()),
                value: None,
                secret: Some(secret),
            });
            continue;
        }
        let plain = || v1::ContainerInfo { r#type: Some(Type::Mesos.into()), ..Default::default() };
        let container = task.container.get_or_insert_with(|| Box::new(plain()));
        match &it.file {
            Some(path) => container.volumes.push(file_volume(path, secret)),
            None => add_credentials(container, Some(secret)),
        }
    }
}

/// Mesos has a field for them only in the images of its own runtime. Our agents read it for Docker too.
fn add_credentials(container: &mut v1::ContainerInfo, secret: Option<v1::Secret>) {
    if let Some(docker) = &container.docker {
        let image = Some(v1::Image::of_docker(docker.image(), docker.force_pull_image()));
        container.mesos = Some(MesosInfo { image });
    }
    let image = container.mesos.as_mut().and_then(|it| it.image.as_mut()?.docker.as_mut());
    if let Some(image) = image {
        image.config = secret;
    }
}

#[cfg(test)]
mod tests {
    use meros_secrets::places::{self, Place};

    use super::*;
    use crate::{Container, Docker, Engine};

    fn secret(source: &str, target: &str) -> Secret {
        let named = |prefix| target.strip_prefix(prefix).map(str::to_owned);
        let (env, file, pull) = (named("env "), named("file "), target == "pull");
        Secret { source: source.into(), key: None, env, file, pull }
    }

    #[test]
    fn a_task_gets_the_version_of_its_revision_where_a_new_value_needs_new_tasks() {
        let versions = SecretVersions::from([("a/db".into(), 3), ("config:c".into(), 2)]);
        let (image, parameters) = ("nginx".to_owned(), Vec::new());
        let docker = Docker { image, force_pull: false, privileged: false, parameters };
        for (source, target, name) in [
            ("/a/db", "env A", "a/db@3"),
            ("/a/db@1", "env A", "/a/db@1"),
            ("/a/db", "pull", "/a/db"),
            ("config:c?mode=400", "file /c", "config:c@2?mode=0400"),
            ("a/db?signal=HUP", "file c", "a/db?signal=1"),
            ("a/db?signal=HUP", "env A", "a/db@3"),
            ("vault:a/db", "env A", "vault:a/db"),
            ("/of/mesos", "file c", "/of/mesos"),
            ("/of/mesos@field", "env A", "/of/mesos@field"),
        ] {
            let container = Container::only(Engine::Docker(docker.clone()));
            let mut task =
                v1::TaskInfo { container: Some(Box::new(container.into())), ..Default::default() };
            add(&mut task, &[secret(source, target)], &versions);
            let [(place, found)] = places::of_task(&task)[..] else { panic!("{task:?}") };
            let place = match place {
                Place::Variable(name) => format!("env {name}"),
                Place::File(path) => format!("file {path}"),
                Place::Pull => "pull".to_owned(),
            };
            assert_eq!((&*place, found.reference.as_ref().unwrap().name()), (target, name));
        }
    }

    #[test]
    fn each_secret_needs_one_target_of_its_own() {
        for (targets, why) in [
            (&["env A", "env A"][..], "A must not have more than one"),
            (&["file /a/../b"], "without '..'"),
            (&["file /"], "path of a file"),
            (&["env A=B"], "contain ="),
            (&["pull"], "need an image"),
            (&[""], "exactly one"),
            (&["env A"; SECRETS_MAX + 1], "more than 256 times"),
        ] {
            let secrets = Vec::from_iter(targets.iter().map(|it| secret("db", it)));
            let error = check_secrets(&secrets, false).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        let all = ["env A", "file A", "pull"].map(|it| secret("db", it));
        assert_eq!(check_secrets(&all, true), Ok(()));
    }
}
