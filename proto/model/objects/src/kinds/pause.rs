//! The pause of backups, scheduled jobs, alerts and ACME orders.
//!
//! A restored cluster may be a drill, and its state is old. So it starts with this object, and changes nothing outside
//! of itself until an operator removes it. Marathon meanwhile kills no task that is newer than the backup.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Key, Kind, Object, Spec, Table};

/// The name of the only one.
const NAME: &str = "schedules";
const REASON_BYTES_MAX: usize = 200;

/// The spec of that object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// For operators, such as "the masters were restored".
    pub reason: String,
}

impl Spec for Pause {
    const KIND: Kind = Kind {
        name: "pause",
        plural: "pauses",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[("REASON", "/spec/reason")],
    };

    fn validate(&self) -> Result<(), String> {
        match self.reason.len() {
            1..=REASON_BYTES_MAX => Ok(()),
            _ => Err(format!("reason: give 1 to {REASON_BYTES_MAX} bytes")),
        }
    }
}

impl Pause {
    /// Tells operators the effect and the way out.
    pub const EFFECT: &str =
        "backups, scheduled jobs, alerts and ACME orders are paused until `meros master resume`";

    /// The key of the only one.
    pub fn key() -> Key {
        Key::of::<Self>("", NAME)
    }
}

impl Table {
    /// The pause, while it lasts.
    pub fn pause(&self) -> Option<&Arc<Object>> {
        self.get(&Pause::key())
    }

    /// Explains the pause in the list of what needs attention.
    pub fn pause_notice(&self) -> Option<String> {
        let reason = self.pause()?.spec["reason"].as_str().unwrap_or_default();
        Some(format!("{reason}: {}", Pause::EFFECT))
    }
}

fn check_name(name: &str) -> Result<(), String> {
    (name == NAME).then_some(()).ok_or_else(|| format!("the only pause is '{NAME}'"))
}
