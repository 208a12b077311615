//! Where CNI's files are. The names of the directories are Mesos's.

use std::path::PathBuf;
use std::time::Duration;

use meros_proto::spans;

const PLUGINS_DIRS: [&str; 3] = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];
const TIMEOUT: Duration = Duration::from_secs(60);

/// The CNI networks of the built-in runtime.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct CniFlags {
    /// A directory with a .conf or .conflist file for each CNI network.
    #[arg(long, env = "MEROS_NETWORK_CNI_CONFIG_DIR", value_name = "PATH")]
    pub network_cni_config_dir: Option<PathBuf>,

    /// The directories with CNI plugins [default: /opt/cni/bin:/usr/lib/cni:/usr/libexec/cni].
    #[arg(long, env = "MEROS_NETWORK_CNI_PLUGINS_DIR", value_name = "PATH[:...]")]
    pub network_cni_plugins_dir: Option<String>,

    /// How long one call of a CNI plugin may take [default: 1mins].
    #[arg(long, env = "MEROS_NETWORK_CNI_TIMEOUT", value_name = "SPAN", value_parser = timeout)]
    pub network_cni_timeout: Option<Duration>,
}

impl CniFlags {
    /// Separated by colons, as in `CNI_PATH`.
    pub(super) fn plugins_dirs(&self) -> String {
        self.network_cni_plugins_dir.clone().unwrap_or_else(|| PLUGINS_DIRS.join(":"))
    }

    pub(super) fn timeout(&self) -> Duration {
        self.network_cni_timeout.unwrap_or(TIMEOUT)
    }
}

fn timeout(text: &str) -> Result<Duration, String> {
    let span = spans::parse_typed(text).map_err(|error| error.to_string())?;
    Some(span).filter(|it| it.as_secs() > 0).ok_or_else(|| "must be at least 1secs".into())
}
