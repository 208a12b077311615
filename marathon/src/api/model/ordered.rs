//! `ordered`: `true`, or the settings of an app whose instances have numbers.

use std::time::Duration;

use meros_marathon_core::apps::{Ordered, RunSpec, StopHook, UnreachableStrategy, UpgradeStrategy};
use meros_service::json::{
    At, Faults, MAX_INT, boolean, count, integer, list, nonempty_text, one_of, seconds, text,
};

/// Each change of an instance compares it with all others of its app.
const INSTANCES_MAX: u32 = 1_000;
/// Leaves room in a host name for the dash and the number.
const NAME_BYTES_MAX: usize = 59;
const HOOK_TIMEOUT: Duration = Duration::from_secs(600);

/// The default of an ordered app.
pub(crate) const UPGRADE: UpgradeStrategy =
    UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 0.0 };

/// The inner `None` is `false`.
pub(super) fn read(at: At<'_>) -> Option<Option<Ordered>> {
    if let Some(is_on) = at.value().as_bool() {
        return Some(is_on.then(Ordered::default));
    }
    if !at.value().is_object() {
        return at.explained("error.pattern", "true, or an object with settings");
    }
    let fields = at.fields()?;
    let retention = one_of(&[("keep", false), ("delete", true)]);
    Some(Some(Ordered {
        is_parallel: fields.optional("parallel", boolean).unwrap_or(false),
        partition: fields.optional("partition", integer(0, MAX_INT)).map_or(0, count),
        deletes_volumes: fields.optional("volumesOnScaleDown", retention).unwrap_or(false),
        before_stop: fields.optional("beforeStop", hook),
    }))
}

fn hook(at: At<'_>) -> Option<StopHook> {
    let fields = at.fields()?;
    let timeout =
        fields.optional("timeoutSeconds", integer(1, MAX_INT)).map_or(HOOK_TIMEOUT, seconds);
    let args = fields.optional("args", list(text)).filter(|it| !it.is_empty());
    let argv = match (fields.optional("cmd", nonempty_text), args) {
        (Some(cmd), None) => vec!["/bin/sh".to_owned(), "-c".to_owned(), cmd],
        (None, Some(args)) => args,
        _ => return at.explained("error.pattern", "either cmd or args"),
    };
    Some(StopHook { argv, timeout })
}

pub(super) fn validate(spec: &RunSpec, faults: &mut Faults) {
    const RUNS_ONCE: &str =
        "a number of an ordered app never runs twice, so it stops before it starts again";
    let Some(ordered) = &spec.ordered else { return };
    let name = spec.id.segments().next_back().unwrap_or_default();
    let rollout = spec.rollout.as_ref();
    let rollback = rollout.and_then(|it| it.rollback.as_ref()?.upgrade);
    let has_executor = !["", "//cmd"].contains(&&*spec.executor);
    let too_many = format!("must be at most {INSTANCES_MAX} for an ordered app");
    let bad_name = format!(
        "an ordered app's name is part of host names: it has no dot, and at most {NAME_BYTES_MAX} characters"
    );
    let rules = [
        (spec.pod.is_some(), "/ordered", "is only for apps, not yet for pods"),
        (
            spec.global,
            "/ordered",
            "not allowed with global: agents come and go, and have no numbers",
        ),
        (spec.instances > INSTANCES_MAX, "/instances", too_many.as_str()),
        (name.contains('.') || name.len() > NAME_BYTES_MAX, "/id", bad_name.as_str()),
        (
            spec.upgrade.maximum_over_capacity > 0.0,
            "/upgradeStrategy/maximumOverCapacity",
            RUNS_ONCE,
        ),
        (
            rollback.is_some_and(|it| it.maximum_over_capacity > 0.0),
            "/rollout/rollback/order",
            RUNS_ONCE,
        ),
        (rollout.is_some_and(|it| it.blue_green), "/rollout/blueGreen", RUNS_ONCE),
        (
            rollout.is_some_and(|it| !it.steps.is_empty()),
            "/rollout/steps",
            "an ordered app has no canaries: update its highest numbers first with ordered.partition",
        ),
        (
            spec.unreachable != UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "must be disabled for an ordered app: an unreachable instance may still run",
        ),
        (
            spec.may_end(),
            "/ordered",
            "not allowed with a restart policy: the other numbers would wait for one that has ended",
        ),
        (
            has_executor && ordered.before_stop.is_some(),
            "/ordered/beforeStop",
            "can't run in the task of a custom executor",
        ),
    ];
    rules
        .into_iter()
        .filter(|rule| rule.0)
        .for_each(|(_, path, message)| faults.add(path, message));
}
