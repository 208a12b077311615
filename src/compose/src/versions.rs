//! The versions of secrets and configs in definitions.
//!
//! A definition names the version that the files have, so a changed file is an ordinary change of its services: it is
//! shown, deployed in the project's order, and tried again after a rollback.

use std::collections::BTreeMap;

use meros_api::workload::Secret;
use meros_secrets::{Reference, Store};

use crate::stack::Stack;

impl Stack {
    /// Has the definitions name these versions of [`Self::values`], unless a file is replaced in place.
    pub fn set_versions(&mut self, versions: &BTreeMap<(&'static str, String), u64>) {
        let set = |entry: &mut Secret| {
            let Ok(mut reference) = entry.source.parse::<Reference>() else { return };
            let kind = Store::kind(&reference.store).filter(|_| reference.file.signal.is_none());
            if let Some(version) =
                kind.and_then(|kind| versions.get(&(kind, reference.path.clone())))
            {
                reference.version = Some(*version);
                entry.source.set(reference.to_string());
            }
        };
        for app in self.apps.iter_mut().filter(|it| it.secrets.is_given()) {
            let place = app.option("/secrets").unwrap_or_default();
            app.edit(&place).secrets.values_mut().for_each(set);
        }
        let of_jobs =
            self.jobs.iter_mut().filter_map(|job| job.definition.task.secrets.given_mut());
        of_jobs.flatten().for_each(set);
    }
}
