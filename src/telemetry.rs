//! Logging: one line per event on standard error, filtered by `MEROS_LOG`, and optionally in a file. Operators can
//! raise the level for a while (SET_LOGGING_LEVEL).

use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::Mutex;

use meros_runtime::logging;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, fmt, reload};

use crate::log_file::LogFile;
use crate::log_line::OneLine;

/// The default level of a role.
pub(crate) const ROLE: &str = "info";
/// The default level of `meros dev`, which prints its progress itself.
pub(crate) const DEV: &str = "warn";

/// The Docker client logs whole requests at debug level, and the environments of tasks may hold secrets. It logs only
/// if `MEROS_LOG` names it.
const WITHOUT_REQUESTS: &str = "bollard=off";

/// The size at which a log file is rotated.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Files of the log. Names are Mesos's.
#[derive(Debug, Clone, Default, clap::Args)]
#[group(id = "log")]
#[command(next_help_heading = "Log")]
pub(crate) struct Flags {
    /// Write the log to a file in this directory, too. It is rotated at 64 MB, and four older files are kept. Over
    /// HTTP it is at `/files/read?path=/master/log`, or `/slave/log`.
    #[arg(long, env = "MEROS_LOG_DIR", value_name = "DIR")]
    log_dir: Option<PathBuf>,

    /// The log file that another program writes standard error to. It is then the one that is shown over HTTP.
    #[arg(long, env = "MEROS_EXTERNAL_LOG_FILE", value_name = "PATH")]
    external_log_file: Option<PathBuf>,
}

impl Flags {
    /// Opens the log file of a role, and registers the one that can be read over HTTP.
    ///
    /// # Errors
    /// The file can't be written; the text is for the operator.
    pub(crate) fn open(&self, role: &str) -> Result<Option<LogFile>, String> {
        let own =
            self.log_dir.as_ref().map(|directory| directory.join(format!("meros-{role}.log")));
        let open = |path: PathBuf| {
            let opened = LogFile::open(path.clone(), FILE_BYTES_MAX);
            opened.map_err(|error| format!("--log-dir: write {}: {error}", path.display()))
        };
        let file = own.clone().map(open).transpose()?;
        let given = [("log_dir", &self.log_dir), ("external_log_file", &self.external_log_file)];
        let given = given.into_iter().filter_map(|(name, path)| {
            path.as_ref().map(|path| (name, path.display().to_string()))
        });
        logging::show(logging::Shown {
            file: self.external_log_file.clone().or(own),
            flags: given.collect(),
        });
        Ok(file)
    }
}

/// Starts logging with the filter in `MEROS_LOG` (`debug`, `meros_master=trace,info` ...), or with `default`.
pub(crate) fn start(default: &str, file: Option<LogFile>) {
    let chosen = std::env::var("MEROS_LOG").ok().filter(|chosen| !chosen.trim().is_empty());
    let (filter, invalid) = match chosen.map(|chosen| filter(&chosen)).transpose() {
        Ok(filter) => (filter, None),
        Err(error) => (None, Some(error)),
    };
    let filter = filter.unwrap_or_else(|| EnvFilter::new(default));
    let as_started = filter.to_string();
    let (filter, adjusted) = reload::Layer::new(filter);
    logging::adjust_by(move |level| {
        let more = match level {
            0 => String::new(),
            1 => ",meros=debug".to_owned(),
            _ => ",meros=trace".to_owned(),
        };
        // It fails only after the subscriber is gone, at the end of the process.
        let _ = adjusted.reload(EnvFilter::new(format!("{as_started}{more}")));
    });
    let lines = fmt::layer()
        .fmt_fields(OneLine)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false);
    let file = file.map(|file| {
        fmt::layer()
            .fmt_fields(OneLine)
            .with_writer(Mutex::new(file))
            .with_ansi(false)
            .with_target(false)
    });
    tracing_subscriber::registry().with(filter).with(lines).with(file).init();
    if let Some(error) = invalid {
        tracing::warn!("MEROS_LOG is ignored: {error}");
    }
}

/// Adds to what was chosen. Of two directives for one target, the later holds.
fn filter(chosen: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::try_new(format!("{WITHOUT_REQUESTS},{chosen}"))
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn requests_to_docker_are_logged_only_if_they_are_asked_for_by_name() {
        for (chosen, of_docker, of_agent) in [
            ("debug", false, true),
            ("trace", false, true),
            ("info,meros_agent=debug", false, true),
            ("info", false, false),
            ("info,bollard=debug", true, false),
        ] {
            let filter = filter(chosen).expect("valid directives");
            let subscriber = tracing_subscriber::registry().with(filter);
            let found = tracing::subscriber::with_default(subscriber, || {
                (
                    tracing::enabled!(target: "bollard::docker", Level::DEBUG),
                    tracing::enabled!(target: "meros_agent::run", Level::DEBUG),
                )
            });
            assert_eq!(found, (of_docker, of_agent), "{chosen}");
        }
    }
}
