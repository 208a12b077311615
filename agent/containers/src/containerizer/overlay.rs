//! The directories and options of overlay mounts. Blocks.

use std::ffi::CString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use meros_launcher::setup::SetupStep;

/// Takes a container's changes, and is the mount point too.
pub(super) const UPPER: &str = "root";
/// Relative to the store's layers: the lowest layer of every container, with the usual mount points.
/// Creating them for each container would take longer than its mounts.
pub(super) const SCAFFOLD: &str = "../scaffold";

/// Whether the next container gets what one has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Changes {
    Discarded,
    Kept,
}

pub(super) fn make_scaffold(layers: &Path, sandbox: &Path, owner: Option<u32>) -> io::Result<()> {
    let root = layers.join(SCAFFOLD);
    let sandbox = sandbox.strip_prefix("/").unwrap_or(sandbox);
    for path in
        ["dev", "etc", "proc", "sys", "tmp"].map(Path::new).into_iter().chain(sandbox.ancestors())
    {
        make_directory(&root.join(path), if path == "tmp" { 0o1777 } else { 0o755 })?;
        chown(root.join(path), owner, owner)?;
    }
    let mounts = root.join("etc/mtab");
    if !mounts.is_symlink() {
        symlink("/proc/mounts", mounts)?;
    }
    let files = ["etc/hosts", "etc/hostname", "etc/resolv.conf"].map(|file| root.join(file));
    files.iter().filter(|file| !file.exists()).try_for_each(|file| File::create(file).map(drop))
}

/// `lower` are directories in `layers`, lowest first.
pub(super) fn prepare(
    layers: &Path,
    lower: &[PathBuf],
    directory: &Path,
    changes: Changes,
) -> io::Result<SetupStep> {
    let (upper, work) = (directory.join(UPPER), directory.join("work"));
    ensure_directory(&upper)?;
    fs::create_dir_all(&work)?;
    let names = lower.iter().rev().filter_map(|layer| layer.file_name()?.to_str());
    let lower = names.chain([SCAFFOLD]).collect::<Vec<_>>().join(":");
    let escape = |path: &Path| path.to_string_lossy().replace('\\', "\\\\").replace(',', "\\,");
    let rootless = if rustix::process::geteuid().is_root() { "" } else { "userxattr," };
    // Without `volatile`, the end of each container would sync the whole disk. With it, `fsync` does nothing.
    let volatile = if changes == Changes::Kept { "" } else { "volatile," };
    let options = format!(
        "{volatile}{rootless}upperdir={},workdir={},lowerdir={lower}",
        escape(&upper),
        escape(&work)
    );
    if options.len() >= rustix::param::page_size() {
        return Err(io::Error::other("the work directory's path is too long for so many layers"));
    }
    let path = |path: &Path| CString::new(path.as_os_str().as_bytes());
    Ok(SetupStep::Overlay {
        layers: path(layers)?,
        target: path(&upper)?,
        options: CString::new(options)?,
    })
}

pub(super) fn ensure_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() { Ok(()) } else { make_directory(path, 0o755) }
}

/// Whatever the agent's umask is.
fn make_directory(path: &Path, mode: u32) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}
