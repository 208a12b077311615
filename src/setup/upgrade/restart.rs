//! Replaces the process of one role by one of the installed program, and waits until that works.

use std::time::Duration;

use meros_api::upgrades::{CURRENT, DOWN, Program};
use meros_cli::Failure;
use meros_cli::upgrade::{require_all_masters, require_fit};
use meros_sdk::http::HttpClient;
use rustix::process::{Signal, kill_process};

use super::program;
use super::target::{Target, failure_file};
use crate::setup::admin::Admin;
use crate::setup::host::{self, Mark, at};
use crate::setup::role::Role;
use crate::setup::services::{Services, require, retry};
use crate::setup::{equip, systemd};

/// A process has to work for this long, so that one that ends right after its start doesn't count.
const STEADY_TIME: Duration = Duration::from_secs(1);

/// On a server: fails unless `program` can run this cluster, and `role` can be spared for a moment.
pub(super) async fn check(
    target: &Target,
    role: Role,
    program: &Program,
    patience: Duration,
) -> Result<(), Failure> {
    // A master that is down can't be asked, and its start takes nothing away.
    if !host::roles().contains(&Role::Master) || target.state_of(Role::Master)? == DOWN {
        return Ok(());
    }
    let admin = Admin::of_own_master()?;
    require_fit(program, retry(patience, async || admin.cluster_version().await).await?)?;
    if role != Role::Master {
        return Ok(());
    }
    retry(patience, async || require_all_masters(&admin.masters().await?)).await
}

/// Keeps a failure, so that the next upgrade doesn't pass over a process that runs but doesn't work.
pub(super) async fn restart(
    target: &Target,
    role: Role,
    patience: Duration,
) -> Result<(), Failure> {
    remember(role, &Failure::new(format!("the restart of {role} was interrupted")))?;
    match replace(target, role, patience).await {
        Ok(()) => host::remove_file(&failure_file(role)),
        Err(failure) => remember(role, &failure).and(Err(failure)),
    }
}

pub(super) fn remember(role: Role, failure: &Failure) -> Result<(), Failure> {
    host::write(&failure_file(role), failure.what(), 0o600)
}

async fn replace(target: &Target, role: Role, patience: Duration) -> Result<(), Failure> {
    let services = &target.services;
    if matches!(services, Services::Systemd) && !systemd::is_packaged() {
        program::write_units(&target.program).await?;
    }
    // A supervisor starts the successor of a gateway that has refused without stopping the serving one.
    let is_reloaded =
        role == Role::Gateway && target.state_of(role)? != DOWN && !Mark::Refused(role).is_set();
    match services {
        Services::Systemd if is_reloaded => systemd::reload_gateway()?,
        Services::Other(supervisor) if is_reloaded => {
            kill_process(*supervisor, Signal::HUP).map_err(at("the command with --foreground"))?;
        }
        _ => {
            Mark::Restart(role).set()?;
            services.start(role).await?;
        }
    }
    let is_steady = async || {
        let process = target.process_of(role)?;
        require(target.state_of(role)? == CURRENT, "no process runs the installed program")?;
        require_working(role).await?;
        tokio::time::sleep(STEADY_TIME).await;
        require(target.process_of(role)? == process, "it has ended")?;
        require_working(role).await
    };
    services.until(role, patience, is_steady, || ()).await
}

async fn require_working(role: Role) -> Result<(), Failure> {
    let settings = host::settings(role)?;
    match role {
        Role::Master => {
            let masters = Admin::of_own_master()?.masters().await?;
            let own = masters.at(settings.master_address());
            require(own.is_some_and(|it| it.active), "the leader doesn't hear from it")
        }
        Role::Gateway => {
            let url = format!("http://{}/health", settings.local_address(role));
            let answer = HttpClient::new().get(&url).await.map_err(at(&url))?;
            require(answer.status.is_success(), "it has no routes yet")
        }
        // The leader may not have noticed yet that the earlier agent is gone.
        Role::Agent => equip::check(role, None).await,
        Role::Marathon | Role::Batch => {
            let admin = host::roles().contains(&Role::Master).then(Admin::of_own_master);
            equip::check(role, admin.transpose()?.as_ref()).await
        }
    }
}
