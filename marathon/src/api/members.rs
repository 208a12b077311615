//! `/v2/members`, which Marathon doesn't have: changes existing apps and pods in one deployment.

use std::collections::BTreeSet;

use http::StatusCode;
use meros_marathon_core::input::RootChange;
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::{Faults, list};
use serde_json::Value;

use super::changes::{announce, deployed, from_snapshot, patches, read_sized};
use super::context::Api;
use super::model::app::named_app;
use super::{early_access, limits, pods};

/// PATCH `/v2/members`: `apps` are partial updates, and `pods` whole definitions. Changes all or none.
pub(crate) async fn patch(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    early_access::check_members(api, request)?;
    let mut body: Value = request.json()?;
    for pod in body.get_mut("pods").and_then(Value::as_array_mut).into_iter().flatten() {
        pods::fill_from_namespace(api, request, pod);
    }
    let (apps, pods) = read_sized(&body, request.body.len(), &request.warnings, |at| {
        let fields = at.fields()?;
        let apps = fields.optional("apps", list(named_app)).unwrap_or_default();
        Some((apps, fields.optional("pods", list(pods::definition::pod)).unwrap_or_default()))
    })?;
    limits::definitions(apps.len() + pods.len())?;
    let done = from_snapshot(api, request, |view| {
        let mut puts = patches(api, request, view, apps.clone())?;
        let (mut faults, mut seen) = (Faults::default(), BTreeSet::new());
        for (index, pod) in pods.iter().enumerate() {
            match pods::replacement(api, request, view, pod) {
                Ok(put) if seen.insert(put.spec.id.clone()) => puts.push(put),
                Ok(_) => faults.add(&format!("/pods({index})/id"), "must be unique"),
                Err(ApiError::NotValid(found)) => faults.absorb(&format!("/pods({index})"), found),
                Err(error) => return Err(error),
            }
        }
        faults.is_empty().then_some(RootChange::PutApps(puts)).ok_or(ApiError::NotValid(faults))
    })
    .await?;
    announce(api, request, &done);
    if !pods.is_empty() {
        pods::announce(api, request, "pod_updated_event");
    }
    Ok(deployed(StatusCode::OK, &done))
}
