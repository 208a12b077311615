//! Destroys the volumes and frees the reservations of instances that are gone.
//!
//! Until then a release keeps the [space](crate::footprint) of its instance in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now};
use serde::{Deserialize, Serialize};

use super::{disks, operations};
use crate::Config;
use crate::groups::within;
use crate::instances::{Instance, InstanceId};
use crate::offers::launch::OpenOffer;
use crate::path_id::PathId;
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

/// The pending releases.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    /// By role and agent.
    by_role: BTreeMap<String, BTreeMap<String, OfAgent>>,
    by_app: BTreeMap<PathId, BTreeSet<InstanceId>>,
}

impl Releases {
    pub(crate) fn add(&mut self, id: InstanceId, release: Release) {
        self.by_app.entry(id.app().clone()).or_default().insert(id.clone());
        self.by_role
            .entry(release.role.clone())
            .or_default()
            .entry(release.agent.clone())
            .or_default()
            .insert(id, (release, None));
    }

    pub(super) fn contains(&self, id: &InstanceId) -> bool {
        self.by_app.get(id.app()).is_some_and(|it| it.contains(id))
    }

    pub(crate) fn count(&self, app: &PathId) -> usize {
        self.by_app.get(app).map_or(0, BTreeSet::len)
    }

    /// The apps within `top` that have any, also removed ones.
    pub(crate) fn apps_within<'a>(&'a self, top: &'a PathId) -> impl Iterator<Item = &'a PathId> {
        within(&self.by_app, top).map(|it| it.0)
    }

    /// The roles that need offers.
    pub(crate) fn roles(&self) -> impl Iterator<Item = String> {
        self.by_role.iter().filter(|(_, agents)| !agents.is_empty()).map(|(role, _)| role.clone())
    }

    /// Whether a release is pending on the agent of an offer.
    pub(crate) fn awaits(&self, offer: &meros_placement::Offer) -> bool {
        self.by_role
            .get(&offer.role)
            .is_some_and(|agents| agents.contains_key(offer.agent.id.as_str()))
    }

    /// Notes that the resources of `id` are in `offer`, whose agent may have had another id.
    pub(super) fn follow(&mut self, id: &InstanceId, offer: &meros_placement::Offer) {
        let Some(agents) = self.by_role.get_mut(&offer.role) else { return };
        let here = offer.agent.id.to_string();
        if agents.get(&here).is_none_or(|pending| !pending.contains_key(id))
            && let Some((release, _)) = agents.values_mut().find_map(|pending| pending.remove(id))
        {
            agents.retain(|_, pending| !pending.is_empty());
            self.add(id.clone(), Release { agent: here, ..release });
        }
    }

    /// Frees what is released of `reserved`, the offer's resources by instance. Returns the releases that are done.
    pub(super) fn apply(
        &mut self,
        (now, config): (Mono, &Config),
        open: &mut OpenOffer,
        reserved: &BTreeMap<InstanceId, Resources>,
    ) -> Vec<InstanceId> {
        let Some(agents) = self.by_role.get_mut(&open.offer.role) else { return Vec::new() };
        let Some((agent, mut pending)) = agents.remove_entry(open.offer.agent.id.as_str()) else {
            return Vec::new();
        };
        let done = pending.extract_if(.., |id, (_, absent_since)| {
            if let Some(own) = reserved.get(id) {
                let volumes = own.persistent_volumes();
                open.operations
                    .extend((!volumes.is_empty()).then(|| operations::destroy(&volumes)));
                open.operations
                    .push(operations::unreserve(&own.iter().map(disks::without_volume).collect()));
                *absent_since = None;
            }
            let absent = now.since(*absent_since.get_or_insert(now));
            absent >= config.reconcile_every.saturating_add(ABSENT_FOR)
        });
        let done = done.map(|it| it.0).collect();
        agents.extend((!pending.is_empty()).then_some((agent, pending)));
        done
    }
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
        let mut expired = Vec::new();
        for agents in self.releases.by_role.values_mut() {
            agents.retain(|_, pending| {
                let due = pending.extract_if(.., |_, it| now.wall.as_millis() >= it.0.until_millis);
                expired.extend(due.map(|it| it.0));
                !pending.is_empty()
            });
        }
        self.forget_releases(expired, out);
    }

    /// Frees the space of releases that are no longer pending.
    pub(super) fn forget_releases(&mut self, ids: Vec<InstanceId>, out: &mut Out) {
        for id in ids {
            let by_app = &mut self.releases.by_app;
            if by_app.get_mut(id.app()).is_some_and(|it| it.remove(&id) && it.is_empty()) {
                by_app.remove(id.app());
            }
            self.footprints.note_shrinking(id.app());
            out.records.push(Record::Release(id, None));
        }
    }
}
