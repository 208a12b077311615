//! `--volume` and `--mount`: directories of the agent, named volumes and memory in an app's containers.

use meros_api::workload::Volume;
use meros_proto::docker_values::{boolean, fields};
use meros_proto::{docker_mounts, placeholders};
use meros_volumes::Reference;

use crate::{Draft, Mistake, named_volumes};

/// Options of `--volume` beside `ro` and `rw`.
const VOLUME_OPTIONS: &str =
    "z Z nocopy cached delegated consistent private rprivate shared rshared slave rslave";
/// Parts of `--mount` that are left to the runtime. Each begins with the type that it is for.
const RUNTIME_PARTS: &str = "bind-propagation bind-recursive bind-nonrecursive bind-create-src volume-driver \
    volume-opt volume-label volume-nocopy volume-subpath image-subpath";

/// Something to mount into each container, and how it was typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mount {
    pub option: String,
    pub target: String,
    form: Form,
}

/// How an app's definition says it.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Form {
    /// A path on the agent.
    Directory { path: String, is_read_only: bool },
    /// Marathon has no field for the others: they are options of `docker run`.
    Parameter(&'static str, String),
}

/// Parses `-v`: `SOURCE:TARGET[:OPTIONS]`, where a source without a slash is a volume's name. A path alone is like an
/// image's `VOLUME`.
///
/// # Errors
/// Not that syntax.
pub fn volume(text: &str) -> Result<Mount, String> {
    let (source, target, options) = match Vec::from_iter(text.split(':'))[..] {
        [target] if target.starts_with('/') => {
            let form = Form::Parameter("volume", text.to_owned());
            return Mount::new(format!("--volume {text}"), target, form);
        }
        [source, target] => (source, target, "rw"),
        [source, target, options] => (source, target, options),
        _ => return Err("expecting SOURCE:TARGET or SOURCE:TARGET:ro".to_owned()),
    };
    let is_known = |it: &str| VOLUME_OPTIONS.split(' ').chain(["ro", "rw"]).any(|one| one == it);
    if let Some(other) = options.split(',').find(|it| !is_known(it)) {
        return Err(format!("unknown mode {other:?}: use ro or rw"));
    }
    let is_path = source.starts_with('/');
    if !is_path {
        check_name(source)?;
    }
    let form = match options {
        "ro" | "rw" => plain(is_path, source, target, options == "ro"),
        _ => Form::Parameter("volume", text.to_owned()),
    };
    Mount::new(format!("--volume {text}"), target, form)
}

/// Parses `--mount`: `type=bind,source=/data,target=/data,readonly`.
///
/// # Errors
/// Not that syntax, or a kind of mount that can't be made.
pub fn mount(text: &str) -> Result<Mount, String> {
    let parts = parts(text)?;
    let find = |keys: &[&str]| find(&parts, keys);
    let kind = find(&["type"]).unwrap_or("volume").to_ascii_lowercase();
    let mut is_for_runtime = false;
    for (key, _) in &parts {
        match &**key {
            // `consistency` only concerns Docker Desktop.
            "type" | "source" | "src" | "readonly" | "ro" | "consistency" => continue,
            key if TARGET_KEYS.contains(&key) => continue,
            "tmpfs-size" | "tmpfs-mode" => {}
            key if RUNTIME_PARTS.split_whitespace().any(|it| it == key) => is_for_runtime = true,
            _ => return Err(format!("unknown part {key:?}: use type, source, target, readonly")),
        }
        if key.split('-').next() != Some(&kind) {
            return Err(format!("{key} doesn't go with type={kind}"));
        }
    }
    let is_read_only = find(&["readonly", "ro"]).map_or(Ok(false), boolean)?;
    let target = find(&TARGET_KEYS).ok_or("target=PATH is missing")?;
    let form = match (&*kind, find(&["source", "src"])) {
        ("tmpfs", Some(_)) => return Err("type=tmpfs has no source".to_owned()),
        ("tmpfs", None) => {
            let mode = find(&["tmpfs-mode"]).map(|mode| u32::from_str_radix(mode, 8)).transpose();
            let mode = mode.map_err(|_| "tmpfs-mode: expecting a mode such as 1777")?;
            Form::Parameter("tmpfs", tmpfs(target, is_read_only, find(&["tmpfs-size"]), mode))
        }
        ("bind" | "image", None) => return Err("source=... is missing".to_owned()),
        ("bind", Some(path)) if !path.starts_with('/') => {
            return Err(format!("the source {path:?} must be an absolute path on the agent"));
        }
        ("bind", Some(path)) if !is_for_runtime => plain(true, path, target, is_read_only),
        ("volume", Some(name)) if !is_for_runtime => {
            check_name(name)?;
            plain(false, name, target, is_read_only)
        }
        ("bind" | "volume" | "image", _) => Form::Parameter("mount", text.to_owned()),
        _ => return Err(format!("type={kind} isn't supported: use bind, volume or tmpfs")),
    };
    Mount::new(format!("--mount {text}"), target, form)
}

impl Mount {
    fn new(option: String, target: &str, form: Form) -> Result<Self, String> {
        match target.starts_with('/') {
            true => Ok(Self { option, target: target.to_owned(), form }),
            false => Err(format!("the target {target:?} must be an absolute path")),
        }
    }

    /// # Errors
    /// `target` is relative.
    pub fn of_volume(name: &str, target: &str) -> Result<Self, String> {
        Self::new(format!("VOLUME {target}"), target, plain(false, name, target, false))
    }

    /// Whether a volume of the cluster could stand for it.
    pub fn names_volume(&self) -> bool {
        self.in_cluster().is_some()
    }

    /// That volume, and whether it is read-only.
    fn in_cluster(&self) -> Option<(Reference, bool)> {
        let Form::Parameter(key, value) = &self.form else { return None };
        let name = named_volumes::of_docker(key, value).filter(|_| !placeholders::are_in(value))?;
        if *key == "volume" {
            let has =
                |word| value.split(':').skip(2).flat_map(|it| it.split(',')).any(|it| it == word);
            return Some((
                named_volumes::reference(&name, None, [], has("nocopy")).ok()?,
                has("ro"),
            ));
        }
        let docker_mounts::Mount { volume, read_only, .. } =
            docker_mounts::Mount::parse(value).ok()?;
        let options = volume.driver_options.iter().map(|it| (&**it.0, &**it.1));
        let (driver, nocopy) = (volume.driver.as_deref(), volume.no_copy == Some(true));
        let reference = named_volumes::reference(&name, driver, options, nocopy).ok()?;
        (volume.subpath.is_none() && volume.labels.is_empty())
            .then_some((reference, read_only == Some(true)))
    }

    /// Adds the mount to an app, in the place of another one with its target. If the cluster `has_volumes`, a name
    /// means one of those, unless the app is global or has Docker's volume of that name.
    ///
    /// # Errors
    /// The app has no image.
    pub fn add_to(&self, draft: &mut Draft, has_volumes: bool) -> Result<(), Mistake> {
        let Self { option, target, form } = self;
        draft.docker(option)?;
        let is_dockers = |name: &str| {
            let has = |key| {
                draft
                    .parameters(key)
                    .iter()
                    .any(|it| named_volumes::of_docker(key, it).as_deref() == Some(name))
            };
            has("volume") || has("mount")
        };
        let named = self
            .in_cluster()
            .filter(|it| has_volumes && !draft.is_global() && !is_dockers(&it.0.name));
        // Only a definition's file can say so, and another path or mode must not change the volume.
        let is_shared = draft.container.volumes.iter().any(|volume| {
            *volume.external.shared
                && named.as_ref().is_some_and(|own| *volume.external.name == own.0.name)
        });
        remove(draft, target, option);
        if let Some((volume, is_read_only)) = named {
            named_volumes::add(draft, &volume, target, (is_read_only, is_shared), option);
            return Ok(());
        }
        match form {
            Form::Directory { path, is_read_only } => {
                add_directory(draft, path, target, *is_read_only, option);
                Ok(())
            }
            Form::Parameter(key, value) => draft.add_parameter(key, value, option),
        }
    }
}

/// Mounts a path of the agent, or a relative one of the sandbox.
pub fn add_directory(
    draft: &mut Draft,
    path: &str,
    target: &str,
    is_read_only: bool,
    option: &str,
) {
    draft.add_volume(Volume { host_path: path.into(), ..Volume::at(target, is_read_only) }, option);
}

/// The value of the option `tmpfs`.
pub fn tmpfs(target: &str, is_read_only: bool, size: Option<&str>, mode: Option<u32>) -> String {
    let mut options = Vec::from_iter(is_read_only.then(|| "ro".to_owned()));
    options.extend(
        size.map(|size| format!("size={}", size.to_ascii_lowercase().trim_end_matches(['b', 'i']))),
    );
    options.extend(mode.map(|mode| format!("mode={mode:o}")));
    format!("{target}:{}", options.join(",")).trim_end_matches(':').to_owned()
}

/// Takes the mount at `target` away; returns whether there was one.
pub fn remove(draft: &mut Draft, target: &str, option: &str) -> bool {
    let is_there = |volume: &Volume| *volume.container_path == target;
    let mut is_removed = draft.container.volumes.iter().any(is_there);
    if is_removed {
        draft.edit(option).container.volumes.retain(|volume| !is_there(volume));
    }
    for key in ["volume", "tmpfs", "mount"] {
        let is_meant = |value: &str| match key {
            "volume" => value.split(':').nth(1).unwrap_or(value) == target,
            "tmpfs" => value.split(':').next() == Some(target),
            _ => parts(value).is_ok_and(|parts| find(&parts, &TARGET_KEYS) == Some(target)),
        };
        is_removed |= draft.remove_parameters(key, is_meant, option);
    }
    is_removed
}

const TARGET_KEYS: [&str; 3] = ["target", "destination", "dst"];

/// The keys and values of a line of CSV.
fn parts(text: &str) -> Result<Vec<(String, String)>, String> {
    let part = |field: &String| {
        let (key, value) = field.split_once('=').unwrap_or((field, "true"));
        (key.to_ascii_lowercase(), value.to_owned())
    };
    Ok(fields(text)?.iter().map(part).collect())
}

fn find<'a>(parts: &'a [(String, String)], keys: &[&str]) -> Option<&'a str> {
    parts.iter().rfind(|(key, _)| keys.contains(&&**key)).map(|(_, value)| &**value)
}

fn check_name(name: &str) -> Result<(), String> {
    match name.is_empty() || name.contains('/') {
        true => Err(format!("{name:?} is neither an absolute path nor a volume's name")),
        false if name.contains(char::is_whitespace) && !placeholders::are_in(name) => {
            meros_volumes::check_name(name)
        }
        false => Ok(()),
    }
}

fn plain(is_path: bool, source: &str, target: &str, is_read_only: bool) -> Form {
    let suffix = if is_read_only { ":ro" } else { "" };
    match is_path {
        true => Form::Directory { path: source.to_owned(), is_read_only },
        false => Form::Parameter("volume", format!("{source}:{target}{suffix}")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NFS: &str = r#"source=n,dst=/n,volume-opt=type=nfs,"volume-opt=o=addr=files,ro""#;

    fn mounted(mounts: &[Result<Mount, String>]) -> Draft {
        let mut draft = Draft::of(&json!({"container": {"docker": {"image": "x"}}})).unwrap();
        for mount in mounts {
            mount.as_ref().expect("a mount").add_to(&mut draft, false).expect("it has an image");
        }
        draft
    }

    #[test]
    fn directories_are_volumes_of_marathon_and_docker_s_own_are_its_options() {
        let draft = mounted(&[
            volume("/data:/data:ro"),
            mount("type=bind,source=/new,target=/data,consistency=cached"),
            volume("cache:/cache"),
            volume("/z:/z:ro,z"),
            mount("type=tmpfs,target=/tmp"),
            mount("Type=tmpfs,target=/run,tmpfs-size=16MB,tmpfs-mode=0700,readonly=True"),
            mount(NFS),
        ]);
        let wanted = json!({
            "docker": {"image": "x", "parameters": [
                {"key": "volume", "value": "cache:/cache"}, {"key": "volume", "value": "/z:/z:ro,z"},
                {"key": "tmpfs", "value": "/tmp"}, {"key": "tmpfs", "value": "/run:ro,size=16m,mode=700"},
                {"key": "mount", "value": NFS},
            ]},
            "volumes": [{"containerPath": "/data", "hostPath": "/new", "mode": "RW"}],
        });
        assert_eq!(draft.definition()["container"], wanted);
    }

    #[test]
    fn a_name_means_a_volume_of_the_cluster_unless_only_dockers_will_do() {
        let nfs = "src=n,dst=/n,volume-opt=type=nfs,volume-opt=o=addr=h,volume-opt=device=:/a";
        let of_nfs = json!({"opt.type": "nfs", "opt.o": "addr=h", "opt.device": ":/a"});
        for (typed, is_global, expected) in [
            (volume("new:/n"), false, json!(["RW", {}])),
            (volume("new:/n:ro,nocopy"), false, json!(["RO", {"nocopy": "true"}])),
            (mount("src=new,dst=/n,readonly"), false, json!(["RO", {}])),
            (mount(nfs), false, json!(["RW", of_nfs])),
            (volume("old:/old:ro"), false, json!([null, null])),
            (volume("new:/n"), true, json!([null, null])),
            (volume("d{{.Task.Slot}}:/n"), false, json!([null, null])),
            (mount("src=new,dst=/n,volume-subpath=a"), false, json!([null, null])),
        ] {
            let (typed, mut draft) = (typed.unwrap(), mounted(&[volume("old:/old")]));
            draft.edit("").global.set(is_global);
            typed.add_to(&mut draft, true).unwrap();
            let found = &draft.definition()["container"]["volumes"][0];
            assert_eq!(json!([found["mode"], found["external"]["options"]]), expected, "{typed:?}");
        }
    }

    #[test]
    fn a_path_alone_is_a_volume_without_a_name() {
        let mut draft = mounted(&[volume("/data")]);
        volume("/data").unwrap().add_to(&mut draft, true).unwrap();
        let parameters = json!([{"key": "volume", "value": "/data"}]);
        assert_eq!(draft.definition()["container"]["docker"]["parameters"], parameters);
    }

    #[test]
    fn a_mount_that_cannot_be_made_is_refused() {
        for (mount, says) in [
            (volume("data"), "expecting SOURCE:TARGET"),
            (volume("/a:/b:x"), "unknown mode"),
            (volume("/a:b"), "must be an absolute path"),
            (volume("./a:/b"), "neither an absolute path nor"),
            (mount("type=nfs,source=a,target=/a"), "type=nfs isn't supported"),
            (mount("type=bind,target=/a"), "source=... is missing"),
            (mount("type=bind,src=/a,dst=/a,volume-nocopy"), "doesn't go with type=bind"),
            (mount("src=a,dst=/a,readonly=maybe"), "maybe"),
            (mount("source=a"), "target=PATH is missing"),
        ] {
            let error = mount.expect_err(says);
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn a_mount_is_taken_away_by_its_target() {
        let mut draft = mounted(&[volume("c:/c"), volume("/d:/d"), mount(NFS)]);
        for target in ["/c", "/d", "/n"] {
            assert!(remove(&mut draft, target, "") && !remove(&mut draft, target, ""), "{target}");
        }
        let wanted = json!({"docker": {"image": "x", "parameters": []}, "volumes": []});
        assert_eq!(draft.definition()["container"], wanted);
    }
}
