//! The jobs of the batch framework.

use meros_api::workload::Job;
use serde::Deserialize;

use crate::client::api::Api;
use crate::client::session::encoded;
use crate::client::with_json::WithJson;
use crate::failure::Failure;

#[derive(Deserialize)]
struct Page {
    jobs: Vec<WithJson<Job>>,
    next: Option<String>,
}

/// Those whose ids begin with `prefix`, sorted by id.
pub async fn beginning_with(batch: &Api, prefix: &str) -> Result<Vec<WithJson<Job>>, Failure> {
    let (mut all, mut after) = (Vec::new(), prefix.to_owned());
    // A job whose id is `prefix` doesn't come after it.
    after.pop();
    loop {
        let Page { jobs, next } =
            batch.get(&format!("/v1/batch/jobs?limit=1000&after={}", encoded(&after))).await?;
        all.extend(jobs.into_iter().filter(|job| job.id.starts_with(prefix)));
        match next.filter(|id| *id > after && (id.as_str() < prefix || id.starts_with(prefix))) {
            Some(next) => after = next,
            None => return Ok(all),
        }
    }
}
