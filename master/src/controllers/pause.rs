//! The pause of schedules. Those who have schedules watch it, so putting or removing it needs nothing more.

use meros_objects::kinds::pause::Pause;
use meros_objects::{Kind, Spec};

use super::Controller;

pub(super) struct Pauses;

impl Controller for Pauses {
    fn kind(&self) -> Kind {
        Pause::KIND
    }
}
