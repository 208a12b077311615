//! Amounts of resources in the master's answers.

use serde::Deserialize;

/// Amounts of resources, as in the master's endpoints.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Amounts {
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    pub(crate) disk: f64,
    /// `[31000-31001, 31005-31005]`
    pub(crate) ports: Option<String>,
}
