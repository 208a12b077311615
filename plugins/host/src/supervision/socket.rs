//! The socket on which a program listens.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

use super::program::resolve_trusted;

const NAME: &str = "socket";
/// `sun_path` has 108 bytes.
const PATH_BYTES_MAX: usize = 100;

/// It is in a folder that no other user can change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Socket {
    folder: PathBuf,
    name: OsString,
}

impl Socket {
    pub(super) fn in_folder(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), name: NAME.into() }
    }

    /// The socket of a program that something else runs. `entry` may be a link, whose target need not exist yet.
    pub(super) fn at(entry: &Path) -> Self {
        let target = entry.read_link().map(|it| entry.with_file_name("").join(it));
        let target = target.as_deref().unwrap_or(entry);
        let name = target.file_name().unwrap_or_default().to_owned();
        Self { folder: target.parent().unwrap_or(target).to_owned(), name }
    }

    /// Checks that no other user can put a socket in its place.
    pub(super) fn check_folder(&self) -> Result<(), String> {
        resolve_trusted(&self.folder).map(drop)
    }

    /// Opens a connection, however long the path is.
    ///
    /// # Errors
    /// Nothing listens.
    pub async fn connect(&self) -> io::Result<UnixStream> {
        let folder = File::open(&self.folder)?;
        let short = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
        UnixStream::connect(short.join(&self.name)).await
    }

    pub(super) fn path(&self) -> PathBuf {
        self.folder.join(&self.name)
    }

    /// Relative to the program's working directory if the absolute path is too long to bind.
    pub(super) fn path_for_program(&self) -> PathBuf {
        let absolute = self.path();
        let fits = absolute.as_os_str().len() <= PATH_BYTES_MAX;
        if fits { absolute } else { Path::new("..").join(NAME) }
    }
}
