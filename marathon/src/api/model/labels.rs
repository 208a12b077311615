//! The labels of an app, a pod, a container or a port.

use std::collections::BTreeMap;

use meros_proto::labels::Owner;
use meros_service::json::{At, map, text};

/// Reads labels, and warns of those that look like ours and won't work.
pub(crate) fn labels(at: At<'_>) -> Option<BTreeMap<String, String>> {
    let labels = map(text)(at.clone())?;
    meros_proto::labels::warnings(&labels, Owner::App).for_each(|warning| at.warn("", &warning));
    Some(labels)
}
