//! `meros app rollback`: returns an app to its previous version.

use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::change::{Change, ChangeRequest};
use crate::ops::app_state::{items, text};
use crate::ops::{Api, Failure};

pub(super) async fn run(id: &str, change: Change) -> Result<(), Failure> {
    let marathon = Api::marathon(&change.cluster.marathon);
    let request = ChangeRequest::for_app(Method::PUT, id, None);
    let versions: Value = marathon.get(&format!("{}/versions", request.path)).await?;
    let mut versions: Vec<&str> = items(&versions["versions"]).map(text).collect();
    versions.sort_unstable();
    let [.., previous, _] = versions[..] else {
        let hint = format!("`meros app remove {id}` removes it");
        return Err(Failure::new(format!("{id} has no earlier version")).hint(hint));
    };
    // Undoing a deployment keeps the old instances that still run, but concerns all of its apps.
    let deployments: Value = marathon.get("/v2/deployments").await?;
    match items(&deployments).find(|one| one["affectedApps"] == json!(request.apps)) {
        Some(own) => {
            let path = format!("/v2/deployments/{}", text(&own["id"]));
            // With force it would only be stopped.
            change.unforced().make(ChangeRequest { method: Method::DELETE, path, ..request }).await
        }
        None => {
            change.make(ChangeRequest { body: Some(json!({"version": previous})), ..request }).await
        }
    }
}
