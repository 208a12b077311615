//! Affinity and anti-affinity between apps.
//!
//! A required anti-affinity also keeps the other app away, if both are in the same top-level group.
//! Beyond it, a definition could block apps that its author may not change. Only databases that share a host path
//! keep away from each other everywhere.
//!
//! A preference doesn't wait for the other app. So if both apps are deployed together, the preference is
//! reliable only if the other app is also among the `dependencies`.

use std::collections::{BTreeMap, BTreeSet};

use meros_placement::{Affinity, Agent};

use crate::apps::RunSpec;
use crate::groups::Root;
use crate::instances::registry::Registry;
use crate::instances::{Goal, Instance};
use crate::path_id::PathId;
use crate::volumes::host_databases::twins;

/// A rule, with the app whose instances it refers to.
pub(super) type Relation = (PathId, Affinity);

/// Which apps have rules about which.
#[derive(Debug, Default)]
pub(super) struct Relations {
    targets: BTreeMap<PathId, BTreeSet<PathId>>,
    sources: BTreeMap<PathId, BTreeSet<PathId>>,
}

impl Relations {
    /// Replaces the rules of `app` by those of `specs`. Returns the apps whose placement depends on
    /// it, or did before.
    pub(super) fn update<'a>(
        &mut self,
        app: &PathId,
        specs: impl Iterator<Item = &'a RunSpec>,
    ) -> BTreeSet<PathId> {
        let mut related = self.targets.remove(app).unwrap_or_default();
        for target in &related {
            if let Some(sources) = self.sources.get_mut(target) {
                sources.remove(app);
                if sources.is_empty() {
                    self.sources.remove(target);
                }
            }
        }
        for (target, _) in specs.flat_map(own_relations) {
            self.targets.entry(app.clone()).or_default().insert(target.clone());
            self.sources.entry(target.clone()).or_default().insert(app.clone());
            related.insert(target);
        }
        related.extend(self.sources.get(app).into_iter().flatten().cloned());
        related
    }

    /// The rules that apply to instances of `spec`.
    pub(super) fn of(&self, spec: &RunSpec, root: &Root) -> Vec<Relation> {
        let sources = self.sources.get(&spec.id).into_iter().flatten();
        let sources = sources.filter(|source| top_group(source) == top_group(&spec.id));
        let mirrored = sources.filter_map(|source| root.apps.get(source)).flat_map(|source| {
            let rules = source.placement.affinities.iter();
            rules
                .filter(|rule| rule.is_anti && rule.is_required && rule.app == spec.id.as_str())
                .map(|rule| (source.id.clone(), rule.clone()))
        });
        own_relations(spec).chain(mirrored).chain(database_relations(spec, root)).collect()
    }
}

/// Keeps a database away from the apps that have one in the same host path, as after a rename.
fn database_relations<'a>(spec: &'a RunSpec, root: &'a Root) -> impl Iterator<Item = Relation> {
    twins(spec, root).map(|twin| {
        let (app, field) = (twin.id.to_string(), Some("hostname".to_owned()));
        (twin.id.clone(), Affinity { app, field, is_anti: true, is_required: true })
    })
}

/// Where apps are, as far as the rules of one round ask: by app, field and `is_anti`.
#[derive(Debug, Default)]
pub(super) struct Locations(BTreeMap<PathId, Vec<(Affinity, BTreeSet<String>)>>);

impl Locations {
    /// Whether `agent` meets all required rules.
    pub(super) fn allow(&mut self, all: &Registry, rules: &[Relation], agent: &Agent) -> bool {
        rules.iter().filter(|it| it.1.is_required).all(|it| self.holds(all, it, agent))
    }

    /// The number of preferences that `agent` doesn't meet.
    pub(super) fn missed(&mut self, all: &Registry, rules: &[Relation], agent: &Agent) -> usize {
        rules.iter().filter(|it| !it.1.is_required && !self.holds(all, it, agent)).count()
    }

    /// An instance of `app` is placed on `agent`.
    pub(super) fn add(&mut self, app: &PathId, agent: &Agent) {
        for (rule, domains) in self.0.get_mut(app).into_iter().flatten() {
            domains.extend(rule.domain(agent).map(str::to_owned));
        }
    }

    fn holds(&mut self, all: &Registry, (app, rule): &Relation, agent: &Agent) -> bool {
        let known = self.0.entry(app.clone()).or_default();
        let is_alike =
            |other: &Affinity| other.field == rule.field && other.is_anti == rule.is_anti;
        let at = known.iter().position(|(other, _)| is_alike(other)).unwrap_or_else(|| {
            let agents = all.of(app).filter_map(|instance| location(instance, rule));
            let domains = agents.filter_map(|agent| rule.domain(agent)).map(str::to_owned);
            known.push((rule.clone(), domains.collect()));
            known.len() - 1
        });
        rule.domain(agent).is_some_and(|domain| known[at].1.contains(domain)) != rule.is_anti
    }
}

/// The agent on which an instance counts for `rule`. One that is ending still repels, but no longer
/// attracts.
pub(super) fn location<'a>(instance: &'a Instance, rule: &Affinity) -> Option<&'a Agent> {
    let counts = instance.goal == Goal::Running || (rule.is_anti && instance.task.is_some());
    instance.agent().filter(|_| counts && instance.end.is_none())
}

pub(super) fn own_relations(spec: &RunSpec) -> impl Iterator<Item = Relation> {
    let rules = spec.placement.affinities.iter();
    rules.filter_map(|rule| Some((PathId::parse(&rule.app).ok()?, rule.clone())))
}

/// `None` for an app in the root group.
fn top_group(app: &PathId) -> Option<&str> {
    let mut segments = app.segments();
    segments.next_back();
    segments.next()
}
