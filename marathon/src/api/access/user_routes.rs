//! The routes to an app that users have written themselves, and no framework derives.

use std::collections::BTreeMap;

use meros_marathon_core::apps::RunSpec;
use meros_objects::kinds::route::{Backend, Route, Rule};
use meros_objects::{Spec, Table};

pub(super) struct UserRoutes {
    /// The rules of each route, by its name.
    all: BTreeMap<String, Vec<Rule>>,
    /// The protected rules whose ports have to be closed, also if they were open so far.
    enforced: Vec<Rule>,
}

impl UserRoutes {
    pub(super) fn to(spec: &RunSpec, framework: &str, table: &Table) -> Self {
        let is_app =
            |backend: &Backend| backend.framework == framework && backend.app == spec.id.as_str();
        let all = table.list(Route::KIND.name, Some(table.namespace_of_role(&spec.role)));
        let mut enforced = Vec::new();
        let routes = all.filter(|object| object.spec["owner"].is_null()).filter_map(|object| {
            let route = object.spec::<Route>().filter(|route| route.backends.iter().any(is_app))?;
            if Route::has_closed_ports(object) {
                enforced.extend(route.rules.iter().filter(|rule| rule.is_protected()).cloned());
            }
            Some((object.key.name.clone(), route.rules))
        });
        Self { all: routes.collect(), enforced }
    }

    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> + Clone {
        self.all.values().flatten()
    }

    pub(super) fn enforced_rules(&self) -> impl Iterator<Item = &Rule> {
        self.enforced.iter()
    }

    /// The name of a route that serves everybody what the `protected` rule of the app doesn't.
    pub(super) fn around(&self, spec: &RunSpec, protected: &Rule) -> Option<&str> {
        let has_its_port = |rule: &&Rule| spec.position_of(rule) == spec.position_of(protected);
        let goes_around = |rules: &[Rule]| {
            protected.is_opened_by(&Vec::from_iter(rules.iter().filter(has_its_port).cloned()))
        };
        self.all.iter().find(|(_, rules)| goes_around(rules)).map(|(name, _)| name.as_str())
    }
}
