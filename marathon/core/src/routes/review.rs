//! Derives an app's route from its definition and its update.
//!
//! A canary's share ends with the last approval. After a failure and during the rollback, the new
//! instances get no requests, unless they are more than half of all.

use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::route::{Backend, Canary, Route};
use meros_objects::{Event, Key, Spec};
use meros_proto::cluster_version::Gate;
use meros_proto::time::Now;
use meros_service_core::ObjectEvent;

use crate::apps::RunSpec;
use crate::output::Effect;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Marathon {
    pub(crate) fn review_route(&mut self, now: Now, app: &PathId) {
        let target = self.root.apps.get(app).filter(|it| it.may_have_rules());
        let table = self.objects.table();
        let route =
            target.and_then(|it| Some((table.namespace_of_role(&it.role), self.route_of(it)?)));
        let had_share = self.routes.wanted(app).and_then(limited_canary).is_some();
        if self.routes.set(now.mono, app, route) && had_share {
            self.request_offers(app);
        }
    }

    /// The mirror has `changed` these objects for `event`.
    pub(crate) fn routes_changed(&mut self, now: Now, event: &ObjectEvent, changed: &[Key]) {
        let routes = changed.iter().filter(|it| it.kind == Route::KIND.name);
        let mut apps =
            Vec::from_iter(routes.filter_map(|it| self.routes.note_change(now.mono, it)));
        let is_loaded = matches!(event, ObjectEvent::Absent | ObjectEvent::Changed(Event::All(_)));
        if is_loaded
            || changed
                .iter()
                .any(|it| it.kind == Namespace::KIND.name || it.kind == Domain::KIND.name)
        {
            apps = self.routes.start_over(now.mono);
            // Routes and measurements both name their app's namespace.
            self.dirty.extend(apps.iter().chain(self.autoscaler.apps()).cloned());
        }
        apps.retain(|app| self.routes.wanted(app).and_then(limited_canary).is_some());
        apps.iter().for_each(|app| self.request_offers(app));
    }

    pub(crate) fn send_routes(&mut self, now: Now, out: &mut Out) {
        let writes = self.routes.flush(now.mono, &self.objects);
        for write in writes.into_iter().filter(|_| self.connection.is_up()) {
            out.effect(Effect::Route(Box::new(write)));
        }
    }

    /// Whether `spec` would go around a login, or is a canary that would get more than its share, because the stored
    /// route doesn't name it yet.
    pub(crate) fn waits_for_route(&self, spec: &RunSpec) -> bool {
        if super::closed_ports::way_around(self, spec).is_some() {
            return true;
        }
        let names_it = |route: &Route| {
            limited_canary(route).is_some_and(|it| it.revision == spec.revision().to_string())
        };
        let stored = || self.routes.stored(self.objects.table(), &spec.id);
        self.routes.wanted(&spec.id).is_some_and(names_it)
            && (!self.objects.is_known() || stored().is_some_and(|it| !names_it(&it)))
    }

    fn route_of(&self, target: &RunSpec) -> Option<Route> {
        let mut rules = target.gateway_rules();
        let withdrawn = rules.is_empty();
        if withdrawn {
            let version = self.objects.table().cluster_version();
            let routes =
                target.former_rules().filter(|_| version.allows(Gate::WITHDRAWN_ROUTES))?;
            rules = RunSpec { routes, ..target.clone() }.gateway_rules();
        }
        let owner = self.config.framework_name.clone();
        let backend = Backend {
            framework: owner.clone(),
            app: target.id.to_string(),
            canary: self.canary_of(target),
            starts_on_demand: target.active_autoscale().is_some_and(|it| it.min == 0),
            ..Backend::default()
        };
        Some(Route { owner, rules, backends: vec![backend], withdrawn })
    }
}

fn limited_canary(route: &Route) -> Option<&Canary> {
    route.backends.first()?.canary.as_ref().filter(|it| it.percent.is_some())
}
