//! Asks the authorizer whether a caller may do something: before an input is sent to the core, and
//! when a view is filtered. Without an authorizer everything is permitted.

use std::sync::Arc;

use meros_master_core::Operation;
use meros_plugin_api::authz::{Action, Authorizer, CERTIFICATE_CLAIM, Decision, Object};
use meros_proto::caller::Caller;
use meros_proto::resources::Resource;
use meros_runtime::server::Connection;

#[derive(Clone)]
pub(crate) struct Authorization(Arc<dyn Authorizer>);

impl Authorization {
    pub(crate) fn new(authorizer: Arc<dyn Authorizer>) -> Self {
        Self(authorizer)
    }

    pub(crate) fn authorize(&self, caller: &Caller, action: Action, object: Object<'_>) -> bool {
        self.0.authorize(caller, action, &object) == Decision::Permit
    }

    /// Whether the peer of `connection` may act as an agent.
    pub(crate) fn admits_agent(&self, connection: &Connection) -> bool {
        let mut caller = Caller::anonymous(Some(connection.peer));
        if connection.party.is_some() {
            caller.claims.insert(CERTIFICATE_CLAIM.to_owned(), "agent".to_owned());
        }
        self.authorize(&caller, Action::RegisterAgent, Object::Any)
    }

    /// Whether there is no authorizer, so that checks can be skipped.
    pub(crate) fn permits_all(&self) -> bool {
        self.0.permits_all()
    }

    /// Returns why `caller` may not change resources as `operation` says, or `None` if it may.
    pub(crate) fn refusal(&self, caller: &Caller, operation: &Operation) -> Option<String> {
        let (action, what, named) = match operation {
            Operation::Reserve(named) => (Action::ReserveResources, "reserve resources", named),
            Operation::Unreserve(named) => {
                (Action::UnreserveResources, "unreserve resources", named)
            }
            Operation::Create(named) => (Action::CreateVolume, "create volumes", named),
            Operation::Destroy(named) => (Action::DestroyVolume, "destroy volumes", named),
            Operation::Grow(named) | Operation::Shrink(named) => {
                (Action::ResizeVolume, "resize volumes", named)
            }
            _ => return None,
        };
        let resources = named.resources.as_ref().ok()?;
        // RESERVE with a source first removes the reservations of the source.
        let is_reserve = matches!(operation, Operation::Reserve(_));
        let mut reserved =
            named.source.iter().filter(|resource| is_reserve && !resource.is_unreserved());
        let taken = reserved.find(|resource| {
            !self.authorize(caller, Action::UnreserveResources, reserver_of(resource))
        });
        if let Some(taken) = taken {
            let role = taken.reserved_role().map_or("*", |role| role.as_str());
            return Some(format!("Not authorized to unreserve resources of role '{role}'"));
        }
        let refused = resources.iter().find(|resource| {
            let object = match action {
                Action::UnreserveResources => reserver_of(resource),
                Action::DestroyVolume => creator_of(resource),
                _ => {
                    resource.reserved_role().map_or(Object::Any, |role| Object::Role(role.as_str()))
                }
            };
            !self.authorize(caller, action, object)
        })?;
        let role = refused.reserved_role().map_or("*", |role| role.as_str());
        Some(format!("Not authorized to {what} of role '{role}'"))
    }

    /// Makes those operations of an ACCEPT fail that `caller` may not do.
    pub(crate) fn reject_unauthorized(&self, caller: &Caller, operations: &mut [Operation]) {
        for operation in operations {
            let Some(refused) = self.refusal(caller, operation) else { continue };
            if let Operation::Reserve(named)
            | Operation::Unreserve(named)
            | Operation::Create(named)
            | Operation::Destroy(named)
            | Operation::Grow(named)
            | Operation::Shrink(named) = operation
            {
                named.resources = Err(refused);
            }
        }
    }
}

/// The principal whose reservation would be removed.
fn reserver_of(resource: &Resource) -> Object<'_> {
    let last = resource.reservations().last();
    last.and_then(|one| one.principal.as_deref()).map_or(Object::Any, Object::Principal)
}

fn creator_of(volume: &Resource) -> Object<'_> {
    let persistence = volume.disk().and_then(|disk| disk.persistence.as_ref());
    persistence.and_then(|one| one.principal.as_deref()).map_or(Object::Any, Object::Principal)
}
