//! Reserves an instance's resources, fits them to its definition, and launches it on them.
//!
//! A volume is resized before the next task starts. If its agent lacks the space, the task starts with the
//! old size, and each later launch tries again. If the agent lacks CPUs, memory or ports for the new
//! definition, the instance waits until there is room or the app is rolled back.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_placement::{INSTANCE_LABEL, TakenResources};
use meros_proto::ids::AgentId;
use meros_proto::resources::{
    self, Disk, ReservationKind, Resource, Resources, Role, Scalar, Value,
};
use meros_proto::time::Now;
use meros_proto::v1;
use meros_service_core::AgentState;

use super::{disks, operations};
use crate::apps::{DiskType, RunSpec};
use crate::instances::{Instance, InstanceId, Reservation};
use crate::offers::explain::NoMatch;
use crate::offers::launch::OpenOffer;
use crate::offers::resources::{needs, take, take_needs};
use crate::state::{Marathon, Out};
use crate::timers::Timer;

impl Marathon {
    /// Reserves `taken` for an instance, and creates its volumes.
    pub(crate) fn reserve(
        &mut self,
        now: Now,
        instance: &Instance,
        open: &mut OpenOffer,
        taken: &Resources,
        out: &mut Out,
    ) -> Result<(), Vec<NoMatch>> {
        let mut free = open.free.clone();
        free -= taken;
        let spaces =
            disks::choose(&instance.spec, &mut free).ok_or(vec![NoMatch::InsufficientDisk])?;
        let labels = [
            ("marathon_framework_id".into(), self.framework().map(ToString::to_string)),
            (INSTANCE_LABEL.into(), Some(instance.id.to_string())),
        ];
        let principal = self.config.principal.as_deref();
        let reservation = resources::Reservation {
            kind: ReservationKind::Dynamic,
            role: Role::parse(&instance.spec.role).map_err(|_| vec![NoMatch::UnfulfilledRole])?,
            principal: principal.map(Arc::from),
            labels: labels.into_iter().collect(),
        };
        let all: Resources =
            taken.iter().chain(spaces.iter().map(|(_, space)| space)).cloned().collect();
        let volume = |(path, space): (&str, Resource)| {
            let volume = v1::Volume {
                container_path: Some(path.into()),
                mode: Some(v1::volume::Mode::Rw.into()),
                ..Default::default()
            };
            let disk = Disk {
                source: disks::source(&space).cloned(),
                volume: Some(volume),
                ..Disk::persistent(&instance.id.volume(path), principal)
            };
            space.with_reservation(reservation.clone()).with_disk(Some(disk))
        };
        open.free = free;
        open.operations.extend([
            operations::reserve(&all.with_reservation(&reservation)),
            operations::create(&spaces.into_iter().map(volume).collect()),
        ]);

        let reservation = instance.reservation.clone().unwrap_or_else(|| Reservation {
            agent: self.instances.shared(&open.offer.agent),
            is_used: false,
            was_used: false,
            is_unconfirmed: true,
        });
        let instance = Instance { reservation: Some(reservation), ..instance.clone() };
        self.watch_reservation(now, &instance.id);
        self.connection.demand.note_launch(&instance.spec.role);
        self.connection.demand.refresh(instance.spec.role.clone());
        self.save(Arc::new(instance), out);
        Ok(())
    }

    pub(crate) fn watch_reservation(&mut self, now: Now, id: &InstanceId) {
        self.timers
            .set(Timer::ReservationOverdue(id.clone()), now.mono + self.config.reservation_timeout);
    }

    /// Replaces an instance whose reservation may never have been made, if it has no data yet.
    /// Otherwise the reservation is repeated.
    pub(crate) fn reservation_overdue(&mut self, now: Now, id: &InstanceId, out: &mut Out) {
        let Some(instance) = self.instances.get(id) else { return };
        let doubtful = instance.reservation.as_ref().filter(|it| !it.is_used || it.is_unconfirmed);
        let Some(reservation) = doubtful.filter(|_| instance.task.is_none()) else { return };
        if !self.connection.is_up() || self.is_held_back(now, &instance.spec) {
            self.watch_reservation(now, id);
        } else if reservation.is_used {
            self.overdue.add(&reservation.agent.id, id);
            self.request_offers(id.app());
        } else {
            self.expunge(now, id, out);
        }
    }

    /// Whether an operator has said that an agent will never return.
    pub(crate) fn is_gone(&self, agent: &AgentId) -> bool {
        self.agent_state(agent) == Some(AgentState::Gone)
    }

    /// Forgets the instances without a task whose volumes are on a gone one of `agents`, so that others
    /// start elsewhere. Those with a task learn it from its status.
    pub(crate) fn give_up_volumes(&mut self, now: Now, agents: &[AgentId], out: &mut Out) {
        let gone = agents.iter().filter(|agent| self.is_gone(agent));
        let there = gone.flat_map(|agent| self.instances.all_of_agent(agent));
        let lost: Vec<_> = there.filter(|it| it.task.is_none()).map(|it| it.id.clone()).collect();
        for id in lost {
            // Nothing is left to release.
            if let Some(known) = self.instances.get(&id).and_then(|it| it.reservation.as_ref()) {
                self.overdue.remove(&known.agent.id, &id);
            }
            self.instances.change(&id, |instance| instance.reservation = None);
            self.timers.cancel(&Timer::ReservationOverdue(id.clone()));
            self.expunge(now, &id, out);
        }
    }

    /// Takes the next step for each instance that has resources in the offer.
    pub(crate) fn use_reservations(&mut self, now: Now, open: &mut OpenOffer, out: &mut Out) {
        let mut reserved: BTreeMap<InstanceId, Resources> = BTreeMap::new();
        for (id, resource) in
            open.free.iter().filter_map(|resource| Some((owner(resource)?, resource)))
        {
            reserved.entry(id).or_default().add(resource.clone());
        }
        for id in reserved.keys().filter(|id| self.instances.get(id).is_none()) {
            self.releases.follow(id, &open.offer);
        }
        let done = self.releases.apply((now.mono, &self.config), open, &reserved);
        self.forget_releases(done, out);
        self.repeat_reservations(now, open, &reserved, out);
        for (id, own) in reserved {
            let waiting = self.instances.get(&id).filter(|it| {
                it.is_scheduled()
                    && it.spec.role == open.offer.role
                    && !self.is_held_back(now, &it.spec)
            });
            if let Some(instance) = waiting.filter(|_| self.may_use(open)).cloned()
                && let Err(reasons) = self.launch_reserved(now, &instance, &own, open, out)
            {
                self.note_unused(now, open, &instance.spec, reasons);
                open.explained.push(id.app().clone());
            }
        }
    }

    /// Constraints aren't checked again: the data can't move.
    fn launch_reserved(
        &mut self,
        now: Now,
        instance: &Instance,
        own: &Resources,
        open: &mut OpenOffer,
        out: &mut Out,
    ) -> Result<(), Vec<NoMatch>> {
        let missing = || vec![NoMatch::NoCorrespondingReservationFound];
        if self.is_in_maintenance(now, &open.offer) {
            return Err(vec![NoMatch::AgentMaintenance]);
        }
        if !self.volume_place(instance).allows(&open.offer.agent) {
            return Err(missing());
        }
        for (path, wanted) in instance.spec.persistent_volumes() {
            let id = instance.id.volume(path);
            let volume =
                own.iter().find(|it| it.persistence_id() == Some(&id)).ok_or_else(missing)?;
            // A master doesn't let the same ACCEPT use a resized volume.
            if wanted.disk != DiskType::Mount && resize(open, volume, wanted.size.into()) {
                self.connection.demand.refresh(instance.spec.role.clone());
                return Ok(());
            }
        }
        let reservation = own.iter().find_map(|it| it.reservations().last()).ok_or_else(missing)?;
        let mut spare = own.filter(|it| !it.is_persistent_volume()).without_last_reservation();
        let growth = self.growth_of_reservation(&instance.spec, &spare, &open.free)?;
        spare += &growth;
        let taken =
            take(&spare, &instance.spec, self.config.accepted_roles, &mut self.generators.ports)
                .map_err(|_| missing())?;
        if !growth.is_empty() {
            let reserved = growth.with_reservation(reservation);
            open.operations.push(operations::reserve(&reserved));
            open.free -= &growth;
            open.free += reserved;
        }
        spare -= &taken.resources;
        // What the definition no longer needs, or a volume gave up when it shrank.
        open.operations.extend(
            (!spare.is_empty())
                .then(|| operations::unreserve(&spare.with_reservation(reservation))),
        );
        let mut resources = taken.resources.with_reservation(reservation);
        resources += own.persistent_volumes();
        if let Some(known) = &instance.reservation {
            self.overdue.remove(&known.agent.id, &instance.id);
        }
        // An agent keeps its volumes when it gets a new id.
        let used = instance.reservation.clone().map(|it| Reservation {
            agent: self.instances.shared(&open.offer.agent),
            is_used: true,
            ..it
        });
        self.launch(
            now,
            Instance { reservation: used, ..instance.clone() },
            open,
            TakenResources { resources, ..taken },
            out,
        );
        Ok(())
    }

    /// What `spec` needs of the unreserved part of `free`, in addition to what is `reserved` for an instance.
    fn growth_of_reservation(
        &mut self,
        spec: &RunSpec,
        reserved: &Resources,
        free: &Resources,
    ) -> Result<Resources, Vec<NoMatch>> {
        match needs(spec, self.config.accepted_roles).beyond_resources(reserved) {
            Some(more) => Ok(take_needs(free, &more, &mut self.generators.ports)?.resources),
            None => Ok(Resources::new()),
        }
    }
}

/// Returns whether it has asked for another size. Without room to grow, running matters more.
fn resize(open: &mut OpenOffer, volume: &Resource, wanted: Scalar) -> bool {
    let Some(size) = volume.as_scalar().filter(|size| *size != wanted) else { return false };
    if size > wanted {
        open.operations.push(operations::shrink(volume, size - wanted));
        return true;
    }
    let addition = disks::without_volume(volume).with_value(Value::Scalar(wanted - size));
    let space = Resources::from(addition.clone().without_last_reservation());
    let has_room = open.free.contains(&space);
    if has_room {
        open.free -= &space;
        open.operations.extend([
            operations::reserve(&addition.clone().into()),
            operations::grow(volume, &addition),
        ]);
    }
    has_room
}

fn owner(resource: &Resource) -> Option<InstanceId> {
    let (_, id) =
        resource.reservations().last()?.labels.iter().find(|(key, _)| *key == INSTANCE_LABEL)?;
    InstanceId::parse(id?)
}
