//! `disruptionBudget`: `{"minAvailable": 2}` or `{"maxUnavailable": "25%"}`.

use meros_marathon_core::apps::{Budget, Share};
use meros_service::json::{At, MAX_INT, count, integer};

/// The inner `None` is an empty object, which removes the budget.
pub(super) fn read(at: At<'_>) -> Option<Option<Budget>> {
    let fields = at.fields()?;
    match (fields.optional("minAvailable", share(0)), fields.optional("maxUnavailable", share(0))) {
        (Some(_), Some(_)) => {
            at.explained("error.pattern", "minAvailable or maxUnavailable, not both")
        }
        (least, most) => Some(least.map(Budget::MinAvailable).or(most.map(Budget::MaxUnavailable))),
    }
}

/// A number of instances or a percentage, from `least` on.
pub(super) fn share(least: u8) -> impl Fn(At<'_>) -> Option<Share> + Copy {
    move |at| {
        let Some(text) = at.value().as_str() else {
            return integer(least.into(), MAX_INT)(at).map(count).map(Share::Count);
        };
        let percent = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
        percent.filter(|it| (least..=100).contains(it)).map(Share::Percent).or_else(|| {
            at.explained("error.pattern", "a number of instances, or a text such as \"25%\"")
        })
    }
}
