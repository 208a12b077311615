//! How much an app, a pod and a request may have.
//!
//! A stored definition may be older than a limit. It is only refused for what it has more of than
//! before, so it can still be scaled, changed otherwise, and sent again.

use std::collections::{BTreeMap, BTreeSet};

use meros_marathon_core::apps::{Networking, PodContainer, RunSpec};
use meros_placement::{CONSTRAINTS_MAX, Constraint, PATTERN_BYTES_MAX, PatternBudget};
use meros_service::http::ApiError;
use meros_service::json::Faults;
use meros_task::{Oversized, SECRETS_MAX, check_process};

/// The apps and groups of one request.
const DEFINITIONS_MAX: usize = 20_000;
/// As many as an agent publishes for one container.
const PORTS_MAX: usize = 1_024;
const LABELS_MAX: usize = 1_000;
const VARIABLES_MAX: usize = 10_000;
const ARGUMENTS_MAX: usize = 10_000;
pub(super) const HEALTH_CHECKS_MAX: usize = 64;
/// Of files to fetch, volumes, Docker parameters, networks and dependencies, each.
const ITEMS_MAX: usize = 1_000;
/// What all containers of a pod inherit together: each has a copy.
const INHERITED_BYTES_MAX: usize = 2 << 20;
/// What an inherited entry takes beyond its text.
const ENTRY_BYTES: usize = 64;

/// A field, its limit, and how many items a definition has there.
type Count = (&'static str, usize, fn(&RunSpec) -> usize);

const COUNTS: &[Count] = &[
    ("/portDefinitions", PORTS_MAX, |it| it.ports.len()),
    ("/container/portMappings", PORTS_MAX, |it| it.port_mappings().len()),
    ("/labels", LABELS_MAX, |it| it.labels.len()),
    ("/env", VARIABLES_MAX, |it| it.env.len()),
    ("/secrets", SECRETS_MAX, |it| {
        let tasks = it.containers().iter().map(|it| &it.task).chain([it]);
        let uses = tasks.map(|it| it.secrets.variables.len() + it.secrets.files.len());
        it.secrets.sources.len().max(uses.sum())
    }),
    ("/args", ARGUMENTS_MAX, |it| it.args.len()),
    ("/constraints", CONSTRAINTS_MAX, |it| constraints(it).count()),
    ("/healthChecks", HEALTH_CHECKS_MAX, |it| it.health_checks.len()),
    ("/fetch", ITEMS_MAX, |it| it.fetch.len()),
    ("/dependencies", ITEMS_MAX, |it| it.dependencies.len()),
    ("/networks", ITEMS_MAX, |it| it.networking.containers().len()),
    ("/container/volumes", ITEMS_MAX, |it| it.volumes().len()),
    ("/container/docker/parameters", ITEMS_MAX, |it| {
        it.docker().map_or(0, |it| it.parameters.len())
    }),
];

/// Checks the number of apps and groups in a request.
///
/// # Errors
/// 413.
pub(super) fn definitions(count: usize) -> Result<(), ApiError> {
    if count <= DEFINITIONS_MAX {
        return Ok(());
    }
    Err(ApiError::too_large(format!(
        "The request has {count} apps and groups: send at most {DEFINITIONS_MAX} at once."
    )))
}

/// Notes the limits that `new` exceeds, unless `old` did so as well.
pub(super) fn check(new: &RunSpec, old: Option<&RunSpec>, faults: &mut Faults) {
    for (path, most, count) in COUNTS {
        let has = count(new);
        if has > old.map_or(0, count).max(*most) {
            faults.add(path, format!("must not have more than {most} items, but has {has}"));
        }
    }
    let had: BTreeSet<_> = old.into_iter().flat_map(patterns).collect();
    let is_known = patterns(new).all(|pattern| had.contains(pattern));
    if !is_known && !PatternBudget::new(PATTERN_BYTES_MAX).covers(patterns(new)) {
        faults.add("/constraints", "the patterns are too complex");
        faults.explain("/constraints", "use fewer or shorter patterns, and + instead of {1,1000}");
    }
    if old.is_none_or(|old| (&old.cmd, &old.args, &old.env) != (&new.cmd, &new.args, &new.env))
        && let Err(error) = check_process(new.cmd.iter().chain(&new.args), &new.env)
    {
        let path = match error {
            Oversized::Argument if new.cmd.is_some() => "/cmd".to_owned(),
            Oversized::Argument => "/args".to_owned(),
            Oversized::Variable(name) => format!("/env/{name}"),
            Oversized::Total => "/env".to_owned(),
        };
        faults.add(&path, error.to_string());
    }
}

/// Checks what the `containers` of `pod` would inherit from it, before it is copied to them.
///
/// # Errors
/// 422.
pub(super) fn inheritance(
    pod: &RunSpec,
    containers: &[PodContainer],
    old: Option<&RunSpec>,
) -> Result<(), ApiError> {
    let before = old.map_or(0, |old| old.containers().len() * inherited_bytes(old));
    if containers.len() * inherited_bytes(pod) <= INHERITED_BYTES_MAX.max(before) {
        return Ok(());
    }
    let message = format!(
        "must not inherit more than {INHERITED_BYTES_MAX} bytes of variables and labels together"
    );
    Err(ApiError::invalid("/containers", message))
}

fn inherited_bytes(pod: &RunSpec) -> usize {
    let of_map = |map: &BTreeMap<String, String>| -> usize {
        map.iter().map(|(key, value)| ENTRY_BYTES + key.len() + value.len()).sum()
    };
    let of_networks = match &pod.networking {
        Networking::Bridge { labels } => of_map(labels),
        other => other
            .containers()
            .iter()
            .map(|it| ENTRY_BYTES + it.name.len() + of_map(&it.labels))
            .sum(),
    };
    of_map(&pod.env)
        + of_map(&pod.secrets.variables)
        + of_map(&pod.labels)
        + of_networks
        + pod.user.as_ref().map_or(0, String::len)
}

/// Those for its agent and for the disks of its volumes.
fn constraints(spec: &RunSpec) -> impl Iterator<Item = &Constraint> {
    let of_volumes = spec.persistent_volumes().flat_map(|(_, volume)| &volume.constraints);
    spec.constraints.iter().chain(of_volumes)
}

fn patterns(spec: &RunSpec) -> impl Iterator<Item = &str> {
    constraints(spec).filter_map(Constraint::pattern)
}
