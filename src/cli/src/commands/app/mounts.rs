//! `--volume` and `--mount`: directories of the agent and Docker's volumes in an app's containers.

use meros_draft::{Draft, push};
use serde_json::{Value, json};

use crate::failure::Failure;

/// Something to mount into each container, and how it was typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mount {
    option: String,
    source: Source,
    target: String,
    is_read_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// A path on the agent.
    Directory(String),
    /// A volume that Docker keeps, by name.
    Volume(String),
    /// Memory.
    Temporary,
}

/// Parses `-v`: `SOURCE:TARGET[:ro]`, where a source without a slash is a volume's name.
///
/// # Errors
/// Not that syntax.
pub(super) fn volume(text: &str) -> Result<Mount, String> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, mode) = match parts[..] {
        [source, target] => (source, target, "rw"),
        [source, target, mode] => (source, target, mode),
        _ => return Err("expecting SOURCE:TARGET or SOURCE:TARGET:ro".to_owned()),
    };
    let is_read_only = match mode {
        "ro" => true,
        "rw" => false,
        _ => return Err(format!("unknown mode {mode:?}: use ro or rw")),
    };
    let source = match source.starts_with('/') {
        true => Source::Directory(source.to_owned()),
        false => Source::Volume(source.to_owned()),
    };
    Mount { option: format!("--volume {text}"), source, target: target.to_owned(), is_read_only }
        .checked()
}

/// Parses `--mount`: `type=bind,source=/data,target=/data,readonly`.
///
/// # Errors
/// Not that syntax, or a kind of mount that can't be made.
pub(super) fn mount(text: &str) -> Result<Mount, String> {
    let (mut kind, mut source, mut target, mut is_read_only) = ("volume", None, None, false);
    for part in text.split(',') {
        let (key, value) = part.split_once('=').unwrap_or((part, "true"));
        match key {
            "type" => kind = value,
            "source" | "src" => source = Some(value.to_owned()),
            "target" | "destination" | "dst" => target = Some(value.to_owned()),
            "readonly" | "ro" => is_read_only = matches!(value, "true" | "1"),
            _ => return Err(format!("unknown part {part:?}: use type, source, target, readonly")),
        }
    }
    let source = match (kind, source) {
        ("bind", Some(source)) => Source::Directory(source),
        ("volume", Some(source)) => Source::Volume(source),
        ("tmpfs", None) => Source::Temporary,
        ("tmpfs", Some(_)) => return Err("type=tmpfs has no source".to_owned()),
        ("bind" | "volume", None) => return Err("source=... is missing".to_owned()),
        _ => return Err(format!("type={kind} isn't supported: use bind, volume or tmpfs")),
    };
    let target = target.ok_or("target=PATH is missing")?;
    Mount { option: format!("--mount {text}"), source, target, is_read_only }.checked()
}

impl Mount {
    fn checked(self) -> Result<Self, String> {
        match &self.source {
            _ if !self.target.starts_with('/') => {
                Err(format!("the target {:?} must be an absolute path", self.target))
            }
            Source::Directory(path) if !path.starts_with('/') => {
                Err(format!("the source {path:?} must be an absolute path on the agent"))
            }
            Source::Volume(name) if name.is_empty() || name.contains('/') => {
                Err(format!("{name:?} is neither an absolute path nor a volume's name"))
            }
            _ => Ok(self),
        }
    }

    /// Adds the mount to an app, in the place of another one with its target.
    ///
    /// # Errors
    /// The app has no container.
    pub(super) fn add_to(&self, draft: &mut Draft) -> Result<(), Failure> {
        let Self { option, source, target, is_read_only } = self;
        draft.docker(option)?;
        remove(draft, target, option);
        let mode = if *is_read_only { "RO" } else { "RW" };
        let suffix = if *is_read_only { ":ro" } else { "" };
        let parameter = match source {
            Source::Directory(path) => {
                let volume = json!({ "containerPath": target, "hostPath": path, "mode": mode });
                let index = push(&mut draft.edit("container", option)["volumes"], volume);
                draft.name(format!("/container/volumes({index})"), option);
                return Ok(());
            }
            // Marathon has no field for these: they are options of `docker run`.
            Source::Volume(name) => {
                json!({ "key": "volume", "value": format!("{name}:{target}{suffix}") })
            }
            Source::Temporary => json!({ "key": "tmpfs", "value": format!("{target}{suffix}") }),
        };
        push(&mut draft.docker(option)?["parameters"], parameter);
        Ok(())
    }
}

/// Takes the mount at `target` away.
///
/// # Errors
/// There is none.
pub(super) fn unmount(draft: &mut Draft, target: &str) -> Result<(), Failure> {
    let option = format!("--mount-rm {target}");
    match remove(draft, target, &option) {
        true => Ok(()),
        false => Err(Failure::new(format!("{option}: nothing is mounted there"))),
    }
}

fn remove(draft: &mut Draft, target: &str, option: &str) -> bool {
    let container = draft.edit("container", option);
    let mut is_removed = false;
    let mut retain = |list: Option<&mut Value>, is_meant: &dyn Fn(&Value) -> bool| {
        if let Some(Value::Array(items)) = list {
            let before = items.len();
            items.retain(|item| !is_meant(item));
            is_removed |= items.len() < before;
        }
    };
    retain(container.get_mut("volumes"), &|one| one["containerPath"] == target);
    retain(container.pointer_mut("/docker/parameters"), &|one| {
        let value = one["value"].as_str().unwrap_or_default();
        let place = match one["key"].as_str() {
            Some("volume") => value.split(':').nth(1),
            Some("tmpfs") => value.split(':').next(),
            _ => None,
        };
        place == Some(target)
    });
    is_removed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mounted(mounts: &[Result<Mount, String>]) -> Value {
        let mut draft = Draft::of(json!({"container": {"docker": {"image": "x"}}}));
        for mount in mounts {
            mount.as_ref().expect("a mount").add_to(&mut draft).expect("it has an image");
        }
        draft.definition()["container"].clone()
    }

    #[test]
    fn directories_are_volumes_of_marathon_and_docker_s_own_are_its_options() {
        let found = mounted(&[
            volume("/data:/data:ro"),
            mount("type=bind,source=/new,target=/data"),
            volume("cache:/cache"),
            mount("type=tmpfs,target=/tmp"),
        ]);
        let wanted = json!({
            "docker": {"image": "x", "parameters": [
                {"key": "volume", "value": "cache:/cache"}, {"key": "tmpfs", "value": "/tmp"},
            ]},
            "volumes": [{"containerPath": "/data", "hostPath": "/new", "mode": "RW"}],
        });
        assert_eq!(found, wanted);
    }

    #[test]
    fn a_mount_that_cannot_be_made_is_refused() {
        for (mount, says) in [
            (volume("/data"), "expecting SOURCE:TARGET"),
            (volume("/a:/b:z"), "unknown mode"),
            (volume("/a:b"), "must be an absolute path"),
            (volume("./a:/b"), "neither an absolute path nor"),
            (mount("type=nfs,source=a,target=/a"), "type=nfs isn't supported"),
            (mount("type=bind,target=/a"), "source=... is missing"),
            (mount("source=a"), "target=PATH is missing"),
        ] {
            let error = mount.expect_err(says);
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn a_mount_is_taken_away_by_its_target() {
        let mut draft = Draft::of(json!({"container": {
            "docker": {"image": "x", "parameters": [{"key": "volume", "value": "c:/c"}]},
        }}));
        unmount(&mut draft, "/c").expect("it is mounted");
        assert!(unmount(&mut draft, "/c").is_err());
        assert_eq!(draft.definition()["container"]["docker"]["parameters"], json!([]));
    }
}
