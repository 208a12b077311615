//! The resources that one task of a demand needs, and how they are chosen on an agent.

use std::collections::BTreeSet;

use meros_proto::resources::{Name, Quantities, Ranges, Resource, Resources, Role, Value};

use crate::allocator::common;

/// What one task needs.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Shape {
    pub scalars: Quantities,
    pub fixed_ports: Ranges,
    /// The number of further ports, whichever they are.
    pub any_ports: u64,
    /// The roles whose reservations the task can use, `*` for unreserved resources; empty: all.
    pub reservation_roles: BTreeSet<Role>,
}

impl Shape {
    /// A quick test: whether the scalars are within `amounts`.
    pub(super) fn is_within(&self, amounts: &Quantities) -> bool {
        amounts.contains(&self.scalars)
    }

    /// Chooses resources of `room` for a task of `role`, as many as possible of those in
    /// `preferred`. `None`: the task doesn't fit.
    pub(super) fn select(
        &self,
        role: &Role,
        room: &Resources,
        preferred: &Resources,
    ) -> Option<Resources> {
        let room = room.filter(|one| self.can_use(role, one));
        let first = common(&room, preferred);
        let second = room - &first;
        // Reserved resources come first, because other roles can't use them.
        let entries = [&first, &second].into_iter().flat_map(|part| {
            let reserved = part.iter().filter(|one| !one.is_unreserved());
            reserved.chain(part.iter().filter(|one| one.is_unreserved()))
        });
        let mut left = self.clone();
        let selected: Resources = entries.filter_map(|one| left.take_from(one)).collect();
        (left.scalars.is_empty() && left.fixed_ports.is_empty() && left.any_ports == 0)
            .then_some(selected)
    }

    /// Exchanges the ports of `selected` that could be any for others of `room`, preferably the next higher ones.
    /// `None`: it has too few.
    pub(super) fn select_other_ports(
        &self,
        role: &Role,
        selected: &Resources,
        room: &Resources,
    ) -> Option<Resources> {
        let (mut old, mut others) = (selected.ports(), room.ports());
        others -= &old;
        old -= &self.fixed_ports;
        let higher = Ranges::from_pairs([(old.iter().last()?.end(), u16::MAX.into())]).ok()?;
        let kept = selected.filter(|one| *one.name() != Name::Ports)
            + ports_of(selected, &self.fixed_ports);
        let preferred = kept.clone() + ports_of(room, &others.intersection(&higher));
        self.select(role, &(kept + ports_of(room, &others)), &preferred)
    }

    /// Takes what is still needed from one entry.
    fn take_from(&mut self, one: &Resource) -> Option<Resource> {
        let value = match one.value() {
            Value::Scalar(there) => {
                let amount = self.scalars.get(one.name()).min(*there);
                self.scalars.subtract(one.name(), amount);
                Value::Scalar(amount)
            }
            Value::Ranges(there) if *one.name() == Name::Ports => {
                let mut ports = there.intersection(&self.fixed_ports);
                self.fixed_ports -= &ports;
                let mut others = there.clone();
                others -= &ports;
                let others = others.unsought_ports(self.any_ports).first(self.any_ports);
                self.any_ports -= others.len();
                ports += &others;
                Value::Ranges(ports)
            }
            Value::Ranges(_) | Value::Set(_) => return None,
        };
        Some(one.clone().with_value(value))
    }

    fn can_use(&self, role: &Role, one: &Resource) -> bool {
        let owner = one.reserved_role().map_or("*", Role::as_str);
        is_ordinary(one)
            && one.is_allocatable_to(role)
            && (self.reservation_roles.is_empty() || self.reservation_roles.contains(owner))
    }
}

/// The part of `resources` that are these ports.
fn ports_of(resources: &Resources, ports: &Ranges) -> Resources {
    let part = |one: &Resource| match one.value() {
        Value::Ranges(there) if *one.name() == Name::Ports => {
            let both = Some(there.intersection(ports)).filter(|it| !it.is_empty())?;
            Some(one.clone().with_value(Value::Ranges(both)))
        }
        _ => None,
    };
    resources.iter().filter_map(part).collect()
}

/// Whether a resource can be held. Revocable ones may vanish, and volumes, disks of their own and
/// labelled reservations are meant for particular tasks.
pub(super) fn is_ordinary(one: &Resource) -> bool {
    !one.is_revocable()
        && !one.is_shared()
        && !one.is_refined()
        && one.disk().is_none()
        && one.reservations().iter().all(|reservation| reservation.labels.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{resources, role};

    #[test]
    fn only_ports_that_could_be_any_are_exchanged() {
        let (scalars, fixed_ports) =
            (resources("cpus:1").quantities(), resources("ports:[1-1]").ports());
        let shape = Shape { scalars, fixed_ports, any_ports: 1, ..Shape::default() };
        for (room, selected) in [
            ("cpus:9;ports:[1-9]", Some("cpus:1;ports:[1-1,6-6]")),
            ("ports:[3-5]", Some("cpus:1;ports:[1-1,3-3]")),
            ("ports:[1-1,5-5]", None),
        ] {
            let (old, room) = (resources("cpus:1;ports:[1-1,5-5]"), resources(room));
            assert_eq!(
                shape.select_other_ports(&role("web"), &old, &room),
                selected.map(resources)
            );
        }
    }

    #[test]
    fn preferred_and_reserved_resources_are_selected_first() {
        let shape = |text: &str, any_ports, roles: &[&str]| Shape {
            scalars: resources(text).quantities(),
            fixed_ports: resources(text).ports(),
            any_ports,
            reservation_roles: roles.iter().map(|name| role(name)).collect(),
        };
        let room = resources("cpus:2;cpus(web):1;cpus(db):4;ports:[1-9]");
        for (shape, preferred, selected) in [
            (shape("cpus:2", 0, &[]), "", Some("cpus:1;cpus(web):1")),
            (shape("cpus:2", 0, &[]), "cpus:2", Some("cpus:2")),
            (shape("cpus:2", 0, &["*"]), "", Some("cpus:2")),
            (shape("cpus:2", 0, &["web"]), "", None),
            (shape("cpus:4", 0, &[]), "cpus:9", None),
            (shape("ports:[1-1]", 2, &[]), "ports:[8-9]", Some("ports:[1-1,8-9]")),
            (shape("ports:[1-1]", 9, &[]), "", None),
            (shape("ports:[10-10]", 0, &[]), "", None),
            (shape("mem:1", 0, &[]), "", None),
        ] {
            let found = shape.select(&role("web"), &room, &resources(preferred));
            assert_eq!(found, selected.map(resources), "{shape:?}, preferably {preferred}");
        }
    }
}
