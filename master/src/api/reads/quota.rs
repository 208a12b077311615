//! GET_QUOTA and the equivalent `/quota`.

use std::collections::BTreeMap;

use meros_master_core::Snapshot;
use meros_master_core::registry::Quota;
use meros_master_term::viewer::Viewer;
use meros_proto::resources::{Name, Role, Scalar};
use meros_proto::v1;
use meros_proto::v1::quota::{QuotaConfig, QuotaInfo, QuotaStatus};
use meros_proto::v1::value::Type;

/// Quotas of the roles that the viewer may see.
pub(crate) fn status(snapshot: &Snapshot, viewer: &Viewer<'_>) -> QuotaStatus {
    let roles = snapshot.roles.iter().filter(|one| viewer.sees_quota(one.role.as_str()));
    let quotas = roles.filter_map(|one| Some((&one.role, one.quota.as_ref()?)));
    let (infos, configs) =
        quotas.map(|(role, quota)| (info(role, quota), config(role, quota))).unzip();
    QuotaStatus { infos, configs }
}

fn info(role: &Role, quota: &Quota) -> QuotaInfo {
    let resource = |(name, amount): (&Name, Scalar)| v1::Resource {
        name: Some(name.to_string()),
        r#type: Some(Type::Scalar.into()),
        scalar: Some(scalar(amount)),
        ..Default::default()
    };
    let guarantee = quota.guarantees.iter().map(resource).collect();
    QuotaInfo { role: Some(role.to_string()), principal: None, guarantee }
}

fn config(role: &Role, quota: &Quota) -> QuotaConfig {
    let guarantees =
        quota.guarantees.iter().map(|(name, amount)| (name.to_string(), scalar(amount)));
    let limits: BTreeMap<_, _> =
        quota.limits.iter().map(|(name, amount)| (name.to_string(), scalar(*amount))).collect();
    QuotaConfig { role: Some(role.to_string()), guarantees: guarantees.collect(), limits }
}

fn scalar(amount: Scalar) -> v1::value::Scalar {
    v1::value::Scalar { value: Some(amount.as_f64()) }
}
