//! `meros upgrade-host`, and the hidden command with which an agent does one step.
//!
//! A host takes its steps through its agent, because no other role runs as root. So a server without an agent
//! needs `upgrade-host`, and so does a host whose agent's firewall rules close `/sessions/upgrade` or
//! `/api/v1`.
//!
//! If a master or an agent fails after its restart, an ordered step puts the earlier program back. That
//! bypasses dpkg, so `dpkg --verify` lists the file until the next installation. `upgrade-host` puts nothing
//! back: the operator runs it again with the previous release's package.

use std::io::{self, Read as _};
use std::path::PathBuf;
use std::time::Duration;

use meros_agent::upgrade_step::Reply;
use meros_api::upgrades::{PACKAGE_BYTES_MAX, Package};
use meros_cli::upgrade::{ROLE_TIMEOUT, read_package, sha256};
use meros_cli::{Failure, errln, outln};
use meros_proto::spans;
use serde_json::json;

use super::target::{Lock, Target};
use super::{package, program, restart};
use crate::setup::host::{self, at};
use crate::setup::role::Role;
use crate::setup::services::require;
use crate::setup::systemd;

/// Arguments of `meros upgrade-host`.
#[derive(Debug, clap::Args)]
pub(crate) struct UpgradeHost {
    /// First install this binary or Debian package
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
    /// How long to wait for each role
    #[arg(long, value_name = "TIME", default_value = ROLE_TIMEOUT, value_parser = spans::parse_typed)]
    timeout: Duration,
}

/// The hidden command. Other releases run `identify` and `write-units`, so these never change.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum UpgradeStep {
    /// Print this program's release and cluster version
    Identify,
    /// Write this release's units for systemd
    WriteUnits,
    /// Reply with the host's state
    Show,
    /// Check the package on standard input, and keep it
    Receive {
        #[arg(long)]
        sha256: String,
    },
    /// Reply, and then restart a role unless it runs the installed program
    Restart(Order),
}

/// Its values come from a request, so a wrong one gets a reply instead of a usage text.
#[derive(Debug, clap::Args)]
pub(crate) struct Order {
    #[arg(long)]
    role: String,
    /// First install the kept package, which must have this digest
    #[arg(long)]
    sha256: Option<String>,
    #[arg(long, default_value = ROLE_TIMEOUT)]
    timeout: String,
}

/// An order that the host has accepted.
struct Restart {
    target: Target,
    role: Role,
    package: Option<Package>,
    patience: Duration,
}

/// The longest time for which an order can keep the host busy with one wait.
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

pub(crate) async fn upgrade_host(flags: UpgradeHost) -> Result<(), Failure> {
    let (setup, target) = (host::take("upgrade-host")?, Target::find()?);
    let _lock = Lock::new(setup)?;
    let mut package = None;
    if let Some(file) = &flags.package {
        let staged = package::stage(&target, &read_package(file)?).await;
        package = Some(staged.map_err(|it| it.about(&file.display().to_string()))?);
    }
    let program = match &package {
        Some(package) => package.program.clone(),
        None => program::identify(&target.program).await?,
    };
    let roles = host::roles();
    restart::check(&target, Role::Master, &program, flags.timeout).await?;
    if let Some(package) = package {
        package::install(&target, package).await?;
    }
    for role in roles {
        if !target.is_done(role)? {
            restart::restart(&target, role, flags.timeout).await?;
            outln!("{role} is restarted");
        }
    }
    outln!("All roles of this host run {}, release {}.", target.program.display(), program.release);
    Ok(())
}

pub(crate) async fn upgrade_step(step: UpgradeStep) -> Result<(), Failure> {
    match step {
        UpgradeStep::Identify => outln!("{}", json!(program::own())),
        UpgradeStep::WriteUnits => systemd::prepare(&host::roles())?,
        UpgradeStep::Show => reply(Ok(())).await,
        UpgradeStep::Receive { sha256 } => {
            let Some(lock) = lock_or_reply()? else { return Ok(()) };
            let received = receive(&sha256).await;
            drop(lock);
            reply(received).await;
        }
        UpgradeStep::Restart(order) => {
            let Some(_lock) = lock_or_reply()? else { return Ok(()) };
            match Restart::accept(order) {
                Ok(restart) => {
                    let role = restart.role;
                    reply(Ok(())).await;
                    if let Err(failure) = restart.run().await {
                        errln!("warning: an upgrade's step has failed: {}", failure.what());
                        restart::remember(role, &failure)?;
                    }
                }
                Err(refusal) => reply(Err(refusal)).await,
            }
        }
    }
    Ok(())
}

fn lock_or_reply() -> Result<Option<Lock>, Failure> {
    let setup = host::try_take("upgrade")?;
    if setup.is_none() {
        outln!("{}", json!(Reply::Busy));
    }
    setup.map(Lock::new).transpose()
}

async fn reply(outcome: Result<(), Failure>) {
    let described = async { outcome.and_then(|()| Target::find())?.describe().await };
    let reply = match described.await {
        Ok(installation) => Reply::Accepted(installation),
        Err(failure) => Reply::Refused(failure.what().to_owned()),
    };
    outln!("{}", json!(reply));
}

async fn receive(digest: &str) -> Result<(), Failure> {
    let (target, mut bytes) = (Target::find()?, Vec::new());
    let mut input = io::stdin().take(PACKAGE_BYTES_MAX as u64);
    input.read_to_end(&mut bytes).map_err(at("the package"))?;
    require(sha256(&bytes) == digest, "the package that has arrived has another SHA-256 digest")?;
    package::stage(&target, &bytes).await.map(drop)
}

impl Restart {
    fn accept(order: Order) -> Result<Self, Failure> {
        let target = Target::find()?;
        let role = host::roles().into_iter().find(|it| it.name() == order.role);
        let role = role.ok_or_else(|| Failure::new("this host has no such role"))?;
        let patience = spans::parse_typed(&order.timeout).map_err(at("timeout"))?.min(TIMEOUT_MAX);
        let find = |digest: String| {
            package::latest(&target).filter(|it| it.sha256 == digest).ok_or_else(|| {
                Failure::new("the host doesn't have this package: another upgrade has replaced it")
            })
        };
        let package = order.sha256.map(find).transpose()?;

        Ok(Self { target, role, package, patience })
    }

    async fn run(self) -> Result<(), Failure> {
        let Self { target, role, package, patience } = self;
        let program = match &package {
            Some(package) => package.program.clone(),
            None => program::identify(&target.program).await?,
        };
        restart::check(&target, role, &program, patience).await?;
        if let Some(package) = package {
            package::install(&target, package).await?;
        }
        if target.is_done(role)? {
            return Ok(());
        }
        let Err(failure) = restart::restart(&target, role, patience).await else { return Ok(()) };
        let what = format!("{}\nSee {}.", failure.what(), target.services.log_of(role));
        // No further order would arrive without these two. This process has the program of the agent that took this one.
        if !matches!(role, Role::Master | Role::Agent) || !package::install_own(&target)? {
            return Err(Failure::new(what));
        }
        let outcome = match restart::restart(&target, role, patience).await {
            Ok(()) => format!("{role} works again"),
            Err(failure) => failure.what().to_owned(),
        };
        Err(Failure::new(format!("{what} The host has its previous program back, and {outcome}.")))
    }
}
