//! Live settings: routes, autoscaling and a canary's traffic. They belong to no revision, and no deployment locks them.

use meros_api::workload::own_fields::{Effect, OwnField};
use meros_objects::kinds::route::Rule;
use meros_proto::labels::{AUTOSCALE, FORMER_ROUTES, ROUTES};
use serde_json::json;

use super::RunSpec;

/// They hold the settings' text. The other parts of a rollout are compared as fields.
fn live_labels() -> impl Iterator<Item = &'static str> {
    OwnField::labels_with(Effect::Live).chain([FORMER_ROUTES])
}

impl RunSpec {
    /// Whether `other` has other live settings, be it only in words.
    pub fn live_settings_differ(&self, other: &Self) -> bool {
        (&self.routes, &self.autoscale, &self.traffic)
            != (&other.routes, &other.autoscale, &other.traffic)
            || live_labels().any(|it| self.labels.get(it) != other.labels.get(it))
    }

    /// This earlier definition with the routes of `current`, and with its autoscaling if that fits.
    pub fn with_live_settings_of(&self, current: &Self) -> Self {
        let mut routed = Self { routes: self.fitted(&current.routes), ..self.clone() };
        routed.copy_labels(current, &[ROUTES, FORMER_ROUTES]);
        if routed.routes != current.routes {
            let text = (!routed.routes.is_empty()).then(|| json!(routed.routes).to_string());
            routed.replace_label(ROUTES, text.as_deref());
        }
        let mut scaled = Self { autoscale: current.autoscale.clone(), ..routed.clone() };
        scaled.copy_labels(current, &[AUTOSCALE]);
        let lacks_routes = routed.routes.is_empty() && routed.autoscale_obstacle().is_some();
        match scaled.autoscale_obstacle() {
            None => scaled,
            Some(_) if lacks_routes => self.clone(),
            Some(_) => routed,
        }
    }

    /// Replaces the rules of a definition that has some. `text` is their JSON.
    pub fn set_routes(&mut self, rules: Vec<Rule>, text: &str) {
        self.routes = rules;
        self.replace_label(ROUTES, Some(text));
    }

    /// Stores the JSON of the rules that a definition without any had last.
    pub fn set_former_routes(&mut self, text: Option<&str>) {
        self.replace_label(FORMER_ROUTES, None);
        self.labels.extend(text.map(|text| (FORMER_ROUTES.to_owned(), text.to_owned())));
    }

    /// `rules` at the ports of this definition. No domain loses its login or its `allow`.
    fn fitted(&self, rules: &[Rule]) -> Vec<Rule> {
        let fits = |rule: &Rule| self.check_port_of(rule).is_ok();
        let fit = |rule: &Rule| {
            if fits(rule) {
                return Some(rule.clone());
            }
            let shares_domain =
                |other: &&Rule| other.domains.iter().any(|it| rule.domains.contains(it));
            let model =
                rules.iter().chain(&self.routes).filter(shares_domain).find(|it| fits(it))?;
            let mut moved = Rule {
                port_name: model.port_name.clone(),
                port_index: model.port_index,
                ..rule.clone()
            };
            moved.restrict_like(model);
            Some(moved)
        };
        let kept = Vec::from_iter(rules.iter().filter_map(fit));
        if !kept.is_empty() || rules.is_empty() {
            return kept;
        }
        let mut earlier = self.routes.clone();
        for rule in &mut earlier {
            rules.iter().for_each(|it| rule.restrict_like(it));
        }
        earlier
    }

    pub(super) fn copy_live_settings(&mut self, from: &Self) {
        self.routes.clone_from(&from.routes);
        self.autoscale.clone_from(&from.autoscale);
        self.traffic.clone_from(&from.traffic);
        self.copy_labels(from, &Vec::from_iter(live_labels()));
    }

    /// Only where it is, which may be in a pod's containers too.
    fn replace_label(&mut self, name: &str, text: Option<&str>) {
        if self.labels.remove(name).is_some() {
            self.labels.extend(text.map(|it| (name.to_owned(), it.to_owned())));
        }
        let containers = self.pod.iter_mut().flat_map(|it| &mut it.containers);
        containers.for_each(|it| it.task.replace_label(name, text));
    }

    /// Also those that a pod's containers have inherited.
    pub(super) fn copy_labels(&mut self, from: &Self, names: &[&str]) {
        for &name in names {
            self.labels.remove(name);
            self.labels.extend(from.labels.get(name).map(|it| (name.to_owned(), it.clone())));
        }
        let containers = self.pod.iter_mut().flat_map(|it| &mut it.containers);
        containers
            .zip(from.containers())
            .for_each(|(own, other)| own.task.copy_labels(&other.task, names));
    }
}
