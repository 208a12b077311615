//! What only the program `git` can tell about a [`Selection`](crate::Selection).

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files in `folder` that Git has although a pattern ignores them. None without Git.
pub fn tracked(folder: &Path) -> Vec<PathBuf> {
    // A checkout's settings could name a program for that.
    let line = [
        "-c",
        "core.fsmonitor=false",
        "ls-files",
        "-z",
        "--cached",
        "--ignored",
        "--exclude-standard",
    ];
    let listed = Command::new("git").args(line).current_dir(folder).output();
    let listed = listed.map(|it| it.stdout).unwrap_or_default();
    let names = listed.split(|byte| *byte == 0).filter(|it| !it.is_empty());
    names.map(|it| folder.join(OsStr::from_bytes(it))).collect()
}

/// What Git ignores in all repositories of this user, who may rely on it for files with passwords.
pub fn own_ignore_file() -> Option<PathBuf> {
    let line = ["config", "--global", "--includes", "--path", "--get", "core.excludesFile"];
    let printed = Command::new("git").args(line).output().ok()?.stdout;
    let named = String::from_utf8_lossy(&printed).trim_end().to_owned();
    if !named.is_empty() {
        return Some(named.into());
    }
    let settings = std::env::var_os("XDG_CONFIG_HOME").filter(|it| !it.is_empty());
    let settings =
        settings.map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".config")));
    Some(settings?.join("git/ignore"))
}
