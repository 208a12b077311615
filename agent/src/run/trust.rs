//! The agent's certificate and masters, and the tokens of its executors.

use meros_access::Tokens;
use meros_agent_base::flag_value::bad;
use meros_agent_base::work_dir;
use meros_plugin_api::Plugins;
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::TlsMode;
use meros_runtime::tls::membership::Membership;
use meros_runtime::work_dir::WorkDir;

use crate::api::tokenless::Tokenless;
use crate::config::Config;
use crate::error::RunError;
use crate::link::Masters;
use crate::log::AgentLog;

pub(super) async fn join(config: &Config, work_dir: &WorkDir) -> Result<Membership, RunError> {
    let identity = work_dir.file(work_dir::IDENTITY);
    let join = config.join.as_ref().filter(|_| !config.cleans_up());
    let membership = Membership::open(&identity, Party::Agent, join, Vec::new()).await?;
    if config.tls != TlsMode::Off && membership.identity().is_none() && !config.cleans_up() {
        return Err(bad("tls", "the agent has no certificate: it needs --join").into());
    }
    Ok(membership)
}

/// Under `--access cluster`, executors need tokens. Returns those that are too old to have one.
pub(super) fn require_tokens(
    config: &Config,
    plugins: &mut Plugins,
    work_dir: &WorkDir,
    log: &AgentLog,
) -> Result<Tokenless, RunError> {
    if !config.guard.is_cluster() || plugins.secret_generator.is_some() {
        return Ok(Tokenless::default());
    }
    let path = work_dir.file(work_dir::EXECUTORS_KEY);
    let (noted, present) = (work_dir.file(work_dir::TOKENLESS_EXECUTORS), log.present());
    let mut require = || {
        if !path.exists() {
            Tokenless::note(&noted, &present)?;
        }
        Tokens::require(plugins, &path).and_then(|()| Tokenless::read(&noted, &present))
    };
    require().map_err(|error| RunError::ExecutorsKey { path, error })
}

/// Only an agent with a certificate remembers where its masters were.
pub(super) fn masters(config: &Config, work_dir: &WorkDir, membership: &Membership) -> Masters {
    match membership.identities().borrow().is_some() {
        true => Masters::kept_in(config.masters.clone(), work_dir.file(work_dir::MASTERS)),
        false => Masters::new(config.masters.clone()),
    }
}

/// Where the certificate is renewed.
pub(super) fn latest_masters(
    config: &Config,
    work_dir: &WorkDir,
) -> impl Fn() -> Vec<String> + use<> {
    let (given, file) = (config.masters.clone(), work_dir.file(work_dir::MASTERS));
    move || Masters::kept_in(given.clone(), file.clone()).all().cloned().collect()
}
