//! Reads and checks the [fields that Marathon doesn't have](OwnField).

use std::sync::OnceLock;
use std::time::Duration;

use meros_api::workload::own_fields::OwnField;
use meros_marathon_core::apps::{Rollback, Rollout, RunSpec, Traffic, UpgradeStrategy};
use meros_placement::Operator;
use meros_proto::spans;
use meros_service::http::ApiError;
use meros_service::json::{
    At, Faults, Fields, MAX_INT, boolean, count, integer, list, number, one_of, parse,
};
use meros_task::{PRIORITY_CLASS_LABEL, check_priority_class};

use super::budget::{self, share};
use super::unsupported::unless_empty;
use super::{autoscale, ordered, placement, routes};
use crate::api::changes;

/// A task without health checks is up as soon as it runs, so it needs time in which it can fail.
const WATCHED_FOR: Duration = Duration::from_secs(5);

/// Far more than a rollout has.
const LABEL_VALUES_MAX: usize = 1_000;

/// Labels to set, or without a value to remove.
pub(crate) type Extensions = Vec<(&'static str, Option<String>)>;

pub(crate) fn read(fields: &Fields<'_>) -> Extensions {
    let given = |field: OwnField| {
        fields.optional(field.name(), |at| Some((field.label(), label_of(field, at)?.0)))
    };
    OwnField::ALL.into_iter().filter_map(given).collect()
}

/// The value of a label. `None` removes it.
struct Label(Option<String>);

/// `None` if the field has a fault.
fn label_of(field: OwnField, at: At<'_>) -> Option<Label> {
    let value = at.value();
    let is_set = match field {
        OwnField::Rollout => rollout(at).map(|_| unless_empty(value))?,
        OwnField::Placement => placement::read(at).map(|_| unless_empty(value))?,
        OwnField::DisruptionBudget => budget::read(at).map(|_| unless_empty(value))?,
        OwnField::Global => boolean(at)?,
        OwnField::Ordered => ordered::read(at)?.is_some(),
        OwnField::Routes => routes::read(at).map(|_| unless_empty(value))?,
        OwnField::Autoscale => autoscale::read(at)?.is_some(),
        OwnField::PriorityClass => !priority_class(&at)?.is_empty(),
    };
    let text = value.as_str().filter(|_| field.is_text());
    Some(Label(is_set.then(|| text.map_or_else(|| value.to_string(), str::to_owned))))
}

fn priority_class(at: &At<'_>) -> Option<String> {
    match at.value().as_str() {
        Some(name) if name.is_empty() || check_priority_class(name).is_ok() => {
            Some(name.to_owned())
        }
        _ => at.explained("error.pattern", "a name of 1 to 63 of a-z, 0-9 and -"),
    }
}

/// Puts `given` into the labels of `spec`, and sets its fields from its labels.
pub(crate) fn apply(given: Extensions, spec: &mut RunSpec, faults: &mut Faults) {
    for (label, value) in given {
        spec.labels.remove(label);
        spec.labels.extend(value.map(|value| (label.to_owned(), value)));
    }
    for field in OwnField::ALL {
        set_from_label(field, spec, faults);
    }
}

fn set_from_label(field: OwnField, spec: &mut RunSpec, faults: &mut Faults) {
    let label = field.label();
    match field {
        OwnField::Rollout => {
            (spec.rollout, spec.traffic) =
                of_label(spec, label, rollout, faults).unwrap_or_default();
        }
        OwnField::Placement => {
            let given = of_label(spec, label, placement::read, faults).unwrap_or_default();
            spec.placement = placement::resolve(given, spec);
        }
        OwnField::DisruptionBudget => {
            spec.budget = of_label(spec, label, budget::read, faults).flatten();
        }
        OwnField::Global => spec.global = of_label(spec, label, boolean, faults).unwrap_or(false),
        OwnField::Ordered => spec.ordered = of_label(spec, label, ordered::read, faults).flatten(),
        OwnField::Routes => {
            spec.routes = of_label(spec, label, routes::read, faults).unwrap_or_default();
        }
        OwnField::Autoscale => {
            spec.autoscale = of_label(spec, label, autoscale::read, faults).flatten().map(Box::new);
        }
        // Tasks carry the label itself.
        OwnField::PriorityClass => {}
    }
}

fn of_label<T>(
    spec: &RunSpec,
    label: &str,
    read: fn(At<'_>) -> Option<T>,
    faults: &mut Faults,
) -> Option<T> {
    let (text, path) = (spec.labels.get(label)?, format!("/labels/{label}"));
    let value = parse(text, LABEL_VALUES_MAX)
        .map_err(|error| faults.add(&path, format!("must be JSON: {error}")))
        .ok()?;
    match changes::read(&value, &OnceLock::new(), read) {
        Ok(value) => return Some(value),
        Err(ApiError::WrongShape(found)) => faults.absorb(&path, found),
        Err(other) => faults.add(&path, other.to_string()),
    }
    None
}

fn rollout(at: At<'_>) -> Option<(Option<Rollout>, Option<Box<Traffic>>)> {
    let fields = at.fields()?;
    let pace = pace(&fields);
    let rollout = Rollout {
        rolls_back: fields
            .optional("onFailure", one_of(&[("pause", false), ("rollback", true)]))
            .unwrap_or(false),
        steps: fields.optional("steps", list(share(1))).unwrap_or_default(),
        blue_green: fields.optional("blueGreen", boolean).unwrap_or(false),
        rollback: fields.optional("rollback", rollback).map(Box::new),
        ..pace
    };
    let traffic = routes::traffic(&fields).map(Box::new);
    // A rollout is part of the revision, so settings for traffic alone must not make one.
    Some(((traffic.is_none() || rollout != Rollout::default()).then_some(rollout), traffic))
}

fn rollback(at: At<'_>) -> Option<Rollback> {
    let fields = at.fields()?;
    let share = fields.optional("order", one_of(&[("stop-first", 0.0), ("start-first", 1.0)]));
    let strategy =
        |share| UpgradeStrategy { minimum_health_capacity: share, maximum_over_capacity: share };
    Some(Rollback { rollout: pace(&fields), upgrade: share.map(strategy) })
}

/// The fields that updates and rollbacks have in common.
fn pace(fields: &Fields<'_>) -> Rollout {
    let progress_deadline =
        fields.optional("progressDeadline", span).filter(|span| !span.is_zero());
    let max_failure_ratio = fields.optional("maxFailureRatio", number(0.0, 1.0));
    let is_watched = progress_deadline.is_some() || max_failure_ratio.is_some();
    Rollout {
        progress_deadline,
        max_failure_ratio,
        parallelism: fields.optional("parallelism", integer(1, MAX_INT)).map(count),
        delay: fields
            .optional("delay", span)
            .or(is_watched.then_some(WATCHED_FOR))
            .unwrap_or_default(),
        ..Rollout::default()
    }
}

fn span(at: At<'_>) -> Option<Duration> {
    let span = match at.value().as_str() {
        Some(text) => spans::parse(text).ok(),
        None => at.value().as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
    };
    let span = span.filter(|span| span.as_secs() <= MAX_INT.unsigned_abs());
    span.or_else(|| at.explained("error.pattern", "seconds, or a text such as \"5m\""))
}

pub(crate) fn validate(spec: &RunSpec, faults: &mut Faults) {
    placement::validate(spec, faults);
    ordered::validate(spec, faults);
    routes::validate(spec, faults);
    if let Some(Err(rule)) =
        spec.labels.get(PRIORITY_CLASS_LABEL).map(|it| check_priority_class(it))
    {
        faults.add(&format!("/labels/{PRIORITY_CLASS_LABEL}"), rule);
    }
    let compares = spec.constraints.iter().any(|it| match it.operator {
        Operator::Like | Operator::Unlike | Operator::Is => false,
        Operator::Cluster => it.value.as_ref().is_none_or(String::is_empty),
        Operator::Unique | Operator::GroupBy | Operator::MaxPer => true,
    });
    let blue_green = spec.rollout.as_ref().filter(|it| it.blue_green);
    let is_single =
        spec.labels.get(crate::api::validate::SINGLE_INSTANCE).is_some_and(|it| it == "true");
    let runs_alone = spec.has_exclusive_volumes() || is_single;
    let rollback = spec.rollout.as_ref().and_then(|it| it.rollback.as_ref()?.upgrade);
    let rules = [
        (
            spec.global && spec.instances > 1,
            "/instances",
            "must be 1 for a global app, or 0 to suspend it",
        ),
        (
            spec.global && compares,
            "/constraints",
            "a global app can only select agents, with IS, LIKE, UNLIKE or CLUSTER",
        ),
        (
            spec.global && runs_alone,
            "/global",
            "not allowed with persistent or external volumes, or a single instance",
        ),
        (
            blue_green.is_some_and(|it| !it.steps.is_empty()),
            "/rollout/steps",
            "not allowed with blueGreen",
        ),
        (
            blue_green.is_some() && (spec.global || runs_alone),
            "/rollout/blueGreen",
            "two versions of this app can't run side by side",
        ),
        (
            runs_alone && rollback.is_some_and(|it| it.maximum_over_capacity > 0.0),
            "/rollout/rollback/order",
            "two versions of this app can't run side by side",
        ),
    ];
    rules
        .into_iter()
        .filter(|rule| rule.0)
        .for_each(|(_, path, message)| faults.add(path, message));
}
