//! Runs a build as a job of its namespace, and takes the result from the job's sandbox.

use std::time::Duration;

use meros_api::images::Import;
use meros_api::jobs::Run;
use meros_api::workload;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::agents::{Agents, State};
use meros_cli_shared::cluster::namespace::job_id_in;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_tasks::job::{self, job_path, run_path};
use meros_draft::builds::image_name;
use meros_draft::json::{items, text};
use meros_objects::kinds::image::BuildPolicy;
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_proto::docker_options::BUILD_PROFILE;
use meros_proto::image_name::sha256_digits;
use meros_proto::labels::{BUILD_DESCRIPTION, FILES};
use meros_sdk::http::Method;
use meros_volumes::{DRIVER, SentFiles};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Build;
use super::interruption::unless_ended;
use super::secrets::StoredSecrets;
use meros_cli_tasks::blobs::repeated;

const SCRIPT: &str = include_str!("build.sh");
/// The volume with a namespace's base images and cached steps.
pub const CACHE_VOLUME: &str = "build-cache";
/// Where Buildah keeps what it knows of compressed layers.
const CACHE_PATH: &str = "/var/lib/containers";
const CPUS: f64 = 0.1;
const MEMORY_MIB: f64 = 256.0;
const TIME_LIMIT: Duration = Duration::from_hours(2);
/// The job of a command that was killed is deleted so long after its run.
pub(super) const KEPT: Duration = Duration::from_mins(10);
const DOCUMENT_BYTES_MAX: usize = 4 << 20;

/// One that the batch framework would accept.
pub(super) struct Job {
    id: String,
    definition: workload::Job,
    secrets: StoredSecrets,
}

impl Job {
    /// Changes nothing in the cluster.
    pub(super) async fn checked(
        build: &Build<'_>,
        cluster: &Cluster,
        batch: &Api,
    ) -> Result<Self, Failure> {
        build.context.check_base_images(build.recipe)?;
        let name = format!("build-{:.30}-{}", image_name(&build.tag.name), job::run::new_suffix());
        let id = match build.tag.namespace.as_str() {
            DEFAULT_NAMESPACE => name.clone(),
            namespace => job_id_in(namespace, &name),
        };
        let secrets = StoredSecrets::of(build, cluster, &name)?;
        let mut definition = definition(build, cluster).await?;
        secrets.add_to(&mut definition.task)?;
        definition.id.set(&id);
        let checked = batch.call(Method::POST, "/v1/batch/preview", Some(&json!(definition))).await;
        checked.map_err(|failure| explain_refusal(failure, &definition, &build.tag.namespace))?;
        Ok(Self { id, definition, secrets })
    }
}

/// Returns the image's digest.
pub(super) async fn build(
    build: &Build<'_>,
    cluster: &Cluster,
    batch: &Api,
) -> Result<String, Failure> {
    let Job { id, definition, secrets } = Job::checked(build, cluster, batch).await?;
    build.registry.send(&build.context.part).await?;
    let built = async {
        secrets.store(&id).await?;
        batch.call(Method::PUT, &job_path(&id), Some(&json!(definition))).await?;
        let ran =
            job::run::start(batch, &Api::master(&cluster.master), &id, &json!({}), false).await;
        ran.map_err(|failure| failure.about(&format!("the build of {} has failed", build.tag)))?;
        take_result(build, cluster, batch, &id).await
    };
    let built = unless_ended(built).await;
    // It goes by itself if this fails.
    let _ = batch.call(Method::DELETE, &format!("{}?force=true", job_path(&id)), None).await;
    secrets.remove().await;
    secrets.remove_leftovers(batch).await;
    built
}

async fn definition(build: &Build<'_>, cluster: &Cluster) -> Result<workload::Job, Failure> {
    let sources = SentFiles {
        namespace: build.tag.namespace.clone(),
        digest: build.context.part.digest.clone(),
        target: "sources".to_owned(),
        read_only: false,
        merge: false,
    };
    let command = ["sh", "-c", SCRIPT, "build"].map(str::to_owned);
    let known = Vec::from_iter(build.known_layers.iter().map(String::as_str)).join(" ");
    let job = json!({
        "description": format!("{BUILD_DESCRIPTION}{}", build.tag),
        "labels": {FILES: json!([sources]).to_string()},
        "task": {
            "cmd": "sh",
            "shell": false,
            "args": Vec::from_iter(command.into_iter().chain(build.builder_options())),
            "env": {
                "IMAGE": image_name(&build.tag.name),
                "KNOWN_LAYERS": known,
                "CACHE": "",
                "HAS_BIND_MOUNT": build.context.has_bind_mount().to_string(),
            },
            "cpus": CPUS,
            "mem": build.options.build_memory.unwrap_or(MEMORY_MIB),
            "resourceLimits": {"cpus": "unlimited", "mem": "unlimited"},
            "timeLimitSeconds": TIME_LIMIT.as_secs(),
        },
        "deleteAfterSeconds": KEPT.as_secs(),
    });
    let mut job = workload::Job::deserialize(job).expect("the fields have these types");
    if build.builder == BuildPolicy::HOST {
        // Another user would need `newuidmap`, and a task with mounts can't run setuid programs.
        job.task.user.set("root");
        return Ok(job);
    }
    job.labels.put("MEROS_CONTAINER_SECURITY_OPT", Some(&format!("seccomp={BUILD_PROFILE}")));
    let docker = &mut job.task.docker;
    docker.image.set(&build.builder);
    docker.built_in.set(true);
    docker.network.set(build.options.build_network.as_deref().unwrap_or("bridge"));
    let has_volume = is_cache_usable(&build.tag.namespace, cluster).await?;
    if has_volume {
        let mut volume = workload::Volume::at(CACHE_PATH, false);
        (volume.external.provider, volume.external.name) = (DRIVER.into(), CACHE_VOLUME.into());
        docker.volumes.set(meros_draft::named_volumes::for_job(&[volume]));
    }
    job.task.env.put("CACHE", Some(if has_volume { CACHE_PATH } else { "cache" }));
    Ok(job)
}

/// A job would wait for the host of its volume.
async fn is_cache_usable(namespace: &str, cluster: &Cluster) -> Result<bool, Failure> {
    let volume = Objects::new(&cluster.master, Volume::KIND, Some(namespace.to_owned()))
        .find(CACHE_VOLUME)
        .await?;
    let Some(home) = volume.and_then(|it| it.volume_status().agent) else { return Ok(true) };
    let agents = Agents::of(&Api::master(&cluster.master)).await?;
    let is_usable = agents.find(&home.id).is_some_and(|it| it.state() == State::Active);
    if !is_usable {
        errln!(
            "warning: the host with the cache takes no tasks, so this build has none; \
             `meros volume remove {CACHE_VOLUME} --force` begins a new one elsewhere"
        );
    }
    Ok(is_usable)
}

fn explain_refusal(failure: Failure, job: &workload::Job, namespace: &str) -> Failure {
    let privilege = if job.task.docker.is_given() { "build" } else { "host" };
    failure.about("the build is refused").or_hint(format!(
        "an admin allows it with `meros namespace update {namespace} --allow {privilege}`; --local builds on this machine"
    ))
}

async fn take_result(
    build: &Build<'_>,
    cluster: &Cluster,
    batch: &Api,
    job: &str,
) -> Result<String, Failure> {
    let lost = || Failure::new("the build's result is gone, with its job or its agent");
    let last = repeated(async || batch.get::<meros_api::workload::Job>(&job_path(job)).await)
        .await?
        .state()
        .last_run
        .ok_or_else(lost)?;
    let run: Run = repeated(async || batch.get(&run_path(last.id)).await).await?;
    let attempt = run.attempts().next_back().ok_or_else(lost)?;
    let [agent_id, framework, task] = [&attempt.agent_id, &attempt.framework_id, &attempt.task_id]
        .map(|it| it.clone().unwrap_or_default());
    let folder = format!("/framework/{framework}/executor/{task}/latest/image");
    let agent =
        Agents::of(&Api::master(&cluster.master)).await?.find(&agent_id).ok_or_else(lost)?.api();
    let read = async |name: &str| {
        let path = format!("/files/download?path={}", encoded(&format!("{folder}/{name}")));
        let answer = repeated(async || agent.stream(Method::GET, &path, &[], "").await).await?;
        answer
            .whole(DOCUMENT_BYTES_MAX)
            .await
            .map(|it| it.body)
            .map_err(|error| Failure::from_http(&error))
    };
    let manifest: Value = serde_json::from_slice(&read("manifest.json").await?).unwrap_or_default();
    let layers = Vec::from_iter(items(&manifest["layers"]).cloned());
    for digest in layers.iter().map(|layer| text(&layer["digest"])) {
        let digits = sha256_digits(digest)
            .ok_or_else(|| Failure::new("the builder has written an invalid manifest"))?;
        if !build.known_layers.contains(digest) && !build.registry.has(digest).await {
            let order = json!(Import {
                digest: digest.to_owned(),
                agent: agent_id.clone(),
                path: format!("{folder}/{digits}")
            });
            let path = format!("/images/import?namespace={}", build.tag.namespace);
            repeated(async || build.registry.master.call(Method::POST, &path, Some(&order)).await)
                .await?;
        }
    }
    build.put(&read("config.json").await?, layers).await
}
