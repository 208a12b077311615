//! Gathers what needs attention, for the first page and for alerts. The rules are in [`meros_web::attention`].
//!
//! A [`Survey`] reads the cluster once, and then tells each caller the part that it may see. `meros status` reads the
//! same through the routes, because it also works with Mesos and with earlier releases.

mod for_alerts;
mod objects;
mod survey;

pub(crate) use for_alerts::AlertSource;
pub(super) use survey::{Finding, Survey};
