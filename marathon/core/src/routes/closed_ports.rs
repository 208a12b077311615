//! Runs no task whose port would go around the login of a user's route.
//!
//! The master refuses such a login if it sees a running task with an open port. Otherwise it marks the route, and this
//! covers the apps that it couldn't see: those that are suspended, wait, or are starting.

use std::collections::{BTreeMap, BTreeSet};

use meros_objects::kinds::route::{Route, Rule};
use meros_objects::{Key, Spec};

use super::openings::{Listener, ports_to};
use crate::apps::RunSpec;
use crate::path_id::PathId;
use crate::state::Marathon;

/// The protected rules of marked routes. It follows the mirror, and isn't stored.
#[derive(Debug, Default)]
pub(crate) struct ClosedPorts {
    rules: BTreeMap<PathId, BTreeMap<Key, Vec<Rule>>>,
    apps: BTreeMap<Key, Vec<PathId>>,
}

impl ClosedPorts {
    /// Returns the apps that the route led to.
    fn forget(&mut self, route: &Key) -> Vec<PathId> {
        let apps = self.apps.remove(route).unwrap_or_default();
        for app in &apps {
            if self
                .rules
                .get_mut(app)
                .is_some_and(|all| all.remove(route).is_some() && all.is_empty())
            {
                self.rules.remove(app);
            }
        }
        apps
    }

    /// Returns the apps of `framework` that the route leads to.
    fn add(&mut self, key: &Key, route: Route, framework: &str) -> Vec<PathId> {
        let own = route.backends.iter().filter(|backend| backend.framework == framework);
        let apps = Vec::from_iter(own.filter_map(|backend| PathId::parse(&backend.app).ok()));
        let protected = Vec::from_iter(route.rules.into_iter().filter(Rule::is_protected));
        for app in &apps {
            self.rules.entry(app.clone()).or_default().insert(key.clone(), protected.clone());
        }
        self.apps.insert(key.clone(), apps.clone());
        apps
    }
}

/// Follows the routes among the `changed` objects, and ends the tasks that were launched before their mark arrived.
pub(crate) fn follow(marathon: &mut Marathon, changed: &[Key]) {
    let mut apps = BTreeSet::new();
    for key in changed.iter().filter(|key| key.kind == Route::KIND.name) {
        apps.extend(marathon.closed_ports.forget(key));
        let marked = marathon.objects.table().get(key).filter(|it| Route::has_closed_ports(it));
        if let Some(route) = marked.and_then(|object| object.spec()) {
            apps.extend(marathon.closed_ports.add(key, route, &marathon.config.framework_name));
        }
    }
    for app in &apps {
        let open = marathon.instances.of(app).filter(|it| way_around(marathon, &it.spec).is_some());
        for instance in Vec::from_iter(open.map(|instance| instance.id.clone())) {
            marathon.kill_task_of(&instance);
        }
        marathon.request_offers(app);
    }
}

/// Why no task of `spec` may run, with the remedy.
pub(crate) fn way_around(marathon: &Marathon, spec: &RunSpec) -> Option<String> {
    let routes = marathon.closed_ports.rules.get(&spec.id)?;
    let (listeners, app) = (Listener::all(spec), &spec.id);
    let mut own = routes.iter().filter(|(key, _)| key.namespace == marathon.namespace_of(spec));
    own.find_map(|(key, rules)| {
        let mut ports = ports_to(spec, rules.iter());
        ports.retain(|port| !port.is_wanted_open(&listeners));
        let mut protected = listeners.iter().filter(|listener| ports.contains(&listener.port));
        let (port, opening) = protected.find_map(|it| Some((it.port, it.openings().into_iter().next()?)))?;
        let options = port.closing_options(&opening);
        Some(format!(
            "{opening} would let everybody go around the login or the allowed addresses of the route {}. Close \
             it with `meros app update {app} {options}`, or leave it open with --domain-open-port",
            key.name
        ))
    })
}
