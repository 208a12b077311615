//! What tells a volume from an earlier or later one of the same name.

use crate::Status;

/// A volume stands in for at most so many others. The oldest is forgotten first.
const REPLACED_MAX: usize = 16;

impl Status {
    /// The id by which apps and jobs remember the volume. Moves and restores keep it.
    pub fn identity(&self) -> &str {
        if self.lineage.is_empty() { &self.id } else { &self.lineage }
    }

    /// Records that a user accepts this volume in the place of the one with this identity.
    pub fn accept_in_place_of(&mut self, identity: &str) {
        self.replaces.retain(|known| known != identity);
        self.replaces.push(identity.to_owned());
        self.replaces.drain(..self.replaces.len().saturating_sub(REPLACED_MAX));
    }
}

/// The command by which a user does that.
pub fn accept_command(namespace: &str, name: &str, identity: &str) -> String {
    format!("meros volume accept {name} --namespace {namespace} --replaces {identity}")
}
