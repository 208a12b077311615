//! Authorisation of requests.

use std::sync::Arc;

use http::StatusCode;
use meros_plugin_api::authz::{Action, Authorizer, Decision, Object};
use meros_proto::caller::Caller;

use super::errors::ApiError;

/// Asks the configured authoriser.
#[derive(Clone)]
pub struct Gate {
    authorizer: Arc<dyn Authorizer>,
}

impl Gate {
    /// A gate that `authorizer` keeps.
    pub fn new(authorizer: Arc<dyn Authorizer>) -> Self {
        Self { authorizer }
    }

    /// Whether nothing is ever refused, so that filters can be left out.
    pub fn permits_all(&self) -> bool {
        self.authorizer.permits_all()
    }

    /// Whether `caller` may do `action` to the app or job `id`.
    pub fn permits(&self, caller: &Caller, action: Action, id: &str) -> bool {
        self.authorizer.authorize(caller, action, &Object::Path(id)) == Decision::Permit
    }

    /// Refuses what `caller` may not do to the app, job or endpoint `id`.
    ///
    /// # Errors
    /// 403.
    pub fn check(&self, caller: &Caller, action: Action, id: &str) -> Result<(), ApiError> {
        if self.permits(caller, action, id) {
            return Ok(());
        }
        Err(ApiError::Message(
            StatusCode::FORBIDDEN,
            "Not Authorized to perform this action!".to_owned(),
        ))
    }
}
