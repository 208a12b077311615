//! `placement`: the strategy of an app or pod, and its affinities to other apps.

use meros_marathon_core::apps::RunSpec;
use meros_placement::{AFFINITIES_MAX, Affinity, Placement, Strategy};
use meros_service::json::{At, Faults, boolean, list, nonempty_text, one_of};

use crate::api::ids;

const STRATEGIES: &[(&str, Strategy)] = &[("spread", Strategy::Spread), ("pack", Strategy::Pack)];

/// The ids of the other apps are as they were given.
pub(super) fn read(at: At<'_>) -> Option<Placement> {
    let fields = at.fields()?;
    let mut affinities = Vec::new();
    for (name, is_anti) in [("affinity", false), ("antiAffinity", true)] {
        let rules = fields.optional(name, list(|at| affinity(at, is_anti)));
        affinities.extend(rules.unwrap_or_default());
    }
    if affinities.len() > AFFINITIES_MAX {
        return at.explained("error.maxLength", &format!("at most {AFFINITIES_MAX} rules"));
    }
    let strategy = fields.optional("strategy", one_of(STRATEGIES)).unwrap_or_default();
    let rebalance = fields.optional("rebalance", boolean).unwrap_or(false);
    Some(Placement { strategy, affinities, rebalance })
}

/// An id alone stands for a required rule about the same agent.
fn affinity(at: At<'_>, is_anti: bool) -> Option<Affinity> {
    if at.value().is_string() {
        return Some(Affinity { app: ids::in_json(at)?, field: None, is_anti, is_required: true });
    }
    let fields = at.fields()?;
    Some(Affinity {
        field: fields.optional("field", nonempty_text),
        is_required: fields.optional("required", boolean).unwrap_or(true),
        app: fields.required("app", ids::in_json)?,
        is_anti,
    })
}

/// Makes the ids in `given` absolute, as for `dependencies`.
pub(super) fn resolve(mut given: Placement, spec: &RunSpec) -> Placement {
    for rule in &mut given.affinities {
        rule.app = ids::absolute(&rule.app, ids::parent(spec.id.as_str()));
    }
    given
}

pub(super) fn validate(spec: &RunSpec, faults: &mut Faults) {
    if spec.global && !spec.placement.is_default() {
        faults.add("/placement", "a global app runs on every agent that meets its constraints");
    }
    if spec.placement.rebalance
        && (spec.is_bound_by_volumes() || spec.placement.strategy == Strategy::Pack)
    {
        faults.add(
            "/placement/rebalance",
            "not allowed with persistent or named volumes, or the strategy pack",
        );
    }
    for (name, is_anti) in [("affinity", false), ("antiAffinity", true)] {
        let all = &spec.placement.affinities;
        for (index, rule) in all.iter().filter(|rule| rule.is_anti == is_anti).enumerate() {
            let path = format!("/placement/{name}({index})");
            ids::check(&rule.app, &path, faults);
            if rule.app == spec.id.as_str() {
                faults.add(&path, "must name another app: use the constraint UNIQUE or CLUSTER");
            }
            let opposite = Affinity { is_anti: false, ..rule.clone() };
            if is_anti && rule.is_required && all.contains(&opposite) {
                faults.add(&path, "contradicts an affinity");
            }
        }
    }
}
