//! Checks the cluster, takes a backup, and orders one restart after the other.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use meros_api::masters::Masters;
use meros_api::upgrades::{Installation, PATH};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::is_outage;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::terminal::escape;
use meros_proto::versions;
use meros_runtime::clock::Clock;
use meros_runtime::whole_file;
use meros_sdk::http::{Method, StatusCode};

use super::checks::{require_all_masters, require_fit};
use super::hosts::{self, Host, Hosts, ManualHost};
use super::package::PackageFile;
use super::plan::{self, Step};
use super::{Flags, status};

const UPLOADS_AT_ONCE: usize = 4;
const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// How long agents may take to return after a restart that an interrupted or another command has ordered.
const RETURN_TIMEOUT: Duration = Duration::from_secs(10);
/// What a step may take besides its waits: the installation, and two stops that end in a kill.
const STEP_MARGIN: Duration = Duration::from_secs(300);

struct Rollout<'a> {
    master: &'a Api,
    flags: &'a Flags,
    package: Option<&'a PackageFile>,
    /// The release that all hosts will run.
    release: &'a str,
    hosts: &'a [Host],
}

pub(super) async fn run(master: &Api, flags: &Flags) -> Result<(), Failure> {
    if !flags.backup_dir.is_dir() {
        let what = format!("{} isn't a folder", flags.backup_dir.display());
        return Err(Failure::new(what).hint("--backup-dir names another one"));
    }
    let package = flags.package.as_deref().map(PackageFile::read).transpose()?;
    let package = package.as_ref();
    let Hosts { mut hosts, manual, absent } = read_hosts(master, flags).await?;
    for host in &manual {
        let checked = host.releases.iter().try_for_each(|release| versions::check_release(release));
        checked.map_err(|why| Failure::new(why).about(&host.name))?;
    }
    if let Some(package) = package {
        errln!(
            "checking {}, which has the SHA-256 digest {}",
            escape(&package.name),
            package.sha256
        );
        send_to_all(&mut hosts, package, flags.timeout).await?;
    } else if let Some(host) = plan::left_behind(&hosts).next() {
        return Err(Failure::new(format!(
            "an upgrade was interrupted before {} had installed its package",
            host.name()
        ))
        .hint("repeat it with its --package, or go back with the previous one"));
    }
    let program = plan::program_of(&hosts, package.is_some())?;
    if let Some(program) = program {
        require_fit(program, status::cluster_version(master).await?)?;
    }
    let release = plan::release_of(program);
    let steps = plan::steps(&hosts, release, package.is_some());
    // Unless a host has checked the package, nothing says which release it has.
    let is_unknown = package.is_some() && program.is_none();
    let (left, same): (Vec<_>, Vec<_>) =
        manual.iter().partition(|host| is_unknown || host.releases.iter().any(|it| it != release));
    let instructions = |hosts| plan::instructions(hosts, package.map(|it| &*it.name));
    if !steps.is_empty() || !left.is_empty() {
        back_up(master, &flags.backup_dir).await?;
    }
    if left.iter().any(|it| it.master.is_some()) {
        return Err(instructions(left));
    }
    let rollout = Rollout { master, flags, package, release, hosts: &hosts };
    for (number, step) in steps.iter().enumerate() {
        let (role, host) = (escape(step.role), escape(step.host.name()));
        errln!("[{}/{}] restarting {role} on {host}", number + 1, steps.len());
        with_progress("waiting for it", rollout.take(step)).await.map_err(|failure| {
            failure.about(step.host.name()).hint(
                "no further role was restarted. Repeat this command to go on, or go back with the previous \
                 release's --package",
            )
        })?;
    }
    if !left.is_empty() {
        return Err(instructions(left));
    }
    warn_of_others(&same, &absent);
    rollout.confirm().await
}

/// Fails if an agent is absent, unless `--force` is given, or a master that no agent can start.
async fn read_hosts(master: &Api, flags: &Flags) -> Result<Hosts, Failure> {
    // This reports a wrong address at once.
    master.get::<Masters>("/masters").await?;
    let read = async |needs_agents: bool| {
        let all = Hosts::read(master).await?;
        let masters = all.manual.iter().filter_map(|it| it.master.clone()).collect();
        require_all_masters(&Masters { masters, ..Masters::default() })?;
        match all.absent.first().filter(|_| needs_agents) {
            None => Ok(all),
            Some(agent) => Err(absence_of(agent)
                .hint("start it, `meros host remove` a lost host, or leave it out with --force")),
        }
    };
    match until(RETURN_TIMEOUT.min(flags.timeout), async || read(true).await).await {
        Err(_) if flags.force => read(false).await,
        read => read,
    }
}

/// No host installs the package before all have checked it.
async fn send_to_all(
    hosts: &mut [Host],
    package: &PackageFile,
    patience: Duration,
) -> Result<(), Failure> {
    let send = async |host: &mut Host| {
        let (began, mut has_warned) = (Instant::now(), false);
        loop {
            match host.send(package).await {
                Err(failure) if is_passing(&failure) && began.elapsed() < patience => {
                    if !failure.has_status(StatusCode::LOCKED)
                        && !std::mem::replace(&mut has_warned, true)
                    {
                        errln!(
                            "warning: sending it to {} again: {}",
                            escape(host.name()),
                            failure.what()
                        );
                    }
                    tokio::time::sleep(CHECK_INTERVAL).await;
                    // Another command may have sent it meanwhile.
                    if let Ok(Some(now)) = hosts::installation_of(&host.agent).await {
                        host.installation = now;
                    }
                }
                sent => {
                    let about = format!("{} on {}", package.name, host.name());
                    return sent.map_err(|failure| {
                        let hint = match is_passing(&failure) {
                            true => "no host has installed it. Repeat this command, on a slow network with a longer --timeout",
                            false => "no host has installed it",
                        };
                        failure.about(&about).hint(hint)
                    });
                }
            }
        }
    };
    stream::iter(hosts).map(send).buffer_unordered(UPLOADS_AT_ONCE).try_collect().await
}

/// Each backup has a name of its own, so that a repeated command keeps the one from before the first restart.
async fn back_up(master: &Api, folder: &Path) -> Result<(), Failure> {
    let backup = master.bytes(Method::POST, "/masters/backup?format=2").await?;
    master.print_warnings(&|_| None);
    let time = Clock::start().now().wall.to_string().replace([':', '-'], "");
    let file = folder.join(format!("meros-{time}.backup"));
    whole_file::replace(&file, &backup, 0o600).map_err(|error| {
        Failure::new(format!("{}: {error}", file.display()))
            .hint("--backup-dir names another folder")
    })?;
    errln!("{} has a backup of the cluster", file.display());
    Ok(())
}

fn warn_of_others(manual: &[&ManualHost], absent: &[Agent]) {
    for host in manual {
        errln!(
            "note: {} has this release already, and wasn't restarted: it takes no orders",
            escape(&host.name)
        );
    }
    for agent in absent {
        errln!(
            "warning: agent {} is left out: repeat this when it is back",
            escape(&agent.title())
        );
    }
}

impl Rollout<'_> {
    async fn take(&self, step: &Step<'_>) -> Result<(), Failure> {
        let (agent, patience) = (&step.host.agent, self.flags.timeout);
        let digest = self.package.map(|it| format!("&sha256={}", it.sha256)).unwrap_or_default();
        let path = format!("{PATH}?role={}&timeout={}ms{digest}", step.role, patience.as_millis());
        let began = Instant::now();
        loop {
            if !step.starts_master() {
                until(patience, async || self.require_whole().await).await?;
            }
            // Another command may have taken this step.
            if self.is_done(step, &self.outcome(agent).await?) {
                return Ok(());
            }
            let ordered = match agent.api().call(Method::POST, &path, None).await {
                Err(failure) if !is_passing(&failure) => return Err(failure),
                ordered => ordered,
            };
            let outcome = self.outcome(agent).await?;
            let mut roles = outcome.roles.iter();
            let failure = roles
                .find(|it| it.role == step.role)
                .and_then(|it| it.failure.as_ref())
                .map(Failure::new);
            match (ordered, failure) {
                // The restart itself may have cut off the answer, so this failure may be the order's.
                (Err(lost), Some(failure)) if !lost.has_status(StatusCode::LOCKED) => {
                    return Err(failure);
                }
                (Ok(_), Some(failure)) => return Err(failure),
                _ if self.is_done(step, &outcome) => return Ok(()),
                (Ok(_), None) => {
                    return Err(Failure::new(
                        "the role has ended, or its program was replaced again",
                    ));
                }
                (Err(failure), _) if began.elapsed() >= patience => return Err(failure),
                (Err(_), _) => tokio::time::sleep(CHECK_INTERVAL).await,
            }
        }
    }

    /// Waits until the host's step has ended.
    async fn outcome(&self, agent: &Agent) -> Result<Installation, Failure> {
        let has_ended = async || match hosts::installation_of(agent).await? {
            Some(installation) if installation.busy => {
                Err(Failure::new("the host is still at work"))
            }
            Some(installation) => Ok(installation),
            None => Err(Failure::new("its agent takes no orders")),
        };
        // The host waits for the masters twice, for the role, and for the role with its previous program.
        until(self.flags.timeout.saturating_mul(4).saturating_add(STEP_MARGIN), has_ended).await
    }

    fn is_done(&self, step: &Step<'_>, installation: &Installation) -> bool {
        let has_own = |own: &PackageFile| {
            installation.package.as_ref().is_some_and(|it| it.sha256 == own.sha256)
        };
        self.package.is_none_or(has_own)
            && plan::is_done(installation, step.role, self.package.is_some())
    }

    /// Fails while a master, or an agent that is being upgraded, is away.
    async fn require_whole(&self) -> Result<(), Failure> {
        require_all_masters(&self.master.get("/masters").await?)?;
        let is_ours = |agent: &Agent| self.hosts.iter().any(|it| it.agent.id == agent.id);
        let troubled = Agents::troubled(self.master).await?;
        troubled
            .iter()
            .find(|it| hosts::is_absent(it) && is_ours(it))
            .map(absence_of)
            .map_or(Ok(()), Err)
    }

    /// Has the leader confirm that no process is left, which also covers gateways and frameworks on other hosts.
    async fn confirm(&self) -> Result<(), Failure> {
        let confirmed = async || {
            self.require_whole().await?;
            let upgrade = status::read(self.master).await?;
            match upgrade.pending.first().filter(|_| !self.flags.force) {
                None => Ok(()),
                Some(it) => Err(Failure::new(format!("{} {} {}", it.role, it.name, it.reason))
                    .hint("upgrade its host with `meros upgrade-host` or by hand; `meros upgrade --status` lists all")),
            }
        };
        until(self.flags.timeout, confirmed).await?;
        errln!("The cluster runs release {}.", escape(self.release));
        Ok(())
    }
}

fn absence_of(agent: &Agent) -> Failure {
    Failure::new(format!("agent {} is {}", agent.title(), agent.state()))
}

/// Whether the same request may work later.
fn is_passing(failure: &Failure) -> bool {
    is_outage(failure) || failure.has_status(StatusCode::LOCKED)
}

/// Repeats `attempt` until it succeeds, a role refuses it, or `patience` is over.
async fn until<T>(
    patience: Duration,
    attempt: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(failure) if is_outage(&failure) && began.elapsed() < patience => {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
            result => return result,
        }
    }
}
