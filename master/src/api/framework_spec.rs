//! Parses and authorizes the framework description in SUBSCRIBE and UPDATE_FRAMEWORK.
//!
//! Compiles the patterns of offer constraints here, outside the core's thread.

use meros_access::{Subject, not_authorized};
use meros_master_core::{FrameworkSpec, Refusal};
use meros_objects::{Grant, Policy};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_proto::v1::FrameworkInfo;
use meros_proto::v1::framework_info::capability::Type as Capability;
use meros_proto::v1::scheduler::call;
use meros_web::front::Announcement;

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
    if let Err(why) = Announcement::check_release(info) {
        return (id, Err(why));
    }
    let spec = FrameworkSpec::from_proto(&fitted(api, caller, info), &call.suppressed_roles)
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
    let spec = FrameworkSpec::from_proto(&fitted(api, caller, info), &call.suppressed_roles)
        .map_err(invalid)?;
    permitted(api, caller, spec)
        .map_err(Refusal::Forbidden)?
        .constrained(call.offer_constraints.as_ref(), api.pattern_limits)
        .map_err(invalid)
}

/// Fits a framework to the caller's token. Old programs have no option for their principal, and often none for a role.
fn fitted(api: &Api, caller: &Caller, info: &FrameworkInfo) -> FrameworkInfo {
    let mut info = info.clone();
    // Agents keep this message, and a new leader learns from them whose the framework is.
    info.principal = info.principal.or(caller.principal.clone());
    let Some(subject) = Subject::of(caller) else { return info };
    info.principal.clone_from(&caller.principal);
    let grants = subject.grants.iter().filter_map(|it| Grant::parse(it).ok());
    let mut own = grants.filter(|it| matches!(it.policy, Policy::Framework | Policy::Admin));
    if let Some(namespace) =
        own.find_map(|it| it.namespace).filter(|_| api.guard.is_confined(caller))
    {
        // DNS names end with the framework's name.
        info.name = Some(meros_namespaces::framework_name(info.name(), namespace));
        let has_roles = info.capabilities.iter().any(|it| it.r#type() == Capability::MultiRole);
        if !has_roles && info.roles.is_empty() && info.role() == "*" {
            info.role = Some(namespace.to_owned());
        }
    }
    info
}

fn permitted(api: &Api, caller: &Caller, spec: FrameworkSpec) -> Result<FrameworkSpec, String> {
    // Otherwise every viewer could subscribe.
    let needs_right = spec.roles.is_empty() && Subject::of(caller).is_some();
    if needs_right && !api.guard.permits(caller, Action::RegisterFramework, Object::Any) {
        return Err(not_authorized("subscribe", Action::RegisterFramework));
    }
    let refused = spec.roles.iter().find(|role| {
        let object = Object::Role(role.as_str());
        !api.guard.permits(caller, Action::RegisterFramework, object)
    });
    match refused {
        Some(role) => {
            let why = not_authorized(&format!("use role '{role}'"), Action::RegisterFramework);
            match api.guard.is_confined(caller) {
                true => Err(format!("{why}. A member's role is the name of its namespace")),
                false => Err(why),
            }
        }
        None => Ok(spec),
    }
}
