//! Gives the new rules of an app the logins and the `allow` that its paths had so far.
//!
//! When the last domain is removed, the label `MEROS_FORMER_ROUTES` keeps the rules for the next
//! one.

use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::routes::openings::Port;
use meros_objects::kinds::route::{EarlierRules, Rule};
use meros_proto::labels::{FORMER_ROUTES, ROUTES};
use meros_service::http::ApiError;
use serde_json::Value;

use super::user_routes::UserRoutes;

pub(super) fn keep(
    spec: &mut Arc<RunSpec>,
    stored: Option<&RunSpec>,
    of_users: &UserRoutes,
) -> Result<(), ApiError> {
    remember_last_rules(spec, stored);
    let Some(text) = spec.labels.get(ROUTES) else { return Ok(()) };
    let mut earlier = match stored {
        Some(old) if has_protecting_labels(old) && !has_protecting_labels(spec) => {
            old.gateway_rules()
        }
        Some(old) if old.labels.get(ROUTES) == Some(text) && Port::all(old) == Port::all(spec) => {
            return Ok(());
        }
        Some(old) if old.routes.is_empty() => old.former_rules().unwrap_or_default(),
        Some(old) => old.routes.clone(),
        None => Vec::new(),
    };
    let mut others = Vec::from_iter(of_users.rules().cloned());
    // A further name of a protected app is protected, also if somebody has written an open route to it.
    if earlier.iter().any(Rule::is_protected) {
        others.retain(Rule::is_protected);
    }
    earlier.extend(others);
    let (old_ports, ports) = (Port::all(stored.unwrap_or(spec)), Port::all(spec));
    let has_same_port = |old: &Rule, new: &Rule| {
        let old_port = stored.unwrap_or(spec).position_of(old).and_then(|at| old_ports.get(at));
        let new_port = spec.position_of(new).and_then(|at| ports.get(at));
        // If the earlier port is gone, any port may have taken its place.
        let remaining = old_port.filter(|old_port| ports.contains(old_port));
        remaining.is_none() || remaining == new_port
    };
    let invalid =
        |why: String| ApiError::invalid("/routes", format!("{} keeps its logins: {why}", spec.id));
    let written: Vec<Value> =
        serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
    let completed =
        EarlierRules::new(&earlier, &has_same_port).pass_on_to(&written).map_err(invalid)?;
    if completed != written {
        let rules = Rule::read_all(&completed).map_err(invalid)?;
        Arc::make_mut(spec).set_routes(rules, &Value::from(completed).to_string());
    }
    Ok(())
}

/// marathon-lb's labels are the user's, so they aren't carried into an earlier version.
///
/// # Errors
/// The `earlier` version has domains in such labels, without the protection that `stored` has there.
pub(super) fn check_return(earlier: &RunSpec, stored: &RunSpec) -> Result<(), ApiError> {
    let has_labelled_domains = earlier.gateway_rules().len() > earlier.routes.len();
    if has_labelled_domains && has_protecting_labels(stored) && !has_protecting_labels(earlier) {
        let why = format!(
            "that version of {} lacks the HAPROXY labels that protect its domains now. Send it with those \
             labels, or remove them first",
            stored.id
        );
        return Err(ApiError::invalid("/labels", why));
    }
    Ok(())
}

/// Whether marathon-lb's labels protect a port. They also cover its `routes`, which may outlast them.
fn has_protecting_labels(spec: &RunSpec) -> bool {
    spec.gateway_rules().iter().skip(spec.routes.len()).any(Rule::is_protected)
}

/// An app that loses its last domain keeps its logins for the next one, so that a site can be renamed in two steps.
fn remember_last_rules(spec: &mut Arc<RunSpec>, stored: Option<&RunSpec>) {
    let former = stored.filter(|_| spec.routes.is_empty()).and_then(|old| {
        let is_protected = old.routes.iter().any(Rule::is_protected);
        old.labels.get(if is_protected { ROUTES } else { FORMER_ROUTES })
    });
    if spec.labels.get(FORMER_ROUTES) != former {
        Arc::make_mut(spec).set_former_routes(former.map(String::as_str));
    }
}
