//! Opens a path without leaving a directory.

use std::fs::File;
use std::path::Path;

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

/// Opens `below` in `directory`. Fails with `EXDEV` if it leads outside.
///
/// The kernel refuses every absolute link, also one that ends inside. Such a path is resolved here
/// and opened under the same restriction, so a link that is replaced in between can't lead outside.
pub(super) fn open_beneath(directory: &Path, below: &str, flags: OFlags) -> Result<File, Errno> {
    let root = rustix::fs::open(
        directory,
        OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    let confined = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
    let open = |path: &Path| {
        rustix::fs::openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), confined)
            .map(File::from)
    };
    let resolve = || {
        let target = directory.join(below).canonicalize().ok()?;
        Some(Path::new(".").join(target.strip_prefix(directory.canonicalize().ok()?).ok()?))
    };
    match open(Path::new(below)) {
        Err(Errno::XDEV) => open(&resolve().ok_or(Errno::XDEV)?),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absolute_link_is_followed_only_if_it_ends_inside() {
        let dir = tempfile::tempdir().unwrap();
        let sandbox = dir.path().join("sandbox");
        std::fs::create_dir(&sandbox).unwrap();
        for (link, target, error) in
            [("in", "sandbox/log", None), ("out", "secret", Some(Errno::XDEV))]
        {
            std::fs::write(dir.path().join(target), "").unwrap();
            std::os::unix::fs::symlink(dir.path().join(target), sandbox.join(link)).unwrap();
            assert_eq!(open_beneath(&sandbox, link, OFlags::RDONLY).err(), error);
        }
    }
}
