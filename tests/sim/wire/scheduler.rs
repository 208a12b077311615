//! The scheduler API as bytes, converted by the functions of the master's shell: calls in one
//! direction, events in the other.

use bytes::Bytes;
use meros_master::translate::{self, CheckedCall};
use meros_master_core::{FrameworkSpec, Refusal, SchedulerCall, SchedulerEvent};
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_proto::v1;
use meros_services::readiness::{self, Report};

use super::{decoded, encoded};

/// Decodes a SUBSCRIBE for the master's core.
///
/// # Errors
/// The call is invalid.
pub(crate) fn subscribe(
    bytes: &[u8],
) -> Result<(Option<FrameworkId>, Result<FrameworkSpec, String>), String> {
    let CheckedCall::Subscribe { framework, subscribe } = checked(bytes)? else {
        return Err("another call than SUBSCRIBE opens a stream".to_owned());
    };
    let id = framework.map(|id| FrameworkId::parse(&id)).transpose();
    let spec = described(subscribe.framework_info, &subscribe.suppressed_roles);
    Ok((id.map_err(|error| error.to_string())?, spec))
}

/// Decodes any other call for the master's core.
///
/// # Errors
/// The call is invalid.
pub(crate) fn call(bytes: &[u8]) -> Result<(FrameworkId, SchedulerCall), String> {
    let (framework, call) = match checked(bytes)? {
        CheckedCall::Subscribe { .. } => return Err("a SUBSCRIBE comes as a call".to_owned()),
        CheckedCall::UpdateFramework { framework, update } => {
            let spec = described(update.framework_info, &update.suppressed_roles);
            let spec = spec.map(Box::new).map_err(Refusal::Invalid);
            (framework, SchedulerCall::UpdateFramework { framework: spec })
        }
        CheckedCall::Other { framework, call } => (framework, call),
    };
    Ok((FrameworkId::parse(&framework).map_err(|error| error.to_string())?, call))
}

fn checked(bytes: &[u8]) -> Result<CheckedCall, String> {
    translate::from_scheduler(decoded(bytes)?, &Caller::default(), &|_| true)
}

fn described(
    info: Option<v1::FrameworkInfo>,
    suppressed: &[String],
) -> Result<FrameworkSpec, String> {
    let info = info.ok_or("no framework")?;
    FrameworkSpec::from_proto(&info, suppressed).map_err(|error| error.to_string())
}

/// Encodes an event.
pub(crate) fn event(event: SchedulerEvent) -> Bytes {
    let master = v1::MasterInfo {
        id: Some("master".to_owned()),
        ip: Some(0),
        port: Some(5050),
        ..v1::MasterInfo::default()
    };
    encoded(&translate::to_scheduler(event, &master))
}

/// The report of readiness in a call, which the shell takes out before the core sees the call.
pub(crate) fn readiness(bytes: &[u8]) -> Report {
    let request = decoded::<v1::scheduler::Call>(bytes).ok().and_then(|call| call.request);
    request.as_ref().map(readiness::from_request).unwrap_or_default()
}
