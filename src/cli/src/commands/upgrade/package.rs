//! The file of `--package`.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use bytes::Bytes;
use meros_api::upgrades::PACKAGE_BYTES_MAX;
use meros_cli_shared::failure::Failure;
use ring::digest::{SHA256, digest};

pub(super) struct PackageFile {
    /// Without its folder.
    pub(super) name: String,
    pub(super) bytes: Bytes,
    pub(super) sha256: String,
}

impl PackageFile {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let bytes = read_package(path)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, sha256: sha256(&bytes), bytes: bytes.into() })
    }
}

pub fn read_package(path: &Path) -> Result<Vec<u8>, Failure> {
    let failed = |why: String| Failure::new(format!("--package {}: {why}", path.display()));
    let mut bytes = Vec::new();
    // A pipe has no size, so the reading has a limit too.
    let read = |file: File| match usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX) {
        size if size > PACKAGE_BYTES_MAX => Ok(size),
        _ => file.take(PACKAGE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes),
    };
    match File::open(path).and_then(read).map_err(|error| failed(error.to_string()))? {
        0 => Err(failed("it is empty".to_owned())),
        1..=PACKAGE_BYTES_MAX => Ok(bytes),
        _ => Err(failed(format!("it has over {} MiB", PACKAGE_BYTES_MAX >> 20))),
    }
}

/// As `sha256sum` prints it.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_package_that_is_empty_or_too_large_is_refused() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        assert!(read_package(file.path()).unwrap_err().what().ends_with("it is empty"));
        file.write_all(b"package").unwrap();
        assert_eq!(read_package(file.path()).unwrap(), b"package");
        file.as_file().set_len(PACKAGE_BYTES_MAX as u64 + 1).unwrap();
        assert!(read_package(file.path()).unwrap_err().what().ends_with("it has over 512 MiB"));
    }
}
