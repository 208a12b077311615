//! Routes of the gateways.

use meros_objects::kinds::route::Route;
use meros_objects::{Kind, Spec};

use super::Controller;

pub(super) struct Routes;

impl Controller for Routes {
    fn kind(&self) -> Kind {
        Route::KIND
    }
}
