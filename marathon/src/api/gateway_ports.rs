//! Refuses to publish a port on which gateways serve routes: all gateways would leave it to the app.
//!
//! Only ports that an app doesn't publish yet are checked, so that stored apps can be scaled and updated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use http::StatusCode;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::RootChange;
use meros_marathon_core::view::View;
use meros_objects::kinds::route::Route;
use meros_objects::{DEFAULT_NAMESPACE, Spec, Table};
use meros_proto::services::Port;
use meros_service::http::ApiError;
use meros_services::labels::{self, PUBLISH};
use tokio::time::timeout;

use super::context::Api;

const MASTER_TIMEOUT: Duration = Duration::from_secs(10);
/// These are refused while the master doesn't tell the gateways' ports.
const DEFAULT_PORTS: [u16; 2] = [80, 443];
/// The most domains that a refusal names.
const NAMED_MAX: usize = 5;

pub(super) async fn check(api: &Api, view: &View, change: &RootChange) -> Result<(), ApiError> {
    let mut added = Vec::new();
    for spec in change.specs() {
        let before = view.root.apps.get(&spec.id).map(|it| published_ports(it)).unwrap_or_default();
        added.extend(published_ports(spec).difference(&before).map(|port| (spec, *port)));
    }
    let objects = &api.term.objects;
    if added.is_empty() || objects.read(|it| served_routes(it.table()).next().is_none()) {
        return Ok(());
    }
    let open = timeout(MASTER_TIMEOUT, api.term.master.gateway_ports()).await.ok().flatten();
    let taken = open.as_deref().unwrap_or(&DEFAULT_PORTS);
    let Some((spec, port)) = added.into_iter().find(|(_, port)| taken.contains(port)) else {
        return Ok(());
    };
    if open.is_none() {
        let why = format!("The master did not tell whether gateways use port {port}. Try again.");
        return Err(ApiError::Message(StatusCode::SERVICE_UNAVAILABLE, why));
    }
    let domains = objects.read(|it| describe_domains(it.table(), &spec.role));
    let why = format!(
        "{} can't publish port {port}: gateways serve {domains} on it, and would stop. Give the app a \
         domain instead, or publish another port",
        spec.id
    );
    Err(ApiError::invalid("/", why))
}

/// The TCP ports that it publishes on all addresses of agents.
fn published_ports(spec: &RunSpec) -> BTreeSet<u16> {
    let defined = spec.ports.iter().map(|port| (port.protocol, &port.labels));
    let mapped = spec.port_mappings().iter().map(|port| (port.protocol, &port.labels));
    let tcp = defined.chain(mapped).filter(|port| port.0.transports().any(|it| it == "tcp"));
    tcp.flat_map(|(_, labels)| numbers_in(labels)).collect()
}

fn numbers_in(port_labels: &BTreeMap<String, String>) -> Vec<u16> {
    let mut port = Port::default();
    // Validation has refused a wrong value.
    let _ = labels::apply(&mut port, PUBLISH, port_labels.get(PUBLISH).map_or("", String::as_str));
    port.published_ports.into_iter().filter_map(|number| number.try_into().ok()).collect()
}

fn served_routes(table: &Table) -> impl Iterator<Item = &meros_objects::Object> {
    let all = table.list(Route::KIND.name, None).map(AsRef::as_ref);
    all.filter(|object| object.spec::<Route>().is_some_and(|route| !route.withdrawn))
}

/// Of other namespaces, an app with this `role` learns only the number of domains, unless it is in `default`.
fn describe_domains(table: &Table, role: &str) -> String {
    let namespace = table.namespace_of_role(role);
    let (mut all, mut visible) = (BTreeSet::new(), BTreeSet::new());
    for object in served_routes(table) {
        let route: Route = object.spec().unwrap_or_default();
        all.extend(route.domains().cloned());
        if namespace == DEFAULT_NAMESPACE || namespace == object.key.namespace {
            visible.extend(route.domains().cloned());
        }
    }
    let named = Vec::from_iter(visible.into_iter().take(NAMED_MAX));
    match (named.join(", "), all.len() - named.len()) {
        (names, _) if names.is_empty() => "the domains of other namespaces".to_owned(),
        (names, 0) => names,
        (names, more) => format!("{names} and {more} more"),
    }
}
