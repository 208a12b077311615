//! One role as a process: flags to config, then the role until a signal.

use std::fmt::Display;
use std::process::ExitCode;

use meros_cli::{EXIT_FAILED, fail};
use meros_plugin_api::Plugins;
use meros_proto::attributes::Attributes;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::log_file::LogFile;
use crate::{EXIT_NOT_STARTED, file_limit, signal, telemetry};

/// What was found in a role's command line and environment before it had a log.
pub(crate) struct Notes {
    pub(crate) infos: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// Runs a role to its end. `log` is the file of its log if it has one, `notes` are for it, `plugins` makes what
/// the role is run with, `B` is what the role says once it is bound.
pub(crate) fn run<F, C, B, E>(
    flags: F,
    log: Result<Option<LogFile>, String>,
    notes: &Notes,
    plugins: impl FnOnce() -> Result<Plugins, String>,
    role: impl AsyncFnOnce(C, Plugins, CancellationToken, oneshot::Sender<B>) -> Result<(), E>,
) -> ExitCode
where
    C: TryFrom<F, Error: Display>,
    E: Display,
{
    let log = match log {
        Ok(log) => log,
        Err(error) => return fail(EXIT_NOT_STARTED, error),
    };
    telemetry::start(telemetry::ROLE, log);
    for note in &notes.infos {
        info!("{note}");
    }
    for warning in &notes.warnings {
        warn!("{warning}");
    }
    file_limit::raise();
    meros_agent::launcher::take_short_turns();
    let config = match C::try_from(flags) {
        Ok(config) => config,
        Err(error) => return fail(EXIT_NOT_STARTED, error),
    };
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fail(EXIT_NOT_STARTED, error),
    };
    runtime.block_on(async {
        // In the runtime, because files are watched from now on.
        let plugins = match plugins() {
            Ok(plugins) => plugins,
            Err(error) => return fail(EXIT_NOT_STARTED, error),
        };
        let shutdown = match signal::shutdown() {
            Ok(shutdown) => shutdown,
            Err(error) => return fail(EXIT_NOT_STARTED, error),
        };
        let (ready, mut bound) = oneshot::channel();
        match role(config, plugins, shutdown, ready).await {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) if bound.try_recv().is_ok() => fail(EXIT_FAILED, error),
            Err(error) => fail(EXIT_NOT_STARTED, error),
        }
    })
}

/// An agent: SIGTERM leaves its tasks to the next one, SIGUSR1 ends them and leaves the cluster.
pub(crate) async fn agent(
    mut config: meros_agent::Config,
    node_role: Option<String>,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<meros_agent::Bound>,
) -> Result<(), String> {
    if let Some(role) = node_role {
        // Only this tells the hosts of `init` and `join` of all releases from others.
        config.keeps_id_after_reboot = true;
        config.upgrades_host = true;
        let mut all = config.attributes.to_protos();
        all.retain(|it| it.name() != "node.role");
        all.extend(
            Attributes::parse(&format!("node.role:{role}")).iter().flat_map(Attributes::to_protos),
        );
        config.attributes = Attributes::from_protos(&all).map_err(|error| error.to_string())?;
    }
    config.leave = signal::leave().map_err(|error| error.to_string())?;
    meros_agent::run(config, plugins, shutdown, ready).await.map_err(|error| error.to_string())
}
