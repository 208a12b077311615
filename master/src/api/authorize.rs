//! Authorizes operations on resources.

use meros_access::{Guard, Subject, not_authorized};
use meros_master_core::Operation;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::resources::Resource;

/// Returns why `caller` may not change resources as `operation` says, or `None` if it may.
pub(crate) fn refusal(guard: &Guard, caller: &Caller, operation: &Operation) -> Option<String> {
    let (action, what, named) = match operation {
        Operation::Reserve(named) => (Action::ReserveResources, "reserve resources", named),
        Operation::Unreserve(named) => (Action::UnreserveResources, "unreserve resources", named),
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
        !guard.permits(
            caller,
            Action::UnreserveResources,
            owner_of(caller, resource, reserver_of(resource)),
        )
    });
    if let Some(taken) = taken {
        let role = taken.reserved_role().map_or("*", |role| role.as_str());
        return Some(not_authorized(
            &format!("unreserve resources of role '{role}'"),
            Action::UnreserveResources,
        ));
    }
    let refused = resources.iter().find(|resource| {
        let object = match action {
            Action::UnreserveResources => owner_of(caller, resource, reserver_of(resource)),
            Action::DestroyVolume => owner_of(caller, resource, creator_of(resource)),
            _ => resource.reserved_role().map_or(Object::Any, |role| Object::Role(role.as_str())),
        };
        !guard.permits(caller, action, object)
    })?;
    let role = refused.reserved_role().map_or("*", |role| role.as_str());
    Some(not_authorized(&format!("{what} of role '{role}'"), action))
}

/// Makes those operations of an ACCEPT fail that `caller` may not do.
pub(crate) fn reject_unauthorized(guard: &Guard, caller: &Caller, operations: &mut [Operation]) {
    for operation in operations {
        let Some(refused) = refusal(guard, caller, operation) else { continue };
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

/// What names no principal belongs to its role, as far as tokens are concerned. ACLs know only principals.
fn owner_of<'a>(caller: &Caller, resource: &'a Resource, principal: Option<&'a str>) -> Object<'a> {
    let role = resource.reserved_role().filter(|_| Subject::of(caller).is_some());
    principal
        .map(Object::Principal)
        .or(role.map(|it| Object::Role(it.as_str())))
        .unwrap_or(Object::Any)
}

/// The principal whose reservation would be removed.
fn reserver_of(resource: &Resource) -> Option<&str> {
    resource.reservations().last()?.principal.as_deref()
}

fn creator_of(volume: &Resource) -> Option<&str> {
    volume.disk()?.persistence.as_ref()?.principal.as_deref()
}
