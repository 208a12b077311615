//! The socket on which a program listens.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

const NAME: &str = "socket";
/// `sun_path` has 108 bytes.
const PATH_BYTES_MAX: usize = 100;

/// It is in a folder that only the role's user can enter.
#[derive(Debug, Clone)]
pub struct Socket {
    folder: PathBuf,
}

impl Socket {
    pub(super) fn in_folder(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    /// Opens a connection, however long the path is.
    ///
    /// # Errors
    /// Nothing listens.
    pub async fn connect(&self) -> io::Result<UnixStream> {
        let folder = File::open(&self.folder)?;
        UnixStream::connect(format!("/proc/self/fd/{}/{NAME}", folder.as_raw_fd())).await
    }

    pub(super) fn path(&self) -> PathBuf {
        self.folder.join(NAME)
    }

    /// Relative to the program's working directory if the absolute path is too long to bind.
    pub(super) fn path_for_program(&self) -> PathBuf {
        let absolute = self.path();
        let fits = absolute.as_os_str().len() <= PATH_BYTES_MAX;
        if fits { absolute } else { Path::new("..").join(NAME) }
    }
}
