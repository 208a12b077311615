//! The values of the options `volume` and `mount`, for both runtimes and for the checks before a launch.

use std::collections::BTreeMap;

use crate::docker_values::{boolean, bytes, fields, key_and_value, key_value};

/// The modes of `volume` that change nothing where containers have no SELinux label.
const PLAIN_MODES: [&str; 7] = ["ro", "rw", "z", "Z", "cached", "delegated", "consistent"];
const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];
/// Docker's last one, and those that Podman adds.
const OTHER_MODES: &str = "nocopy copy U O idmap bind rbind exec noexec suid nosuid dev nodev";

/// `[SOURCE:]TARGET[:MODES]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume<'a> {
    /// A path of the host or a volume's name. `None`: a volume that ends with the container.
    pub source: Option<&'a str>,
    /// Its path in the container.
    pub target: &'a str,
    modes: Vec<&'a str>,
}

/// What is mounted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MountKind {
    /// A path of the host.
    Bind,
    /// A volume of the daemon.
    #[default]
    Volume,
    /// Memory.
    Tmpfs,
    /// The files of an image.
    Image,
}

/// `type=bind,source=...,target=...`, with the fields of Docker's `--mount`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields have Docker's names")]
pub struct Mount {
    pub kind: MountKind,
    pub source: Option<String>,
    pub target: String,
    pub read_only: Option<bool>,
    pub consistency: Option<String>,
    pub bind: BindOptions,
    pub volume: VolumeOptions,
    pub tmpfs_size: Option<i64>,
    pub tmpfs_mode: Option<u32>,
    pub image_subpath: Option<String>,
}

/// The fields `bind-*`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields have the names of Docker's API")]
pub struct BindOptions {
    pub propagation: Option<&'static str>,
    pub non_recursive: Option<bool>,
    pub read_only_non_recursive: Option<bool>,
    pub read_only_force_recursive: Option<bool>,
    pub create_source: Option<bool>,
}

/// The fields `volume-*`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields have Docker's names")]
pub struct VolumeOptions {
    pub no_copy: Option<bool>,
    pub subpath: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub driver: Option<String>,
    pub driver_options: BTreeMap<String, String>,
}

impl<'a> Volume<'a> {
    /// # Errors
    /// No runtime would take it.
    pub fn parse(text: &'a str) -> Result<Self, String> {
        let invalid = || format!("'{text}' is not a volume, as in /data:/data:ro");
        let (source, target, modes) = match Vec::from_iter(text.split(':'))[..] {
            [target] if target.starts_with('/') => (None, target, Vec::new()),
            [source, target] => (Some(source), target, Vec::new()),
            [source, target, modes] => (Some(source), target, modes.split(',').collect()),
            _ => return Err(invalid()),
        };
        if source == Some("") || target.is_empty() {
            return Err(invalid());
        }
        source.filter(|it| !it.starts_with('/')).map_or(Ok(()), check_name)?;
        let is_known = |mode: &str| {
            let mut all = PLAIN_MODES.into_iter().chain(PROPAGATIONS).chain(OTHER_MODES.split(' '));
            all.any(|it| it == mode)
        };
        match modes.iter().find(|it| !is_known(it)) {
            Some(mode) => Err(format!("unknown mode '{mode}': use ro or rw")),
            None => Ok(Self { source, target, modes }),
        }
    }

    /// The source, if it is a path of the host.
    pub fn host_path(&self) -> Option<&'a str> {
        self.source.filter(|it| it.starts_with('/'))
    }

    /// Whether it has the mode `ro`.
    pub fn is_read_only(&self) -> bool {
        self.modes.contains(&"ro")
    }

    /// Whether it needs no daemon.
    pub(crate) fn is_plain(&self) -> bool {
        self.source == self.host_path() && self.modes.iter().all(|it| PLAIN_MODES.contains(it))
    }
}

impl Mount {
    /// # Errors
    /// No runtime would take it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut mount = Self::default();
        for field in fields(text)? {
            let (key, value) = key_value(&field)?;
            mount.set(&key.to_ascii_lowercase(), value)?;
        }
        mount.check()?;
        Ok(mount)
    }

    /// Whether it needs no daemon.
    pub(crate) fn is_plain(&self) -> bool {
        matches!(self.kind, MountKind::Bind | MountKind::Tmpfs)
            && self.bind == BindOptions::default()
    }

    fn set(&mut self, key: &str, value: String) -> Result<(), String> {
        let Self { bind, volume, .. } = self;
        match key {
            "type" => self.kind = kind(&value)?,
            "source" | "src" => self.source = Some(value),
            "target" | "dst" | "destination" => self.target = value,
            "readonly" | "ro" => self.read_only = Some(boolean(&value)?),
            "consistency" => self.consistency = Some(value),
            "bind-propagation" => {
                let known = PROPAGATIONS.into_iter().find(|it| *it == value);
                bind.propagation =
                    Some(known.ok_or_else(|| format!("there is no propagation '{value}'"))?);
            }
            "bind-nonrecursive" => bind.non_recursive = Some(boolean(&value)?),
            "bind-recursive" => match &*value {
                "enabled" => {}
                "disabled" => bind.non_recursive = Some(true),
                "writable" => bind.read_only_non_recursive = Some(true),
                "readonly" => bind.read_only_force_recursive = Some(true),
                _ => {
                    return Err(format!("'{value}' isn't enabled, disabled, writable or readonly"));
                }
            },
            "bind-create-src" => bind.create_source = Some(boolean(&value)?),
            "volume-nocopy" => volume.no_copy = Some(boolean(&value)?),
            "volume-subpath" => volume.subpath = Some(value),
            "volume-label" => volume.labels.extend([key_value(&value)?]),
            "volume-driver" => volume.driver = Some(value),
            "volume-opt" => volume.driver_options.extend([key_and_value(&value)?]),
            "tmpfs-size" => self.tmpfs_size = Some(bytes(&value)?),
            "tmpfs-mode" => {
                let mode = u32::from_str_radix(&value, 8);
                self.tmpfs_mode =
                    Some(mode.map_err(|_| format!("'{value}' is not a mode, such as 1777"))?);
            }
            "image-subpath" => self.image_subpath = Some(value),
            _ => return Err(format!("there is no field '{key}'")),
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        if self.target.is_empty() {
            return Err("it has no target".to_owned());
        }
        for (has, kind, name) in [
            (self.bind != BindOptions::default(), MountKind::Bind, "bind"),
            (self.volume != VolumeOptions::default(), MountKind::Volume, "volume"),
            (self.tmpfs_size.is_some() || self.tmpfs_mode.is_some(), MountKind::Tmpfs, "tmpfs"),
            (self.image_subpath.is_some(), MountKind::Image, "image"),
        ] {
            if has && self.kind != kind {
                return Err(format!("it has options of the type {name}, and another type"));
            }
        }
        match (self.kind, self.source.as_deref().unwrap_or_default()) {
            (MountKind::Bind | MountKind::Image, "") => Err("it has no source".to_owned()),
            (MountKind::Bind, path) if !path.starts_with('/') => {
                Err(format!("the source '{path}' must be an absolute path on the agent"))
            }
            (MountKind::Volume, name) => check_name(name),
            _ => Ok(()),
        }
    }
}

fn kind(text: &str) -> Result<MountKind, String> {
    match &*text.to_ascii_lowercase() {
        "bind" => Ok(MountKind::Bind),
        "volume" => Ok(MountKind::Volume),
        "tmpfs" => Ok(MountKind::Tmpfs),
        "image" => Ok(MountKind::Image),
        _ => Err(format!("there is no type '{text}': use bind, volume or tmpfs")),
    }
}

/// Drivers may allow a `/` inside of a name.
fn check_name(name: &str) -> Result<(), String> {
    match name.starts_with(['.', '~']) && name.contains('/') {
        true => Err(format!("'{name}' is neither an absolute path nor a volume's name")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_has_a_target_and_known_modes() {
        let volume = Volume::parse("/a:/b:z,ro").expect("a volume");
        assert_eq!((volume.host_path(), volume.target), (Some("/a"), "/b"));
        assert!(volume.is_read_only() && volume.is_plain());
        assert_eq!(Volume::parse("/b").expect("a volume").source, None);
        for wrong in ["", "b", ":/b", "/a:", "/a:/b:", "/a:/b:readonly", "/a:/b:ro:z", "./a:/b"] {
            assert!(Volume::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_fields_of_a_mount_fit_its_type() {
        let mount = Mount::parse("Type=Bind,src=/a,dst=/b,ro,bind-recursive=disabled");
        let mount = mount.expect("a mount");
        assert_eq!((mount.kind, mount.bind.non_recursive), (MountKind::Bind, Some(true)));
        for (wrong, says) in [
            ("type=nfs,dst=/a", "no type 'nfs'"),
            ("type=bind,dst=/a", "no source"),
            ("type=bind,src=a,dst=/a", "absolute path"),
            ("src=a", "no target"),
            ("dst=/a,tmpfs-size=1m", "options of the type tmpfs"),
            ("type=tmpfs,dst=/a,tmpfs-mode=9", "not a mode"),
            ("dst=/a,size=1", "no field 'size'"),
        ] {
            let why = Mount::parse(wrong).expect_err(wrong);
            assert!(why.contains(says), "{wrong}: {why}");
        }
    }
}
