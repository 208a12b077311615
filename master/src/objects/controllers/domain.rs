//! Grants of domains.

use meros_objects::kinds::domain::Domain;
use meros_objects::{Kind, Spec};

use super::Controller;

pub(super) struct Domains;

impl Controller for Domains {
    fn kind(&self) -> Kind {
        Domain::KIND
    }
}
