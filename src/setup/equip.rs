//! Gives the roles beside a master their tokens, and checks that they work.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use meros_cli::{Failure, errln};
use meros_proto::versions::REGISTERED_HEADER;
use meros_runtime::tls::certificate::agent_name;
use meros_runtime::tls::identity::Identity;
use meros_sdk::http::HttpClient;
use tokio::net::TcpStream;

use super::admin::Admin;
use super::host::{self, Mark, at};
use super::role::{self, DATA, Role, Settings};
use super::services::require;
use super::{gateway, plan, users};

/// Gives a role beside the master the tokens that it lacks.
pub(super) async fn equip(role: Role, admin: &Admin) -> Result<(), Failure> {
    // The command of a boot waits beside the operator's, and one's token would replace the other's.
    let _lock = host::try_lock(&Path::new(DATA).join("tokens.lock"))?
        .ok_or_else(|| Failure::new("another command creates its tokens"))?;
    if role == Role::Gateway {
        return gateway::equip(admin).await;
    }
    let is_invited = host::own_settings(role)?.get(role.join_variable()).is_some();
    // A certificate gets the host's new address only with a token.
    let lacks_name = |identity: &Identity| {
        let name =
            host::own_settings(role).ok().and_then(|own| own.get("HOSTNAME").map(str::to_owned));
        role.is_framework()
            && Mark::Moved.is_set()
            && name.is_some_and(|it| !identity.certificate().has_name(&it))
    };
    let is_unfit = |identity: &Identity| lacks_name(identity) || host::is_shut_out(identity);
    if !is_invited || host::identity(role)?.as_ref().is_none_or(is_unfit) {
        let tokens = admin.join_tokens().await?;
        let invitation = if role == Role::Agent { tokens.agent } else { tokens.master };
        let invitation =
            invitation.parse().map_err(|error| Failure::new(format!("a join token: {error}")))?;
        host::change(role, |own| plan::invite(own, role, &invitation))?;
    }
    if !role.is_framework() || host::operators_settings(role)?.has_password() {
        return Ok(());
    }
    let (file, settings) = (host::token_file(role.name()), host::settings(role)?);
    let principal = settings.get("MESOS_AUTHENTICATION_PRINCIPAL").unwrap_or(role.name());
    if !file.exists() {
        let name = settings.get("FRAMEWORK_NAME").unwrap_or(role.name());
        let stored = admin.stored_task_user(role).await?;
        adopt_task_user(role, admin.user_of_framework(name, principal).await?.or(stored))?;
    }
    // A full store, or one whose key is lost, must not keep the framework from starting.
    if let Err(failure) = record_task_user(role, admin).await {
        errln!("warning: backups may lack the user of the tasks of {role}: {}", failure.what());
    }
    let (name, present) =
        (token_name(role.name(), own_address(&settings)?), admin.name_of_token(&file).await?);
    let is_outdated =
        Mark::Moved.is_set() && present.as_ref().is_some_and(|present| *present != name);
    if is_outdated {
        fs::copy(&file, former_token_file(role)).map_err(at(&file))?;
    }
    if present.is_none() || is_outdated {
        let token = admin.create_token(&name, principal, "system-framework").await?;
        Mark::Restart(role).set()?;
        host::write(&file, &(token + "\n"), 0o600)?;
    }
    users::give_tree(&file, &users::service_user()?).map_err(at(&file))?;
    host::change(role, |own| own.set("MESOS_AUTHENTICATION_SECRET_FILE", file.display()))
}

/// A converted cluster has kept the user of its tasks, who must not depend on which server leads.
fn adopt_task_user(role: Role, in_cluster: Option<String>) -> Result<(), Failure> {
    let has_default = host::own_settings(role)?.get("MESOS_USER") == Some(users::TASK_USER);
    match in_cluster.filter(|it| has_default && !it.is_empty() && it != users::SERVICE_USER) {
        Some(user) => host::change(role, |own| own.set("MESOS_USER", &user)),
        None => Ok(()),
    }
}

/// A new cluster needs no record.
async fn record_task_user(role: Role, admin: &Admin) -> Result<(), Failure> {
    let (settings, stored) = (host::settings(role)?, admin.stored_task_user(role).await?);
    match settings.get("MESOS_USER") {
        Some(user) if user != stored.as_deref().unwrap_or(users::TASK_USER) => {
            admin.store_task_user(role, user).await
        }
        _ => Ok(()),
    }
}

/// Revokes the tokens that are named for an address that the host has left, once its frameworks run with new ones.
pub(super) async fn revoke_former_tokens(admin: &Admin) -> Result<(), Failure> {
    for file in [Role::Marathon, Role::Batch].map(former_token_file) {
        if let Some(name) = admin.name_of_token(&file).await? {
            admin.remove_token(&name).await?;
        }
        host::remove_file(&file)?;
    }
    Ok(())
}

fn former_token_file(role: Role) -> PathBuf {
    host::token_file(&format!("{}-former", role.name()))
}

fn own_address(framework: &Settings) -> Result<IpAddr, Failure> {
    if host::roles().contains(&Role::Master) {
        return Ok(host::settings(Role::Master)?.master_address().ip());
    }
    let masters = framework.get("MASTER").unwrap_or_default().replace("https://", "");
    Ok(role::route_address(&Vec::from_iter(masters.split(',').map(str::to_owned))))
}

/// Each host has its own tokens, which it revokes when it leaves. The masters recognize them by this name.
pub(super) fn token_name(holder: &str, address: IpAddr) -> String {
    format!("{holder}-{address}").replace(['.', ':'], "-").trim_end_matches('-').to_owned()
}

/// Succeeds if a role beside the master works.
pub(super) async fn check(role: Role, admin: Option<&Admin>) -> Result<(), Failure> {
    let settings = host::settings(role)?;
    let identity = host::identity(role)?.ok_or_else(|| Failure::new("it has no certificate"))?;
    require(
        identity.time_left().is_some(),
        "its certificate isn't valid at this host's time: check `date`, and take a new token from `meros join-token`",
    )?;
    require(!host::is_shut_out(&identity), "its certificate is of an authority that was replaced")?;
    let address = settings.local_address(role);
    TcpStream::connect(address)
        .await
        .map_err(|error| Failure::new(format!("{address}: {error}")))?;
    if role == Role::Gateway {
        return Ok(());
    }
    if role.is_framework() {
        let Some(admin) = admin else { return Ok(()) };
        let name = settings.get("FRAMEWORK_NAME").unwrap_or(role.name());
        return require(admin.has_framework(name).await?, "it hasn't subscribed");
    }
    // A master puts the id there after the agent has registered.
    let unregistered = "it hasn't registered";
    let name = identity.certificate().agent_name().ok_or_else(|| Failure::new(unregistered))?;
    let id = host::inventory()?.id.filter(|id| agent_name(id) == Some(name));
    let id = id.ok_or_else(|| Failure::new(unregistered))?;
    match admin {
        Some(admin) => require(admin.has_agent(&id).await?, unregistered),
        None => {
            let health = HttpClient::new().get(&format!("http://{address}/health")).await;
            let is_registered =
                health.map_err(at("/health"))?.header(REGISTERED_HEADER) == Some("true");
            require(is_registered, unregistered)
        }
    }
}
