//! Turns runs of zeros into holes, which restic before 0.15 fills. Blocks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, fgetxattr};

const BLOCK_BYTES: u64 = 64 << 10;

/// Nothing else may change the directory meanwhile.
pub(super) fn punch_below(top: &Path) -> io::Result<()> {
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let (path, found) = entry.and_then(|it| Ok((it.path(), it.metadata()?)))?;
            if found.is_dir() {
                folders.push(path);
            } else if found.is_file()
                && found.len() >= BLOCK_BYTES
                && let Ok(file) = File::options().read(true).write(true).open(path)
            {
                punch(&file, &found)?;
            }
        }
    }
    Ok(())
}

fn punch(file: &File, found: &fs::Metadata) -> io::Result<()> {
    // A change takes away a program's privileges.
    if found.mode() & 0o6000 != 0 || fgetxattr(file, "security.capability", &mut [0; 64]).is_ok() {
        return Ok(());
    }
    let zeros = vec![0; BLOCK_BYTES as usize];
    let (mut block, flags) =
        (zeros.clone(), FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE);
    for at in (0..found.len() / BLOCK_BYTES).map(|it| it * BLOCK_BYTES) {
        file.read_exact_at(&mut block, at)?;
        // The file system may have no holes.
        if block == zeros && fallocate(file, flags, at, BLOCK_BYTES).is_err() {
            break;
        }
    }
    file.set_modified(found.modified()?)
}
