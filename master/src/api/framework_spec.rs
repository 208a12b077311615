//! Parses and authorizes the framework description in SUBSCRIBE and UPDATE_FRAMEWORK.
//!
//! Compiles the patterns of offer constraints here, outside the core's thread.

use meros_master_core::{FrameworkSpec, Refusal};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_proto::v1::scheduler::call;

use crate::api::Api;

/// Parses a SUBSCRIBE. An error is sent to the scheduler as an ERROR event.
pub(crate) fn subscribed(
    api: &Api,
    caller: &Caller,
    framework: Option<String>,
    call: &call::Subscribe,
) -> (Option<FrameworkId>, Result<FrameworkSpec, String>) {
    let id = match framework.map(|id| FrameworkId::parse(&id)).transpose() {
        Ok(id) => id,
        Err(error) => return (None, Err(format!("Invalid framework ID: {error}"))),
    };
    let info = call.framework_info.as_ref().expect("a call without it was refused");
    let spec = FrameworkSpec::from_proto(info, &call.suppressed_roles)
        .map_err(|error| error.to_string())
        .and_then(|spec| permitted(api, caller, spec))
        .and_then(|spec| {
            spec.constrained(call.offer_constraints.as_ref(), api.pattern_limits)
                .map_err(|error| error.to_string())
        });
    (id, spec)
}

/// Parses an UPDATE_FRAMEWORK.
pub(crate) fn updated(
    api: &Api,
    caller: &Caller,
    call: &call::UpdateFramework,
) -> Result<FrameworkSpec, Refusal> {
    let info = call.framework_info.as_ref().expect("a call without it was refused");
    let invalid = |why| Refusal::Invalid(format!("'UpdateFramework' call is not valid: {why}"));
    let spec = FrameworkSpec::from_proto(info, &call.suppressed_roles).map_err(invalid)?;
    let principal = spec.principal.clone().or_else(|| caller.principal.clone());
    permitted(api, caller, FrameworkSpec { principal, ..spec })
        .map_err(Refusal::Forbidden)?
        .constrained(call.offer_constraints.as_ref(), api.pattern_limits)
        .map_err(invalid)
}

fn permitted(api: &Api, caller: &Caller, spec: FrameworkSpec) -> Result<FrameworkSpec, String> {
    let refused = spec.roles.iter().find(|role| {
        let object = Object::Role(role.as_str());
        !api.authorization.authorize(caller, Action::RegisterFramework, object)
    });
    match refused {
        Some(role) => Err(format!("Not authorized to use role '{role}'")),
        None => Ok(spec),
    }
}
