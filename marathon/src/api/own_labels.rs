//! Meros's labels hold settings, and aren't the user's: a request that doesn't name one of them keeps it.
//!
//! A request removes them with their fields, such as `"routes": []`, or with `"replaceLabels": true`.

use std::collections::BTreeMap;

use meros_marathon_core::apps::RunSpec;
use meros_proto::labels::{self, IMAGE, Owner, SIMULATE_PREFIX};

use super::model::app::AppBody;

type Labels = BTreeMap<String, String>;

/// The labels that a whole definition takes over from the one that it replaces.
pub(crate) fn inherited(body: &AppBody, existing: Option<&RunSpec>) -> Labels {
    existing.filter(|_| !body.replaces_labels).map(|old| own(&old.labels)).unwrap_or_default()
}

/// The labels after a request that has the field `labels`.
pub(crate) fn merged(old: &Labels, mut given: Labels, replaces_labels: bool) -> Labels {
    let mut all = if replaces_labels { Labels::new() } else { own(old) };
    all.append(&mut given);
    all
}

fn own(all: &Labels) -> Labels {
    // The label of the image belongs to one tag, and `images` decides whether it stays.
    let is_setting =
        |key: &str| key.starts_with("MEROS_") && key != IMAGE && !key.starts_with(SIMULATE_PREFIX);
    let settings = all.iter().filter(|(key, _)| is_setting(key));
    let settings = settings.map(|(key, value)| (key.clone(), value.clone()));
    // A misspelt label goes when its author corrects it.
    let has_effect = |label: &(String, String)| {
        labels::warnings(&Labels::from([label.clone()]), Owner::App).next().is_none()
    };
    settings.filter(has_effect).collect()
}
