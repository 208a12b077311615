//! GET_FRAMEWORKS.

use meros_master_core::{FrameworkView, Snapshot};
use meros_master_term::convert::{inverse_offer, offer, time_info};
use meros_master_term::viewer::Viewer;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::v1::master::response::{GetFrameworks, get_frameworks};

/// The frameworks that the viewer may see. `recovered_frameworks` is always empty, as in Mesos
/// since it has the field `recovered`.
pub(super) fn all(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetFrameworks {
    let seen = |framework: &&FrameworkView| viewer.sees_framework(&framework.id, &framework.spec);
    let completed = snapshot.completed_frameworks.iter().map(AsRef::as_ref);
    let live = snapshot.frameworks.iter().filter(seen).map(|one| {
        let pleas = snapshot.inverse_offers.get(&one.id).into_iter().flatten();
        let mut inverse_offers: Vec<_> = pleas.map(|offer| inverse_offer(offer)).collect();
        inverse_offers.iter_mut().for_each(|offer| viewer.hide_roles(&mut offer.resources));
        get_frameworks::Framework { inverse_offers, ..framework(one, viewer) }
    });
    GetFrameworks {
        frameworks: live.collect(),
        completed_frameworks: completed.filter(seen).map(|one| framework(one, viewer)).collect(),
        recovered_frameworks: Vec::new(),
    }
}

/// A framework, without its outstanding inverse offers and what it has of roles that the viewer may not see.
pub(crate) fn framework(
    framework: &FrameworkView,
    viewer: &Viewer<'_>,
) -> get_frameworks::Framework {
    let messages =
        |resources: &Resources| viewer.seen_of(resources).to_protos(ReservationFormat::Refined);
    let offers = framework.offers.iter().filter(|one| viewer.sees_role(one.role.as_str()));
    let offers = offers.map(|one| {
        let mut offer = offer(one);
        viewer.hide_roles(&mut offer.resources);
        offer
    });
    let constraints = viewer.constraints(&framework.spec);
    get_frameworks::Framework {
        framework_info: Some(viewer.framework_info(&framework.spec)),
        active: Some(framework.active),
        connected: Some(framework.connected),
        recovered: Some(framework.recovered),
        registered_time: Some(time_info(framework.registered)),
        reregistered_time: framework.reregistered.map(time_info),
        unregistered_time: framework.unregistered.map(time_info),
        offers: offers.collect(),
        allocated_resources: messages(&framework.used),
        offered_resources: messages(&framework.offered),
        offer_constraints: (!constraints.role_constraints.is_empty()).then_some(constraints),
        inverse_offers: Vec::new(),
    }
}
