//! Destroys the volumes and frees the reservations of instances that are gone.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now};
use serde::{Deserialize, Serialize};

use super::{disks, operations};
use crate::Config;
use crate::instances::{Instance, InstanceId};
use crate::offers::launch::OpenOffer;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;

/// Offers may lack a reservation while a task uses it that Marathon has given up. Reconciliation finds
/// that task, and this is the time for it to end.
const ABSENT_FOR: Duration = Duration::from_secs(300);
/// As long as the master remembers an unreachable agent by default.
const KEPT_FOR: Duration = Duration::from_hours(14 * 24);

/// The permission to destroy an instance's volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    agent: String,
    role: String,
    until_millis: u64,
}

/// Each with the time since which offers have lacked it.
type OfAgent = BTreeMap<InstanceId, (Release, Option<Mono>)>;

/// The pending releases by role and agent.
#[derive(Debug, Default)]
pub(crate) struct Releases(BTreeMap<String, BTreeMap<String, OfAgent>>);

impl Releases {
    pub(crate) fn add(&mut self, id: InstanceId, release: Release) {
        self.0
            .entry(release.role.clone())
            .or_default()
            .entry(release.agent.clone())
            .or_default()
            .insert(id, (release, None));
    }

    /// The roles that need offers.
    pub(crate) fn roles(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|(_, agents)| !agents.is_empty()).map(|(role, _)| role.clone())
    }

    /// Whether a release is pending on the agent of an offer.
    pub(crate) fn awaits(&self, offer: &meros_placement::Offer) -> bool {
        self.0.get(&offer.role).is_some_and(|agents| agents.contains_key(offer.agent.id.as_str()))
    }

    /// Notes that the resources of `id` are in `offer`, whose agent may have had another id.
    pub(super) fn follow(&mut self, id: &InstanceId, offer: &meros_placement::Offer) {
        let Some(agents) = self.0.get_mut(&offer.role) else { return };
        let here = offer.agent.id.to_string();
        if agents.get(&here).is_none_or(|pending| !pending.contains_key(id))
            && let Some((release, _)) = agents.values_mut().find_map(|pending| pending.remove(id))
        {
            agents.retain(|_, pending| !pending.is_empty());
            self.add(id.clone(), Release { agent: here, ..release });
        }
    }

    /// Frees what is released of `reserved`, the offer's resources by instance.
    pub(super) fn apply(
        &mut self,
        (now, config): (Mono, &Config),
        open: &mut OpenOffer,
        reserved: &BTreeMap<InstanceId, Resources>,
        out: &mut Out,
    ) {
        let Some(agents) = self.0.get_mut(&open.offer.role) else { return };
        let Some((agent, mut pending)) = agents.remove_entry(open.offer.agent.id.as_str()) else {
            return;
        };
        pending.retain(|id, (_, absent_since)| {
            if let Some(own) = reserved.get(id) {
                let volumes = own.persistent_volumes();
                open.operations
                    .extend((!volumes.is_empty()).then(|| operations::destroy(&volumes)));
                open.operations
                    .push(operations::unreserve(&own.iter().map(disks::without_volume).collect()));
                *absent_since = None;
            }
            let absent = now.since(*absent_since.get_or_insert(now));
            keep_if(absent < config.reconcile_every.saturating_add(ABSENT_FOR), id, out)
        });
        agents.extend((!pending.is_empty()).then_some((agent, pending)));
    }
}

fn keep_if(is_kept: bool, id: &InstanceId, out: &mut Out) -> bool {
    out.records.extend((!is_kept).then(|| Record::Release(id.clone(), None)));
    is_kept
}

impl Marathon {
    pub(crate) fn release_volumes(&mut self, now: Now, instance: &Instance, out: &mut Out) {
        let Some(reservation) = &instance.reservation else { return };
        let release = Release {
            agent: reservation.agent.id.to_string(),
            role: instance.spec.role.clone(),
            until_millis: (now.wall + KEPT_FOR).as_millis(),
        };
        self.timers.cancel(&Timer::ReservationOverdue(instance.id.clone()));
        self.overdue.remove(&reservation.agent.id, &instance.id);
        self.connection.demand.refresh(release.role.clone());
        out.persist(Record::Release(instance.id.clone(), Some(release.clone())));
        self.releases.add(instance.id.clone(), release);
    }

    /// Gives up on agents that have not returned.
    pub(crate) fn expire_releases(&mut self, now: Now, out: &mut Out) {
        for agents in self.releases.0.values_mut() {
            agents.retain(|_, pending| {
                pending.retain(|id, (release, _)| {
                    keep_if(now.wall.as_millis() < release.until_millis, id, out)
                });
                !pending.is_empty()
            });
        }
    }
}
