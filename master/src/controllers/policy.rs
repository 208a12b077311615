//! The cluster's policies, which need no check beyond that of their specs.

use meros_objects::Kind;

use super::Controller;

pub(super) struct Policies(pub(super) Kind);

impl Controller for Policies {
    fn kind(&self) -> Kind {
        self.0
    }
}
