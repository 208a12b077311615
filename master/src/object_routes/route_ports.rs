//! A user's route gets a login or `allow` only while its tasks' ports offer no way around the gateways.
//!
//! The route is then marked. From then on, Marathon keeps the ports of its apps closed, as it does for their own domains,
//! and starts no task with an open one.

use meros_master_services::Hub;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::objects::ObjectError;
use meros_objects::kinds::route::{Backend, Route, Rule};
use meros_objects::{Object, Table};
use meros_proto::labels::PRIVATE;
use meros_proto::services::endpoint::Kind;
use meros_proto::services::{Endpoint, Port};
use meros_services::task::{app_of, is_tcp};
use serde_json::Value;

/// The running tasks of a route's apps, in any namespace. `None` while this master doesn't know them.
pub(super) async fn tasks_of(hub: &Hub, new: &Object) -> Option<Vec<Endpoint>> {
    // A framework has checked the routes that it derives.
    let Some(route) = new.spec::<Route>().filter(|route| route.owner.is_empty()) else {
        return Some(Vec::new());
    };
    let entries = hub.list().await?;
    let select = move || {
        let endpoints = entries.iter().map(|entry| entry.endpoint());
        endpoints.filter(|task| route.backends.iter().any(|backend| is_of(backend, task))).collect()
    };
    run_at_low_priority(select).await
}

/// Checks the protection that a request adds, and marks the route if all its ports are closed. `tasks` are those of [`tasks_of`].
pub(super) fn check(
    table: &Table,
    new: &mut Object,
    tasks: Option<&[Endpoint]>,
) -> Result<(), ObjectError> {
    let route: Route = new.spec().expect("the spec was validated");
    new.status = Value::Null;
    if !route.owner.is_empty() || !route.rules.iter().any(Rule::is_protected) {
        return Ok(());
    }
    let tasks =
        tasks.ok_or_else(|| ObjectError::NoLeader("the endpoint table isn't ready".to_owned()))?;
    let old = table.get(&new.key).filter(|old| !Route::has_closed_ports(old));
    let old: Route = old.and_then(|old| old.spec()).unwrap_or_default();
    let mut are_all_closed = true;
    for task in tasks.iter().filter(|task| table.namespace_of_role(&task.role) == new.key.namespace)
    {
        // A route of release 0.4.0 may have had its login beside an open port.
        let known = protected_ports(&old, task);
        for port in protected_ports(&route, task) {
            match way_around(task, port) {
                Some(_) if known.contains(&port) => are_all_closed = false,
                Some(why) => return Err(ObjectError::Conflict(why)),
                None => {}
            }
        }
    }
    if are_all_closed {
        Route::set_closed_ports(new);
    }
    Ok(())
}

fn app_name(task: &Endpoint) -> String {
    app_of(&task.id).unwrap_or_else(|| task.name.clone())
}

fn is_of(backend: &Backend, task: &Endpoint) -> bool {
    task.kind() == Kind::Task
        && task.framework_name == backend.framework
        && app_name(task) == backend.app
}

/// The ports of a task to which protected rules lead. Only those of its DiscoveryInfo can be private.
fn protected_ports<'a>(route: &Route, task: &'a Endpoint) -> Vec<&'a Port> {
    if !route.backends.iter().any(|backend| is_of(backend, task)) {
        return Vec::new();
    }
    let port_of = |rule: &Rule| {
        let mut ports = task.ports.iter().filter(|port| port.discoverable && is_tcp(port));
        match &*rule.port_name {
            "" => ports.nth(rule.port_index.into()),
            name => ports.find(|port| port.name == name),
        }
    };
    route.rules.iter().filter(|rule| rule.is_protected()).filter_map(port_of).collect()
}

/// Says how everybody reaches a port, unless it is closed or was left open on purpose.
fn way_around(task: &Endpoint, port: &Port) -> Option<String> {
    let app = app_name(task);
    let (way, options) = match (port.private, port.published_ports.first()) {
        (Some(false), _) => return None,
        (_, Some(number)) => {
            let own = if port.container_port == 0 { port.host_port } else { port.container_port };
            (format!("the published port {number}"), format!("--publish-rm {own} -p {own} "))
        }
        (None, None) if port.host_port != 0 => {
            (format!("the host port {}", port.host_port), String::new())
        }
        _ => return None,
    };
    Some(format!(
        "{way} would let everybody reach {app} without the login or the allowed addresses of the route. Close it \
         first with `meros app update {app} {options}--domain-open-port=false`, or leave it open with \
         --domain-open-port. That option sets the port's label {PRIVATE}"
    ))
}
