//! Gives the new rules of an app the logins and the `allow` that its paths had so far.

use std::sync::Arc;

use meros_marathon_core::apps::RunSpec;
use meros_objects::kinds::route::{EarlierRules, Route, Rule};
use meros_objects::{Spec, Table};
use meros_proto::labels::ROUTES;
use meros_service::http::ApiError;
use serde_json::Value;

use super::ports::Port;
use crate::api::context::Api;

pub(super) fn keep(
    api: &Api,
    spec: &mut Arc<RunSpec>,
    stored: Option<&RunSpec>,
) -> Result<(), ApiError> {
    let Some(text) = spec.labels.get(ROUTES) else { return Ok(()) };
    let mut earlier = match stored {
        Some(old) if has_protecting_labels(old) && !has_protecting_labels(spec) => {
            old.gateway_rules()
        }
        Some(old) if old.labels.get(ROUTES) == Some(text) && Port::all(old) == Port::all(spec) => {
            return Ok(());
        }
        Some(old) => old.routes.clone(),
        None => Vec::new(),
    };
    let framework = &api.config.core.framework_name;
    let mut others =
        api.term.objects.read(|mirror| rules_of_users(mirror.table(), framework, spec));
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

/// The rules of those routes to the app that no framework derives.
fn rules_of_users(table: &Table, framework: &str, spec: &RunSpec) -> Vec<Rule> {
    let all = table.list(Route::KIND.name, Some(table.namespace_of_role(&spec.role)));
    let routes = all
        .filter(|object| object.spec["owner"].is_null())
        .filter_map(|object| object.spec::<Route>());
    let leads_there = |route: &Route| {
        route
            .backends
            .iter()
            .any(|backend| backend.framework == framework && backend.app == spec.id.as_str())
    };
    routes.filter(leads_there).flat_map(|route| route.rules).collect()
}
