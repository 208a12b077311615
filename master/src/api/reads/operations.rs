//! GET_OPERATIONS.

use std::collections::BTreeMap;

use meros_master_core::{OperationView, Snapshot};
use meros_master_term::convert::{kept, operation_status};
use meros_master_term::viewer::Viewer;
use meros_proto::v1::master::response::GetOperations;
use meros_proto::{operation_uuid, v1};

/// Operations of frameworks that the viewer may see, on resources of roles that it may see.
/// Operators' operations finish at once and are never listed.
pub(super) fn all(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetOperations {
    let frameworks: BTreeMap<_, _> = snapshot.frameworks.iter().map(|one| (&one.id, one)).collect();
    let seen = snapshot.operations.iter().filter(|operation| {
        let of = frameworks.get(&operation.framework);
        of.is_none_or(|framework| viewer.sees_framework(&framework.id, &framework.spec))
    });
    let all = seen.map(operation).filter(|one| {
        let resources = one.info.as_ref().map(resources_of).unwrap_or_default();
        let reserve = one.info.as_ref().and_then(|info| info.reserve.as_ref());
        let source = reserve.into_iter().flat_map(|reserve| &reserve.source);
        resources.iter().chain(source).all(|resource| viewer.sees_message(resource))
    });
    GetOperations { operations: all.collect() }
}

/// The resources of an operation. The core accepts no other kinds with an ID.
fn resources_of(info: &v1::offer::Operation) -> &[v1::Resource] {
    let reserved = info.reserve.as_ref().map(|reserve| &reserve.resources);
    let unreserved = info.unreserve.as_ref().map(|unreserve| &unreserve.resources);
    let created = info.create.as_ref().map(|create| &create.volumes);
    let destroyed = info.destroy.as_ref().map(|destroy| &destroy.volumes);
    reserved.or(unreserved).or(created).or(destroyed).map(Vec::as_slice).unwrap_or_default()
}

fn operation(view: &OperationView) -> v1::Operation {
    let status = operation_status(&view.status, true);
    let uuid = operation_uuid(&view.framework, &view.status.operation);
    let is_pending = status.state() == v1::OperationState::OperationPending;
    v1::Operation {
        framework_id: Some((&view.framework).into()),
        agent_id: status.agent_id.clone(),
        info: Some(v1::offer::Operation { id: status.operation_id.clone(), ..kept(&view.raw) }),
        uuid: Some(v1::Uuid { value: Some(uuid.to_vec().into()) }),
        // A pending operation has no status update yet.
        statuses: if is_pending { Vec::new() } else { vec![status.clone()] },
        latest_status: Some(status),
    }
}
