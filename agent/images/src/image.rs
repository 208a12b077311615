//! An image in the store, and its users.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::digest::Digest;
use crate::layer::{LastLink, Merged};
use crate::manifest::{ImageConfig, ProcessConfig};
use crate::platform::Platform;

/// Of a layer's chain id, 104 bits name its directory: the options of a mount are limited to 4 KB.
const NAME_DIGITS: usize = 26;
const ACCOUNTS_BYTES_MAX: u64 = 1 << 20;

/// An unpacked image. The store keeps its layers while a reference to it exists.
#[derive(Debug)]
pub struct Image {
    /// The digest of its configuration.
    pub id: Digest,
    /// Its defaults for the container's process.
    pub process: ProcessConfig,
    /// Directories with a common parent, lowest first.
    pub layers: Vec<PathBuf>,
    /// What its configuration declares, which may be wrong.
    pub platform: Platform,
    /// The files of `/etc/passwd` and `/etc/group`, which every launch reads.
    accounts: OnceLock<[Option<PathBuf>; 2]>,
}

/// A user of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageUser {
    /// The user id.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// All groups.
    pub groups: Vec<u32>,
    /// The value of `HOME`.
    pub home: String,
}

impl Image {
    pub(crate) fn new(id: Digest, config: ImageConfig, layers: &Path) -> Self {
        let layers =
            config.chain_ids().iter().map(|id| layers.join(&id.hex()[..NAME_DIGITS])).collect();
        let (process, platform) = (config.config.unwrap_or_default(), config.platform);
        Self { id, process, layers, platform, accounts: OnceLock::new() }
    }

    /// Looks up `user[:group]`. Numbers need no entry. Blocks.
    ///
    /// # Errors
    /// The image has no such name.
    pub fn user(&self, text: &str) -> Result<ImageUser, String> {
        let [passwd, groups] = self.accounts();
        find_user(text, &passwd, &groups)
    }

    /// Looks up a group. A number needs no entry. Blocks.
    ///
    /// # Errors
    /// The image has no such name.
    pub fn group(&self, name: &str) -> Result<u32, String> {
        self.user(&format!(":{name}")).map(|user| user.gid)
    }

    /// The beginning of a file as text; empty if there is none. Follows links inside the image. Blocks.
    pub fn read(&self, path: &str) -> String {
        beginning_of(self.locate(path).as_deref())
    }

    /// The absolute paths of its `VOLUME`s without links, outer ones first. Files and the root are left out. Blocks.
    pub fn volumes(&self) -> std::collections::BTreeSet<PathBuf> {
        let root = Merged::new(self.layers.iter().map(PathBuf::as_path));
        let declared = self.process.volumes.iter().flatten().take(crate::KEPT_VOLUMES_MAX);
        declared
            .filter_map(|(path, _)| root.resolve(path.as_ref(), LastLink::Follow).ok())
            .filter(|it| {
                it.path.file_name().is_some() && it.found.as_ref().is_none_or(|it| it.1.is_dir())
            })
            .map(|it| Path::new("/").join(it.path))
            .collect()
    }

    /// Copies one of its directories into the empty `target`. Returns false if it has none at `path`. Blocks.
    pub(crate) fn copy_directory(&self, path: &Path, target: &Path) -> std::io::Result<bool> {
        Merged::new(self.layers.iter().map(PathBuf::as_path)).copy_directory(path, target)
    }

    fn accounts(&self) -> [String; 2] {
        let files =
            self.accounts.get_or_init(|| ["etc/passwd", "etc/group"].map(|it| self.locate(it)));
        files.each_ref().map(|file| beginning_of(file.as_deref()))
    }

    fn locate(&self, path: &str) -> Option<PathBuf> {
        let root = Merged::new(self.layers.iter().map(PathBuf::as_path));
        let (file, metadata) = root.resolve(path.as_ref(), LastLink::Follow).ok()?.found?;
        metadata.is_file().then_some(file)
    }
}

fn beginning_of(file: Option<&Path>) -> String {
    let mut bytes = Vec::new();
    if let Some(Ok(file)) = file.map(File::open) {
        // An unreadable file has no entries.
        let _ = file.take(ACCOUNTS_BYTES_MAX).read_to_end(&mut bytes);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Looks up `user[:group]` in the texts of an image's `/etc/passwd` and `/etc/group`.
///
/// # Errors
/// They have no such name.
pub fn find_user(text: &str, passwd: &str, group_file: &str) -> Result<ImageUser, String> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    // To the kernel, the highest number means "unchanged".
    let id = |text: &str| match text {
        "" | "root" => Some(0),
        _ => text.parse().ok().filter(|id| *id != u32::MAX),
    };
    let entry = rows(passwd, 6)
        .find(|row| row[0] == user || id(row[2]).is_some_and(|it| Some(it) == id(user)));
    let (name, uid, gid, home) =
        entry.map_or((user, user, "0", "/"), |row| (row[0], row[2], row[3], row[5]));
    let uid = id(uid).ok_or_else(|| format!("no such user in the image: {user:?}"))?;
    let gid = match group {
        "" => gid,
        _ => rows(group_file, 4).find(|row| row[0] == group).map_or(group, |row| row[2]),
    };
    let gid = id(gid).ok_or_else(|| format!("no such group in the image: {gid:?}"))?;
    let is_member =
        |row: &Vec<&str>| group.is_empty() && row[3].split_terminator(',').any(|it| it == name);
    let others = rows(group_file, 4).filter(is_member).filter_map(|row| id(row[2]));
    let groups = [gid].into_iter().chain(others.filter(|other| *other != gid)).collect();
    Ok(ImageUser { uid, gid, groups, home: home.to_owned() })
}

fn rows(file: &str, columns: usize) -> impl Iterator<Item = Vec<&str>> {
    file.lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .filter(move |row| row.len() >= columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_found_by_name_or_number() {
        let passwd = "root:x:0:0::/root:/bin/sh\nbroken\nweb:x:33:34::/srv:/bin/sh\n";
        for (text, expected) in [
            ("", "0 [0] /root"),
            ("web", "33 [34, 5] /srv"),
            ("33", "33 [34, 5] /srv"),
            ("web:logs", "33 [5] /srv"),
            ("77", "77 [0] /"),
            ("77:78", "77 [78] /"),
            ("ann", "no such user in the image: \"ann\""),
            ("4294967295", "no such user in the image: \"4294967295\""),
            ("web:x", "no such group in the image: \"x\""),
        ] {
            let found = find_user(text, passwd, "logs:x:5:db,web\nempty:x:6:\n");
            let found = found.map(|it| format!("{} {:?} {}", it.uid, it.groups, it.home));
            assert_eq!(found.unwrap_or_else(|error| error), expected);
        }
    }
}
