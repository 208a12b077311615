//! Priority classes: names for priorities, which tasks and demand refer to.

use std::collections::BTreeSet;

use meros_proto::record::BadRecord;
use meros_proto::resources::Role;

use crate::registry::field::{Field, Fields, field_struct};

/// The most priority classes of a cluster.
pub const PRIORITY_CLASSES_MAX: usize = 100;
/// The most roles that one class names.
pub const CLASS_ROLES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 63;

/// A priority, and who may use it. The default is what tasks without a class have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PriorityClass {
    /// Higher values come first.
    pub priority: i32,
    /// Whether tasks with a lower priority are evicted to make room.
    pub preempts: bool,
    /// The roles that may use the class, with their subroles; empty: all.
    pub roles: BTreeSet<Role>,
}

field_struct!(PriorityClass { priority, preempts, roles });

impl PriorityClass {
    /// Whether a class can have this name.
    pub fn is_name(name: &str) -> bool {
        (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-')
    }

    /// Whether `role` may use the class.
    pub fn is_for(&self, role: &Role) -> bool {
        self.roles.is_empty() || self.roles.iter().any(|allowed| role.is_within(allowed))
    }
}

impl Field for i32 {
    fn put(&self, out: &mut Vec<u8>) {
        self.cast_unsigned().put(out);
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        u32::take(fields).map(u32::cast_signed)
    }
}
