//! Authorisation of requests.

use http::StatusCode;
use meros_access::{Guard, Subject, right};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;

use super::errors::ApiError;

/// In Marathon's words.
const NOT_AUTHORIZED: &str = "Not Authorized to perform this action!";

/// Asks the role's guard about apps, jobs and routes.
#[derive(Clone)]
pub struct Gate {
    guard: Guard,
}

impl Gate {
    /// A gate that `guard` keeps.
    pub fn new(guard: Guard) -> Self {
        Self { guard }
    }

    /// Whether `caller` is never refused, so that filters can be left out.
    pub fn permits_all(&self, caller: &Caller) -> bool {
        self.guard.permits_all(caller)
    }

    /// Whether it has `--access cluster`, without which namespaces have no members.
    pub fn is_cluster(&self) -> bool {
        self.guard.is_cluster()
    }

    /// Whether `caller` is only a member of namespaces.
    pub fn is_confined(&self, caller: &Caller) -> bool {
        self.guard.is_confined(caller)
    }

    /// Whether `caller` may run apps only in the roles of its namespaces.
    pub fn is_bound_to_roles(&self, caller: &Caller) -> bool {
        // ACLs have no such rule.
        Subject::of(caller).is_some() && !self.guard.permits_all(caller)
    }

    /// Refuses to let `caller` run the app `id` in a role outside its namespaces.
    ///
    /// # Errors
    /// 403.
    pub fn check_role(&self, caller: &Caller, id: &str, role: &str) -> Result<(), ApiError> {
        let action = Action::UpdateRunSpec;
        if !self.is_bound_to_roles(caller) || self.guard.permits(caller, action, Object::Role(role))
        {
            return Ok(());
        }
        let message = format!(
            "{NOT_AUTHORIZED} Missing right {} for the role '{role}' of {id}",
            right(action)
        );
        Err(ApiError::Message(StatusCode::FORBIDDEN, message))
    }

    /// Whether `caller` may do `action` to the app or job `id`.
    pub fn permits(&self, caller: &Caller, action: Action, id: &str) -> bool {
        self.guard.permits(caller, action, Object::Path(id))
    }

    /// Refuses what `caller` may not do to the app, job or endpoint `id`.
    ///
    /// # Errors
    /// 403.
    pub fn check(&self, caller: &Caller, action: Action, id: &str) -> Result<(), ApiError> {
        if self.permits(caller, action, id) {
            return Ok(());
        }
        // Without the id, which the caller may not know: it may have named a run or a deployment.
        let message = format!("{NOT_AUTHORIZED} Missing right {}", right(action));
        Err(ApiError::Message(StatusCode::FORBIDDEN, message))
    }
}
