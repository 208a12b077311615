//! A master's blobs in a backup, as a folder of files that are named by their digests. All calls block.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use meros_runtime::private;

use crate::Digest;
use crate::files::Files;
use crate::partial::Partial;

/// Makes `folder`, on the file system of `work_dir`, with a hard link to each blob.
pub fn link_all(work_dir: &Path, folder: &Path) -> io::Result<()> {
    let files = Files::new(work_dir);
    private::make_folder(folder)?;
    files.whole().try_for_each(|(digest, _)| {
        match fs::hard_link(files.path_of(&digest), folder.join(digest.digits())) {
            // It was collected meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            linked => linked,
        }
    })
}

/// Gives a master that isn't running one file of such a folder, unless that is damaged.
pub fn restore(work_dir: &Path, name: &str, mut saved: File) -> io::Result<()> {
    let digest = Digest::named(name).ok_or_else(|| io::Error::other("its name is no digest"))?;
    let files = Files::new(work_dir);
    files.make_folders()?;
    let copy = files.temporary()?;
    io::copy(&mut saved, &mut private::options().write(true).create_new(true).open(&copy)?)?;
    let mut partial = Partial::open(&files, &copy)?;
    partial.verify(&digest).map_err(io::Error::other)?;
    partial.place(&files)
}
