//! The keys that a master keeps outside of its logs: the files in the folder `keys` of its work directory.

use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use meros_master_secrets::are_keys_intact;
use meros_runtime::{private, whole_file};

const FOLDER: &str = "keys";
/// The file with the keys of the secrets.
const SECRETS: &str = "secrets";

/// The name of each file, followed by its content.
pub(super) fn read(work_dir: &Path) -> io::Result<Vec<Bytes>> {
    let entries = match fs::read_dir(work_dir.join(FOLDER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut parts = Vec::new();
    for entry in entries {
        let entry = entry?;
        if let Some(name) = entry.file_name().to_str().filter(|name| is_name(name)) {
            let content = fs::read(entry.path())?;
            if name == SECRETS && !are_keys_intact(&content) {
                return Err(io::Error::other(format!(
                    "{} is damaged: `meros secret rotate-key` writes it anew from the master's memory",
                    entry.path().display()
                )));
            }
            parts.extend([name.to_owned().into(), content.into()]);
        }
    }
    Ok(parts)
}

/// The inverse of [`read`].
pub(super) fn write(work_dir: &Path, parts: &[&[u8]]) -> io::Result<()> {
    for [name, content] in parts.as_chunks().0 {
        let name = str::from_utf8(name).ok().filter(|name| is_name(name));
        let path = work_dir.join(FOLDER).join(name.ok_or(io::ErrorKind::InvalidFilename)?);
        private::make_folder(&work_dir.join(FOLDER))?;
        whole_file::replace(&path, content, 0o600)?;
    }
    Ok(())
}

/// Not a path, and not a file that is being written.
fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains('/') && !name.ends_with(".new")
}
