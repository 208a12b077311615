//! Setting and removing priority classes.

use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{CLASS_ROLES_MAX, PRIORITY_CLASSES_MAX, PriorityClass, Rejected, State};

/// Adds, replaces or removes a priority class.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PriorityClassSet {
    pub name: String,
    /// `None` removes it.
    pub class: Option<PriorityClass>,
}

field_struct!(PriorityClassSet { name, class });

impl Operation for PriorityClassSet {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        let exists = state.priority_classes.contains_key(&self.name);
        let why = match &self.class {
            _ if !PriorityClass::is_name(&self.name) => {
                "its name must have 1 to 63 of a-z, 0-9 and -".to_owned()
            }
            None if !exists => return Err(Rejected::NoPriorityClass(self.name.clone())),
            Some(class) if class.roles.len() > CLASS_ROLES_MAX => {
                format!("it can name at most {CLASS_ROLES_MAX} roles")
            }
            Some(_) if !exists && state.priority_classes.len() >= PRIORITY_CLASSES_MAX => {
                format!("a cluster can have at most {PRIORITY_CLASSES_MAX} classes")
            }
            _ => return Ok(()),
        };
        Err(Rejected::InvalidPriorityClass(why))
    }

    fn apply(&self, state: &mut State) {
        match &self.class {
            Some(class) => state.priority_classes.insert(self.name.clone(), class.clone()),
            None => state.priority_classes.remove(&self.name),
        };
    }
}
