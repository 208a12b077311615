//! `meros agent reserve` and `meros agent unreserve`: dynamic reservations of an agent's resources.

use meros_api::sessions::Identity;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::which::Which;
use meros_cli_shared::failure::Failure;
use meros_proto::resources::{Reservation, ReservationFormat, Resources, Role};
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

/// Arguments of both verbs.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    which: Which,
    /// The role that the resources are reserved for
    #[arg(long, value_parser = role)]
    role: Role,
    /// Resources, such as `cpus:2;mem:1024;ports:[31000-31005]`
    #[arg(long, value_name = "RESOURCES", value_parser = resources)]
    resources: Resources,
    /// The principal of the reservation [default: yours]
    #[arg(long)]
    principal: Option<String>,
}

/// Reserves resources.
pub(crate) async fn reserve(flags: Flags) -> Result<(), Failure> {
    change(&flags, "reserve_resources", "is reserved for").await
}

/// Removes a reservation.
pub(crate) async fn unreserve(flags: Flags) -> Result<(), Failure> {
    change(&flags, "unreserve_resources", "is not reserved any more for").await
}

async fn change(flags: &Flags, call: &str, done: &str) -> Result<(), Failure> {
    let master = flags.which.master();
    let agent = flags.which.find(&master).await?;
    let order = async |principal: Option<&str>| {
        let resources = reserved(&flags.resources, &flags.role, principal);
        let order = json!({"agent_id": {"value": agent.id}, "resources": resources});
        master.operator_call(call, order).await.map(drop)
    };
    let principal = principal(&master, flags.principal.as_ref()).await;
    let mut changed = order(principal.as_deref()).await;
    // A reservation from before the cluster had users has no principal.
    let is_missing = changed.as_ref().is_err_and(|it| it.has_status(StatusCode::CONFLICT));
    if is_missing && principal != flags.principal && order(None).await.is_ok() {
        changed = Ok(());
    }
    changed.map_err(|failure| {
        failure.or_hint(format!(
            "`meros agent show {}` shows what it has, and what is reserved",
            agent.id
        ))
    })?;
    outln!("{} of agent {} {done} role {}", flags.resources, agent.id, flags.role);
    Ok(())
}

/// A master that authenticates operators takes only the caller's.
pub(super) async fn principal(master: &Api, given: Option<&String>) -> Option<String> {
    match given {
        Some(given) => Some(given.clone()),
        None => master.get::<Identity>("/auth/whoami").await.ok()?.principal,
    }
}

fn reserved(resources: &Resources, role: &Role, principal: Option<&str>) -> Value {
    let reservation = || Reservation::dynamically(role.clone(), principal);
    let named = resources.iter().map(|one| one.clone().with_reservation(reservation()));
    json!(named.collect::<Resources>().to_protos(ReservationFormat::Refined))
}

fn role(text: &str) -> Result<Role, String> {
    match Role::parse(text) {
        Ok(role) if role.is_star() => Err("nothing can be reserved for '*'".to_owned()),
        Ok(role) => Ok(role),
        Err(error) => Err(error.to_string()),
    }
}

fn resources(text: &str) -> Result<Resources, String> {
    match Resources::parse(&meros_draft::units::resources(text)?, &Role::star()) {
        Ok(resources) if resources.is_empty() => Err("no resources are given".to_owned()),
        Ok(resources) => Ok(resources),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_has_its_role_and_principal() {
        let named = resources("cpus:2").expect("resources");
        let messages = reserved(&named, &role("web").expect("a role"), Some("ann"));
        assert_eq!(messages[0]["reservations"][0]["role"], "web");
        assert_eq!(messages[0]["reservations"][0]["principal"], "ann");
        assert!(role("*").is_err() && resources("").is_err());
    }
}
