//! Quota of roles: UPDATE_QUOTA, the older SET_QUOTA and REMOVE_QUOTA, and `/quota`.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_core::registry::Quota;
use meros_master_core::{Input, QuotaOrder};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::resources::{Name, Quantities, Resource, Role, Scalar};
use meros_proto::v1;
use meros_proto::v1::master::call::UpdateQuota;
use meros_proto::v1::quota::{QuotaConfig, QuotaRequest};
use warp::reply::Response;

use crate::api::{Api, scheduler};

/// Handles `POST /quota` and `DELETE /quota/ROLE`. `GET /quota` is a view.
pub(crate) async fn answer(api: &Arc<Api>, role: Option<&str>, mut request: Request) -> Response {
    let order = match (&request.method, role) {
        (&Method::POST, None) => match request.take_short_body().await {
            Ok(body) => serde_json::from_slice(&body)
                .map_err(|error| format!("Failed to parse set quota request JSON: {error}"))
                .and_then(|request| set(&request)),
            Err(rejection) => return rejection.into_response(),
        },
        (&Method::DELETE, Some(role)) => remove(role),
        (&Method::DELETE, None) => Err("Failed to remove quota: no role was named".to_owned()),
        (other, None) => return Rejection::method("GET, POST", other).into_response(),
        (other, Some(_)) => return Rejection::method("DELETE", other).into_response(),
    };
    send(api, &request.caller, order).await
}

/// Sends the order to the core and waits until it is committed to the registry.
pub(crate) async fn send(
    api: &Api,
    caller: &Caller,
    order: Result<QuotaOrder, String>,
) -> Response {
    let order = match order {
        Ok(order) => order,
        Err(error) => return respond::text(StatusCode::BAD_REQUEST, error),
    };
    let may = |role: &&Role| {
        let object = Object::Role(role.as_str());
        api.guard.permits(caller, Action::UpdateQuota, object)
    };
    let refused = match &order {
        QuotaOrder::Update { quotas, .. } => quotas.keys().find(|role| !may(role)),
        QuotaOrder::Set { role, .. } | QuotaOrder::Remove { role } => {
            Some(role).filter(|role| !may(role))
        }
    };
    if let Some(role) = refused {
        let message =
            not_authorized(&format!("change the quota of role '{role}'"), Action::UpdateQuota);
        return respond::text(StatusCode::FORBIDDEN, message);
    }
    let caller = caller.clone();
    api.namespaces.flush().await;
    let answer = api.ask(false, |reply| Input::OrderQuota { caller, reply, order }).await;
    scheduler::respond_with(answer)
}

/// Parses an UPDATE_QUOTA.
///
/// # Errors
/// The reason, for the client.
pub(crate) fn update(update: &UpdateQuota) -> Result<QuotaOrder, String> {
    let mut quotas = BTreeMap::new();
    for config in &update.quota_configs {
        let role = role(config.role())?;
        let quota = quota(config).map_err(|why| invalid(&role, &why))?;
        if quotas.insert(role.clone(), quota).is_some() {
            return Err(invalid(&role, "it is configured more than once"));
        }
    }
    Ok(QuotaOrder::Update { quotas, force: update.force() })
}

/// Parses a SET_QUOTA.
///
/// # Errors
/// The reason, for the client.
pub(crate) fn set(request: &QuotaRequest) -> Result<QuotaOrder, String> {
    let role = role(request.role())?;
    let guarantee = guarantee(&request.guarantee).map_err(|why| invalid(&role, &why))?;
    Ok(QuotaOrder::Set { role, guarantee, force: request.force() })
}

/// Parses a REMOVE_QUOTA.
///
/// # Errors
/// `name` isn't a valid role.
pub(crate) fn remove(name: &str) -> Result<QuotaOrder, String> {
    role(name).map(|role| QuotaOrder::Remove { role })
}

fn role(name: &str) -> Result<Role, String> {
    match name {
        "" => Err("Invalid quota: no role was named".to_owned()),
        name => Role::parse(name).map_err(|error| format!("Invalid quota: {error}")),
    }
}

fn invalid(role: &Role, why: &str) -> String {
    format!("Invalid quota of role '{role}': {why}")
}

fn quota(config: &QuotaConfig) -> Result<Quota, String> {
    let amounts = |given: &BTreeMap<String, v1::value::Scalar>| {
        let one = |(name, amount): (&String, &v1::value::Scalar)| {
            Ok::<_, String>((named(name)?, amount_of(name, amount.value())?))
        };
        given.iter().map(one).collect::<Result<BTreeMap<Name, Scalar>, _>>()
    };
    let guarantees = amounts(&config.guarantees)?.into_iter().collect();
    Ok(Quota { guarantees, limits: amounts(&config.limits)? })
}

/// Parses a guarantee: unreserved scalars without further attributes, each resource at most once.
fn guarantee(resources: &[v1::Resource]) -> Result<Quantities, String> {
    let mut amounts = BTreeMap::new();
    for message in resources {
        let resource = Resource::from_proto(message).map_err(|error| error.to_string())?;
        let name = resource.name();
        let Some(amount) = resource.as_scalar() else {
            return Err(format!("'{name}' is not a scalar"));
        };
        let is_bare = resource.is_unreserved() && resource.disk().is_none();
        if !is_bare || resource.is_revocable() || resource.is_shared() {
            return Err(format!("'{name}' must not hold a reservation, a disk or the like"));
        }
        if amounts.insert(name.clone(), amount).is_some() {
            return Err(format!("'{name}' is given more than once"));
        }
    }
    if amounts.is_empty() {
        return Err("nothing is guaranteed".to_owned());
    }
    Ok(amounts.into_iter().collect())
}

fn named(name: &str) -> Result<Name, String> {
    match name {
        "" => Err("a resource has no name".to_owned()),
        name => Ok(Name::from(name)),
    }
}

fn amount_of(name: &str, amount: f64) -> Result<Scalar, String> {
    match Scalar::from_f64(amount) {
        Ok(amount) if amount.is_negative() => Err(format!("'{name}' is below zero")),
        Ok(amount) => Ok(amount),
        Err(error) => Err(format!("'{name}': {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::v1::master::Call;
    use meros_proto::wire::{self, Encoding};

    #[test]
    fn an_invalid_quota_is_rejected_with_the_reason() {
        for (config, error) in [
            (r#"{"role":"a","guarantees":{"cpus":{"value":1}}}"#, None),
            (r#"{"role":"a"}"#, None),
            (r#"{"role":""}"#, Some("no role was named")),
            (r#"{"role":"/a"}"#, Some("Invalid quota: ")),
            (r#"{"role":"a","limits":{"cpus":{"value":-1}}}"#, Some("'cpus' is below zero")),
            (r#"{"role":"a","limits":{"":{"value":1}}}"#, Some("a resource has no name")),
            (r#"{"role":"a","limits":{"mem":{"value":1e300}}}"#, Some("'mem': ")),
            (r#"{"role":"a"},{"role":"a"}"#, Some("more than once")),
        ] {
            let json = format!(
                r#"{{"type":"UPDATE_QUOTA","update_quota":{{"quota_configs":[{config}]}}}}"#
            );
            let call: Call = wire::decode(Encoding::Json, json.as_bytes()).expect("complete");
            let read = update(&call.update_quota.expect("it is there"));
            match (read, error) {
                (Ok(_), None) => {}
                (Err(found), Some(error)) => assert!(found.contains(error), "{config}: {found}"),
                (read, _) => panic!("{config}: {read:?}"),
            }
        }
    }

    #[test]
    fn set_quota_guarantees_unreserved_scalars() {
        for (guarantee, error) in [
            (r#"{"name":"cpus","type":"SCALAR","scalar":{"value":12}}"#, None),
            (r#"{"name":"cpus","type":"SCALAR","scalar":{"value":12},"role":"*"}"#, None),
            ("", Some("nothing is guaranteed")),
            (r#"{"name":"ports","type":"RANGES","ranges":{"range":[]}}"#, Some("not a scalar")),
            (
                r#"{"name":"cpus","type":"SCALAR","scalar":{"value":1},"role":"b"}"#,
                Some("must not hold a reservation"),
            ),
        ] {
            let json = format!(r#"{{"role":"a","guarantee":[{guarantee}]}}"#);
            let request: QuotaRequest = serde_json::from_str(&json).expect("a request");
            match (set(&request), error) {
                (Ok(_), None) => {}
                (Err(found), Some(error)) => assert!(found.contains(error), "{json}: {found}"),
                (read, _) => panic!("{json}: {read:?}"),
            }
        }
    }
}
