//! The secrets of a build. Those of the user's machine are secrets of the cluster for as long as it runs.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_api::workload::JobTask;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, RELEASE_WAIT_MAX};
use meros_cli_tasks::job::job_path;
use meros_draft::builds::BuildSecret;
use meros_draft::{Draft, secrets};
use meros_objects::Spec;
use meros_objects::kinds::secret::Secret;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Build;
use super::job::KEPT;

/// Its value is the id of the job that a secret is for.
const JOB_LABEL: &str = "MEROS_BUILD";

pub(super) struct StoredSecrets {
    objects: Objects,
    all: Vec<Entry>,
}

struct Entry {
    id: String,
    name: String,
    /// `None`: the cluster has it already.
    value: Option<Vec<u8>>,
}

impl StoredSecrets {
    /// The names of new ones begin with that of the job.
    pub(super) fn of(build: &Build<'_>, cluster: &Cluster, job: &str) -> Result<Self, Failure> {
        let entry = |(index, (id, source)): (usize, (&String, &BuildSecret))| {
            let (name, value) = match source {
                BuildSecret::Stored(name) => (name.clone(), None),
                own => (format!("{job}-{index}"), Some(value_of(id, own)?)),
            };
            Ok(Entry { id: id.clone(), name, value })
        };
        let all =
            build.recipe.secrets.iter().enumerate().map(entry).collect::<Result<_, Failure>>()?;
        Ok(Self {
            objects: Objects::new(&cluster.master, Secret::KIND, Some(build.tag.namespace.clone())),
            all,
        })
    }

    /// Gives the task their files, and Buildah the options for them.
    pub(super) fn add_to(&self, task: &mut JobTask) -> Result<(), Failure> {
        let mut draft = Draft::default();
        draft.edit("").container.docker.image.set_if_some(task.docker.image.given().cloned());
        for Entry { id, name, .. } in &self.all {
            let file = format!("secret-{id}");
            let mut attachment = secrets::secret(name).map_err(Failure::new)?;
            attachment.target = secrets::Target::File(file.clone());
            attachment.add_to(&mut draft, "--secret");
            let folder = if draft.has_image() { "/run/secrets/" } else { "" };
            task.args.push(format!("--secret=id={id},src={folder}{file}"));
        }
        secrets::move_to_task(&draft, task);
        Ok(())
    }

    pub(super) async fn store(&self, job: &str) -> Result<(), Failure> {
        for Entry { name, value, .. } in &self.all {
            if let Some(value) = value {
                let spec = json!({"data": STANDARD.encode(value)});
                let body = json!({"version": 0, "labels": {JOB_LABEL: job}, "spec": spec});
                self.objects.put(name, &body).await?;
            }
        }
        Ok(())
    }

    /// Removes those of commands that were killed, once their jobs have gone. The next build tries again.
    pub(super) async fn remove_leftovers(&self, batch: &Api) {
        if self.all.iter().all(|it| it.value.is_none()) {
            return;
        }
        // A newer one may still wait for its job.
        let latest = Clock::start().now().wall - KEPT;
        for secret in self.objects.all().await.unwrap_or_default() {
            let Some(job) = secret.labels.get(JOB_LABEL) else { continue };
            if Timestamp::parse(&secret.created).is_some_and(|it| it < latest)
                && let Err(failure) = batch.get::<Value>(&job_path(job)).await
                && failure.has_status(StatusCode::NOT_FOUND)
            {
                let _ = self.objects.delete_once_released(&secret.key.name, Instant::now()).await;
            }
        }
    }

    pub(super) async fn remove(&self) {
        let deadline = Instant::now() + RELEASE_WAIT_MAX;
        for Entry { name, .. } in self.all.iter().filter(|it| it.value.is_some()) {
            if let Err(failure) = self.objects.delete_once_released(name, deadline).await {
                errln!(
                    "warning: {}; `meros secret remove {name}` removes the build's secret",
                    failure.what()
                );
            }
        }
    }
}

/// That of a secret on this machine.
pub(super) fn value_of(id: &str, source: &BuildSecret) -> Result<Vec<u8>, Failure> {
    match source {
        BuildSecret::File(file) => fs::read(file)
            .map_err(|error| Failure::new(format!("the secret {id}: {}: {error}", file.display()))),
        BuildSecret::Value(value) => Ok(value.clone().into()),
        BuildSecret::Stored(name) => {
            Err(Failure::new(format!("only a build in the cluster can read the secret {name}")))
        }
    }
}
