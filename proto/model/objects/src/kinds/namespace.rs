//! Namespaces, to which objects of other kinds belong. What their specs mean is in `meros-namespaces`.

use meros_namespaces::Rules;
pub use meros_namespaces::{Namespace, of_name};

use crate::{DEFAULT_NAMESPACE, Key, Kind, Spec, Table, check_label_name};

/// The cluster's own DNS names end with these, or its frameworks have them.
const RESERVED: [&str; 8] =
    ["batch", "chronos", "container", "leader", "marathon", "master", "metronome", "slave"];

impl Spec for Namespace {
    const KIND: Kind = Kind {
        name: "namespace",
        plural: "namespaces",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("DESCRIPTION", "/spec/description")],
    };

    fn validate(&self) -> Result<(), String> {
        self.check()
    }
}

impl Table {
    /// The namespace that a Mesos role belongs to: its first part if that is or was one, otherwise `default`.
    pub fn namespace_of_role<'a>(&self, role: &'a str) -> &'a str {
        let first = of_role(role);
        if self.get(&Key::of::<Namespace>("", first)).is_some() { first } else { DEFAULT_NAMESPACE }
    }

    /// Whether a namespace exists.
    pub fn has_namespace(&self, name: &str) -> bool {
        name == DEFAULT_NAMESPACE
            || self.get(&Key::of::<Namespace>("", name)).is_some_and(|it| !it.is_removed())
    }

    /// The rules of a namespace; `default` has none. A held name, or a spec that this release can't read, allows nothing.
    pub fn rules(&self, name: &str) -> Option<Rules> {
        let object = self.get(&Key::of::<Namespace>("", name))?;
        let removed = object.is_removed();
        let closed = || Namespace { removing: true, removed, ..Namespace::default() };
        Some(Rules {
            name: name.to_owned(),
            spec: object.spec().filter(|_| !removed).unwrap_or_else(closed),
        })
    }
}

/// The namespace that a role would be in, if that exists.
pub fn of_role(role: &str) -> &str {
    role.split('/').next().unwrap_or_default()
}

/// The same for a principal. One without a slash is in none.
pub fn of_principal(principal: &str) -> Option<&str> {
    Some(principal.split_once('/')?.0)
}

fn check_name(name: &str) -> Result<(), String> {
    if name == DEFAULT_NAMESPACE {
        return Err(format!("the namespace {name} is built in, and has no settings"));
    }
    if RESERVED.contains(&name) {
        return Err(format!("the name {name} is reserved for the cluster's own parts"));
    }
    check_label_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Object};

    #[test]
    fn the_roles_of_a_removed_namespace_are_closed_and_not_in_default() {
        let mut table = Table::default();
        table.apply(&Event::Put(Object::held_name(Key::of::<Namespace>("", "shop")).into()));
        assert!(!table.has_namespace("shop"));
        assert_eq!(table.namespace_of_role("shop/web"), "shop");
        let refusal = table.rules("shop").unwrap().judge(&Default::default(), "marathon");
        assert!(refusal.unwrap_err().contains("was removed"));
    }
}
