//! Checks and changes of definitions.

use super::call::{CallError, Plugin};
use super::v1::{AdmitRequest, AdmitResponse};
use crate::supervision::printable;

/// What a plugin says to a definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// As it is.
    Accepted,
    /// With the reason for the user.
    Refused(String),
    /// The new definition, which may not even be JSON.
    Changed(String),
}

impl Plugin {
    /// Asks about one definition.
    ///
    /// # Errors
    /// The definition must not be stored.
    pub async fn admit(&self, request: AdmitRequest) -> Result<Verdict, CallError> {
        let AdmitResponse { refusal, definition } =
            self.call("/meros.plugin.v1.Admission/Admit", request).await?;
        Ok(match (refusal.is_empty(), definition.is_empty()) {
            (false, _) => Verdict::Refused(printable(&refusal)),
            (true, false) => Verdict::Changed(definition),
            (true, true) => Verdict::Accepted,
        })
    }
}
