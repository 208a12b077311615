//! Limits the parts of calls that cost the master far more memory than they take in a body.

use http::StatusCode;
use meros_master_term::respond::Rejection;
use meros_proto::v1::maintenance::Schedule;
use meros_proto::v1::{master, scheduler};

/// The roles that one call names. `a/b` counts as two, because `a` is a role as well.
const ROLES_MAX: usize = 8_000;
/// The regular expressions in a framework's offer constraints.
const PATTERNS_MAX: usize = 1_000;
/// The machines in a maintenance schedule.
const MACHINES_MAX: usize = 40_000;

/// Checks a scheduler's call.
///
/// # Errors
/// 400.
pub(crate) fn scheduler(call: &scheduler::Call) -> Result<(), Rejection> {
    let subscribed = call.subscribe.iter().map(|it| (&it.framework_info, &it.offer_constraints));
    let updated =
        call.update_framework.iter().map(|it| (&it.framework_info, &it.offer_constraints));
    for (info, constraints) in subscribed.chain(updated) {
        roles(
            info.iter().flat_map(|info| info.roles.iter().chain(&info.role)).map(String::as_str),
        )?;
        let patterns = constraints
            .iter()
            .flat_map(|it| it.role_constraints.values())
            .flat_map(|it| &it.groups)
            .flat_map(|it| &it.attribute_constraints)
            .filter_map(|it| it.predicate.as_ref())
            .filter(|it| it.text_matches.is_some() || it.text_not_matches.is_some());
        at_most(patterns.count(), PATTERNS_MAX, "patterns in its offer constraints")?;
    }
    Ok(())
}

/// Checks an operator's call.
///
/// # Errors
/// 400.
pub(crate) fn operator(call: &master::Call) -> Result<(), Rejection> {
    roles(call.update_weights.iter().flat_map(|it| &it.weight_infos).map(|it| it.role()))?;
    roles(call.update_quota.iter().flat_map(|it| &it.quota_configs).map(|it| it.role()))?;
    roles(call.set_quota.iter().flat_map(|it| &it.quota_request).map(|it| it.role()))?;
    call.update_maintenance_schedule.iter().flat_map(|it| &it.schedule).try_for_each(schedule)
}

/// Checks a maintenance schedule.
///
/// # Errors
/// 400.
pub(crate) fn schedule(schedule: &Schedule) -> Result<(), Rejection> {
    let machines = schedule.windows.iter().map(|window| window.machine_ids.len()).sum();
    at_most(machines, MACHINES_MAX, "machines")
}

/// Checks the roles of a call.
///
/// # Errors
/// 400.
pub(crate) fn roles<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), Rejection> {
    let count = names.map(|name| name.split('/').count()).sum();
    at_most(count, ROLES_MAX, "roles, including their parents")
}

fn at_most(count: usize, most: usize, what: &str) -> Result<(), Rejection> {
    if count <= most {
        return Ok(());
    }
    let message = format!("The call has {count} {what}; the limit is {most}");
    Err(Rejection::new(StatusCode::BAD_REQUEST, message))
}
