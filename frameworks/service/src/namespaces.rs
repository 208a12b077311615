//! The namespaces as requests see them.

use http::StatusCode;
use meros_access::Subject;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Grant, Key};
use meros_proto::error_code::ErrorCode;

use crate::Term;
use crate::http::{ApiError, Request};

impl Term {
    /// Before a member's change, waits until the core has the present rules of the member's namespaces. Otherwise a
    /// namespace that is a moment old would count as `default`.
    ///
    /// # Errors
    /// 503 if the masters don't answer.
    pub async fn await_namespaces(&self, request: &Request) -> Result<(), ApiError> {
        let is_bound = !request.method.is_safe() && self.gate.is_bound_to_roles(&request.caller);
        let Some(subject) = is_bound.then(|| Subject::of(&request.caller)).flatten() else {
            return Ok(());
        };
        for name in subject.grants.iter().filter_map(|it| Grant::parse(it).ok()?.namespace) {
            let key = Key::of::<Namespace>("", name);
            let is_current = self.objects.catch_up(&key).await;
            if !is_current || !self.objects.read(|it| it.table().has_namespace(name)) {
                let status = StatusCode::SERVICE_UNAVAILABLE;
                let message = format!("The masters have not confirmed the {key}: ask again.");
                return Err(match is_current {
                    true => ApiError::Message(status, message),
                    false => ApiError::Named(status, ErrorCode::NoLeader, message),
                });
            }
        }
        Ok(())
    }
}
