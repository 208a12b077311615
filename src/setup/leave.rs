//! `meros leave`: takes the host out of its cluster, stops its roles, and deletes their data.
//!
//! All checks come first, so that a refusal changes nothing. The files go last, so that it can be repeated.

use std::fs;
use std::path::Path;
use std::time::Duration;

use meros_agent::Inventory;
use meros_api::masters::{Master, Masters};
use meros_cli::{Failure, errln, outln};
use rustix::process::{Signal, kill_process};

use super::admin::Admin;
use super::flags::Leave;
use super::host::{self, Mark, at};
use super::role::Role;
use super::services::{Services, require, retry};
use super::{address, contexts, supervisor, systemd};

/// In the agent's work directory.
const TUNNEL_KEY: &str = "network/wireguard.key";
/// For an answer of the masters, which may be electing a leader.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(20);
/// The limit of every task's grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub(crate) async fn leave(flags: Leave) -> Result<(), Failure> {
    let _lock = host::take("leave")?;
    let mut roles = host::roles();
    if roles.is_empty() {
        for role in Role::ALL {
            roles.extend(host::has_state(&host::settings(role)?.work_dir(role)).then_some(role));
        }
        if roles.is_empty() {
            outln!("This host is in no cluster.");
            return host::forget();
        }
        if !flags.force {
            return Err(Failure::new(
                "this host has roles that `meros init` or `join` didn't set up",
            )
            .hint("--force stops their services, ends their tasks and deletes their data"));
        }
    }
    if roles.contains(&Role::Agent) && !flags.delete_volumes && !Mark::Left.is_set() {
        check_volumes().await?;
    }
    let services = Services::present()?;
    if !host::roles().is_empty() && !Mark::Left.is_set() {
        // A copy has the original's keys, with which it would remove that host.
        let is_copy = match address::find_move(None).await {
            Err(_) if Mark::Copy.is_set() => true,
            found => found.map(|_| false)?,
        };
        if !is_copy {
            withdraw(&roles, &flags, services.as_ref()).await?;
        }
        Mark::Left.set()?;
    }
    stop(&roles, services.as_ref()).await?;
    if roles.contains(&Role::Master) {
        contexts::remove(&contexts::name(host::settings(Role::Master)?.master_address().ip()));
    }
    roles.iter().try_for_each(|role| delete_data(*role))?;
    if systemd::is_running() {
        systemd::clean_up()?;
    }
    host::forget()?;
    outln!("This host has left its cluster.");
    Ok(())
}

/// Has the cluster forget this host.
async fn withdraw(
    roles: &[Role],
    flags: &Leave,
    services: Option<&Services>,
) -> Result<(), Failure> {
    // With --force, a step that fails is only warned of.
    let tolerate = |result: Result<(), Failure>| match result {
        Err(failure) if flags.force => {
            errln!("warning: {}", failure.what());
            Ok(())
        }
        result => result.map_err(|it| it.or_hint("--force leaves anyway")),
    };
    // A master without a certificate has never been a member.
    let is_server = roles.contains(&Role::Master) && host::identity(Role::Master)?.is_some();
    let mut admin = None;
    if is_server {
        let checked = async {
            let own = Admin::of_own_master()?;
            let masters = own.masters().await.map_err(|it| {
                Failure::new(format!("the cluster can't remove this server: {}", it.what())).hint(
                    "start it, or use --force and then `meros master remove` on another server",
                )
            })?;
            let verdict = check_others(&own, &masters).await;
            let own = host::settings(Role::Master)?.master_address().to_string();
            // The others can still answer when this one has been removed.
            let others = Vec::from_iter(
                masters.masters.iter().map(|it| &it.address).filter(|it| **it != own),
            );
            admin = (!others.is_empty()).then(|| Admin::at(others));
            verdict
        };
        tolerate(checked.await)?;
    }
    if roles.contains(&Role::Agent) {
        let mut agent = Inventory::default();
        tolerate(inventory().await.map(|it| agent = it))?;
        if let Some(id) = agent.id.clone().filter(|_| flags.drain && agent.tasks > 0) {
            tolerate(drain(&id, admin.as_ref()).await)?;
            agent = inventory().await?;
        }
        tolerate(check_tasks(&agent))?;
        if let (Some(admin), Some(id)) = (&admin, &agent.id) {
            tolerate(retry(CLUSTER_TIMEOUT, async || admin.remove_agent(id).await).await)?;
        }
        let is_heard = dismiss_agent(services).await?;
        if let Some(id) = agent.id.filter(|_| !is_heard && admin.is_none() && !is_server) {
            errln!(
                "warning: the agent doesn't run, so the cluster still lists it: `meros agent remove {id}`"
            );
        }
    }
    if let Some(admin) = &admin {
        tolerate(retry(CLUSTER_TIMEOUT, async || revoke_tokens(admin).await).await)?;
        tolerate(retry(CLUSTER_TIMEOUT, async || remove_master(admin).await).await)?;
    } else if !roles.contains(&Role::Master) && roles != [Role::Agent] {
        errln!("warning: this host's frameworks keep their tokens: see `meros token list`");
    }
    Ok(())
}

async fn check_others(admin: &Admin, masters: &Masters) -> Result<(), Failure> {
    let own = host::settings(Role::Master)?.master_address().to_string();
    let is_other = |it: &Master| it.votes() && it.address != own;
    if !masters.masters.iter().any(is_other) {
        let what =
            "this is the last server: leaving deletes the cluster with all apps, jobs and secrets";
        return Err(
            Failure::new(what).hint("join another server first, or make a backup and use --force")
        );
    }
    // A new leader hasn't heard from all of them yet, so one look proves no silence.
    let have_majority = async || {
        let names = admin.masters().await?.missed_without(&own).join(" and ");
        require(
            names.is_empty(),
            &format!("the other servers would have no majority without {names}"),
        )
    };
    let verdict = retry(CLUSTER_TIMEOUT, have_majority).await;
    verdict.map_err(|it| it.or_hint("start what is down, or use `meros master remove` on it"))
}

/// The agent may be rewriting its log.
async fn inventory() -> Result<Inventory, Failure> {
    retry(Duration::from_secs(2), async || host::inventory()).await
}

/// `--force` doesn't pass this check: people add it for a host that was removed, or whose cluster doesn't answer.
async fn check_volumes() -> Result<(), Failure> {
    if !host::has_state(&host::settings(Role::Agent)?.work_dir(Role::Agent)) {
        return Ok(());
    }
    let agent = inventory().await.map_err(|failure| {
        failure.hint("this host may have volumes; --delete-volumes deletes them for good")
    })?;
    require(
        agent.volumes == 0,
        &format!("leaving deletes this host's persistent volumes ({})", agent.volumes),
    )
    .map_err(|failure| {
        failure.hint("`meros agent show` lists them; --delete-volumes deletes them for good")
    })?;
    require(
        agent.named_volumes.is_empty(),
        &format!("leaving deletes this host's data of the volumes {}", agent.named_volumes.join(", ")),
    )
    .map_err(|failure| {
        failure.hint("`meros volume export` saves them; --delete-volumes deletes this host's copies for good")
    })?;
    require(
        agent.instances_with_state.is_empty(),
        &format!("leaving deletes the files that these tasks keep outside volumes: {}", agent.instances_with_state.join(", ")),
    )
    .map_err(|failure| {
        failure.hint(
            "give their apps named volumes and move those, or remove the apps; --delete-volumes deletes the files for good",
        )
    })
}

fn check_tasks(agent: &Inventory) -> Result<(), Failure> {
    let id = agent.id.as_deref().unwrap_or_default();
    require(agent.tasks == 0, &format!("leaving ends this host's tasks ({})", agent.tasks))
        .map_err(|it| it.hint(format!("move them with --drain, or with `meros agent drain {id}` elsewhere; --force ends them")))
}

/// On an agent, with the user's own context or token.
async fn drain(id: &str, admin: Option<&Admin>) -> Result<(), Failure> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.args(["agent", "drain", id]);
    if let Some(admin) = admin {
        command
            .args(["--master", &admin.servers, "--identity"])
            .arg(host::identity_file(Role::Master)?);
    } else if std::env::var_os("MEROS_TOKEN").is_some() {
        let masters = host::settings(Role::Agent)?.get("MASTER").unwrap_or_default().to_owned();
        command.args(["--master", &Admin::at(masters.split(',')).servers]);
        command.env(
            "SSL_CERT_FILE",
            host::identity_file(Role::Agent)?.with_file_name(contexts::AUTHORITY),
        );
    } else if let Some(user) = contexts::invoking_user() {
        command.env_clear().env("HOME", user.dir).uid(user.uid.as_raw()).gid(user.gid.as_raw());
    }
    require(command.status().await.map_err(at("meros"))?.success(), "the agent isn't drained")
        .map_err(|it| it.hint("an agent's host needs an administrator's context, or MEROS_TOKEN"))
}

/// Has the agent end its tasks and unregister. Returns whether it was running.
async fn dismiss_agent(services: Option<&Services>) -> Result<bool, Failure> {
    if !host::is_in_use(Role::Agent)? {
        return Ok(false);
    }
    match services {
        Some(Services::Systemd) if systemd::is_active(Role::Agent)? => systemd::dismiss_agent(),
        Some(Services::Other(pid)) => {
            kill_process(*pid, Signal::USR1).map_err(at("the command with --foreground"))?;
        }
        _ => return Ok(false),
    }
    retry(STOP_TIMEOUT, async || require(!host::is_in_use(Role::Agent)?, "the agent doesn't end"))
        .await?;
    Ok(true)
}

async fn revoke_tokens(admin: &Admin) -> Result<(), Failure> {
    for holder in [Role::Marathon.name(), Role::Batch.name(), contexts::TOKEN_HOLDER] {
        if let Some(name) = admin.name_of_token(&host::token_file(holder)).await? {
            admin.remove_token(&name).await?;
        }
    }
    Ok(())
}

/// Does the next step, and succeeds once no step is left.
async fn remove_master(admin: &Admin) -> Result<(), Failure> {
    let masters = admin.masters().await?;
    let Some(own) = masters.at(host::settings(Role::Master)?.master_address()) else {
        // Of two masters, the other one needs this one's vote for that.
        return require(masters.leaving.is_empty(), "the state store still counts this master");
    };
    let mut successors =
        masters.masters.iter().filter(|it| it.id != own.id && it.active && it.votes());
    if !own.leads() {
        admin.order("remove", own).await?;
    } else if let Some(successor) = successors.next() {
        admin.order("transfer", successor).await?;
    }
    Err(Failure::new("the master is still a member"))
}

async fn stop(roles: &[Role], services: Option<&Services>) -> Result<(), Failure> {
    match services {
        Some(Services::Systemd) => roles.iter().rev().try_for_each(|role| systemd::stop(*role))?,
        Some(Services::Other(pid)) => {
            // It may have ended just now.
            let _ = kill_process(*pid, Signal::TERM);
            retry(STOP_TIMEOUT, async || {
                require(supervisor::running()?.is_none(), "the roles don't stop")
            })
            .await?;
        }
        _ => {}
    }
    for role in roles {
        require(!host::is_in_use(*role)?, &format!("{role} still runs"))
            .map_err(|it| it.hint("it was started by hand: stop it"))?;
    }
    let has_agent = roles.contains(&Role::Agent)
        && host::has_state(&host::settings(Role::Agent)?.work_dir(Role::Agent));
    if has_agent && inventory().await.is_ok_and(|it| it.tasks > 0 || it.has_networks) {
        // If another host has the same key, a handshake from here would draw its tunnel away.
        host::remove_file(&host::settings(Role::Agent)?.work_dir(Role::Agent).join(TUNNEL_KEY))?;
        let program = std::env::current_exe().map_err(at("/proc/self/exe"))?;
        let mut command = supervisor::role_command(&program, Role::Agent)?;
        let status = command.arg("--recover=cleanup").status().await.map_err(at(&program))?;
        require(status.success(), "the agent's tasks couldn't be ended")?;
    }
    for role in roles {
        // They outlive an agent that was stopped before, and any role that has crashed.
        meros_plugin_host::supervision::end_all(&host::settings(*role)?.work_dir(*role)).await;
    }
    Ok(())
}

/// Empties the role's work directory, which may be a mount point. One that the operator chose may have other files too.
fn delete_data(role: Role) -> Result<(), Failure> {
    let work_dir = host::settings(role)?.work_dir(role);
    if !work_dir.exists() {
        return Ok(());
    }
    if work_dir != role.default_work_dir() {
        errln!(
            "warning: {} isn't deleted; empty it before this host joins a cluster",
            work_dir.display()
        );
        return host::remove_file(&work_dir.join("identity.pem"));
    }
    let work_dir = work_dir.canonicalize().map_err(at(&work_dir))?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").map_err(at("/proc/self/mountinfo"))?;
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(4)).map(Path::new);
    if let Some(point) = points.find(|it| it.starts_with(&work_dir) && *it != work_dir) {
        return Err(at(point)("it is mounted, so nothing is deleted")
            .hint("unmount it, and repeat this command"));
    }
    for entry in fs::read_dir(&work_dir).map_err(at(&work_dir))? {
        let path = entry.map_err(at(&work_dir))?.path();
        if !path.ends_with("lost+found") {
            meros_agent::remove_tree(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}
