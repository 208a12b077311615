//! What an operator decides of fetching.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_agent_base::flag_value::{ConfigError, size, span};
use meros_proto::{sizes, spans};

/// What the agent does with the URIs of commands. Names are Mesos's.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "fetcher")]
#[command(next_help_heading = "Fetching")]
pub struct Flags {
    /// Where URIs begin that are relative paths on this host; without it they are refused.
    #[arg(long, env = "MEROS_FRAMEWORKS_HOME", value_name = "DIR")]
    pub frameworks_home: Option<PathBuf>,

    /// How much of what was fetched with `cache` is kept for the next who wants it, as `2GB`.
    #[arg(long, env = "MEROS_FETCHER_CACHE_SIZE", value_name = "BYTES", default_value = "2GB",
          value_parser = size)]
    pub fetcher_cache_size: u64,

    /// Where the cache of what was fetched is, in a directory for each agent [default: in the work
    /// directory].
    #[arg(long, env = "MEROS_FETCHER_CACHE_DIR", value_name = "DIR")]
    pub fetcher_cache_dir: Option<PathBuf>,

    /// How long a server that something is fetched from may say nothing, as `1mins`.
    #[arg(long, env = "MEROS_FETCHER_STALL_TIMEOUT", default_value = "1mins")]
    pub fetcher_stall_timeout: String,

    /// Servers on the cluster's hosts from which the tasks of all namespaces may fetch.
    #[arg(long, env = "MEROS_SHARED_SERVERS", value_name = "HOST:PORT[,...]", value_delimiter = ',',
          value_parser = server)]
    pub shared_servers: Vec<String>,
}

fn server(text: &str) -> Result<String, &'static str> {
    let has_port = text.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok());
    let is_valid = has_port && !text.contains('/');
    is_valid.then(|| text.to_ascii_lowercase()).ok_or("write it as HOST:PORT")
}

/// The same, checked.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Where relative paths begin.
    pub frameworks_home: Option<PathBuf>,
    /// Where the cache is, beside those of other agents; `None`: in the work directory.
    pub cache_dir: Option<PathBuf>,
    /// How many bytes it may hold.
    pub cache_bytes: u64,
    /// A server may say nothing for so long.
    pub stall_timeout: Duration,
    /// Confined tasks may fetch from these, as `host:port`.
    pub shared_servers: Vec<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            frameworks_home: None,
            cache_dir: None,
            cache_bytes: 2 << 30,
            stall_timeout: Duration::from_secs(60),
            shared_servers: Vec::new(),
        }
    }
}

impl TryFrom<Flags> for Settings {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        Ok(Self {
            frameworks_home: flags.frameworks_home,
            cache_dir: flags.fetcher_cache_dir,
            shared_servers: flags.shared_servers,
            cache_bytes: flags.fetcher_cache_size,
            stall_timeout: span("fetcher-stall-timeout", &flags.fetcher_stall_timeout)?,
        })
    }
}

impl Settings {
    /// The directory of this agent's cache: nobody else's, since it is emptied when the agent starts.
    pub(super) fn cache_of(&self, work_dir: &Path) -> PathBuf {
        match &self.cache_dir {
            None => work_dir.join("fetched"),
            Some(shared) => {
                let name = work_dir.to_string_lossy().trim_matches('/').replace('/', "-");
                shared.join(format!("meros-{name}"))
            }
        }
    }

    /// The flags in effect, for `/flags`.
    pub fn in_effect(&self) -> [(&'static str, String); 4] {
        let path = |path: &Option<PathBuf>| {
            path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
        };
        [
            ("fetcher_cache_dir", path(&self.cache_dir)),
            ("fetcher_cache_size", sizes::text(self.cache_bytes)),
            ("fetcher_stall_timeout", spans::text(self.stall_timeout)),
            ("frameworks_home", path(&self.frameworks_home)),
        ]
    }
}
