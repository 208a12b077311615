//! Where a role looks for plugins.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::supervision::Folder;

const DEFAULT: &str = "/etc/meros/plugins";

/// The flag that all roles have.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "plugins")]
#[command(next_help_heading = "Plugins")]
pub struct Flags {
    /// Run the programs in its folders `task`, `csi`, `secrets` and `admission` as plugins. Default: /etc/meros/plugins
    #[arg(long, env = "MEROS_PLUGINS_DIR", value_name = "DIR")]
    plugins_dir: Option<PathBuf>,
}

/// A directory with a folder for each point.
#[derive(Debug, Clone)]
pub struct Directory {
    path: PathBuf,
    /// Whether its absence is a fault.
    is_required: bool,
}

impl Flags {
    /// The named directory, or the default.
    ///
    /// # Errors
    /// As [`Directory::named`].
    pub fn directory(&self) -> Result<Option<Directory>, String> {
        if let Some(named) = &self.plugins_dir {
            return Directory::named(named).map(Some);
        }
        // Earlier releases ran with a closed /etc/meros.
        if std::fs::symlink_metadata(DEFAULT).is_err_and(|it| it.kind() != ErrorKind::NotFound) {
            warn!("no plugins run, because this user can't look for {DEFAULT}");
            return Ok(None);
        }
        Ok(Some(Directory { path: DEFAULT.into(), is_required: false }))
    }
}

impl Directory {
    /// One of its folders, with programs of any name.
    pub fn folder(&self, name: &str) -> Folder {
        let (path, needs_parent) = (self.path.join(name), self.is_required);
        Folder { path, needs_parent, has_sockets: false, check_name: |_| Ok(()) }
    }

    /// One that the operator has named.
    ///
    /// # Errors
    /// It can't be read, in a line for the operator.
    pub fn named(path: &Path) -> Result<Self, String> {
        let absolute = std::fs::read_dir(path).and_then(|_| std::path::absolute(path));
        let path =
            absolute.map_err(|error| format!("--plugins-dir {}: {error}", path.display()))?;
        Ok(Self { path, is_required: true })
    }
}
