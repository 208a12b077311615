//! Reads Marathon's running deployments, and says what they are doing.

use meros_api::apps::Progress;
use meros_api::deployments::{Deployment, Pause};

use crate::client::api::Api;
use crate::failure::Failure;
use crate::output::terminal::escape;

pub const RUNNING: &str = "/v2/deployments?embed=paused&embed=progress&embed=removedVolumes";

pub async fn running(marathon: &Api) -> Result<Vec<Deployment>, Failure> {
    marathon.get(RUNNING).await
}

/// What a deployment is doing.
pub fn state(deployment: &Deployment) -> String {
    let pause = |Pause { app, failure }: &Pause| match failure {
        Some(why) => format!("{app}: {why}"),
        None => format!("{app} waits for approval"),
    };
    let pauses: Vec<_> = deployment.paused.iter().map(pause).collect();
    let state = if pauses.is_empty() {
        "running".to_owned()
    } else {
        format!("paused: {}", pauses.join("; "))
    };
    match updated(deployment.progress.iter().map(|one| &one.progress)) {
        Some(progress) => format!("{state}, {progress}"),
        None => state,
    }
}

/// What a user can do about a deployment, if it is paused.
pub fn decisions(deployment: &Deployment) -> Option<String> {
    let app = escape(&deployment.paused.first()?.app);
    Some(format!(
        "`meros deployment resume {app}` continues, `meros deployment rollback {app}` goes back"
    ))
}

/// `1 of 4 updated`, summed over some apps. `None`: nothing is being updated.
pub fn updated<'a>(all: impl IntoIterator<Item = &'a Progress>) -> Option<String> {
    let (updated, instances) =
        all.into_iter().fold((0, 0), |sum, one| (sum.0 + one.updated, sum.1 + one.instances));
    (instances > 0).then(|| format!("{updated} of {instances} updated"))
}
