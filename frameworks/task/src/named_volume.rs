//! The volumes of the cluster in a definition.

use std::collections::BTreeSet;

use meros_volumes::Reference;

use crate::Parameter;

/// The `provider` of an external volume that is one of the cluster's.
pub const NAMED_PROVIDER: &str = meros_volumes::DRIVER;

/// Checks the name of a volume of the cluster, and the options with which a task names it.
///
/// # Errors
/// The volume and what is wrong with it.
pub fn check_named_volume(name: &str, options: &[Parameter]) -> Result<(), String> {
    let reference = Reference::parse(name, options.iter().map(|it| (&*it.key, &*it.value)))?;
    let mut keys = BTreeSet::new();
    match options.iter().find(|it| !keys.insert(&it.key)) {
        Some(it) => Err(format!("volume '{name}': the option '{:.80}' is repeated", it.key)),
        None if reference.grant.is_some() => {
            Err(format!("volume '{name}': only masters set the option 'grant'"))
        }
        None => Ok(()),
    }
}
