//! Accepts apps with external volumes as Marathon exports them.
//!
//! Marathon shows its default strategies for such apps, which would start a second writer. They are replaced by those
//! that volumes of the cluster need, with a warning.

use meros_marathon_core::apps::{NamedVolume, VolumeSource};
use meros_service::json::At;

use super::app::{AppBody, UnreachableBody, UpgradeStrategyBody};
use super::provided_volume::is_exclusive;

/// The least share of instances that stays up if the only one has to stop first.
const HEALTH_CAPACITY_MAX: f64 = 0.5;

/// `at` is the place of `body`.
pub(super) fn adapt_strategies(at: &At<'_>, body: &mut AppBody) {
    let volumes = body.container.iter().flat_map(|container| &container.volumes);
    let provided: Vec<&NamedVolume> = volumes
        .filter_map(|volume| match &volume.source {
            VolumeSource::Named(named) if named.written.is_some() => Some(named),
            _ => None,
        })
        .collect();
    if !provided.is_empty()
        && matches!(body.unreachable_strategy, Some(UnreachableBody::After { .. }))
    {
        let why = "is disabled: an unreachable instance may still write to its external volume";
        at.warn("/unreachableStrategy", why);
        body.unreachable_strategy = Some(UnreachableBody::Disabled);
    }
    if provided.into_iter().any(is_exclusive)
        && let Some(given) = body.upgrade_strategy
        && given.maximum_over_capacity != Some(0.0)
    {
        let why = "stops the instance first, since its external volume isn't shared";
        at.warn("/upgradeStrategy", why);
        let least = given.minimum_health_capacity.unwrap_or(1.0).min(HEALTH_CAPACITY_MAX);
        body.upgrade_strategy = Some(UpgradeStrategyBody {
            minimum_health_capacity: Some(least),
            maximum_over_capacity: Some(0.0),
        });
    }
}
