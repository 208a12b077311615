//! What a user says of a volume.

use std::collections::BTreeMap;

use meros_proto::spelling::suggestion;
use serde::{Deserialize, Serialize};

use crate::{Mode, csi};

/// The built-in driver.
pub const LOCAL: &str = "local";
/// The longest name of a volume, a driver or an option.
const NAME_BYTES_MAX: usize = 128;
/// The size of a volume's options, keys and values together.
const OPTION_BYTES_MAX: usize = 4 << 10;
/// The options of the built-in driver, as in Docker.
const LOCAL_OPTIONS: [&str; 3] = ["type", "o", "device"];

/// The spec of a volume. The default is a directory of one agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Volume {
    /// [`LOCAL`], the name of a Docker volume plugin, or that of a CSI driver after [`csi::PREFIX`].
    pub driver: String,
    /// The driver's.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// In MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// Every agent reaches the same data through the host path or the plugin.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Sets the mode in the status. No stored spec has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// Adds an identity to those that the status `replaces`. No stored spec has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
}

/// What a [`Volume`]'s driver and options mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage<'a> {
    /// A directory in an agent's work directory.
    Directory,
    /// An existing directory of the host.
    HostPath(&'a str),
    /// An export of an NFS server.
    Nfs {
        /// `nfs` or `nfs4`.
        file_system: &'a str,
        /// As in `:/export` or `host:/export`.
        device: &'a str,
        /// Those of the mount, with commas between them.
        options: &'a str,
    },
    /// The Docker volume plugin of this name.
    Plugin(&'a str),
    /// A volume of a CSI driver: see [`Volume::csi`].
    Csi,
}

impl Default for Volume {
    fn default() -> Self {
        Self {
            driver: LOCAL.to_owned(),
            options: BTreeMap::new(),
            size: None,
            shared: false,
            mode: None,
            replaces: None,
        }
    }
}

impl Volume {
    /// Checks it, and says what it means.
    ///
    /// # Errors
    /// The field and what is wrong with it.
    pub fn storage(&self) -> Result<Storage<'_>, String> {
        if self.options.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>() > OPTION_BYTES_MAX {
            return Err(format!("options: they have more than {OPTION_BYTES_MAX} bytes"));
        }
        let is_bad = |it: &(&String, &String)| {
            it.0.is_empty() || it.0.contains(char::is_control) || it.1.contains(char::is_control)
        };
        if let Some((key, _)) = self.options.iter().find(is_bad) {
            return Err(format!("options: {key:?} needs a name, and no control characters"));
        }
        if self.replaces.as_ref().is_some_and(|id| !is_id(id)) {
            return Err("replaces: it must be the id of a volume, 32 hexadecimal digits".to_owned());
        }
        if self.size == Some(0) {
            return Err("size: it must be at least 1 MiB".to_owned());
        }
        if let Some(driver) = self.driver.strip_prefix(csi::PREFIX) {
            return csi::Options::parse(driver, self).map(|_| Storage::Csi);
        }
        if self.driver != LOCAL {
            check_name(&self.driver).map_err(|why| format!("driver: {why}"))?;
            return Ok(Storage::Plugin(&self.driver));
        }
        match self.local().map_err(|why| format!("options: {why}"))? {
            Storage::Directory if self.shared => {
                Err("shared: a directory of one agent can't be shared with others".to_owned())
            }
            storage => Ok(storage),
        }
    }

    fn local(&self) -> Result<Storage<'_>, String> {
        if let Some(key) = self.options.keys().find(|it| !LOCAL_OPTIONS.contains(&it.as_str())) {
            let hint = suggestion(key, LOCAL_OPTIONS);
            return Err(format!("the driver local has type, o and device, not '{key:.80}'{hint}"));
        }
        if self.options.is_empty() {
            return Ok(Storage::Directory);
        }
        let [kind, options, device] =
            LOCAL_OPTIONS.map(|it| self.options.get(it).map_or("", String::as_str));
        let mut words = options.split_terminator(',');
        if matches!(kind, "nfs" | "nfs4") {
            return nfs(kind, device, options);
        }
        if !words.clone().any(|it| matches!(it, "bind" | "rbind")) {
            return Err("give type=nfs, or type=none with o=bind, and a device".to_owned());
        }
        if let Some(other) = words.find(|it| !matches!(*it, "bind" | "rbind" | "rw" | "mkdir")) {
            return Err(format!("o: a bound path can't have '{other:.80}'"));
        }
        let is_plain = device.starts_with('/') && device.split('/').all(|it| it != "..");
        is_plain
            .then_some(Storage::HostPath(device))
            .ok_or_else(|| "device: it must be an absolute path without '..'".to_owned())
    }

    /// Whether its first task creates a path of the host that is missing.
    pub fn creates_path(&self) -> bool {
        self.options.get("o").is_some_and(|all| all.split(',').any(|it| it == "mkdir"))
    }

    /// Whether it is only a directory that an agent keeps. All others need the privilege `host-paths`.
    pub fn is_directory(&self) -> bool {
        self.storage() == Ok(Storage::Directory)
    }

    /// Whether every agent can use it. If not, its first use may bind it to one.
    pub fn is_shared(&self) -> bool {
        self.shared || matches!(self.storage(), Ok(Storage::Nfs { .. }))
    }

    /// Whether both mean the same data.
    pub fn has_storage_of(&self, other: &Self) -> bool {
        (&self.driver, &self.options, self.shared) == (&other.driver, &other.options, other.shared)
    }
}

fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

fn nfs<'a>(file_system: &'a str, device: &'a str, options: &'a str) -> Result<Storage<'a>, String> {
    let Some((host, _)) = device.split_once(":/").filter(|it| !it.0.starts_with(['-', '/'])) else {
        return Err("device: write it as :/PATH or HOST:/PATH".to_owned());
    };
    let names = || options.split_terminator(',').map(|it| it.split('=').next().unwrap_or_default());
    if host.is_empty() && !names().any(|it| it == "addr") {
        return Err("o: it needs addr=HOST".to_owned());
    }
    // They would make another operation of the mount.
    let is_operation = |it: &&str| {
        matches!(*it, "bind" | "rbind" | "move" | "remount" | "loop" | "bg" | "helper" | "uhelper")
            || it.to_ascii_lowercase().starts_with("x-")
    };
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "=,.:-_[]%".contains(it);
    match names().find(is_operation) {
        Some(name) => Err(format!("o: '{name:.80}' is no option of NFS")),
        None if options.chars().all(is_plain) => Ok(Storage::Nfs { file_system, device, options }),
        None => Err("o: write it as in addr=HOST,nfsvers=4".to_owned()),
    }
}

/// Checks the name of a volume. Docker's names are valid.
///
/// # Errors
/// The rule.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '_' | '.');
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(is_plain);
    is_valid.then_some(()).ok_or_else(|| {
        format!(
            "'{name:.140}' is no valid name: use up to {NAME_BYTES_MAX} letters, digits, '-', '_' and '.', \
             and begin with a letter or digit"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_mean_one_storage_or_are_refused() {
        let nfs = Storage::Nfs { file_system: "nfs", device: ":/a", options: "addr=h,nfsvers=4" };
        for (options, expected) in [
            ("", Ok(Storage::Directory)),
            ("type=none o=bind device=/srv", Ok(Storage::HostPath("/srv"))),
            ("type=nfs o=addr=h,nfsvers=4 device=:/a", Ok(nfs)),
            ("type=none o=bind device=srv", Err("absolute")),
            ("type=none o=bind device=/srv/../etc", Err("absolute")),
            ("type=none o=bind,ro device=/srv", Err("'ro'")),
            ("type=ext4 device=/dev/sda", Err("give type=nfs")),
            ("type=nfs device=:/a", Err("addr=HOST")),
            ("type=nfs o=addr=h device=/a", Err("HOST:/PATH")),
            ("type=nfs o=addr=h device=-o:/a", Err("HOST:/PATH")),
            ("type=nfs o=addr=h,bind device=:/a", Err("'bind'")),
            ("type=nfs o=addr=\"h device=:/a", Err("write it")),
            ("devise=/a", Err("device")),
            ("o=a\nb", Err("control")),
        ] {
            let pairs = options.split(' ').filter_map(|it| it.split_once('='));
            let options = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let volume = Volume { options, ..Volume::default() };
            match (volume.storage(), expected) {
                (Err(found), Err(part)) => assert!(found.contains(part), "{found}"),
                (found, expected) => assert_eq!(found.ok(), expected.ok(), "{volume:?}"),
            }
        }
    }
}
