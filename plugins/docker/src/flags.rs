//! The command line of the Docker runtime. Names are Mesos's where it has one.

use std::fmt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meros_images::Keychain;
use meros_plugin_api::container_runtime::RuntimeFactory;
use meros_proto::spans;

use crate::runtime::Factory;
use crate::settings::{Forbidden, Settings};

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// How containers of type `DOCKER` are run.
#[derive(Clone, clap::Args)]
#[group(id = "docker")]
#[command(next_help_heading = "Docker")]
pub struct Flags {
    /// The Docker daemon's socket [default: DOCKER_HOST if that is a unix socket, or /var/run/docker.sock].
    #[arg(long, env = "MEROS_DOCKER_SOCKET", value_name = "PATH")]
    pub docker_socket: Option<PathBuf>,

    /// Credentials for registries, in the format of Docker's config.json: the JSON itself, or the path of a file, which is read at each pull.
    #[arg(long, env = "MEROS_DOCKER_CONFIG", value_name = "JSON|PATH", hide_env_values = true)]
    pub docker_config: Option<String>,

    /// The least time from SIGTERM to SIGKILL when a container is stopped.
    #[arg(long, env = "MEROS_DOCKER_STOP_TIMEOUT", value_name = "DURATION", default_value = "0ns",
          value_parser = spans::parse_typed)]
    pub docker_stop_timeout: Duration,

    /// How long an ended container is kept, for `docker inspect` and `docker logs`. 0secs removes it at once.
    #[arg(long, env = "MEROS_DOCKER_REMOVE_DELAY", value_name = "DURATION", default_value = "6hrs",
          value_parser = spans::parse_typed)]
    pub docker_remove_delay: Duration,

    /// Kill containers of this agent that it no longer knows. Those of other agents are never touched.
    #[arg(long, env = "MEROS_DOCKER_KILL_ORPHANS", value_name = "BOOL", default_value_t = true,
          default_missing_value = "true", num_args = 0..=1, require_equals = true,
          action = clap::ArgAction::Set)]
    pub docker_kill_orphans: bool,

    /// Accepted and not used: containers need no executor, so there is none to run in an image.
    #[arg(long, env = "MEROS_DOCKER_MESOS_IMAGE", value_name = "IMAGE")]
    pub docker_mesos_image: Option<String>,

    /// What containers may not have, whether by their fields or by `parameters`.
    #[arg(
        long,
        env = "MEROS_DOCKER_FORBID",
        value_name = "WHAT[,WHAT...]",
        value_enum,
        value_delimiter = ','
    )]
    pub docker_forbid: Vec<Forbidden>,

    /// How long a new container waits for a daemon that doesn't answer before its launch fails.
    #[arg(long, env = "MEROS_DOCKER_DAEMON_TIMEOUT", value_name = "DURATION", default_value = "1mins",
          value_parser = spans::parse_typed)]
    pub docker_daemon_timeout: Duration,

    /// The agent's settings for registries, with which it pulls the images of confined tasks for the daemon.
    #[arg(skip)]
    pub registries: meros_images::Settings,
}

impl Flags {
    /// Makes the factory that an agent takes its runtime from.
    ///
    /// # Errors
    /// A flag's value is wrong; the text is for the operator.
    pub fn factory(&self) -> Result<Arc<dyn RuntimeFactory>, String> {
        Ok(Arc::new(Factory { settings: self.settings()?, is_standby: false }))
    }

    /// The same for a host that seems to have no daemon: see [`RuntimeFactory::is_standby`].
    ///
    /// # Errors
    /// As for [`Flags::factory`].
    pub fn standby_factory(&self) -> Result<Arc<dyn RuntimeFactory>, String> {
        Ok(Arc::new(Factory { settings: self.settings()?, is_standby: true }))
    }

    fn settings(&self) -> Result<Settings, String> {
        let config = self.docker_config.as_deref().map(Keychain::from_flag).transpose();
        let keychain = config.map_err(|reason| format!("--docker-config: {reason}"))?;
        Ok(Settings {
            socket: self.socket(),
            registries: meros_images::Settings {
                keychain: keychain.unwrap_or_default(),
                ..self.registries.clone()
            },
            stop_timeout: self.docker_stop_timeout,
            remove_delay: self.docker_remove_delay,
            kill_orphans: self.docker_kill_orphans,
            forbidden: self.docker_forbid.clone(),
            daemon_timeout: self.docker_daemon_timeout,
        })
    }

    /// The daemon's socket, whether or not it exists.
    pub fn socket(&self) -> PathBuf {
        self.socket_or(std::env::var("DOCKER_HOST").ok().as_deref())
    }

    fn socket_or(&self, docker_host: Option<&str>) -> PathBuf {
        let of_environment =
            || docker_host?.strip_prefix("unix://").filter(|path| !path.is_empty());
        match &self.docker_socket {
            Some(socket) => socket
                .strip_prefix("unix:")
                .map_or_else(|_| socket.clone(), |it| Path::new("/").join(it)),
            None => PathBuf::from(of_environment().unwrap_or(DEFAULT_SOCKET)),
        }
    }
}

/// Whether there is a socket at `path`. A daemon may not listen on it at the moment.
pub fn socket_exists(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_socket())
}

// `docker_config` may hold passwords.
impl fmt::Debug for Flags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flags")
            .field("docker_socket", &self.docker_socket)
            .field("docker_config", &self.docker_config.as_ref().map(|_| "(hidden)"))
            .field("docker_stop_timeout", &self.docker_stop_timeout)
            .field("docker_remove_delay", &self.docker_remove_delay)
            .field("docker_kill_orphans", &self.docker_kill_orphans)
            .field("docker_mesos_image", &self.docker_mesos_image)
            .field("docker_forbid", &self.docker_forbid)
            .field("docker_daemon_timeout", &self.docker_daemon_timeout)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn parse(line: &str) -> Result<Flags, clap::Error> {
        let words = std::iter::once("agent").chain(line.split_whitespace());
        Line::try_parse_from(words).map(|line| line.flags)
    }

    #[test]
    fn flags_have_the_defaults_of_mesos() {
        let flags = parse("").expect("no flag is required");
        assert_eq!(flags.docker_remove_delay, Duration::from_secs(6 * 3600));
        assert_eq!(flags.docker_stop_timeout, Duration::ZERO);
        assert!(flags.docker_kill_orphans);
        assert!(flags.docker_forbid.is_empty());
    }

    #[test]
    fn the_socket_comes_from_the_flag_then_docker_host_then_the_default() {
        let (plain, given) = ("", "--docker-socket=/run/d.sock");
        for (line, docker_host, socket) in [
            (plain, None, "/var/run/docker.sock"),
            (plain, Some("unix:///run/other.sock"), "/run/other.sock"),
            (plain, Some("tcp://10.0.0.1:2375"), "/var/run/docker.sock"),
            (plain, Some("unix://"), "/var/run/docker.sock"),
            (given, Some("unix:///run/other.sock"), "/run/d.sock"),
            ("--docker-socket=unix:///run/d.sock", None, "/run/d.sock"),
        ] {
            let flags = parse(line).expect(line);
            assert_eq!(flags.socket_or(docker_host), Path::new(socket), "{line} {docker_host:?}");
        }
    }

    #[test]
    fn forbidden_things_are_a_list_of_known_names() {
        let flags = parse("--docker-forbid=privileged,host-volumes").expect("known names");
        assert_eq!(flags.docker_forbid, [Forbidden::Privileged, Forbidden::HostVolumes]);
        assert!(parse("--docker-forbid=privileged,fun").is_err());
    }

    #[test]
    fn credentials_are_not_in_the_debug_output() {
        let flags =
            parse(r#"--docker-config={"auths":{"r.io":{"auth":"c2VjcmV0"}}}"#).expect("a value");
        let shown = format!("{flags:?}");
        assert!(!shown.contains("c2VjcmV0") && shown.contains("(hidden)"), "{shown}");
    }
}
