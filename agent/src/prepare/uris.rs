//! Fetches a command's URIs into its sandbox. They stay there as long as the sandbox does.

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::Additions;
use meros_agent_containers::fetcher::Fetches;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

impl Hook for Fetches {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        _: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            match job.spec.command.uris.is_empty() {
                true => Ok(()),
                false => self.fetch_counted(&job.spec, stop).await,
            }
        })
    }
}
