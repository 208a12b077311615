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
    // An open site neither gets a login nor opens a protected app only because some of its requests go there.
    for backend in route.backends.iter().filter(|backend| !leads_to(&old, backend)) {
        if opens(&rules, &pass_on(&rules_to(backend))?) {
            return Err(ObjectError::Conflict(format!(
                "the route would open {}, whose other domains are protected. Give it a login, or leave it open \
                 with --login none --allow all (\"login\": null, \"allow\": [])",
                backend.app
            )));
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

/// Whether a route's `rules` lack the protection that a route to one of its apps `alone` would inherit.
fn opens(rules: &[Value], alone: &[Value]) -> bool {
    let count = |rules: &[Value]| rules.iter().filter(|rule| is_open(rule)).count();
    let (is_all_open, is_all_protected) = (count(rules) == rules.len(), count(alone) == 0);
    (is_all_open && count(alone) < alone.len()) || (is_all_protected && count(rules) > 0)
}

fn is_open(rule: &Value) -> bool {
    rule["login"].is_null() && rule["allow"].is_null()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meros_objects::{Event, Key};
    use serde_json::json;

    use super::*;

    fn route(name: &str, rules: Value, apps: &[&str]) -> Object {
        let backends = Vec::from_iter(apps.iter().map(|app| json!({"app": app})));
        let spec = Route::normalize(json!({"rules": rules, "backends": backends})).unwrap();
        Object { key: Key::of::<Route>("default", name), spec, ..Object::default() }
    }

    #[test]
    fn a_new_route_that_shares_its_requests_opens_no_protected_app() {
        let login = json!({"secret": "users"});
        let admin = json!({"domains": ["p.test"], "paths": ["/admin"], "login": login});
        let existing = [
            route("open", json!([{"domains": ["o.test"]}]), &["/open"]),
            route("closed", json!([{"domains": ["c.test"], "login": login}]), &["/closed"]),
            route("partly", json!([{"domains": ["p.test"]}, admin]), &["/partly"]),
        ];
        let mut table = Table::default();
        table.apply(&Event::All(existing.into_iter().map(Arc::new).collect()));
        let plain = json!({"domains": ["new.test"]});
        let asked = json!({"domains": ["new.test"], "login": null});
        for (rule, apps, is_taken) in [
            (&plain, &["/open"][..], true),
            (&plain, &["/closed"], true),
            (&plain, &["/open", "/closed"], false),
            (&plain, &["/partly", "/closed"], false),
            (&asked, &["/open", "/closed"], true),
        ] {
            let body = json!({"spec": {"rules": [rule]}}).to_string();
            let kept = keep(&table, body.as_bytes(), &mut route("new", json!([plain]), apps));
            assert_eq!(kept.is_ok(), is_taken, "{rule} to {apps:?}");
        }
    }
}
