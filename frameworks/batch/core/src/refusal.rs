//! Why the core refuses a request.

use crate::run::RunId;

/// Why a request changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("there is no job '{0}'")]
    NoJob(String),
    #[error("there is no run {0}, or it has left the history")]
    NoRun(RunId),
    #[error("there is no unfinished task '{0}'")]
    NoTask(String),
    #[error("{path}: {message}")]
    Invalid { path: String, message: String },
    #[error("{0}")]
    Conflict(String),
}

impl Refusal {
    /// The field at `path`, such as `/task/cpus`, is invalid.
    pub fn invalid(path: &str, message: &str) -> Self {
        Self::Invalid { path: path.into(), message: message.into() }
    }

    /// The same, unless a rule holds.
    pub fn unless(holds: bool, path: &str, message: &str) -> Result<(), Self> {
        if holds { Ok(()) } else { Err(Self::invalid(path, message)) }
    }
}
