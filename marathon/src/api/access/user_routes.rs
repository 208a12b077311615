//! The routes to an app that users have written themselves, and no framework derives.

use std::collections::BTreeMap;

use meros_marathon_core::apps::RunSpec;
use meros_objects::kinds::route::{Backend, Route, Rule};
use meros_objects::{Spec, Table};

/// The rules of each such route, by its name.
pub(super) struct UserRoutes(BTreeMap<String, Vec<Rule>>);

impl UserRoutes {
    pub(super) fn to(spec: &RunSpec, framework: &str, table: &Table) -> Self {
        let is_app =
            |backend: &Backend| backend.framework == framework && backend.app == spec.id.as_str();
        let all = table.list(Route::KIND.name, Some(table.namespace_of_role(&spec.role)));
        let routes = all.filter(|object| object.spec["owner"].is_null()).filter_map(|object| {
            let route = object.spec::<Route>().filter(|route| route.backends.iter().any(is_app))?;
            Some((object.key.name.clone(), route.rules))
        });
        Self(routes.collect())
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> + Clone {
        self.0.values().flatten()
    }

    /// The name of a route that serves everybody what the `protected` rule of the app doesn't.
    pub(super) fn around(&self, spec: &RunSpec, protected: &Rule) -> Option<&str> {
        let has_its_port = |rule: &&Rule| spec.position_of(rule) == spec.position_of(protected);
        let goes_around = |rules: &[Rule]| {
            protected.is_opened_by(&Vec::from_iter(rules.iter().filter(has_its_port).cloned()))
        };
        self.0.iter().find(|(_, rules)| goes_around(rules)).map(|(name, _)| name.as_str())
    }
}
