//! Reads files that tasks name: small ones, and nothing that could block or never end.

use std::path::Path;

const BYTES_MAX: u64 = 1 << 20;

/// # Errors
/// It can't be read, is no file, or has more than 1 MB. The text has nothing of its contents.
pub fn read(path: &Path) -> Result<String, String> {
    let fail = |reason: &dyn std::fmt::Display| format!("read {}: {reason}", path.display());
    let metadata = std::fs::metadata(path).map_err(|error| fail(&error))?;
    if !metadata.is_file() {
        return Err(fail(&"it is not a file"));
    }
    if metadata.len() > BYTES_MAX {
        return Err(fail(&"it has more than 1 MB"));
    }
    let bytes = std::fs::read(path).map_err(|error| fail(&error))?;
    let text = meros_runtime::text_file::decode(&bytes).map_err(|error| fail(&error))?;
    Ok(text.into_owned())
}
