//! A route that a user puts keeps the logins and the `allow` with which its apps were served so far.

use meros_master_term::objects::ObjectError;
use meros_objects::kinds::route::{Backend, EarlierRules, Route, Rule};
use meros_objects::{Object, Spec, Table};
use serde_json::Value;

/// Completes the rules of `new`. `body` is the request, in which `"login": null` differs from a missing key.
pub(super) fn keep(table: &Table, body: &[u8], new: &mut Object) -> Result<(), ObjectError> {
    let route: Route = new.spec().expect("the spec was validated");
    // A framework has done the same for the routes that it derives.
    if !route.owner.is_empty() {
        return Ok(());
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let written = body["spec"]["rules"].as_array().map_or(&[][..], Vec::as_slice);
    let pass_on = |earlier: &[Rule]| {
        let rules = EarlierRules::new(earlier, &Rule::may_share_port).pass_on_to(written);
        rules.map_err(|why| {
            ObjectError::Invalid(format!("the route keeps the logins of its apps: {why}"))
        })
    };
    let others =
        table.list(Route::KIND.name, Some(&new.key.namespace)).filter(|other| other.key != new.key);
    let others = Vec::from_iter(others.filter_map(|other| other.spec::<Route>()));
    let rules_to = |backend: &Backend| {
        Vec::from_iter(
            others
                .iter()
                .filter(|other| leads_to(other, backend))
                .flat_map(|other| other.rules.clone()),
        )
    };
    let old: Route = table.get(&new.key).and_then(|old| old.spec()).unwrap_or_default();
    let mut earlier = old.rules.clone();
    // A further name of a protected route is protected, also if its app is open under other names.
    let is_protected = old.rules.iter().any(Rule::is_protected);
    earlier.extend(
        route
            .backends
            .iter()
            .flat_map(rules_to)
            .filter(|rule| !is_protected || rule.is_protected()),
    );
    let rules = pass_on(&earlier)?;
    // An open site neither gets a login nor opens a protected app only because its requests go elsewhere.
    if !old.rules.is_empty() && rules.iter().all(is_open) {
        for backend in route.backends.iter().filter(|backend| !leads_to(&old, backend)) {
            if !pass_on(&rules_to(backend))?.iter().all(is_open) {
                return Err(ObjectError::Conflict(format!(
                    "the route would open {}, whose other domains are protected. Give it a login, or leave it open \
                     with --login none --allow all (\"login\": null, \"allow\": [])",
                    backend.app
                )));
            }
        }
    }
    new.spec["rules"] = rules.into();
    new.spec = Route::normalize(new.spec.take()).map_err(ObjectError::Invalid)?;
    Ok(())
}

fn leads_to(route: &Route, backend: &Backend) -> bool {
    route
        .backends
        .iter()
        .any(|own| (&own.framework, &own.app) == (&backend.framework, &backend.app))
}

fn is_open(rule: &Value) -> bool {
    rule["login"].is_null() && rule["allow"].is_null()
}
